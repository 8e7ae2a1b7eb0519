//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/client"
	"redoubt/internal/test/hermetic"
	"redoubt/internal/test/long"
)

// crashScriptPrelude precedes each script. "holds PATH FILE..." succeeds if PATH equals one of the
// local files. "describe DIR" prints the names and attributes in DIR, and a checksum of its data.
const crashScriptPrelude = `set -eu
holds() {
	fs -cat "$1" > actual || return
	shift
	for file; do cmp actual "$file" && return; done
}
describe() {
	fs -ls -R "$1" | awk '{print $1, $2, $3, $4, $5, $8}' | sed "s|$1||"
	fs -getfattr -R -d "$1" | sed "s|$1||"
	fs -cat "$1/f" "$1/sub/g" | cksum
}
`

const (
	// The file "new" has several blocks, and is too large to be created in one step.
	createLocalFiles = `echo old > old; echo small > small; seq 1000000 | head -c $LARGE > new; `

	createSource = `fs -mkdir -p /src/sub; fs -put new /src/f; fs -put small /src/sub/g
		fs -chmod 750 /src/f /src/sub; fs -chown bob /src/sub/g; fs -setfattr -n user.a -v 1 /src/f
		describe /src > expected; `
	createOldTarget = `fs -mkdir /dst; fs -put old /dst/f; `
	targetIsCopy    = `describe /dst | diff expected -`
	noTempFile      = `test "$(fs -ls -C '/f*')" = /f`
)

// crashSafetyCases are jobs that replace or copy files. The script afterCrash must succeed at every
// crash point. If there is a script afterRetry, the job then runs again, and that must succeed too.
var crashSafetyCases = []struct {
	name, setup, job, afterCrash, afterRetry string

	isUnsafe bool // the job makes no such promise, and shows that the check can fail
}{
	{
		name:       "put",
		setup:      `fs -put old /f`,
		job:        `fs -put -f new /f`,
		afterCrash: `holds /f old new`,
		afterRetry: `holds /f new; ` + noTempFile,
	},
	{
		name:       "put of a small file",
		setup:      `fs -put old /f`,
		job:        `fs -put -f small /f; cat old | fs -put -f - /f`,
		afterCrash: `holds /f old small; fs -put -f small /f; ` + noTempFile,
	},
	{
		name:       "direct put",
		setup:      `fs -put old /f`,
		job:        `fs -put -f -d new /f`,
		afterCrash: `holds /f old new`,
		isUnsafe:   true,
	},
	{
		name:       "cp",
		setup:      createSource + createOldTarget,
		job:        `fs -cp -f -ptopx '/src/*' /dst`,
		afterCrash: `holds /dst/f old new`,
		afterRetry: targetIsCopy,
	},
	{
		name:       "mv",
		setup:      `fs -mkdir /src /dst; fs -put old small /src`,
		job:        `fs -mv /src/old /src/small /dst`,
		afterCrash: `holds '/*/old' old; holds '/*/small' small`,
	},
	{
		name:       "rm to the trash",
		setup:      `fs -put old /f`,
		job:        `fs -D fs.trash.interval=60 -rm /f`,
		afterCrash: `holds /f old || holds .Trash/Current/f old`,
	},
	{
		name:  "appendToFile",
		setup: `fs -put old /f; cat old new > both`,
		job:   `fs -appendToFile new /f`,
		afterCrash: `length=$(fs -stat %b /f); test $length -ge $(wc -c < old)
			tail -c +$((length + 1)) both | fs -appendToFile - /f; holds /f both`,
	},
	{
		name:       "truncate",
		setup:      `fs -put new /f; head -c 10 new > short`,
		job:        `fs -truncate -w 10 /f`,
		afterCrash: `holds /f new short`,
		afterRetry: `holds /f short`,
	},
	{
		name:       "distcp update",
		setup:      createSource + createOldTarget + `fs -touch /dst/extra`,
		job:        `fs distcp -update -delete -pugpx /src /dst`,
		afterCrash: `holds /dst/f old new`,
		afterRetry: targetIsCopy,
	},
	{
		name:       "distcp append",
		setup:      createSource + `fs -mkdir /dst; head -c 10 new | fs -put - /dst/f`,
		job:        `fs distcp -update -append -pugpx /src /dst`,
		afterCrash: `test $(fs -stat %b /dst/f) -ge 10`,
		afterRetry: targetIsCopy,
	},
	{
		name:       "distcp atomic",
		setup:      createSource,
		job:        `fs -test -e /dst || fs distcp -atomic -pugpx /src /dst`,
		afterCrash: `! fs -test -e /dst || ` + targetIsCopy,
		afterRetry: targetIsCopy,
	},
	{
		name:  "distcp resumed as its help says",
		setup: createSource + `fs -chmod 700 /src; fs -mkdir /dst`,
		job:   `fs distcp -pugpx /src /dst`,
		afterCrash: `fs distcp -update -updateRoot -pugpx /src /dst/src
			describe /dst/src | diff expected -; test $(fs -stat %a /dst/src) = 700`,
	},
	{
		name: "distcp diff",
		setup: createSource + `fs -touch /src/gone; fs distcp -pugpx /src /dst
			for dir in /src /dst; do fs dfsadmin -allowSnapshot $dir; fs -createSnapshot $dir s1; done
			fs -mv /src/f /src/swap; fs -mv /src/sub/g /src/f; fs -mv /src/swap /src/sub/g
			fs -rm /src/gone; fs -appendToFile old /src/f; fs -put old /src/added
			fs -createSnapshot /src s2; describe /src > expected`,
		job:        `fs distcp -update -pugpx -diff s1 s2 /src /dst`,
		afterCrash: targetIsCopy + ` && exit # a finished -diff cannot be repeated`,
		afterRetry: targetIsCopy,
	},
	{
		name:       "backup restore",
		setup:      createSource + createOldTarget + `fs backup create --path /src saved`,
		job:        `fs backup restore --overwrite --path /src --to /dst saved`,
		afterCrash: `holds /dst/f old new`,
		afterRetry: targetIsCopy,
	},
}

func TestCommandsSurviveEveryCrashPoint(t *testing.T) {
	const blockSize = 1 << 20
	self, err := os.Executable()
	require.NoError(t, err)
	bin := t.TempDir()
	require.NoError(t, os.Symlink(self, filepath.Join(bin, "fs")))
	env := append(os.Environ(), runAsFSEnv+"=1", hermetic.MarkerEnv+"=1",
		"GORACE=atexit_sleep_ms=0", // or else the race detector adds a second to each command
		"PATH="+bin+":"+os.Getenv("PATH"), "LARGE="+strconv.Itoa(blockSize+client.MaxSmallFile))

	for _, c := range crashSafetyCases[:long.CaseCount(1, len(crashSafetyCases))] {
		t.Run(c.name, func(t *testing.T) {
			check := c.afterCrash
			if c.afterRetry != "" {
				check += "\n" + c.job + "\n" + c.afterRetry
			}

			cmd := exec.CommandContext(t.Context(), filepath.Join(bin, "fs"), "crashpoints",
				"-D", "dfs.blocksize="+strconv.Itoa(blockSize),
				"--setup", crashScriptPrelude+createLocalFiles+c.setup,
				"--check", crashScriptPrelude+check,
				"--", "sh", "-ec", c.job)
			cmd.Dir, cmd.Env = t.TempDir(), env
			output, err := cmd.CombinedOutput()
			t.Logf("%s", output)

			if c.isUnsafe {
				require.EqualError(t, err, "exit status 1")
			} else {
				require.NoError(t, err)
			}
		})
	}
}
