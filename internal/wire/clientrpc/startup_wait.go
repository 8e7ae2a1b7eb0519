package clientrpc

import (
	"context"

	"redoubt/internal/wire/hadooprpc"
	"redoubt/internal/wire/hdfsrpc"
)

// Startup lets calls wait for a NameNode whose DataNodes are about to report.
type Startup interface {
	// IsStarting reports whether AwaitStartup would wait. It must be cheap.
	IsStarting() bool
	// AwaitStartup waits briefly for the end of startup safe mode.
	AwaitStartup(ctx context.Context)
}

// delayDuringStartup makes the methods that startup safe mode would fail wait for its end.
func delayDuringStartup(startup Startup, methods hadooprpc.Methods) {
	for name, method := range methods {
		if !failsDuringStartup(name) {
			continue
		}

		serve := method.Serve
		method.Serve = func(c *hadooprpc.Call) {
			if !startup.IsStarting() {
				serve(c)
				return
			}
			c.Go(func() {
				startup.AwaitStartup(c.Context())
				serve(c)
			})
		}
		methods[name] = method
	}
}

func failsDuringStartup(method string) bool {
	switch method {
	case "getBlockLocations", "getLocatedFileInfo", "getAdditionalDatanode", "getDelegationToken":
		return true
	case "msync", "renewLease":
		return false
	}
	return !hdfsrpc.IsReadOnlyMethod(method) && !hdfsrpc.IsServedInAnyHAState(method)
}
