package port

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// publicSecret is used when no secret is configured. Such clusters still speak the same protocol,
// and clusters with different names stay apart.
const publicSecret = "this cluster has no secret"

// DeriveKey derives a key of 32 bytes from a secret, for one cluster and one purpose, by
// HMAC-SHA-256. A nil secret gives a key that every program can derive.
func DeriveKey(secret []byte, cluster, purpose string) []byte {
	if secret == nil {
		secret = []byte(publicSecret)
	}
	return mac(secret, []byte("shoal "+purpose+": "+cluster)) // unambiguous, since purpose contains no colon
}

func mac(key, text []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(text)
	return h.Sum(nil)
}

// keys are the keys derived from one secret.
type keys struct {
	datagrams []byte
	hello     []byte
	authority ed25519.PrivateKey // signs the certificates of replicas
}

func deriveKeys(secret []byte, cluster string) keys {
	return keys{
		datagrams: DeriveKey(secret, cluster, "datagrams"),
		hello:     DeriveKey(secret, cluster, "hello"),
		authority: ed25519.NewKeyFromSeed(DeriveKey(secret, cluster, "authority")),
	}
}

// datagramKey returns the key for the datagrams of an incarnation: AES-256-GCM with random nonces.
// A key is safe for 2^32 datagrams (NIST SP 800-38D, section 8.3), which last for years.
func (k *keys) datagramKey(sender uint64) cipher.AEAD {
	block, err := aes.NewCipher(mac(k.datagrams, binary.BigEndian.AppendUint64(nil, sender)))
	if err != nil {
		panic(err) // only for a key of a wrong length
	}
	aead, err := cipher.NewGCMWithRandomNonce(block) // the only form that FIPS 140 mode allows
	if err != nil {
		panic(err) // only for a cipher other than AES
	}
	return aead
}
