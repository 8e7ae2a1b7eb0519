// Package jceks reads the secrets in a Java JCEKS key store, which is the format of Hadoop's
// credential providers. Private keys and certificates in the store are skipped.
//
// A store is a header, a list of entries, and a SHA-1 digest of the password and the preceding
// bytes. A secret is a serialized SealedObject. Its content is a serialized SecretKeySpec,
// encrypted with Sun's PBEWithMD5AndTripleDES.
package jceks

import (
	"bytes"
	"crypto/cipher"
	"crypto/des"
	"crypto/md5"
	"crypto/sha1"
	"encoding/asn1"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf16"
)

const (
	header = "\xce\xce\xce\xce\x00\x00\x00\x02" // magic number and version

	tagPrivateKey  = 1
	tagCertificate = 2
	tagSecret      = 3

	maxIterations = 5_000_000 // Java's limit on key derivation iterations
)

// ErrPassword means that a key store or a secret could not be verified with the given password.
var ErrPassword = errors.New("the password is wrong, or the store is corrupt")

// Store is a parsed key store.
type Store struct {
	password string
	sealed   map[string]object // encrypted secrets (Java SealedObjects) by alias
}

// Parse verifies and parses a key store.
func Parse(data []byte, password string) (*Store, error) {
	if !bytes.HasPrefix(data, []byte(header)) || len(data) < len(header)+sha1.Size {
		return nil, errors.New("not a JCEKS key store")
	}
	body := data[:len(data)-sha1.Size]
	if !bytes.Equal(computeStoreDigest(body, password), data[len(body):]) {
		return nil, ErrPassword
	}

	store := &Store{password: password, sealed: map[string]object{}}
	r := &javaStreamReader{data: body[len(header):]}
	for remaining := r.readUint(4); remaining > 0 && r.err == nil; remaining-- {
		tag := r.readUint(4)
		alias := r.readString()
		r.readBytes(8) // skip the entry's creation time

		switch tag {
		case tagSecret:
			store.sealed[alias] = r.readSerializedObject()
		case tagPrivateKey:
			r.readBytes(r.readUint(4))
			r.skipCertificates(r.readUint(4))
		case tagCertificate:
			r.skipCertificates(1)
		default:
			r.setErrorf("unknown entry type %d", tag)
		}
	}
	if r.err != nil {
		return nil, r.err
	}
	return store, nil
}

func (r *javaStreamReader) skipCertificates(n int) {
	for ; n > 0 && r.err == nil; n-- {
		r.readString() // skip the certificate type
		r.readBytes(r.readUint(4))
	}
}

// computeStoreDigest computes the SHA-1 digest with which a JCEKS key store ends.
func computeStoreDigest(body []byte, password string) []byte {
	var prefix []byte
	for _, unit := range utf16.Encode([]rune(password)) {
		prefix = binary.BigEndian.AppendUint16(prefix, unit)
	}
	sum := sha1.Sum(slices.Concat(prefix, []byte("Mighty Aphrodite"), body))
	return sum[:]
}

// DecryptSecret returns the secret stored under alias, ignoring case, and reports whether it
// exists.
func (s *Store) DecryptSecret(alias string) (secret string, found bool, err error) {
	sealed, found := s.sealed[strings.ToLower(alias)]
	if !found {
		return "", false, nil
	}

	plaintext, err := decryptSealedObject(sealed, s.password)
	if err != nil {
		return "", false, fmt.Errorf("alias %s: %w", alias, err)
	}

	// The cipher's padding need not be stripped, because parsing stops before it.
	r := &javaStreamReader{data: plaintext}
	key, ok := r.readSerializedObject()["key"].([]byte)
	if r.err != nil || !ok {
		return "", false, fmt.Errorf("alias %s: %w", alias, ErrPassword)
	}
	return string(key), true, nil
}

func decryptSealedObject(sealed object, password string) ([]byte, error) {
	algorithm, _ := sealed["sealAlg"].(string)
	if algorithm != "PBEWithMD5AndTripleDES" {
		return nil, fmt.Errorf("unsupported algorithm %q", algorithm)
	}

	content, _ := sealed["encryptedContent"].([]byte)
	encoded, _ := sealed["encodedParams"].([]byte)
	var params struct {
		Salt       []byte
		Iterations int
	}
	_, err := asn1.Unmarshal(encoded, &params)
	validIterations := 1 <= params.Iterations && params.Iterations <= maxIterations
	if err != nil || len(params.Salt) != 8 || !validIterations || len(content)%des.BlockSize != 0 {
		return nil, errors.New("invalid encryption parameters")
	}

	key, iv := deriveCipherKeyAndIV(password, params.Salt, params.Iterations)
	block, err := des.NewTripleDESCipher(key)
	if err != nil {
		return nil, err
	}
	plaintext := make([]byte, len(content))
	cipher.NewCBCDecrypter(block, iv).CryptBlocks(plaintext, content)
	return plaintext, nil
}

// deriveCipherKeyAndIV repeatedly hashes each half of the salt with the password, to form the key
// and the IV.
func deriveCipherKeyAndIV(password string, salt []byte, iterations int) (key, iv []byte) {
	halves := [][]byte{slices.Clone(salt[:4]), slices.Clone(salt[4:])}
	if bytes.Equal(halves[0], halves[1]) {
		slices.Reverse(halves[0])
	}

	var derived []byte
	for _, state := range halves {
		for range iterations {
			state = append(state, password...)
			sum := md5.Sum(state)
			state = append(state[:0], sum[:]...)
		}
		derived = append(derived, state...)
	}
	return derived[:24], derived[24:]
}
