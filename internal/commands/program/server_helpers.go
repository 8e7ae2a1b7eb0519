package program

import (
	"context"
	"fmt"
	"net"

	"redoubt/internal/config"
	"redoubt/internal/node"
)

// NewHealthCommand returns the "health" command, which queries the local server. The given function
// extracts that server's HTTP address and web settings from the configuration.
func NewHealthCommand(address func(*config.Conf) (string, node.WebConfig, error)) Command {
	return Command{
		Name:    "health",
		Summary: "check the health of the server on this machine",
		Run: func(ctx context.Context, a *App, args []string) int {
			flags := a.NewFlagSet("health",
				"Queries the HTTP port of the "+string(a.Reads)+" on this host. The exit code is 0 if it is\n"+
					"healthy, and 1 if it is unhealthy or not running.")
			conf, code, done := a.ParseFlagsAndLoadConfig(flags, args, nil)
			if done {
				return code
			}

			addr, web, err := address(conf)
			if err != nil {
				return a.ReportFailure("health", err, ExitUsage)
			}
			return a.reportIfFailed("health", node.CheckHealth(ctx, addr, &web, a.Stdout), ExitFailed)
		},
	}
}

// WebAddrLogAttrs returns a server's HTTP and, if enabled, HTTPS address as log attributes.
func WebAddrLogAttrs(httpAddr, httpsAddr net.Addr) []any {
	if httpsAddr == nil {
		return []any{"http", httpAddr}
	}
	return []any{"http", httpAddr, "https", httpsAddr}
}

// portSettings maps the port names in node.PortError to their configuration keys.
var portSettings = map[string]string{
	"NameNode's RPC":         "dfs.namenode.rpc-address",
	"NameNode's service RPC": "dfs.namenode.servicerpc-address",
	"NameNode's HTTP":        "dfs.namenode.http-address",
	"NameNode's HTTPS":       "dfs.namenode.https-address",

	"JournalNode's RPC":   "dfs.journalnode.rpc-address",
	"JournalNode's HTTP":  "dfs.journalnode.http-address",
	"JournalNode's HTTPS": "dfs.journalnode.https-address",

	"DataNode's data transfer": "dfs.datanode.address",
	"DataNode's RPC":           "dfs.datanode.ipc.address",
	"DataNode's HTTP":          "dfs.datanode.http.address",
	"DataNode's HTTPS":         "dfs.datanode.https.address",
}

// AddPortInUseHint appends advice to an "address in use" error and leaves other errors unchanged.
func AddPortInUseHint(err error) error {
	if port, busy := node.IsAddrInUse(err); busy {
		return fmt.Errorf("%w\nIs another server running on this machine? "+
			"%s chooses another port, and 0 a free one", err, portSettings[port.What])
	}
	return err
}
