package dfs

// Cipher suites and the protocol version of encryption zones, with HDFS's wire values.
const (
	SuiteAES       uint32 = 2 // cipher suite AES/CTR/NoPadding
	SuiteSM4       uint32 = 3 // cipher suite SM4/CTR/NoPadding
	CryptoProtocol uint32 = 2
)

// EncryptionZone is a directory whose files are encrypted by clients. Each file has its own key,
// which is encrypted with the zone key.
type EncryptionZone struct {
	ID              InodeID
	Path            string
	Suite, Protocol uint32
	Key             string // name of the zone key in the KMS
}

// FileEncryption describes a file's encrypted key, like FileEncryptionInfo in HDFS.
type FileEncryption struct {
	Suite, Protocol uint32
	Wrapped         []byte // the EDEK: the file's key, encrypted with the zone key
	IV              []byte
	Key             string // name of the encryption zone's key in the KMS
	KeyVersion      string // version of the zone key that encrypted the file's key, such as "k@0"
}

// Reencryption is the progress of re-encrypting a zone's file keys with the latest zone key version
// (ZoneReencryptionStatus in HDFS).
type Reencryption struct {
	Zone       InodeID
	Path       string
	KeyVersion string
	Running    bool // re-encryption has started and not yet finished
	Canceled   bool
	Submitted  int64 // when re-encryption was requested, in Unix milliseconds
	Completed  int64 // when re-encryption finished, in Unix milliseconds, or 0
	Files      int64 // number of files re-encrypted
	Failures   int64
}
