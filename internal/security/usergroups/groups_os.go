package usergroups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"os/user"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// OSGroups resolves groups with the id command, like Hadoop's ShellBasedUnixGroupsMapping. The
// command uses the C library, so it sees every NSS module (SSSD, winbind, nslcd), which a static
// binary cannot load. Without the command, it falls back to LocalFileGroups.
type OSGroups struct {
	Timeout time.Duration // time limit for one run of the id command; none if not positive
}

// Groups returns the groups that the operating system reports for a user.
func (o OSGroups) Groups(name string) ([]string, error) {
	command := findIDCommand()
	if command == "" {
		return LocalFileGroups{}.Groups(name)
	}

	ctx := context.Background()
	if o.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.Timeout)
		defer cancel()
	}

	// Parse the default output of id, because "id -Gn" is ambiguous for names with spaces.
	cmd := exec.CommandContext(ctx, command, "--", name)
	cmd.Env = append(cmd.Environ(), "LC_ALL=C")
	cmd.WaitDelay = time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("%s %q timed out after %v", command, name, o.Timeout)
	}

	// Ignore the exit status: some versions of id fail merely because a group has no name.
	fields := idOutput.FindStringSubmatch(string(out))
	switch {
	case fields == nil && idUnknownUser.Match(stderr.Bytes()):
		return nil, nil
	case fields == nil:
		return nil, fmt.Errorf("%s %q printed no groups (%v): %q",
			command, name, err, bytes.TrimSpace(append(out, stderr.Bytes()...)))
	case looksLikeNumericUID(name) && parseNameFromIDCommand(fields[1]) != name:
		// The id command took the name for a numeric UID. Return no groups, so that a user named
		// "0" does not get root's.
		return nil, nil
	}

	var groups []string
	for _, entry := range idEntry.FindAllStringSubmatch(fields[2]+","+fields[3], -1) {
		groups = appendUniqueNames(groups, parseNameFromIDCommand(entry[1]))
	}
	return groups, nil
}

// The output of id, as POSIX specifies it: uid=7(ann) gid=20(staff) groups=20(staff),513(a b),514
var (
	idOutput      = regexp.MustCompile(`(?m)^uid=(.+?) gid=(.+?)(?: groups=(.+?))?(?: context=\S+)?$`)
	idEntry       = regexp.MustCompile(`(\d+(?:\(.*?\))?)(?:,|$)`)
	idUnknownUser = regexp.MustCompile(`(?i)no such user|unknown user`)
)

// parseNameFromIDCommand returns "staff" for "20(staff)", or the number if there is no name.
func parseNameFromIDCommand(entry string) string {
	number, name, ok := strings.Cut(entry, "(")
	if !ok {
		return number
	}
	return strings.TrimSuffix(name, ")")
}

// looksLikeNumericUID reports whether the id command could take name for a numeric user ID.
func looksLikeNumericUID(name string) bool {
	_, err := strconv.ParseInt(strings.TrimSpace(name), 10, 64)
	return err == nil
}

// findIDCommand returns the path of the id command, or "" if there is none.
func findIDCommand() string {
	if runtime.GOOS == "windows" {
		return ""
	}
	for _, name := range []string{"id", "/usr/bin/id", "/bin/id"} {
		path, err := exec.LookPath(name)
		if err == nil {
			return path
		}
	}
	return ""
}

// LocalFileGroups resolves groups with package os/user. In a static binary on Unix, that reads only
// /etc/passwd and /etc/group.
type LocalFileGroups struct{}

// Groups returns the groups of a local user.
func (LocalFileGroups) Groups(name string) ([]string, error) {
	account, err := user.Lookup(name)
	if err != nil {
		// A container may have no user database at all.
		_, unknown := err.(user.UnknownUserError)
		if unknown || isUnknownWindowsAccount(err) || errors.Is(err, fs.ErrNotExist) {
			return nil, nil
		}
		return nil, fmt.Errorf("namenode: user %q: %w", name, err)
	}

	ids, err := account.GroupIds()
	if err != nil {
		return nil, fmt.Errorf("namenode: groups of %q: %w", name, err)
	}
	// Put the primary group first, whatever the database's order.
	if i := slices.Index(ids, account.Gid); i > 0 {
		ids = slices.Concat([]string{account.Gid}, ids[:i], ids[i+1:])
	}

	names := make([]string, 0, len(ids))
	for _, id := range ids {
		group, err := user.LookupGroupId(id)
		if err != nil {
			names = append(names, id) // use the number of a group that has no name
			continue
		}
		names = append(names, group.Name)
	}
	return names, nil
}

// isUnknownWindowsAccount reports whether err is Windows' ERROR_NONE_MAPPED.
func isUnknownWindowsAccount(err error) bool {
	var errno syscall.Errno
	return runtime.GOOS == "windows" && errors.As(err, &errno) && errno == 1332
}
