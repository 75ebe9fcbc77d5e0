// Package wire packs rules and buckets, where protobuf would be too large and too slow. One
// function lists the fields of a type, and serves for writing and for reading. So the writer and
// the reader always agree.
//
//	func (p *point) code(c *wire.Codec) {
//		wire.Number(c, &p.x)
//		wire.Number(c, &p.y)
//	}
//
//	var w wire.Codec
//	p.code(&w)
//	r := wire.Codec{B: w.B, Reading: true}
//	q.code(&r) // q must be zero before; check r.Err afterwards
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

// Codec writes or reads fields. Once Err is set, further reads consume nothing, so a caller needs to
// check Err only after the last field.
type Codec struct {
	B       []byte // the bytes written so far, or left to read
	Reading bool
	Version uint8 // the format version; see Header
	Now     int64 // the base for relative times; see Time
	Err     error // set if the input is malformed; B is then empty
}

var errMalformed = errors.New("wire: malformed bytes")

// Check marks the input as malformed if ok is false, which stops decoding. It returns ok.
func (c *Codec) Check(ok bool) bool {
	if !ok {
		c.B, c.Err = nil, errMalformed
	}
	return ok
}

// The versions of packed data that this release reads, and the one that it writes. The writer of a
// snapshot can't know which release will read it. So one release learns to read a new version, and
// only the next release writes it.
const (
	oldestVersion  = 1
	latestVersion  = 1
	WrittenVersion = 1
)

// Header writes or reads the version with which all packed data begins. It sets c.Version, so that
// callers can make newer fields depend on the version.
func Header(c *Codec) {
	c.Version = WrittenVersion
	Number(c, &c.Version)
	if c.Version < oldestVersion || c.Version > latestVersion {
		c.B, c.Err = nil, fmt.Errorf("wire: the data has version %d, but this release reads %d to %d", c.Version, oldestVersion, latestVersion)
	}
}

// Number writes or reads an unsigned varint: 1 byte up to 127, and 10 bytes for a negative number.
func Number[T ~int | ~int64 | ~uint8 | ~uint32 | ~uint64](c *Codec, n *T) {
	if !c.Reading {
		c.B = binary.AppendUvarint(c.B, uint64(*n))
	} else if value, size := binary.Uvarint(c.B); c.Check(size > 0) {
		*n, c.B = T(value), c.B[size:]
	}
}

// Fixed writes or reads a number of 8 bytes in big-endian order. For a hash, Fixed is shorter and
// faster than Number.
func Fixed[T ~int64 | ~uint64](c *Codec, n *T) {
	if !c.Reading {
		c.B = binary.BigEndian.AppendUint64(c.B, uint64(*n))
	} else if c.Check(len(c.B) >= 8) {
		*n, c.B = T(binary.BigEndian.Uint64(c.B)), c.B[8:]
	}
}

// Time writes or reads a time as an offset from Codec.Now, because each replica has its own clock.
// The decoded time is thus later by the transit time. It saturates at math.MaxInt64.
func Time(c *Codec, t *int64) {
	duration := *t - c.Now
	Fixed(c, &duration)
	if c.Reading {
		*t = c.Now + min(duration, math.MaxInt64-max(c.Now, 0))
	}
}

// Flag writes or reads a bool as one byte.
func Flag(c *Codec, set *bool) {
	n := 0
	if *set {
		n = 1
	}
	Number(c, &n)
	if c.Reading {
		*set = n != 0
	}
}

// Bytes writes or reads a length-prefixed string or slice. A decoded slice aliases Codec.B.
func Bytes[T string | []byte](c *Codec, data *T) {
	length := len(*data)
	Number(c, &length)
	if !c.Reading {
		c.B = append(c.B, *data...)
	} else if c.Check(0 <= length && length <= len(c.B)) {
		*data, c.B = T(c.B[:length:length]), c.B[length:]
	}
}

// List writes or reads a length-prefixed list. Decoding appends one element at a time, so a corrupt
// length can't cause a large allocation.
func List[S ~[]E, E any](c *Codec, list *S, element func(*E)) {
	length := len(*list)
	Number(c, &length)
	for i := 0; i < length && c.Err == nil; i++ {
		if c.Reading {
			var zero E
			*list = append(*list, zero)
		}
		element(&(*list)[i])
	}
}
