package server

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/plainjson"
)

// serveTopology lists the live DataNodes by rack, in the text or JSON format of Hadoop's /topology.
func (s *Server) serveTopology(w http.ResponseWriter, r *http.Request) {
	type node struct {
		Address  string `json:"ip"`
		Hostname string `json:"hostname"`
	}
	racks := map[string][]node{}
	for _, d := range s.nn.Datanodes(dfs.ReportLive) {
		racks[d.Location] = append(racks[d.Location], node{d.TransferAddr(), d.Host})
	}
	names := slices.Sorted(maps.Keys(racks))

	w.Header().Set("X-Content-Type-Options", "nosniff")
	if strings.Contains(r.Header.Get("Accept"), "json") {
		list := []map[string][]node{}
		for _, name := range names {
			list = append(list, map[string][]node{name: racks[name]})
		}
		w.Header().Set("Content-Type", "application/json; charset=utf-8")
		_ = plainjson.NewEncoder(w).Encode(list) // encoding fails only if the client has disconnected
		return
	}

	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if len(names) == 0 {
		fmt.Fprint(w, "No DataNodes")
	}
	for _, name := range names {
		fmt.Fprintf(w, "Rack: %s\n", name)
		for _, n := range racks[name] {
			fmt.Fprintf(w, "   %s (%s)\n", n.Address, n.Hostname)
		}
		fmt.Fprintln(w)
	}
}
