package site

import (
	"os"
	"os/user"
	"runtime"
	"strconv"
	"strings"
)

// User returns the HDFS user of this process: $HADOOP_USER_NAME if it is set, otherwise the process
// owner. A server's user is the superuser.
func User(lookupEnv func(string) (string, bool)) string {
	if name, _ := lookupEnv("HADOOP_USER_NAME"); name != "" {
		return name
	}
	if u, err := user.Current(); err == nil {
		return stripWindowsDomain(u.Username)
	}
	if name, _ := lookupEnv("USER"); name != "" {
		return name // fall back to $USER: in a container, /etc/passwd may lack the process owner
	}
	return strconv.Itoa(os.Getuid())
}

// CurrentUser returns $HADOOP_USER_NAME if it is set, and otherwise the name of the process owner.
func CurrentUser() string { return User(os.LookupEnv) }

// stripWindowsDomain removes the domain prefix from a Windows user name, as Java does.
func stripWindowsDomain(name string) string {
	if runtime.GOOS != "windows" {
		return name
	}
	return name[strings.LastIndexByte(name, '\\')+1:]
}
