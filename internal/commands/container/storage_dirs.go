package container

import (
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"redoubt/internal/config"
	"redoubt/internal/site"
)

// A serverStorage describes where one kind of server keeps its data.
type serverStorage struct {
	server string // server name, such as "namenode"
	key    string
	subdir string // default directory under ${hadoop.tmp.dir}/dfs, or ""
}

var serverStorages = []serverStorage{
	{"namenode", "dfs.namenode.name.dir", "name"},
	{"datanode", "dfs.datanode.data.dir", "data"},
	{"journalnode", "dfs.journalnode.edits.dir", ""},
}

// dataDirInBDE2020DockerImage returns the data directory that the bde2020/hadoop images use.
func (s serverStorage) dataDirInBDE2020DockerImage() string { return "/hadoop/dfs/" + s.subdir }

// chooseStorageDir returns a server's default data directory, which is the one that a Hadoop
// container image would use. prefixed is true if the container is configured with variables in the
// style HDFS_CONF_key.
//
// Hadoop's images differ in their default directories. If a volume is mounted on any of those, that
// directory is chosen, so the data outlives the container.
func (e *environment) chooseStorageDir(conf *config.Conf, storage serverStorage, prefixed bool) string {
	if storage.subdir == "" {
		dir, _ := conf.Lookup(storage.key)
		return dir
	}

	// Leave ${hadoop.tmp.dir} unexpanded, so that -Dhadoop.tmp.dir still applies.
	hadoopDefault := "file://${hadoop.tmp.dir}/dfs/" + storage.subdir
	tmp, tmpIsSet := conf.Lookup("hadoop.tmp.dir")
	if prefixed && e.isOnVolume(storage.dataDirInBDE2020DockerImage()) {
		return storage.dataDirInBDE2020DockerImage()
	}
	if e.isOnVolume(path.Join(strings.TrimSpace(tmp), "dfs", storage.subdir)) {
		return hadoopDefault
	}
	if !tmpIsSet {
		for _, parent := range []string{"/tmp/hadoop-root", "/tmp/hadoop-hadoop", "/hadoop"} {
			dir := path.Join(parent, "dfs", storage.subdir)
			if e.isOnVolume(dir) && isDirWritable(dir) {
				return dir
			}
		}
	}

	if prefixed {
		return storage.dataDirInBDE2020DockerImage()
	}
	return hadoopDefault
}

// configuredStorageDirs returns the directories listed in a configuration setting.
func configuredStorageDirs(conf *config.Conf, key string) (dirs []string) {
	value, _ := conf.Lookup(key)
	for item := range strings.SplitSeq(value, ",") {
		_, dir, err := config.ParseStorageDir(item)
		if err == nil && dir != "" {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// WarnIfDataNotOnVolume warns if the container has a persistent volume but the server stores its
// data elsewhere. It does nothing outside Redoubt's container image.
func WarnIfDataNotOnVolume(log io.Writer, from site.Sources, server string) {
	if os.Getenv(MarkerEnv) == "" {
		return
	}

	program := config.Shell
	if server == "namenode" {
		// Load the configuration as a NameNode does, so that keys with a NameNode ID suffix apply.
		program = config.NameNode
	}
	conf, err := config.Load(from, program)
	if err != nil {
		return // the server reports the configuration error later
	}

	inspectContainer(log, from).warnIfDataNotOnVolume(conf, server)
}

func (e *environment) warnIfDataNotOnVolume(conf *config.Conf, server string) {
	var volumes []string
	for _, m := range e.mounts {
		if m.volume && e.isPossibleDataMount(m.dir) {
			volumes = append(volumes, m.dir)
		}
	}
	if len(volumes) == 0 {
		return // no warning: a container without volumes is meant to be disposable
	}

	for _, storage := range serverStorages {
		if storage.server != server {
			continue
		}
		for _, dir := range configuredStorageDirs(conf, storage.key) {
			if !e.isOnVolume(dir) {
				fmt.Fprintf(e.log,
					"warning: %s is not on a volume, so its data is lost when the container is removed. "+
						"Mount a volume there, or set %s to a directory in %s\n",
					dir, storage.key, strings.Join(volumes, " or "))
			}
		}
	}
}

// isPossibleDataMount reports whether a mount point could be meant for HDFS data: it must be a
// directory, and not one for configuration or logs.
func (e *environment) isPossibleDataMount(dir string) bool {
	info, err := os.Stat(dir)
	if err == nil && !info.IsDir() {
		return false
	}

	others := []string{e.confDir, "/etc", "/var/log", "/opt/hadoop/logs"}
	return !slices.ContainsFunc(others, func(other string) bool {
		return isUnderDir(dir, resolveSymlinks(other))
	})
}

// A mount is an entry of /proc/self/mountinfo.
type mount struct {
	dir    string
	volume bool // the mount is writable and outlives the container
}

// parseMounts parses the format of /proc/self/mountinfo.
func parseMounts(mountinfo string) (mounts []mount) {
	// Docker's and Podman's path for an anonymous volume.
	anonymous := regexp.MustCompile(`/[0-9a-f]{64}/_data$`)
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

	for line := range strings.Lines(mountinfo) {
		head, tail, _ := strings.Cut(line, " - ")
		fields := strings.Fields(head)
		if len(fields) < 6 {
			continue
		}

		dir := unescape.Replace(fields[4])
		system := dir == "/" || slices.ContainsFunc([]string{"/proc", "/sys", "/dev", "/run"},
			func(top string) bool { return isUnderDir(dir, top) })
		volatile := strings.HasPrefix(tail, "tmpfs ") && fields[3] == "/"
		writable := strings.HasPrefix(fields[5], "rw")
		volume := writable && !system && !volatile && !anonymous.MatchString(fields[3])
		mounts = append(mounts, mount{dir: dir, volume: volume})
	}
	return mounts
}

// isOnVolume reports whether dir is on a writable mount that outlives the container.
func (e *environment) isOnVolume(dir string) bool {
	dir = resolveSymlinks(dir)
	var innermost mount
	for _, m := range e.mounts {
		if isUnderDir(dir, m.dir) && len(m.dir) >= len(innermost.dir) {
			innermost = m
		}
	}
	return innermost.volume
}

func (e *environment) isMountPoint(file string) bool {
	file = resolveSymlinks(file)
	return slices.ContainsFunc(e.mounts, func(m mount) bool { return m.dir == file })
}

// isUnderDir reports whether name is dir or a descendant of it.
func isUnderDir(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

// resolveSymlinks returns the absolute name without symbolic links. The file need not exist.
func resolveSymlinks(name string) string {
	name, _ = filepath.Abs(name) // Abs fails only without a working directory
	resolved, err := filepath.EvalSymlinks(name)
	if err == nil {
		return resolved
	}
	parent := filepath.Dir(name)
	if parent == name {
		return name
	}
	return filepath.Join(resolveSymlinks(parent), filepath.Base(name))
}
