package namenode

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/dfs"
	"redoubt/internal/protocol/health"
	"redoubt/internal/remedy"
	"redoubt/internal/textfile"
)

// This file reads the files that say which DataNodes may register. The files also say which
// DataNodes are decommissioned or in maintenance.

// HostsConfig names the hosts files, whose lines are HOST, HOST:PORT or a # comment. HOST is a name
// or an address.
type HostsConfig struct {
	Include string // dfs.hosts; if empty, any DataNode may register
	Exclude string // dfs.hosts.exclude: the DataNodes to decommission
	// JSON selects the format of HDFS's CombinedHostFileManager (see
	// dfs.namenode.hosts.provider.classname). The include file then lists each host's admin state
	// as JSON, and Exclude must be empty.
	JSON     bool
	ReadFile func(name string) ([]byte, error)
	Resolve  HostResolver // DNS resolver; if nil, host names are only compared as text
}

// hostEntries holds the parsed hosts files, keyed by HOST or HOST:PORT.
type hostEntries struct {
	include, exclude map[string]bool
	allowAll         bool                 // whether every DataNode may register
	maintenance      map[string]time.Time // when each host's maintenance ends; zero means never
}

// HostLists holds the parsed and resolved hosts files. It corresponds to HDFS's HostFileManager.
type HostLists struct {
	hostEntries
	included      *HostTable[string] // the matching entries
	excluded      *HostTable[string] // likewise
	inMaintenance *HostTable[time.Time]
}

// errExcludeFile marks a ReadHostLists error as a failure to read dfs.hosts.exclude.
var errExcludeFile = errors.New("dfs.hosts.exclude")

// ReadHostLists reads the include and exclude files and resolves their host names. It fails if
// DNS gives no answer, because an entry without its addresses could match too few DataNodes.
func ReadHostLists(c *HostsConfig) (*HostLists, error) {
	var entries hostEntries
	var err error
	if c.JSON && c.Include != "" {
		entries, err = c.readJSONHostsFile()
	} else {
		entries.include, err = c.readHostsFile(c.Include)
		entries.allowAll = len(entries.include) == 0 // as in HDFS, an empty file is the same as no file
	}
	if err != nil {
		return nil, fmt.Errorf("namenode: dfs.hosts: %w", err)
	}

	if c.JSON && c.Exclude != "" {
		return nil, fmt.Errorf("namenode: dfs.hosts.exclude: %s: remove this setting, "+
			"since a JSON hosts file has the adminState of each host", c.Exclude)
	}
	if !c.JSON {
		if entries.exclude, err = c.readHostsFile(c.Exclude); err != nil {
			return nil, fmt.Errorf("namenode: %w: %w", errExcludeFile, err)
		}
	}

	lists := &HostLists{hostEntries: entries}
	if lists.included, err = newEntryTable(entries.include, c.Resolve); err != nil {
		return nil, fmt.Errorf("namenode: dfs.hosts: %s: %w", c.Include, err)
	}
	if lists.excluded, err = newEntryTable(entries.exclude, c.Resolve); err != nil {
		return nil, fmt.Errorf("namenode: dfs.hosts.exclude: %s: %w", cmp.Or(c.Exclude, c.Include), err)
	}
	if lists.inMaintenance, err = NewHostTable(entries.maintenance, c.Resolve); err != nil {
		return nil, fmt.Errorf("namenode: dfs.hosts: %s: %w", c.Include, err)
	}
	return lists, nil
}

// newEntryTable returns a table in which each entry is its own value.
func newEntryTable(entries map[string]bool, resolve HostResolver) (*HostTable[string], error) {
	values := map[string]string{}
	for entry := range entries {
		values[entry] = entry
	}
	return NewHostTable(values, resolve)
}

func (c *HostsConfig) readHostsFile(name string) (map[string]bool, error) {
	if name == "" {
		return nil, nil
	}
	text, err := c.readText(name)
	if err != nil {
		return nil, err
	}

	trimmed := strings.TrimSpace(text)
	isJSONObject := strings.HasPrefix(trimmed, "{")
	isJSONArray := strings.HasPrefix(trimmed, "[") && strings.Contains(trimmed, "hostName")
	if isJSONObject || isJSONArray {
		return nil, fmt.Errorf("%s holds JSON: set dfs.namenode.hosts.provider.classname to %s",
			name, CombinedHosts)
	}

	hosts, err := textfile.ParseHosts(name, text)
	if err != nil {
		return nil, err
	}
	set := map[string]bool{}
	for _, host := range hosts {
		set[strings.ToLower(host)] = true
	}
	return set, nil
}

func (c *HostsConfig) readText(name string) (string, error) {
	data, err := c.ReadFile(name)
	if err != nil {
		return "", err
	}
	return textfile.Decode(name, data)
}

// CombinedHosts is the name of HDFS's Java class that reads a JSON hosts file.
const CombinedHosts = "org.apache.hadoop.hdfs.server.blockmanagement.CombinedHostFileManager"

// hostEntry is an entry of a JSON hosts file, with HDFS's field names.
type hostEntry struct {
	HostName                  string `json:"hostName"`
	Port                      int    `json:"port"` // DataNode port; 0 matches any port
	UpgradeDomain             string `json:"upgradeDomain"`
	AdminState                string `json:"adminState"` // NORMAL, DECOMMISSIONED or IN_MAINTENANCE; "" is NORMAL
	MaintenanceExpireTimeInMS int64  `json:"maintenanceExpireTimeInMS"`
}

func (c *HostsConfig) readJSONHostsFile() (hostEntries, error) {
	text, err := c.readText(c.Include)
	if err != nil {
		return hostEntries{}, err
	}

	// As in HDFS, a file without any NORMAL host allows every DataNode to register.
	entries := hostEntries{
		allowAll:    true,
		include:     map[string]bool{},
		exclude:     map[string]bool{},
		maintenance: map[string]time.Time{},
	}
	if offset, err := parseHostsJSON(text, entries.addJSONHost); err != nil {
		return hostEntries{}, textfile.Errorf(c.Include, textfile.LineAt(text, offset), "%w", err)
	}
	return entries, nil
}

func (e *hostEntries) addJSONHost(host hostEntry) error {
	name := strings.ToLower(host.HostName)
	if err := textfile.CheckHost(name); err != nil {
		return err
	}
	switch {
	case name == "":
		return errors.New("the host has no hostName")
	case host.Port < 0 || host.Port > 65535:
		return fmt.Errorf("host %s: port %d is out of range", host.HostName, host.Port)
	case host.UpgradeDomain != "":
		return fmt.Errorf("host %s: upgradeDomain is not supported", host.HostName)
	case host.Port > 0:
		name = net.JoinHostPort(name, strconv.Itoa(host.Port))
	}

	e.include[name] = true
	switch host.AdminState {
	case "", "NORMAL":
		e.allowAll = false
	case "DECOMMISSIONED":
		e.exclude[name] = true
	case "IN_MAINTENANCE":
		e.maintenance[name] = maintenanceExpiry(host.MaintenanceExpireTimeInMS)
	default:
		return fmt.Errorf("host %s: adminState is %s: want NORMAL, DECOMMISSIONED or IN_MAINTENANCE",
			host.HostName, host.AdminState)
	}
	return nil
}

// maintenanceExpiry converts Unix milliseconds to a time. The zero time means no expiry.
func maintenanceExpiry(ms int64) time.Time {
	if ms <= 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// parseHostsJSON calls add for each host of an array, or of a sequence of objects as older HDFS
// wrote it. With an error, it returns the offset of the wrong character or host.
func parseHostsJSON(text string, add func(hostEntry) error) (offset int, err error) {
	// Check the syntax first, because a decoder that has entered an array reports wrong offsets.
	checker := json.NewDecoder(strings.NewReader(text))
	for err == nil {
		err = checker.Decode(new(json.RawMessage))
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return min(max(int(syntax.Offset)-1, 0), len(text)), err
	}
	if err != io.EOF {
		return len(strings.TrimRight(text, "\n")), err
	}

	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	nextValue := func() int { return len(text) - len(strings.TrimLeft(text[decoder.InputOffset():], ",] \t\n")) }
	if strings.HasPrefix(text[nextValue():], "[") {
		_, _ = decoder.Token() // the syntax is valid
	}

	for decoder.More() {
		offset = nextValue()
		var host hostEntry
		if err := decoder.Decode(&host); err != nil {
			return offset, err
		}
		if err := add(host); err != nil {
			return offset, err
		}
	}
	if offset = nextValue(); offset < len(text) {
		return offset, errors.New("unexpected content after the array")
	}
	return 0, nil
}

// unresolvedNames returns the host names in the hosts files that resolve to no address.
func (h *HostLists) unresolvedNames() []string {
	names := slices.Concat(h.included.Unresolved, h.excluded.Unresolved)
	slices.Sort(names)
	return slices.Compact(names)
}

// IncludedHosts returns the sorted HOST or HOST:PORT entries of the include file.
func (h *HostLists) IncludedHosts() []string { return slices.Sorted(maps.Keys(h.include)) }

// IsAllowed reports whether a DataNode may register.
func (h *HostLists) IsAllowed(d dfs.DataNodeID) bool { return h.allowAll || h.included.contains(d) }

// adminState returns the admin state that the hosts files prescribe for a DataNode at time now.
func (h *HostLists) adminState(d dfs.DataNodeID, now time.Time) dfs.AdminState {
	for _, until := range h.inMaintenance.Lookup(d) {
		if until.IsZero() || now.Before(until) {
			return dfs.AdminEnteringMaintenance
		}
	}
	if h.excluded.contains(d) {
		return dfs.AdminDecommissioning
	}
	return dfs.AdminNormal
}

// findHostWithExpiredMaintenance returns a host whose maintenance expired in (lastCheck, now], or
// "" if none did.
func (h *HostLists) findHostWithExpiredMaintenance(
	lastCheck, now time.Time,
) (host string, expiredAt time.Time) {
	for host, until := range h.maintenance {
		if !until.IsZero() && until.After(lastCheck) && !until.After(now) {
			return host, until
		}
	}
	return "", time.Time{}
}

// reloadHostFiles reads the include and exclude files named by the current configuration, which may
// have changed since startup.
func (n *NameNode) reloadHostFiles() error {
	return n.reloadSettings(
		func(c *Config) error { return n.loadHostFiles(&c.Hosts) },
		"dfs.hosts",
		"dfs.hosts.exclude",
		"dfs.namenode.hosts.provider.classname",
	)
}

func (n *NameNode) loadHostFiles(c *HostsConfig) error {
	hosts, err := ReadHostLists(c)
	if err != nil {
		return err
	}

	if names := hosts.unresolvedNames(); len(names) > 0 {
		n.log.Warn("cannot resolve names in dfs.hosts or dfs.hosts.exclude; "+
			"they match only DataNodes that register with these names", "names", names)
	}
	n.hosts.Store(hosts)
	return nil
}

// loadHostsAtStartup reads the hosts files for the first time. A missing exclude file is not an
// error, because Hadoop distributions configure one without creating it.
func (n *NameNode) loadHostsAtStartup(c HostsConfig) error {
	err := n.loadHostFiles(&c)
	if isMissingExcludeFile(err) {
		n.log.Warn("dfs.hosts.exclude does not exist; no DataNode is excluded", "file", c.Exclude)
		c.Exclude = ""
		return n.loadHostFiles(&c)
	}
	return err
}

func isMissingExcludeFile(err error) bool {
	return errors.Is(err, errExcludeFile) && errors.Is(err, fs.ErrNotExist)
}

// CheckHostsFiles returns the error with which the hosts files would stop a NameNode from starting.
func CheckHostsFiles(c HostsConfig) error {
	c.Resolve = nil // an unknown name is no error
	if _, err := ReadHostLists(&c); !isMissingExcludeFile(err) {
		return err
	}
	return nil
}

// admitDataNode returns a registering DataNode's admin state, or an error if dfs.hosts omits it.
func (n *NameNode) admitDataNode(d dfs.DataNodeID) (dfs.AdminState, error) {
	hosts := n.hosts.Load()
	if !hosts.IsAllowed(d) {
		return 0, dfs.Errorf(dfs.DisallowedDataNode,
			"Datanode denied communication with namenode because the host is not in the include-list: %s:%d",
			d.IP, d.XferPort)
	}
	return hosts.adminState(d, n.wallTime(n.now())), nil
}

// refreshAdminStates sets each DataNode's admin state from the host files, and removes the
// DataNodes that dfs.hosts no longer includes.
func (n *NameNode) refreshAdminStates(now time.Time) {
	hosts := n.hosts.Load()
	n.nsMu.RLock()
	removed := n.blocks.RemoveNodes(now, func(d dfs.DataNodeID) bool { return !hosts.IsAllowed(d) })
	n.blocks.SetAdminStates(now, func(d dfs.DataNodeID) dfs.AdminState {
		return hosts.adminState(d, n.wallTime(now))
	})
	n.nsMu.RUnlock()

	for _, d := range removed {
		n.log.Warn("removed a DataNode that is not in dfs.hosts", "address", d.TransferAddr(), "host", d.Host)
	}
}

// ExpireDataNodes declares the DataNodes that match dead, as if their heartbeats had expired.
func (n *NameNode) ExpireDataNodes(match func(dfs.DataNodeID) bool) {
	n.nsMu.RLock()
	defer n.nsMu.RUnlock()
	n.blocks.ExpireNodes(n.now(), match)
}

// warnOfUnusedExcludes logs the entries of dfs.hosts.exclude that match no known DataNode.
func (n *NameNode) warnOfUnusedExcludes() {
	excluded := n.hosts.Load().excluded
	unused := maps.Clone(n.hosts.Load().exclude)
	for _, d := range n.Datanodes(dfs.ReportAll) {
		for _, entry := range excluded.Lookup(d.DataNodeID) {
			delete(unused, entry)
		}
	}

	if len(unused) > 0 {
		n.log.Warn("entries of dfs.hosts.exclude match no DataNode",
			"entries", slices.Sorted(maps.Keys(unused)))
	}
}

// listUnregisteredHosts returns the entries of dfs.hosts that match no known DataNode. As in HDFS,
// they count as dead DataNodes. None is called decommissioned, because its blocks are unknown.
func (n *NameNode) listUnregisteredHosts() (list []dfs.DataNodeInfo) {
	hosts := n.hosts.Load()
	if len(hosts.include) == 0 {
		return nil
	}

	matched := map[string]bool{}
	for _, d := range n.blocks.Nodes(dfs.ReportAll) {
		for _, entry := range hosts.included.Lookup(d.DataNodeID) {
			matched[entry] = true
		}
	}

	for _, id := range hosts.included.listed {
		aliases := hosts.included.Lookup(id)
		if !slices.ContainsFunc(aliases, func(entry string) bool { return matched[entry] }) {
			state := hosts.adminState(id, n.wallTime(n.now()))
			list = append(list, dfs.DataNodeInfo{DataNodeID: id, Admin: state})
		}
	}
	return list
}

// listAwaitedHosts returns the names of the unregistered hosts that should be in service.
func (n *NameNode) listAwaitedHosts() (names []string) {
	for _, d := range n.listUnregisteredHosts() {
		if d.Admin == dfs.AdminNormal {
			addr := net.JoinHostPort(d.Host, strconv.Itoa(int(d.XferPort)))
			names = append(names, strings.TrimSuffix(addr, ":0"))
		}
	}
	return names
}

func (n *NameNode) addUnregisteredHostsProblem(list *health.Problems) {
	hosts := n.listAwaitedHosts()
	names := ": " + joinFirstNames(hosts)
	list.AddCount(health.DataNodeDead, health.Warning, int64(len(hosts)),
		"DataNode in dfs.hosts has not registered"+names, "DataNodes in dfs.hosts have not registered"+names,
		"Check the host, and start the DataNode.",
		remedy.Run("If it is lost, remove it from the file in dfs.hosts, and run:", health.RefreshNodes()))
}

// endExpiredMaintenance puts DataNodes back in service once their maintenance period has ended.
func (n *NameNode) endExpiredMaintenance(lastCheck, now time.Time) {
	host, at := n.hosts.Load().findHostWithExpiredMaintenance(n.wallTime(lastCheck), n.wallTime(now))
	if host != "" {
		n.log.Info("maintenance has expired", "host", host, "at", at)
		n.refreshAdminStates(now)
	}
}
