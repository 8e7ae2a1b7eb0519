package killtest

import (
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/lab/process"
)

// virtualNetwork gives each NameNode its own network namespace, with a link that can be taken down.
// It requires Linux and root.
type virtualNetwork struct {
	prefix string // prefix shared by the IP addresses of all hosts
	bridge string
}

var networkCount atomic.Int32 // networks created by this process

// newVirtualNetwork returns a new network, or nil if this machine does not permit one.
func newVirtualNetwork(t *testing.T) *virtualNetwork {
	id := (os.Getpid() + int(networkCount.Add(1))) % 250
	// 198.18.0.0/15 is reserved for network testing (RFC 2544).
	n := &virtualNetwork{prefix: fmt.Sprintf("198.18.%d.", id), bridge: fmt.Sprintf("rdt%d", id)}
	if out, err := runIPCommand("link", "add", n.bridge, "type", "bridge"); err != nil {
		t.Logf("no network namespace is available: %v %s", err, out)
		return nil
	}
	t.Cleanup(func() { _, _ = runIPCommand("link", "del", n.bridge) })
	if out, err := runIPCommand("netns", "add", n.bridge); err != nil {
		t.Logf("no network namespace is available: %v %s", err, out)
		return nil
	}
	n.mustRunIPCommand(t, "netns", "del", n.bridge)
	n.mustRunIPCommand(t, "addr", "add", n.hostAddr(0)+"/24", "dev", n.bridge)
	n.mustRunIPCommand(t, "link", "set", n.bridge, "up")
	return n
}

func runIPCommand(args ...string) (string, error) {
	out, err := exec.Command("ip", args...).CombinedOutput()
	return string(out), err
}

func (n *virtualNetwork) mustRunIPCommand(t *testing.T, args ...string) {
	out, err := runIPCommand(args...)
	require.NoError(t, err, "ip %v: %s", args, out)
}

// hostAddr returns the address of host i. Host 0 is the test process.
func (n *virtualNetwork) hostAddr(i int) string { return fmt.Sprint(n.prefix, i+1) }

func (n *virtualNetwork) linkName(i int) string { return fmt.Sprint(n.bridge, "-", i) }

// addHost creates host i.
func (n *virtualNetwork) addHost(t *testing.T, i int) process.Host {
	space, cable := n.linkName(i), n.linkName(i)
	n.mustRunIPCommand(t, "netns", "add", space)
	t.Cleanup(func() { _, _ = runIPCommand("netns", "del", space) }) // deleting the namespace also deletes its end of the link
	n.mustRunIPCommand(t, "link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space)
	n.mustRunIPCommand(t, "link", "set", cable, "master", n.bridge, "up")
	n.mustRunIPCommand(t, "-n", space, "addr", "add", n.hostAddr(i)+"/24", "dev", "eth0")
	n.mustRunIPCommand(t, "-n", space, "link", "set", "eth0", "up")
	n.mustRunIPCommand(t, "-n", space, "link", "set", "lo", "up")
	return process.Host{IP: n.hostAddr(i), Exec: []string{"ip", "netns", "exec", space}}
}

// disconnect silently takes down the link of host i.
func (n *virtualNetwork) disconnect(t *testing.T, i int) {
	n.mustRunIPCommand(t, "link", "set", n.linkName(i), "down")
}
func (n *virtualNetwork) reconnect(t *testing.T, i int) {
	n.mustRunIPCommand(t, "link", "set", n.linkName(i), "up")
}
