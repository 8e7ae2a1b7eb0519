package webhdfs

import (
	"encoding/base64"
	"encoding/hex"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
)

func (re *request) handleGetACLStatus() error {
	acl, err := re.namesystem.ACLStatus(&re.caller, re.path)
	if err != nil {
		return err
	}

	entries := []string{}
	for _, entry := range acl.Entries {
		entries = append(entries, entry.String())
	}
	return re.replyJSON("AclStatus", struct {
		Entries []string `json:"entries"`
		Group   string   `json:"group"`
		Owner   string   `json:"owner"`
		Mode    string   `json:"permission"`
		Sticky  bool     `json:"stickyBit"`
	}{entries, acl.Group, acl.Owner, formatOctalMode(acl.Mode), acl.Mode&dfs.Sticky != 0})
}

type xattrJSON struct {
	Name  string  `json:"name"`
	Value *string `json:"value"` // attribute value; null in JSON if empty
}

// xattrEncoders maps each encoding name to a function that formats xattr values like -getfattr.
var xattrEncoders = map[string]func([]byte) string{
	"TEXT":   func(v []byte) string { return `"` + string(v) + `"` },
	"HEX":    func(v []byte) string { return "0x" + hex.EncodeToString(v) },
	"BASE64": func(v []byte) string { return "0s" + base64.StdEncoding.EncodeToString(v) },
}

func (re *request) handleGetXAttrs() error {
	var names []dfs.XAttr
	for _, fullName := range re.args["xattr.name"].values {
		if fullName == "" {
			continue
		}
		name, err := dfs.ParseXAttrName(fullName)
		if err != nil {
			return err
		}
		names = append(names, name)
	}

	found, err := re.namesystem.XAttrs(&re.caller, re.path, names)
	if err != nil {
		return err
	}

	encode := xattrEncoders[strings.ToUpper(re.args.getString("encoding"))]
	list := []xattrJSON{}
	for i := range found {
		attr := xattrJSON{Name: found[i].FullName()}
		if len(found[i].Value) > 0 {
			attr.Value = new(encode(found[i].Value))
		}
		list = append(list, attr)
	}
	return re.replyJSON("XAttrs", list)
}

// handleListXAttrs responds with the names as a JSON array inside a string, as HDFS does.
func (re *request) handleListXAttrs() error {
	found, err := re.namesystem.ListXAttrs(&re.caller, re.path)
	if err != nil {
		return err
	}

	names := []string{}
	for i := range found {
		names = append(names, found[i].FullName())
	}
	text, err := plainjson.Marshal(names)
	if err != nil {
		return err
	}
	return re.replyJSON("XAttrNames", string(text))
}

// decodeXAttrValue decodes text, quoted text, hexadecimal or base64, like "hdfs dfs -setfattr".
func decodeXAttrValue(text string) ([]byte, error) {
	switch {
	case len(text) >= 2 && strings.HasPrefix(text, `"`) && strings.HasSuffix(text, `"`):
		return []byte(text[1 : len(text)-1]), nil
	case len(text) >= 2 && strings.EqualFold(text[:2], "0x"):
		value, err := hex.DecodeString(text[2:])
		if err != nil {
			return nil, dfs.Errorf(dfs.Other, "%v", err)
		}
		return value, nil
	case len(text) >= 2 && strings.EqualFold(text[:2], "0s"):
		value, err := base64.StdEncoding.DecodeString(text[2:])
		if err != nil {
			return nil, dfs.Errorf(dfs.Other, "%v", err)
		}
		return value, nil
	}
	return []byte(text), nil
}

func (re *request) handleSetXAttr() error {
	attr, err := dfs.ParseXAttrName(re.args.getString("xattr.name"))
	if err != nil {
		return err
	}
	if value := re.args.getString("xattr.value"); value != "" {
		attr.Value, err = decodeXAttrValue(value)
		if err != nil {
			return err
		}
	}

	var flags uint8
	for _, word := range re.args.getEnumSet("flag") {
		flags |= map[string]uint8{"CREATE": dfs.XAttrCreate, "REPLACE": dfs.XAttrReplace}[word]
	}
	return re.replyOK(re.namesystem.SetXAttr(re.ctx, &re.caller, re.path, attr, flags))
}

func (re *request) handleRemoveXAttr() error {
	attr, err := dfs.ParseXAttrName(re.args.getString("xattr.name"))
	if err != nil {
		return err
	}
	return re.replyOK(re.namesystem.RemoveXAttr(re.ctx, &re.caller, re.path, attr))
}

func (re *request) handleGetAllStoragePolicy() error {
	list := make([]storagePolicyJSON, len(dfs.Policies))
	for i := range dfs.Policies {
		list[i] = toStoragePolicyJSON(&dfs.Policies[i])
	}
	return re.replyJSON("BlockStoragePolicies", map[string]any{"BlockStoragePolicy": list})
}

func (re *request) handleGetStoragePolicy() error {
	policy, err := re.namesystem.StoragePolicy(&re.caller, re.path)
	if err != nil {
		return err
	}
	return re.replyJSON("BlockStoragePolicy", toStoragePolicyJSON(&policy))
}
