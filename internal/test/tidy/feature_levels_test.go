package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"redoubt/internal/protocol/feature"
	"redoubt/internal/test/golden"
)

// formatDeclarations selects, by directory and name, the types and constants that define what a
// server stores or sends to other servers. The types of their fields are included automatically.
var formatDeclarations = map[string]string{
	"internal/namenode/namespace/op":    `^(Kind|Attr|XAttr|Upgrade|Group)|^(Snapshot|Block)[A-Z]|Version$`,
	"internal/namenode/namespace":       `^(Section|kind)[A-Z]|Record$|^(Meta|Epoch|SnapshotCounters|imageVersion)$`,
	"internal/namenode/namespace/inode": `Record$`,
	"internal/namenode/journal":         `(Version|Section)$`,
	"internal/namenode/ha":              `^(control(Request|Response)|handshake|hardState)$|^(req|stream)[A-Z]`,
	"internal/wire/control":             `(Request|Reply|Version)$|^(NameNode|DataNode|NameCopies)$|^Write[A-Z]`,
	"internal/protocol":                 `^(Cmd|Event|NameCopy)[A-Z]|^(ReconstructionResult|MaxNameFileRead)$`,
	"internal/namecopy":                 `^(DirName|ManifestName|manifestMagic)$`,
	"dfs":                               `^$`, // only the types of fields
	"blockstore":                        `(File|Suffix|Version|Property)$`,
	"blockstore/array":                  `[vV]ersion|^superblock$`,
	"editlog":                           `[vV]ersion`,
	"fsimage":                           `[vV]ersion`,
}

// listFormatElements returns the names of all fields, RPC methods and constants in formats.
func listFormatElements(t *testing.T) map[string]bool {
	elements, types := map[string]bool{}, map[string]ast.Expr{}
	var queue []string
	for _, s := range loadSources(t) {
		pattern, ok := formatDeclarations[s.dir]
		if !ok || s.test {
			continue
		}
		selected, pkg := regexp.MustCompile(pattern).MatchString, s.ast.Name.Name+"."
		for _, decl := range s.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				if fn.Name.Name == "encodeOrDecodeFields" { // the receiver is an edit
					queue = append(queue, pkg+fmt.Sprint(fn.Recv.List[0].Type.(*ast.StarExpr).X))
				}
				continue
			}
			group := decl.(*ast.GenDecl)
			for _, spec := range group.Specs {
				switch spec := spec.(type) {
				case *ast.TypeSpec:
					types[pkg+spec.Name.Name] = spec.Type
					if selected(spec.Name.Name) && pkg != "op." {
						queue = append(queue, pkg+spec.Name.Name)
					}
				case *ast.ValueSpec:
					name := spec.Names[0].Name
					if group.Tok != token.CONST || !selected(name) {
						continue
					}
					if len(spec.Values) > 0 {
						if value, ok := spec.Values[0].(*ast.BasicLit); ok {
							name += "=" + value.Value
						}
					}
					elements[pkg+name] = true
				}
			}
		}
	}
	for i := 0; i < len(queue); i++ {
		name, definition := queue[i], types[queue[i]]
		if definition == nil || elements[name] {
			continue
		}
		elements[name] = true
		pkg, _, _ := strings.Cut(name, ".")
		var visit func(ast.Node) bool
		visit = func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.Field:
				for _, field := range n.Names {
					if !field.IsExported() {
						return false
					}
					elements[name+"."+field.Name] = true
				}
				ast.Inspect(n.Type, visit)
				return false
			case *ast.SelectorExpr:
				queue = append(queue, fmt.Sprint(n.X, ".", n.Sel))
				return false
			case *ast.Ident:
				queue = append(queue, pkg+"."+n.Name)
			}
			return true
		}
		ast.Inspect(definition, visit)
	}
	return elements
}

// negotiatedAdditions names what was added after a level's release without a new level; see
// docs/contributing/feature-levels.md.
var negotiatedAdditions = map[feature.Level][]string{7: {"name-copies"}}

// Each file in testdata/feature-levels lists what one level or one negotiated addition has added.
// The first is that of feature.Base, and includes everything older. A released file never grows.
func TestEveryFormatElementHasFeatureLevel(t *testing.T) {
	var files []string
	for level := feature.Base; level <= feature.Latest; level++ {
		files = append(files, fmt.Sprintf("testdata/feature-levels/%d.txt", level))
		for _, addition := range negotiatedAdditions[level] {
			files = append(files, fmt.Sprintf("testdata/feature-levels/%d-%s.txt", level, addition))
		}
	}

	unassigned := listFormatElements(t)
	for _, file := range files {
		rest := strings.Join(slices.Sorted(maps.Keys(unassigned)), "\n") + "\n"
		for line := range strings.Lines(string(golden.ReadOrCreateFrozenFile(t, file, []byte(rest)))) {
			delete(unassigned, strings.TrimSpace(line))
		}
	}
	require.Empty(t, slices.Sorted(maps.Keys(unassigned)),
		"the previous release cannot read these; see docs/contributing/feature-levels.md")
}
