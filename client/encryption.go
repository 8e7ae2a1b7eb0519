package client

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"time"

	"redoubt/dfs"
	"redoubt/internal/security/kms"
	"redoubt/internal/wire/hdfsconv"
	"redoubt/internal/wire/hdfspb"
)

// KeyConfig configures access to the KMS, which decrypts the keys of files in encryption zones. The
// client encrypts and decrypts the data itself. The zero value uses the NameNode's KMS.
type KeyConfig struct {
	// URI is the KMS to use if the NameNode advertises none, such as kms://https@HOST:9600/kms. If
	// OverrideServer is set, URI is always used.
	URI            string
	OverrideServer bool
	// Timeout limits each KMS request; 0 means one minute.
	Timeout time.Duration
	// TLS returns the TLS configuration for verifying the KMS's certificate; nil means the system
	// roots. It is called when the KMS is first needed.
	TLS func() (*tls.Config, error)
	// Tokens may contain a KMS delegation token, which is used instead of a Kerberos ticket.
	Tokens []dfs.Token
	// Proxy is a gateway's own Kerberos login, used to impersonate Config.User at the KMS. Set it
	// if the gateway holds a NameNode delegation token owned by that user, but no KMS token. The
	// client contacts the KMS only after the NameNode has accepted the token.
	Proxy *Login
}

// kmsOptions returns the options, including credentials, for the KMS at uri.
func (c *Client) kmsOptions(uri string) kms.Options {
	cfg := &c.cfg
	opt := kms.Options{
		User:         cfg.User,
		RealUser:     cfg.RealUser,
		Timeout:      cfg.Keys.Timeout,
		TLS:          cfg.Keys.TLS,
		Dial:         cfg.Dial,
		Authenticate: kms.TokenAuth(uri, cfg.Keys.Tokens),
	}

	switch {
	case opt.Authenticate != nil:
		opt.RealUser = ""
	case cfg.Security.Login != nil:
		opt.Authenticate = kms.KerberosAuth(cfg.Security.Login.Negotiate)
	case cfg.Keys.Proxy != nil && cfg.Security.Token != nil:
		opt.Authenticate = kms.KerberosAuth(cfg.Keys.Proxy.Negotiate)
		opt.RealUser = cfg.Keys.Proxy.Principal()
	}
	return opt
}

// KeyServer returns the URI of the KMS that the client uses, or "" if there is none.
func (c *Client) KeyServer(ctx context.Context) (uri string, err error) {
	defaults, err := c.ServerDefaults(ctx)
	if err != nil {
		return "", err
	}
	if c.cfg.Keys.OverrideServer {
		return c.cfg.Keys.URI, nil
	}
	return cmp.Or(defaults.KeyProvider, c.cfg.Keys.URI), nil
}

// kmsClient returns the KMS client, creating it if necessary.
func (c *Client) kmsClient(ctx context.Context) (*kms.Client, error) {
	uri, err := c.KeyServer(ctx)
	if err != nil {
		return nil, err
	}
	if uri == "" {
		return nil, dfs.Errorf(dfs.Other,
			"No KeyProvider is configured, cannot access an encrypted file: set %s", kms.PathKey)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys == nil || c.keys.String() != uri {
		c.keys, err = kms.Open(uri, c.kmsOptions(uri))
	}
	return c.keys, err
}

func (c *Client) closeKMSClient() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.keys != nil {
		c.keys.Close()
	}
}

// newCipherForFile asks the KMS to decrypt a file's key, and returns a cipher that uses the key. It
// returns nil for an unencrypted file.
func (c *Client) newCipherForFile(ctx context.Context, encryption *dfs.FileEncryption) (*kms.Cipher, error) {
	if encryption == nil {
		return nil, nil
	}
	keys, err := c.kmsClient(ctx)
	if err != nil {
		return nil, err
	}
	return keys.Unwrap(ctx, encryption)
}

// haveSameEncryptionKey reports whether a and b describe the same file key. It compares the IVs,
// which re-encryption leaves unchanged.
func haveSameEncryptionKey(a, b *dfs.FileEncryption) bool {
	return (a == nil) == (b == nil) && (a == nil || bytes.Equal(a.IV, b.IV))
}

// decrypt decrypts in place the bytes p that were read from file offset off. It does nothing for an
// unencrypted file.
func (f *File) decrypt(p []byte, off int64) {
	if f.cipher != nil {
		f.cipher.XOR(p, p, off)
	}
}

// encryptBufferSize is the number of bytes encrypted at a time. It is small enough that the
// ciphertext stays in the CPU cache until it is sent.
const encryptBufferSize = 64 << 10

// writeEncryptedLocked writes an encrypted copy of p, leaving p unchanged.
func (w *Writer) writeEncryptedLocked(p []byte) (done int, err error) {
	if size := min(len(p), encryptBufferSize); len(w.format.cipherBuf) < size {
		w.format.cipherBuf = make([]byte, size)
	}

	for done < len(p) && err == nil {
		n := min(len(p)-done, len(w.format.cipherBuf))
		w.format.cipher.XOR(w.format.cipherBuf[:n], p[done:done+n], w.sizeLocked())
		n, err = w.writeLocked(w.format.cipherBuf[:n])
		done += n
	}
	return done, err
}

// EncryptionZone is a directory whose files are encrypted with keys protected by the zone key.
type EncryptionZone = dfs.EncryptionZone

// CreateEncryptionZone makes an empty directory an encryption zone. The key must exist in the KMS.
// It requires superuser privilege.
func (a Admin) CreateEncryptionZone(ctx context.Context, path, keyName string) error {
	req := &hdfspb.CreateEncryptionZoneRequest{Src: &path, KeyName: &keyName}
	return a.c.names.callClientProtocol(ctx, "createEncryptionZone", req, nil)
}

// EncryptionZoneForPath returns the encryption zone that contains path, or nil.
func (c *Client) EncryptionZoneForPath(ctx context.Context, path string) (*EncryptionZone, error) {
	var resp hdfspb.GetEZForPathResponse
	err := c.names.callClientProtocol(ctx, "getEZForPath", &hdfspb.PathRequest{Src: &path}, &resp)
	if err != nil || resp.Zone == nil {
		return nil, err
	}
	return new(hdfsconv.EncryptionZoneFromProto(resp.Zone)), nil
}

// EncryptionZones returns all encryption zones.
func (a Admin) EncryptionZones(ctx context.Context) (list []EncryptionZone, err error) {
	for after, more := int64(0), true; more; {
		req := &hdfspb.Int64Request{Id: &after}
		var resp hdfspb.ListEncryptionZonesResponse
		if err := a.c.names.callClientProtocol(ctx, "listEncryptionZones", req, &resp); err != nil {
			return nil, err
		}

		for _, zone := range resp.Zones {
			list = append(list, hdfsconv.EncryptionZoneFromProto(zone))
			after = zone.GetId()
		}
		more = resp.GetHasMore() && len(resp.Zones) > 0
	}
	return list, nil
}

// Reencrypt starts or cancels re-encrypting a zone's file keys with the latest zone key version.
// The NameNode works in the background; Reencryptions reports the progress.
func (a Admin) Reencrypt(ctx context.Context, zone string, cancel bool) error {
	action := hdfsconv.ReencryptStart
	if cancel {
		action = hdfsconv.ReencryptCancel
	}
	req := &hdfspb.ReencryptEncryptionZoneRequest{Action: &action, Zone: &zone}
	return a.c.names.callClientProtocol(ctx, "reencryptEncryptionZone", req, nil)
}

// Reencryptions returns the status of the latest re-encryption of each zone.
func (a Admin) Reencryptions(ctx context.Context) (list []dfs.Reencryption, err error) {
	for after, more := int64(0), true; more; {
		req := &hdfspb.Int64Request{Id: &after}
		var resp hdfspb.ListReencryptionStatusResponse
		if err := a.c.names.callClientProtocol(ctx, "listReencryptionStatus", req, &resp); err != nil {
			return nil, err
		}

		for _, status := range resp.Statuses {
			list = append(list, hdfsconv.ReencryptionStatusFromProto(status))
			after = status.GetId()
		}
		more = resp.GetHasMore() && len(resp.Statuses) > 0
	}
	return list, nil
}
