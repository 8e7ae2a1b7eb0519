package kms

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Cipher encrypts and decrypts one file with AES-CTR, like Hadoop. It is safe for concurrent use.
type Cipher struct {
	block     cipher.Block
	high, low uint64 // the AES-CTR counter for the file's first byte
}

// NewCipher returns a Cipher for a file's key and IV.
func NewCipher(key, iv []byte) (*Cipher, error) {
	if len(iv) != aes.BlockSize {
		return nil, fmt.Errorf("an IV has %d bytes, not %d", len(iv), aes.BlockSize)
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, fmt.Errorf("a key has %d bytes, not 16, 24 or 32", len(key))
	}
	return &Cipher{block: block, high: binary.BigEndian.Uint64(iv), low: binary.BigEndian.Uint64(iv[8:])}, nil
}

// XOR encrypts or decrypts src into dst, which may be the same slice. offset is the position of src
// in the file.
func (c *Cipher) XOR(dst, src []byte, offset int64) {
	var counter [aes.BlockSize]byte
	low, carry := bits.Add64(c.low, uint64(offset/aes.BlockSize), 0)
	binary.BigEndian.PutUint64(counter[:], c.high+carry)
	binary.BigEndian.PutUint64(counter[8:], low)
	stream := cipher.NewCTR(c.block, counter[:])

	// Discard the key stream for the part of the AES block that precedes offset.
	skipped := counter[:offset%aes.BlockSize]
	stream.XORKeyStream(skipped, skipped)
	stream.XORKeyStream(dst, src)
}

// WrapFileKey encrypts a file's key with a zone key, or decrypts it; the operation is its own
// inverse. As in Hadoop, it uses the bitwise complement of the file's IV.
func WrapFileKey(zoneKey, iv, fileKey []byte) ([]byte, error) {
	inverted := make([]byte, len(iv))
	for i, b := range iv {
		inverted[i] = ^b
	}
	c, err := NewCipher(zoneKey, inverted)
	if err != nil {
		return nil, err
	}

	out := make([]byte, len(fileKey))
	c.XOR(out, fileKey, 0)
	return out, nil
}
