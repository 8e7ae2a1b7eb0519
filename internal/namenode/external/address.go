package external

import (
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"redoubt/dfs"
)

// Address is the public address of a listener.
type Address struct {
	Host string // a host name in lower case, or an IPv4 address
	Port uint16
}

var hostPattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,252})$`)

// ParseAddress parses HOST:PORT. The host need not be known where the NameNode runs.
func ParseAddress(s string) (Address, error) {
	host, portText, splitErr := net.SplitHostPort(strings.ToLower(s))
	port, portErr := strconv.ParseUint(portText, 10, 16)
	switch {
	case splitErr != nil || portErr != nil || port == 0:
		return Address{}, fmt.Errorf("%.80q is not HOST:PORT, such as localhost:8021", s)
	case host == "0.0.0.0" || !hostPattern.MatchString(host):
		return Address{}, fmt.Errorf(
			"HDFS clients can't connect to %.80q: want a host name or an IPv4 address", host)
	}
	return Address{host, uint16(port)}, nil
}

// String returns HOST:PORT. Like HDFS clients, it adds no brackets.
func (a Address) String() string { return a.Host + ":" + strconv.Itoa(int(a.Port)) }

func transferAddress(id *dfs.DataNodeID) Address { return Address{id.IP, id.XferPort} }

// respell returns the nth spelling of the address; all lead to the same port. The 0th is a itself.
//
// If a pipeline cannot be set up, Hadoop's client drops the first member whose address equals the
// text in the error response. With equal addresses, it would drop healthy DataNodes and keep the dead
// one. So the members differ in spelling. A client connects to an unusual one only after the first
// member has failed.
//
//	nn.example  Nn.example        nN.example        NN.example
//	10.0.0.1    [::ffff:10.0.0.1] [::Ffff:10.0.0.1] [::fFff:10.0.0.1]
//	localhost   127.0.0.1         [::ffff:127.0.0.1]
//
// The spellings repeat once the letters have been used up.
func (a Address) respell(n int) Address {
	if n > 0 && a.Host == "localhost" { // musl's resolver knows no LOCALHOST
		a.Host = "127.0.0.1"
		n--
	}
	if _, err := netip.ParseAddr(a.Host); n > 0 && err == nil {
		a.Host = "[::ffff:" + a.Host + "]"
		n--
	}

	// Each bit of n chooses the case of one letter.
	letters := []rune(a.Host)
	for i, c := range letters {
		if unicode.IsLetter(c) {
			if n&1 == 1 {
				letters[i] = unicode.ToUpper(c)
			}
			n >>= 1
		}
	}
	a.Host = string(letters)
	return a
}

// relocate returns a copy of a DataNode's description, with all its ports at a.
func (a Address) relocate(node *dfs.DataNodeInfo) *dfs.DataNodeInfo {
	public := *node
	public.DataNodeID = dfs.DataNodeID{
		UUID:     node.UUID,
		IP:       a.Host,
		Host:     a.Host,
		XferPort: a.Port,
		IPCPort:  a.Port,
		InfoPort: a.Port,
	}
	return &public
}
