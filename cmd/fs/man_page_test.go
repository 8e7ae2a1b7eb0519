package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/commands/cli"
	"redoubt/internal/commands/manual"
	"redoubt/internal/minicluster"
	"redoubt/internal/test/long"
)

const runAsFSEnv = "REDOUBT_TEST_AS_FS"

// installTestBinaryOnPath puts this test binary on PATH under the name "fs".
func installTestBinaryOnPath(t *testing.T) {
	self, err := os.Executable()
	require.NoError(t, err)
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\n%s=1 exec '%s' \"$@\"\n", runAsFSEnv, self)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "fs"), []byte(script), 0o755))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("HADOOP_CONF_DIR", "")
}

// completionArgsByShell maps a shell's name to a function that builds arguments for that shell.
// They make it print its tab completions for "fs LINE". For bash, words are also split at colons.
var completionArgsByShell = map[string]func(line string) []string{
	"bash": func(line string) []string {
		words := "fs " + strings.NewReplacer(":", " : ").Replace(line)
		if strings.HasSuffix(line, " ") {
			words += "''"
		}
		return []string{"--norc", "-c", `source <(fs completion bash); COMP_LINE="fs $0" COMP_POINT=$((${#0} + 3)) COMP_WORDS=(` + words +
			`); COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _redoubt_fs; printf '%s\n' "${COMPREPLY[@]}"`, line}
	},
	"zsh": func(line string) []string {
		return []string{"-f", "-c", `compdef() { }; _files() { print FILES; }; compadd() { print -rl -- ${(P)argv[-1]}; }
source <(fs completion zsh); words=(fs "${(@s: :)1}") CURRENT=$#words; _redoubt_fs`, "zsh", line}
	},
	"fish": func(line string) []string {
		return []string{
			"--no-config",
			"-c",
			"fish_add_path -P " + filepath.SplitList(os.Getenv("PATH"))[0] + "; fs completion fish | source; complete -C 'fs " + line + "'",
		}
	},
}

func TestTabCompletionInRealShells(t *testing.T) {
	cluster := minicluster.Start(t, minicluster.Config{Datanodes: -1})
	installTestBinaryOnPath(t)
	at := "-fs " + cluster.URI() + " "
	code, _, errText := runFSAsUser(t, cluster.User(), strings.Fields(at+"-mkdir -p /data/long/er /data/logs")...)
	require.Zero(t, code, errText)
	code, _, errText = runFSAsUser(t, cluster.User(), strings.Fields(at+"-touchz /data/low")...)
	require.Zero(t, code, errText)
	for name, ask := range completionArgsByShell {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skipf("there is no %s here", name)
			}
			for line, want := range map[string]string{
				"-setr":                      "-setrep",
				"-ls -R -t":                  "-t",
				"minicluster --datan":        "--datanodes",
				"dfsadmin -rollE":            "-rollEdits",
				at + "-ls /data/lo":          "/data/logs/ /data/long/ /data/low",
				at + "dfs -rm -r /data/logs": "/data/logs/",
				at + "-ls -R /da":            "/data/",
			} {
				out, err := exec.Command(name, ask(line)...).CombinedOutput()
				require.NoError(t, err, "%s", out)
				var got []string
				for completion := range strings.Lines(string(out)) {
					value, _, _ := strings.Cut(strings.TrimSpace(completion), "\t")
					if value != "" {
						got = append(got, value)
					}
				}
				require.ElementsMatch(t, strings.Fields(want), got, "%s: %s", line, out)
			}
		})
	}
}

// TestCompletionCandidates checks tab completion of option values and local files, and that nothing
// is offered when nothing matches.
func TestCompletionCandidates(t *testing.T) {
	for line, want := range map[string]string{
		"-fs ":           manual.FilesMarker,
		"-put ":          manual.FilesMarker,
		"-D a=b groups ": manual.FilesMarker,
		"nosuch ":        "",
		"--nosuch":       "",
	} {
		code, out, errText := runFS(t, append([]string{"-D", "fs.defaultFS=file:///", "completion", "words"}, strings.Split(line, " ")...)...)
		require.Zero(t, code, errText)
		require.Equal(t, want, strings.TrimSpace(out), line)
	}
	code, _, errText := runFS(t, "completion", "tcsh")
	require.Equal(t, cli.ExitUsage, code)
	require.Contains(t, errText, `want one of bash, zsh and fish, got "tcsh"`)
}

// The man page formats without warnings and documents every command.
func TestManualPage(t *testing.T) {
	code, page, errText := runFS(t, "help", "--man")
	require.Zero(t, code, errText)
	for _, heading := range []string{".SS \\-setrep\n", ".SS minicluster\n", ".SS dfsadmin\n", ".SH SETTINGS\n"} {
		require.Contains(t, page, heading)
	}

	// The options and warnings of the formatters differ between hosts.
	if !long.Enabled() {
		return
	}
	checked := false
	for _, lint := range [][]string{{"mandoc", "-Tlint", "-Wwarning"}, {"man", "--warnings", "-E", "UTF-8", "-l", "-Tutf8", "-Z", "-"}} {
		if _, err := exec.LookPath(lint[0]); err != nil {
			continue
		}
		checked = true
		cmd := exec.Command(lint[0], lint[1:]...)
		cmd.Stdin = strings.NewReader(page)
		var complaints bytes.Buffer
		cmd.Stderr = &complaints
		if lint[0] == "mandoc" {
			cmd.Stdout = &complaints
		}
		require.NoError(t, cmd.Run(), "%s: %s", lint[0], complaints.String())
		require.Empty(t, complaints.String(), lint[0])
	}
	if !checked {
		t.Skip("there is neither mandoc nor man here")
	}
}
