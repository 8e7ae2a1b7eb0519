// Package kms implements the REST API of Hadoop's key server (KMS): its messages, a client, and the
// cipher for encrypted files. The client works with Hadoop's KMS and with `fs kms`.
//
// An encryption zone has a key that never leaves the key server. Each file has its own key, which
// the NameNode stores in encrypted (wrapped) form, as an EDEK:
//
//	NameNode   GenerateEDEKs    gets new wrapped file keys, which it can't read
//	client     Unwrap           gets one file's key, if the key server's ACLs allow it
//	NameNode   ReencryptEDEKs   re-encrypts file keys with the latest version of the zone key
package kms

import (
	"encoding/base64"
	"errors"
	"strings"
)

// AES is the name of the only supported cipher suite.
const AES = "AES/CTR/NoPadding"

// Bytes is binary data that is encoded as unpadded base64url. Decoding also accepts the padded
// standard alphabet, which Hadoop's client sends.
type Bytes []byte

// MarshalText encodes b like Hadoop's key server.
func (b Bytes) MarshalText() ([]byte, error) { return base64.RawURLEncoding.AppendEncode(nil, b), nil }

// UnmarshalText decodes either base64 alphabet. Its error omits the text, which may be a key.
func (b *Bytes) UnmarshalText(text []byte) (err error) {
	unpadded := strings.TrimRight(string(text), "=\r\n")
	normalized := strings.ReplaceAll(strings.ReplaceAll(unpadded, "+", "-"), "/", "_")
	if *b, err = base64.RawURLEncoding.DecodeString(normalized); err != nil {
		return errors.New("bytes are not in base64")
	}
	return nil
}

// Metadata describes a key on the key server. Its name is empty if the key does not exist.
type Metadata struct {
	Name        string            `json:"name,omitempty"`
	Cipher      string            `json:"cipher,omitempty"`
	Length      int               `json:"length,omitempty"` // key length in bits
	Description string            `json:"description,omitempty"`
	Attributes  map[string]string `json:"attributes,omitempty"`
	Created     int64             `json:"created,omitempty"` // creation time in Unix ms
	Versions    int               `json:"versions,omitempty"`
}

// NewKey is a request to create a key. If Material is empty, the server generates the key's bytes.
type NewKey struct {
	Metadata
	Material Bytes `json:"material,omitempty"`
}

// Version is the KMS's KeyVersion message. Material is set only if the caller may see the key.
type Version struct {
	Name string `json:"name,omitempty"`
	// Version is "NAME@N" for version N of a zone key. For a file key it is "EEK" if the key is
	// encrypted, and "EK" if it is not.
	Version  string `json:"versionName,omitempty"`
	Material Bytes  `json:"material,omitempty"`
}

// Wrapped is a file key encrypted with a version of a zone key (an EDEK).
type Wrapped struct {
	Version string  `json:"versionName"`
	IV      Bytes   `json:"iv"`
	Key     Version `json:"encryptedKeyVersion"`
}

// UnwrapRequest asks for the decryption of a file key. The key version is in the URL.
type UnwrapRequest struct {
	Name     string `json:"name"`
	IV       Bytes  `json:"iv"`
	Material Bytes  `json:"material"`
}

// ErrorResponse is the body of a failed response.
type ErrorResponse struct {
	Exception struct {
		Message string `json:"message"`
		Name    string `json:"exception"`
		Class   string `json:"javaClassName"`
	} `json:"RemoteException"`
}
