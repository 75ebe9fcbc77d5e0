package store

import (
	"encoding/binary"
	"unsafe"

	"github.com/dchest/siphash"
)

// partitionBits is the number of high bits of a digest that select its partition, as in package
// ring.
const partitionBits = 10

// tagMask selects the tag in Digest.Lo: 32 bits of the hash of the rule's name. The store needs it
// to keep a flood of keys under one rule from using up the memory of other rules.
const tagMask uint64 = 0xffff_ffff << 32

// Partition returns the partition of the digest, below 1024.
func (d Digest) Partition() int { return int(d.Hi >> (64 - partitionBits)) }

// RuleTag returns a number that the digests of all keys of a rule share.
func (d Digest) RuleTag() uint32 { return uint32(d.Lo >> 32) }

// Key is the secret key for digests. All replicas of a cluster derive equal Keys.
type Key [16]byte

// Digest hashes a key under a rule. rule is the first 128 bits of the SHA-256 of the rule's name. The
// result has 96 bits of SipHash-2-4 (Aumasson and Bernstein 2012), and a 32-bit tag that identifies the
// rule. SipHash is keyed with k XOR rule. A related-key attack would need to choose the difference between
// two such keys, which SHA-256 prevents.
func (k *Key) Digest(rule *[2]uint64, key string) Digest {
	bytes := unsafe.Slice(unsafe.StringData(key), len(key)) // avoids copying the key
	hi, lo := siphash.Hash128(binary.LittleEndian.Uint64(k[:8])^rule[0], binary.LittleEndian.Uint64(k[8:])^rule[1], bytes)
	return Digest{hi, lo&^tagMask | rule[0]&tagMask}
}

// Fingerprint distinguishes Keys and reveals nothing about them. Replicas compare fingerprints
// in gossip.
func (k *Key) Fingerprint() uint64 { return k.Digest(&[2]uint64{}, "shoal fingerprint").Hi }
