package webhdfs

import (
	"cmp"
	"encoding/base64"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/web"
	"redoubt/internal/wire/hdfsconv"
)

// redirectToDataNode redirects a read or write to a DataNode that holds the file's data. For a new
// file, it prefers a DataNode on the client's host.
func (re *request) redirectToDataNode() error {
	node, status, err := re.chooseDataNode()
	if err != nil {
		return err
	}
	path, err := re.prepareRedirectPath(status)
	if err != nil {
		return err
	}
	if node == nil {
		excluded := "null"
		if re.args.hasParam("excludedatanodes") {
			excluded = re.args.getString("excludedatanodes")
		}
		return dfs.Errorf(dfs.Other,
			"Failed to find datanode, suggest to check cluster health. excludeDatanodes=%s", excluded)
	}

	if err := re.confirmActive(); err != nil {
		return err
	}
	var delegationToken *dfs.Token
	if re.caller.Auth != nil {
		delegationToken, err = re.h.Tokens.getOrIssueToken(re.ctx, &re.caller)
		if err != nil {
			return err
		}
	}

	host := cmp.Or(node.Host, node.IP)
	to := url.URL{
		Scheme:   web.RequestScheme(re.r),
		Host:     net.JoinHostPort(host, strconv.Itoa(int(re.dataNodeWebPort(node)))),
		Path:     Prefix + path,
		RawQuery: re.buildRedirectQuery(delegationToken),
	}
	return re.writeRedirect(to.String())
}

// prepareRedirectPath returns the file path for a redirect to a DataNode. If the client can decrypt
// the file itself, it returns the /.reserved/raw path and puts the EDEK in a response header.
func (re *request) prepareRedirectPath(status *dfs.FileStatus) (string, error) {
	clientDecrypts := strings.EqualFold(re.r.Header.Get("X-Hadoop-Accept-EZ"), "true")
	if re.op.name != "OPEN" || status.Encryption == nil || !clientDecrypts {
		return re.path, nil
	}

	key, err := hdfsconv.FileEncryptionToProto(status.Encryption).MarshalVT()
	re.w.Header().Set("X-Hadoop-feInfo", base64.StdEncoding.EncodeToString(key))
	return "/.reserved/raw" + re.path, err
}

// writeRedirect responds with a 307 to location, or with the location as JSON if noredirect is set.
func (re *request) writeRedirect(location string) error {
	if re.args.getBool("noredirect") {
		re.writeJSON(http.StatusOK, map[string]string{"Location": location})
		return nil
	}

	// By default, the clients of Java and .NET send their whole body before they read a redirect.
	re.hasUnwantedBody = re.r.ContentLength != 0
	if re.hasUnwantedBody {
		re.w.Header().Set("Connection", "close")
	}
	re.w.Header().Set("Location", location)
	re.writeEmptyResponse(http.StatusTemporaryRedirect)
	return nil
}

// buildRedirectQuery returns the query of a redirect URL: the NameNode's address and, as in HDFS,
// the operation's parameters. A delegation token, if given, replaces the user names.
func (re *request) buildRedirectQuery(delegationToken *dfs.Token) string {
	query := "op=" + re.op.name
	add := func(name, value string) { query += "&" + name + "=" + url.QueryEscape(value) }

	for _, name := range []string{"doas", "user.name"} {
		if re.args.hasParam(name) && delegationToken == nil {
			add(name, re.args.getString(name))
		}
	}

	if delegationToken != nil {
		service := cmp.Or(delegationToken.Service, re.nameNodeAddr(), re.r.Host)
		add("delegation", encodeToken(*delegationToken, re.tokenKind(), service))
	}

	// As in HDFS, only this value keeps its colons.
	query += "&namenoderpcaddress=" + strings.ReplaceAll(url.QueryEscape(re.nameNodeAddr()), "%3A", ":")

	for _, name := range slices.Sorted(strings.FieldsSeq(re.op.params)) {
		switch spec := paramSpecs[name]; {
		case name == "data":
		case spec.kind == kindBool:
			add(name, strconv.FormatBool(re.args.getBool(name)))
		case name == "offset":
			add(name, strconv.FormatInt(re.args.getInt(name), 10))
		case spec.kind == kindOctal && re.args.hasParam(name):
			add(name, strconv.FormatInt(re.args.getInt(name), 8))
		case re.args.hasParam(name) || name == "createflag":
			add(name, strings.ToUpper(re.args.getString(name)))
		}
	}
	return query
}

// nameNodeAddr returns the NameNode's RPC address as clients can reach it.
func (re *request) nameNodeAddr() string {
	host, port, err := net.SplitHostPort(re.h.RPCAddr)
	if err != nil || !isUnspecifiedHost(host) {
		return re.h.RPCAddr
	}

	if local, ok := re.ctx.Value(http.LocalAddrContextKey).(net.Addr); ok {
		if host, _, err := net.SplitHostPort(local.String()); err == nil {
			return net.JoinHostPort(host, port) // use the local IP address that the client connected to
		}
	}
	return re.h.RPCAddr
}

func isUnspecifiedHost(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}

// chooseDataNode returns the DataNode to redirect to, or nil if there is none, and the file's
// status, which is nil for CREATE. It fails if the first block to be accessed is missing.
func (re *request) chooseDataNode() (*dfs.DataNodeInfo, *dfs.FileStatus, error) {
	if re.op.name == "CREATE" {
		return re.chooseLocalOrRandomNode(), nil, nil
	}

	status, err := re.namesystem.FileInfo(&re.caller, re.path, true)
	if err == nil && status == nil {
		err = notFoundError("File %s not found.", re.path)
	}
	if err != nil {
		return nil, nil, err
	}

	// A read begins at its offset. The other operations go to the file's last block.
	offset := max(0, status.Length-1)
	if re.op.name == "OPEN" {
		offset = re.args.getInt("offset")
		if offset >= status.Length && status.Length > 0 {
			return nil, nil, dfs.Errorf(dfs.Other, "Offset=%d out of the range [0, %d); OPEN, path=%s",
				offset, status.Length, re.path)
		}
	}
	if status.Length == 0 {
		return re.chooseLocalOrRandomNode(), status, nil
	}

	located, err := re.namesystem.BlockLocations(&re.caller, re.path, offset, 1)
	if err != nil {
		return nil, nil, err
	}
	if located != nil && len(located.Blocks) > 0 {
		if len(located.Blocks[0].Locs) == 0 {
			return nil, nil, dfs.Errorf(dfs.Other, "No active nodes contain this block")
		}

		var holders []dfs.DataNodeInfo
		for _, replica := range located.Blocks[0].Locs {
			holders = append(holders, *replica.Node)
		}
		holders = re.selectBestNodes(holders)
		if len(holders) > 0 {
			return &holders[0], status, nil
		}
	}

	// Any DataNode will do: it reads the data remotely or reports the error.
	return re.chooseLocalOrRandomNode(), status, nil
}

// selectBestNodes filters the list in place. It keeps the DataNodes that can serve the request, but
// drops the suspect ones if any other remains.
func (re *request) selectBestNodes(nodes []dfs.DataNodeInfo) []dfs.DataNodeInfo {
	nodes = slices.DeleteFunc(nodes, func(d dfs.DataNodeInfo) bool {
		return !re.canRedirectToNode(&d) || re.isExcluded(&d, re.dataNodeWebPort(&d))
	})

	isSuspect := func(d dfs.DataNodeInfo) bool { return re.h.IsSuspect != nil && re.h.IsSuspect(d.UUID) }
	if slices.ContainsFunc(nodes, func(d dfs.DataNodeInfo) bool { return !isSuspect(d) }) {
		return slices.DeleteFunc(nodes, isSuspect)
	}
	return nodes
}

// chooseLocalOrRandomNode prefers a usable DataNode on the client's host. It may return nil.
func (re *request) chooseLocalOrRandomNode() *dfs.DataNodeInfo {
	nodes := re.selectBestNodes(slices.Clone(re.h.Datanodes()))
	if len(nodes) == 0 {
		// After a broken transfer, Hadoop's client excludes the HTTP address that it used. If there
		// is no substitute, that DataNode gets another try, as in HDFS.
		nodes = slices.DeleteFunc(slices.Clone(re.h.Datanodes()), func(d dfs.DataNodeInfo) bool {
			return !re.canRedirectToNode(&d)
		})
	}
	if len(nodes) == 0 {
		return nil
	}

	from := re.caller.Addr.String()
	local := slices.IndexFunc(nodes, func(d dfs.DataNodeInfo) bool { return d.IP == from })
	if local >= 0 && !re.caller.Addr.IsLoopback() {
		return &nodes[local]
	}
	return &nodes[rand.IntN(len(nodes))]
}

// dataNodeWebPort returns the DataNode's port for the request's scheme, or 0 if it has none. An
// HTTPS request is never redirected to HTTP.
func (re *request) dataNodeWebPort(d *dfs.DataNodeInfo) uint16 {
	if re.r.TLS != nil {
		return d.SecurePort
	}
	return d.InfoPort
}

// canRedirectToNode reports whether d is in service, serves this URL scheme, and is not excluded by
// its host or its data transfer address.
func (re *request) canRedirectToNode(d *dfs.DataNodeInfo) bool {
	if re.dataNodeWebPort(d) == 0 || d.Admin == dfs.AdminDecommissioned || d.Admin == dfs.AdminInMaintenance {
		return false
	}
	return !re.isExcluded(d, d.XferPort)
}

// isExcluded reports whether excludedatanodes names d's host, alone or with the given port.
func (re *request) isExcluded(d *dfs.DataNodeInfo, port uint16) bool {
	var names []string
	for _, host := range []string{d.IP, d.Host} {
		names = append(names, host, net.JoinHostPort(host, strconv.Itoa(int(port))))
	}

	for name := range strings.SplitSeq(re.args.getString("excludedatanodes"), ",") {
		name = strings.TrimSpace(name)
		if name != "" && slices.Contains(names, name) {
			return true
		}
	}
	return false
}
