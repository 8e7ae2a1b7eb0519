package hadoop

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"redoubt/internal/site"
)

const assignmentPattern = `(?m)^\s*(?:export\s+)?(H(?:ADOOP|DFS)_[A-Z_]+)=("[^"\n]*"|'[^'\n]*'|[^\s#;]*)`

// loadHadoopEnv reads the variable assignments in hadoop-env.sh without executing the file. Only
// the log and pid directories and the server users matter here; the rest concerns Java.
func (in *invocation) loadHadoopEnv() {
	text, err := os.ReadFile(filepath.Join(cmp.Or(in.confDir, in.getenv(site.ConfDirEnv)), "hadoop-env.sh"))
	if err != nil {
		return
	}
	set := map[string]string{}
	var expand func(string) string // expands ${NAME} or ${NAME:-DEFAULT}
	expand = func(name string) string {
		name, other, _ := strings.Cut(name, ":-")
		return cmp.Or(set[name], in.getenv(name), os.Expand(other, expand))
	}
	for _, m := range regexp.MustCompile(assignmentPattern).FindAllStringSubmatch(string(text), -1) {
		value := os.Expand(strings.Trim(m[2], `"'`), expand)
		if value != "" && !strings.ContainsAny(value, "`(") {
			set[m[1]] = value
		}
	}
	in.envFileVars = set
}
