// Package kdc is a Kerberos key distribution centre for test clusters, like Hadoop's MiniKdc. It
// serves one realm over TCP (RFC 4120).
//
// It is not for production. Its principals have random keys and no passwords, it asks for no
// pre-authentication, and its database is a keytab. The library gokrb5 does the cryptography and
// encodes the messages.
package kdc

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/nametype"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// Config configures a KDC. Only Realm is required.
type Config struct {
	Realm string
	Addr  string // host:port to listen on; default is a free loopback port
	// Keys restores the result of an earlier ExportKeys, so that old keytabs and tickets stay
	// valid.
	Keys []byte
	// Life is the maximum ticket lifetime (default: a day). Tickets can be renewed for 7*Life.
	Life time.Duration
}

// KDC is a running key distribution centre. It is safe for concurrent use.
type KDC struct {
	cfg      Config
	listener net.Listener
	wg       sync.WaitGroup

	mu   sync.Mutex
	keys *keytab.Keytab // the keytab is copied on write, never modified in place
}

// Start starts a KDC, which serves requests until Close is called.
func Start(cfg Config) (*KDC, error) {
	cfg.Addr = cmp.Or(cfg.Addr, "127.0.0.1:0")
	cfg.Life = cmp.Or(cfg.Life, 24*time.Hour)
	k := &KDC{cfg: cfg, keys: keytab.New()}
	if len(cfg.Keys) > 0 && k.keys.Unmarshal(cfg.Keys) != nil {
		return nil, fmt.Errorf("kdc: the keys of the realm %s are corrupt", cfg.Realm)
	}

	// Create the principal of the ticket-granting service, unless its keys were restored.
	k.Keytab("krbtgt/" + cfg.Realm)

	var err error
	if k.listener, err = net.Listen("tcp", cfg.Addr); err != nil {
		return nil, fmt.Errorf("kdc: %w", err)
	}
	k.wg.Go(func() {
		for {
			conn, err := k.listener.Accept()
			if err != nil {
				return
			}
			k.wg.Go(func() { k.serveConnection(conn) })
		}
	})
	return k, nil
}

// Close stops the KDC. It does nothing on a nil KDC.
func (k *KDC) Close() error {
	if k == nil {
		return nil
	}

	err := k.listener.Close()
	k.wg.Wait()
	return err
}

// Addr returns the address that the KDC listens on.
func (k *KDC) Addr() net.Addr { return k.listener.Addr() }

const maxRequest = 64 << 10

// serveConnection handles one request on conn. Each message has a four-byte length prefix.
func (k *KDC) serveConnection(conn net.Conn) {
	defer conn.Close()
	if conn.SetDeadline(time.Now().Add(5*time.Second)) != nil {
		return
	}

	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil || size > maxRequest {
		return
	}
	request := make([]byte, size)
	if _, err := io.ReadFull(conn, request); err != nil {
		return
	}

	reply := k.handleRequest(request)
	prefix := binary.BigEndian.AppendUint32(nil, uint32(len(reply)))
	_, _ = conn.Write(append(prefix, reply...)) // fails only if the client has disconnected
}

// Krb5Conf returns a krb5.conf for clients that reach the KDC at addr.
func (k *KDC) Krb5Conf(addr string) []byte {
	return fmt.Appendf(nil, `[libdefaults]
  default_realm = %s
  udp_preference_limit = 1
  dns_lookup_kdc = false
  dns_lookup_realm = false
  dns_canonicalize_hostname = false
  rdns = false
[realms]
  %[1]s = {
    kdc = %s
  }
`, k.cfg.Realm, addr)
}

// Keytab returns a keytab for the given principals (without realm), creating any unknown principal.
func (k *KDC) Keytab(principals ...string) []byte {
	k.mu.Lock()
	defer k.mu.Unlock()

	theirs := keytab.New()
	for _, name := range principals {
		if len(keytabEntriesForPrincipal(k.keys, name)) == 0 {
			k.setKeysLocked(name, 1)
		}
		theirs.Entries = append(theirs.Entries, keytabEntriesForPrincipal(k.keys, name)...)
	}
	return encodeKeytab(theirs)
}

// Rekey generates new keys for a principal, like kadmin's ktadd. Its old keytabs stop working.
func (k *KDC) Rekey(principal string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.setKeysLocked(principal, keytabEntriesForPrincipal(k.keys, principal)[0].KVNO8+1)
}

func (k *KDC) setKeysLocked(principal string, keyVersion uint8) {
	parts := strings.Split(principal, "/")
	next := keytab.New()
	next.Entries = slices.DeleteFunc(slices.Clone(k.keys.Entries), func(e keytab.Entry) bool {
		return slices.Equal(e.Principal.Components, parts)
	})

	for _, encType := range []int32{etypeID.AES256_CTS_HMAC_SHA1_96, etypeID.AES128_CTS_HMAC_SHA1_96} {
		next.Entries = append(next.Entries, keytab.Entry{
			Timestamp: time.Now(),
			KVNO8:     keyVersion,
			KVNO:      uint32(keyVersion),
			Key:       newRandomKey(encType),
			Principal: keytab.Principal{
				NumComponents: int16(len(parts)),
				Realm:         k.cfg.Realm,
				Components:    parts,
				NameType:      nametype.KRB_NT_PRINCIPAL,
			},
		})
	}
	k.keys = next
}

func newRandomKey(encType int32) types.EncryptionKey {
	key := make([]byte, 32)
	if encType == etypeID.AES128_CTS_HMAC_SHA1_96 {
		key = key[:16]
	}
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return types.EncryptionKey{KeyType: encType, KeyValue: key}
}

// ExportKeys returns the keys of all principals, for Config.Keys.
func (k *KDC) ExportKeys() []byte { return encodeKeytab(k.currentKeytab()) }

func (k *KDC) currentKeytab() *keytab.Keytab {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keys
}

func keytabEntriesForPrincipal(kt *keytab.Keytab, principal string) []keytab.Entry {
	return slices.DeleteFunc(slices.Clone(kt.Entries), func(e keytab.Entry) bool {
		return strings.Join(e.Principal.Components, "/") != principal
	})
}

func encodeKeytab(keys *keytab.Keytab) []byte {
	b, _ := keys.Marshal() // Marshal cannot fail: it writes to memory
	return b
}
