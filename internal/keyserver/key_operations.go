package keyserver

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"redoubt/internal/keyserver/keystore"
	"redoubt/internal/security/kms"
	"redoubt/internal/wire/msgsize"
)

const (
	maxEDEKsPerRequest = 10_000 // upper limit of the num_keys parameter
	maxNameLen         = 255    // maximum length of a key name, in bytes
)

// checkOperationACL returns an error unless the ACLs allow the caller to perform op.
func (r *request) checkOperationACL(op, keyName string) error {
	switch {
	case r.acls.allowsOperation(r, op):
		return nil
	case keyName == "":
		return authorizationError("User:%s not allowed to do '%s'", r.user, op)
	}
	return authorizationError("User:%s not allowed to do '%s' on '%s'", r.user, op, keyName)
}

// checkKeyACL returns an error unless key is nil or its ACL grants the caller this access.
func (r *request) checkKeyACL(key *keystore.Key, accessType string) error {
	if key == nil || r.acls.allowsKeyAccess(r, key.Attributes[aclAttribute], accessType) {
		return nil
	}
	return authorizationError("User [%s] is not authorized to perform [%s] on key with ACL name [%s]!!", r.user, accessType, key.Attributes[aclAttribute])
}

// authorizeAndGetKey checks the operation and key ACLs, and returns the key, or nil if absent.
func (r *request) authorizeAndGetKey(keyName, op, accessType string) (*keystore.Key, error) {
	if err := r.checkOperationACL(op, keyName); err != nil {
		return nil, err
	}
	key := r.s.cfg.Keys.Get(keyName)
	return key, r.checkKeyACL(key, accessType)
}

func (r *request) decodeBody(into any) error {
	body, err := io.ReadAll(r.Body)
	if err == nil {
		err = msgsize.Check(len(body), msgsize.EstimateJSON(body), msgsize.MaxDecoded)
	}
	if err != nil {
		return illegalArgumentError("Cannot read the request body: %v", err)
	}
	if json.Unmarshal(body, into) != nil { // omit the JSON decoder's error, which might quote key material
		return illegalArgumentError("The request body is not valid JSON for this operation")
	}
	return nil
}

func newKMSKeyVersion(name string, key *keystore.Key, version int) kms.Version {
	return kms.Version{Name: name, Version: name + "@" + strconv.Itoa(version), Material: key.Versions[version]}
}

func latestKeyVersion(name string, key *keystore.Key) kms.Version {
	return newKMSKeyVersion(name, key, len(key.Versions)-1)
}

// findKeyVersion returns the version NAME@N of key, and reports whether the key and the version
// exist.
func findKeyVersion(name string, key *keystore.Key, version string) (kms.Version, bool) {
	number, ok := strings.CutPrefix(strings.ToLower(version), strings.ToLower(name)+"@")
	n, err := strconv.Atoi(number)
	if !ok || err != nil || key == nil || n < 0 || n >= len(key.Versions) {
		return kms.Version{}, false
	}
	return newKMSKeyVersion(name, key, n), true
}

// acceptOrGenerateKeyMaterial returns the client's key bytes, or random ones if it sent none.
func (r *request) acceptOrGenerateKeyMaterial(keyName string, material []byte, sizeBytes int) ([]byte, error) {
	if len(material) == 0 {
		return keystore.RandomBytes(sizeBytes), nil
	}
	if err := r.checkOperationACL(opSetMaterial, keyName); err != nil {
		return nil, err
	}
	if len(material) != sizeBytes {
		return nil, fmt.Errorf("Wrong key length. Required %d, but got %d", 8*sizeBytes, 8*len(material))
	}
	return material, nil
}

// updateKey modifies a key in the store and logs the action. It returns the key's latest version,
// and includes the key material only if the caller is allowed to read it.
func (r *request) updateKey(name, action string, change func(old *keystore.Key) (*keystore.Key, error)) (v kms.Version, err error) {
	var key *keystore.Key
	err = r.s.cfg.Keys.Update(name, func(old *keystore.Key) (_ *keystore.Key, err error) {
		if err = r.checkKeyACL(old, keyManage); err == nil {
			key, err = change(old)
		}
		return key, err
	})
	if err != nil {
		return v, err
	}
	r.s.cfg.Log.Info("key "+action, "key", name, "user", r.user, "from", r.RemoteAddr)
	if key == nil {
		return v, nil
	}
	v = latestKeyVersion(name, key)
	if !r.acls.allowsOperation(r, opGet) || r.checkKeyACL(key, keyRead) != nil {
		v.Material = nil
	}
	return v, nil
}

func validateNewKey(k *kms.NewKey) error {
	isForbidden := func(r rune) bool { return r == '/' || r == '@' || unicode.IsControl(r) }
	switch {
	case k.Name == "" || k.Name == "." || k.Name == ".." || len(k.Name) > maxNameLen || strings.ContainsFunc(k.Name, isForbidden):
		return illegalArgumentError("A key name must have 1 to %d bytes, and no / or @", maxNameLen)
	case k.Name != strings.ToLower(k.Name):
		return illegalArgumentError("Uppercase key names are unsupported: %s", k.Name)
	case k.Cipher != kms.AES:
		return illegalArgumentError("The cipher %s is not supported: use %s", k.Cipher, kms.AES)
	case k.Length != 128 && k.Length != 192 && k.Length != 256:
		return illegalArgumentError("Wrong keysize: must be equal to 128, 192 or 256")
	}
	return nil
}

func handleCreateKey(c *request) (any, error) {
	var k kms.NewKey
	if err := c.decodeBody(&k); err != nil {
		return nil, err
	}
	k.Cipher, k.Length = cmp.Or(k.Cipher, kms.AES), cmp.Or(k.Length, 128)
	if err := cmp.Or(c.checkOperationACL(opCreate, k.Name), validateNewKey(&k)); err != nil {
		return nil, err
	}
	key := &keystore.Key{Cipher: k.Cipher, Description: k.Description, Created: time.Now().UnixMilli(), Attributes: map[string]string{}}
	maps.Copy(key.Attributes, k.Attributes)
	key.Attributes[aclAttribute] = cmp.Or(k.Attributes[aclAttribute], k.Name)
	if c.checkKeyACL(key, keyManage) != nil {
		return nil, authorizationError("User [%s] is not authorized to create key !!", c.user)
	}
	material, err := c.acceptOrGenerateKeyMaterial(k.Name, k.Material, k.Length/8)
	if err != nil {
		return nil, err
	}
	key.Versions = [][]byte{material}
	v, err := c.updateKey(k.Name, "created", func(old *keystore.Key) (*keystore.Key, error) {
		if old != nil {
			return nil, fmt.Errorf("Key %s already exists in this key server", k.Name)
		}
		return key, nil
	})
	if err != nil {
		return nil, err
	}
	return createdResponse{v}, nil
}

func handleRollKey(c *request) (any, error) {
	name := c.PathValue("name")
	var given kms.Version
	if err := cmp.Or(c.checkOperationACL(opRoll, name), c.decodeBody(&given)); err != nil {
		return nil, err
	}
	return c.updateKey(name, "rolled", func(old *keystore.Key) (*keystore.Key, error) {
		if old == nil {
			return nil, fmt.Errorf("Can't find Metadata for key %s", name)
		}
		material, err := c.acceptOrGenerateKeyMaterial(name, given.Material, len(old.Versions[0]))
		key := *old
		key.Versions = append(slices.Clip(old.Versions), material)
		return &key, err
	})
}

func handleDeleteKey(c *request) (any, error) {
	name := c.PathValue("name")
	if err := c.checkOperationACL(opDelete, name); err != nil {
		return nil, err
	}
	return c.updateKey(name, "deleted", func(old *keystore.Key) (*keystore.Key, error) {
		if old == nil {
			return nil, fmt.Errorf("Key %s does not exist in this key server", name)
		}
		return nil, nil
	})
}

// handleInvalidateCache only checks permissions, because this server does not cache EDEKs.
func handleInvalidateCache(c *request) (any, error) {
	_, err := c.authorizeAndGetKey(c.PathValue("name"), opRoll, keyManage)
	return struct{}{}, err
}

func handleListKeyNames(c *request) (any, error) {
	return append([]string{}, c.s.cfg.Keys.Names()...), c.checkOperationACL(opNames, "")
}

func (r *request) getKeyMetadata(name string) (kms.Metadata, error) {
	key, err := r.authorizeAndGetKey(name, opMetadata, keyRead)
	if key == nil || err != nil {
		return kms.Metadata{}, err
	}
	return kms.Metadata{Name: name, Cipher: key.Cipher, Length: 8 * len(key.Versions[0]), Description: key.Description,
		Attributes: key.Attributes, Created: key.Created, Versions: len(key.Versions)}, nil
}

func handleGetMetadata(c *request) (any, error) { return c.getKeyMetadata(c.PathValue("name")) }

func handleGetKeysMetadata(c *request) (any, error) {
	list, size := []kms.Metadata{}, 0
	for _, name := range c.URL.Query()["key"] {
		m, err := c.getKeyMetadata(name)
		if err != nil {
			return nil, err
		}
		size += len(m.Description)
		for name, value := range m.Attributes {
			size += len(name) + len(value) + len(`"":"",`)
		}
		if size > maxBody { // a request can name one key thousands of times
			return nil, illegalArgumentError("The metadata of these keys has more than %d bytes: ask for fewer keys at a time", maxBody)
		}
		list = append(list, m)
	}
	return list, nil
}

func handleGetCurrentVersion(c *request) (any, error) {
	name := c.PathValue("name")
	key, err := c.authorizeAndGetKey(name, opGet, keyRead)
	if key == nil || err != nil {
		return kms.Version{}, err
	}
	return latestKeyVersion(name, key), nil
}

func handleListVersions(c *request) (any, error) {
	name, list := c.PathValue("name"), []kms.Version{}
	key, err := c.authorizeAndGetKey(name, opGet, keyRead)
	for n := 0; key != nil && err == nil && n < len(key.Versions); n++ {
		list = append(list, newKMSKeyVersion(name, key, n))
	}
	return list, err
}

func handleGetKeyVersion(c *request) (any, error) {
	name, _, _ := strings.Cut(c.PathValue("version"), "@")
	key, err := c.authorizeAndGetKey(name, opGet, keyRead)
	if err != nil {
		return nil, err
	}
	v, _ := findKeyVersion(name, key, c.PathValue("version"))
	return v, nil
}

// encryptDEK encrypts a file's data encryption key (DEK) with the latest version of key.
func encryptDEK(name string, key *keystore.Key, iv, dek []byte) (kms.Wrapped, error) {
	v := latestKeyVersion(name, key)
	material, err := kms.WrapFileKey(v.Material, iv, dek)
	return kms.Wrapped{Version: v.Version, IV: iv, Key: kms.Version{Name: name, Version: "EEK", Material: material}}, err
}

func handleGenerateEDEKs(c *request) (any, error) {
	name, query := c.PathValue("name"), c.URL.Query()
	key, err := c.authorizeAndGetKey(name, opGenerate, opGenerate)
	n, _ := strconv.Atoi(cmp.Or(query.Get("num_keys"), "1"))
	switch {
	case err != nil:
		return nil, err
	case query.Get("eek_op") != "generate":
		return nil, illegalArgumentError("Wrong eek_op value, it must be generate")
	case n < 1 || n > maxEDEKsPerRequest:
		return nil, illegalArgumentError("num_keys must be between 1 and %d", maxEDEKsPerRequest)
	case key == nil:
		return nil, fmt.Errorf("No KeyVersion exists for key '%s'", name)
	}
	list := make([]kms.Wrapped, n)
	for i := range list {
		if list[i], err = encryptDEK(name, key, keystore.RandomBytes(16), keystore.RandomBytes(len(key.Versions[0]))); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// decryptEDEK decrypts a file's encrypted data encryption key (EDEK). It fails unless version
// belongs to key, so that access to one key can't be used to decrypt with another.
func decryptEDEK(keyName string, key *keystore.Key, version string, iv, edek []byte) ([]byte, error) {
	v, ok := findKeyVersion(keyName, key, version)
	switch {
	case !ok:
		return nil, illegalArgumentError("KeyVersion '%s' does not exist, or does not belong to the key '%s'", version, keyName)
	case len(iv) != 16 || len(edek) != len(v.Material):
		return nil, illegalArgumentError("The iv needs 16 bytes and the material %d", len(v.Material))
	}
	return kms.WrapFileKey(v.Material, iv, edek)
}

// handleDecryptOrReencrypt returns an EDEK decrypted, or re-encrypted with the latest key version.
func handleDecryptOrReencrypt(c *request) (any, error) {
	var in kms.UnwrapRequest
	if err := c.decodeBody(&in); err != nil {
		return nil, err
	}
	op := map[string]string{"decrypt": opDecrypt, "reencrypt": opGenerate}[c.URL.Query().Get("eek_op")]
	if op == "" {
		return nil, illegalArgumentError("Wrong eek_op value, it must be decrypt or reencrypt")
	}
	key, err := c.authorizeAndGetKey(in.Name, op, op)
	if err != nil {
		return nil, err
	}
	plaintext, err := decryptEDEK(in.Name, key, c.PathValue("version"), in.IV, in.Material)
	if err != nil {
		return nil, err
	}
	if op == opDecrypt {
		return kms.Version{Name: in.Name, Version: "EK", Material: plaintext}, nil
	}
	return encryptDEK(in.Name, key, in.IV, plaintext)
}

func handleReencryptBatch(c *request) (any, error) {
	name, list := c.PathValue("name"), []kms.Wrapped{}
	key, err := c.authorizeAndGetKey(name, opGenerate, opGenerate)
	if err == nil {
		err = c.decodeBody(&list)
	}
	if err != nil {
		return nil, err
	}
	for i, old := range list {
		plaintext, err := decryptEDEK(name, key, old.Version, old.IV, old.Key.Material)
		if err == nil {
			list[i], err = encryptDEK(name, key, old.IV, plaintext)
		}
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}
