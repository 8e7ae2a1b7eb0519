package dfs

import "strings"

// XAttrNamespace is the namespace of an extended attribute. The values are HDFS's wire values.
type XAttrNamespace uint8

// Extended attribute namespaces. "user" is for ordinary users and "trusted" for the superuser.
// "security" and "system" are for the file system's own use. "raw" is visible only under
// /.reserved/raw.
const (
	XAttrUser     XAttrNamespace = 0
	XAttrTrusted  XAttrNamespace = 1
	XAttrSecurity XAttrNamespace = 2
	XAttrSystem   XAttrNamespace = 3
	XAttrRaw      XAttrNamespace = 4
)

var xattrNamespaceNames = [...]string{
	XAttrUser:     "user",
	XAttrTrusted:  "trusted",
	XAttrSecurity: "security",
	XAttrSystem:   "system",
	XAttrRaw:      "raw",
}

// XAttr is an extended attribute. In a request to set one, a nil Value means that no value was
// sent. When the attribute is read back, nil and empty values look the same.
type XAttr struct {
	Space XAttrNamespace
	Name  string
	Value []byte
}

// Flags for setting an extended attribute, with HDFS's wire values. At least one is required. With
// both, the attribute is set whether or not it exists.
const (
	XAttrCreate  uint8 = 1 // the attribute must not exist
	XAttrReplace uint8 = 2 // the attribute must exist
)

// FullName returns the name with its namespace prefix, such as user.NAME.
func (x *XAttr) FullName() string {
	if int(x.Space) >= len(xattrNamespaceNames) {
		return x.Name
	}
	return xattrNamespaceNames[x.Space] + "." + x.Name
}

// ParseXAttrName splits a full name into namespace and name, ignoring the case of the namespace.
// Errors have kind IllegalArgument and Hadoop's wording.
func ParseXAttrName(fullName string) (XAttr, error) {
	prefix, name, _ := strings.Cut(fullName, ".")
	for space, spaceName := range xattrNamespaceNames {
		if strings.EqualFold(prefix, spaceName) && len(fullName) > len(prefix) {
			if name == "" {
				return XAttr{}, Errorf(IllegalArgument, "XAttr name cannot be empty.")
			}
			return XAttr{Space: XAttrNamespace(space), Name: name}, nil
		}
	}

	return XAttr{}, Errorf(IllegalArgument,
		"An XAttr name must be prefixed with user/trusted/security/system/raw, followed by a '.'")
}
