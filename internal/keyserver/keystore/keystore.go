// Package keystore stores a key server's keys in one encrypted file. A change is durable before it
// becomes visible, because losing a key loses every file encrypted with it. The format is:
//
//	"RDKS", 1 | rounds (4) | salt (16) | nonce (12) | the keys as JSON, encrypted | tag (16)
//
// Sizes are in bytes. The cipher is AES-256-GCM. Its key comes from the password by PBKDF2 with
// SHA-256. The tag covers the header too.
package keystore

import (
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"redoubt/vfs"
)

// FileName is the name of the key store file within its directory.
const FileName = "keys.sealed"

const (
	magic      = "RDKS\x01"
	headerSize = len(magic) + 4 + 16
	// defaultRounds is OWASP's recommendation for PBKDF2 with SHA-256. maxRounds keeps a corrupt
	// header from making key derivation take hours.
	defaultRounds = 600_000
	maxRounds     = 20_000_000
)

// Key is an encryption key with all its versions. It is immutable; an update creates a new Key.
type Key struct {
	Cipher      string
	Description string
	Attributes  map[string]string
	Created     int64    // Unix time in milliseconds
	Versions    [][]byte // key versions, oldest first; never empty
}

// Options configures the location and password of a Store.
type Options struct {
	FS       vfs.FS
	Dir      string
	Password string
	Rounds   int // PBKDF2 iterations for a new file; 0 selects the default
}

// Store is an open key store file. It is safe for concurrent use.
type Store struct {
	fs     vfs.FS
	name   string
	lock   *vfs.RootLock
	header []byte
	aead   cipher.AEAD
	keys   atomic.Pointer[map[string]*Key] // keys by name; always matches the file on disk

	mu sync.Mutex
	// writeErr records a failed write. The file's content is then unknown, so later updates fail.
	writeErr error
}

// Open opens or creates the key store in opt.Dir. Only one process may have it open.
func Open(opt Options) (*Store, error) {
	s := &Store{name: path.Join(opt.Dir, FileName)}
	if opt.Password == "" {
		return nil, fmt.Errorf("%s: the password is empty", s.name)
	}

	if err := opt.FS.MkdirAll(opt.Dir); err != nil {
		return nil, err
	}
	root, err := opt.FS.OpenRoot(opt.Dir)
	if err != nil {
		return nil, err
	}
	s.fs = root.FS
	s.lock, err = vfs.LockRoot(root, path.Join(opt.Dir, "in_use.lock"))
	if err != nil {
		return nil, err
	}

	if err := s.load(opt); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", s.name, err), s.Close())
	}
	return s, nil
}

func (s *Store) load(opt Options) error {
	file, err := s.fs.Open(s.name)
	if errors.Is(err, fs.ErrNotExist) {
		// Create an empty store with a new salt.
		opt.Rounds = cmp.Or(opt.Rounds, defaultRounds)
		header := append(binary.BigEndian.AppendUint32([]byte(magic), uint32(opt.Rounds)), RandomBytes(16)...)
		if err := s.initCipherFromPassword(header, opt.Password); err != nil {
			return err
		}
		return s.saveKeys(map[string]*Key{})
	}
	if err != nil {
		return err
	}
	defer file.Close()

	size, err := file.Size()
	if err != nil {
		return err
	}
	sealed, err := io.ReadAll(io.NewSectionReader(file, 0, size))
	if err != nil {
		return err
	}
	return s.decryptKeys(sealed, opt.Password)
}

// initCipherFromPassword initializes the store's cipher from the password and the header's PBKDF2
// parameters.
func (s *Store) initCipherFromPassword(header []byte, password string) error {
	rounds := binary.BigEndian.Uint32(header[len(magic):])
	if rounds == 0 || rounds > maxRounds {
		return errors.New("the file is corrupt: restore it from a copy")
	}

	salt := header[len(magic)+4:]
	key, err := pbkdf2.Key(sha256.New, password, salt, int(rounds), 32)
	if err != nil {
		return err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return err
	}
	s.header = header
	s.aead, err = cipher.NewGCMWithRandomNonce(block)
	return err
}

func (s *Store) decryptKeys(sealed []byte, password string) error {
	if len(sealed) < headerSize || !strings.HasPrefix(string(sealed), magic) {
		return errors.New("not a key file, or written by a newer version")
	}
	if err := s.initCipherFromPassword(sealed[:headerSize:headerSize], password); err != nil {
		return err
	}

	keys := map[string]*Key{}
	plaintext, err := s.aead.Open(nil, nil, sealed[headerSize:], s.header)
	if err != nil || json.Unmarshal(plaintext, &keys) != nil {
		return errors.New("the password is wrong, or the file is corrupt")
	}
	s.keys.Store(&keys)
	return nil
}

func (s *Store) saveKeys(keys map[string]*Key) error {
	plaintext, err := json.Marshal(keys)
	if err != nil {
		return err
	}

	err = s.fs.Publish(s.name, func(w io.Writer) error {
		_, err := w.Write(s.aead.Seal(slices.Clone(s.header), nil, plaintext, s.header))
		return err
	})
	if err != nil {
		return err
	}

	// The keys become visible only if a restart would find them.
	if err := s.lock.CheckPath(); err != nil {
		return err
	}
	s.keys.Store(&keys)
	return nil
}

// RandomBytes returns n cryptographically secure random bytes.
func RandomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.Read(b) // crypto/rand.Read never fails
	return b
}

// Get returns a key, or nil if there is none. Names are case-insensitive, as in a Java key store.
func (s *Store) Get(name string) *Key { return (*s.keys.Load())[strings.ToLower(name)] }

// Names returns the sorted key names.
func (s *Store) Names() []string { return slices.Sorted(maps.Keys(*s.keys.Load())) }

// Update replaces the named key with the result of change. The argument of change is nil if the key
// does not exist, and a nil result deletes the key. Update returns once the change is durable.
func (s *Store) Update(name string, change func(old *Key) (*Key, error)) error {
	name = strings.ToLower(name)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.writeErr != nil {
		return s.writeErr
	}

	// Change a copy of the map, because Get and Names read it without the lock.
	keys := maps.Clone(*s.keys.Load())
	key, err := change(keys[name])
	if err != nil {
		return err
	}
	keys[name] = key
	if key == nil {
		delete(keys, name)
	}

	if err := s.saveKeys(keys); err != nil {
		s.writeErr = fmt.Errorf("keys can't be changed until the key server is restarted: %w", err)
	}
	return s.writeErr
}

// Close releases the directory lock.
func (s *Store) Close() error { return s.lock.Close() }
