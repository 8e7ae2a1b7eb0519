package shellpaths

import (
	"math/rand/v2"
	"path"
	"path/filepath"
	"strings"
)

// role is the way in which a command reads one of its arguments.
type role struct {
	isGlob      bool
	localOnly   bool // the argument cannot name a cluster
	localPlain  bool // a path without a scheme is local
	clusterOnly bool
	needsPath   bool // a URI without a path is a mistake, and not the home directory
	isPrefix    bool // more of the path follows
}

var (
	anyGlob     = role{isGlob: true}
	clusterGlob = role{isGlob: true, clusterOnly: true}
	localPath   = role{localOnly: true, localPlain: true}
)

// argument is a typed path, and what it names.
type argument struct {
	text string
	// places has one entry, unless the argument is a glob with several matches. It is empty if the
	// spelling is a mistake.
	places []place
}

// generator makes up one command line.
type generator struct {
	*rand.Rand
	trees       *trees
	before      world
	defaultTree treeName

	hasMistake bool
	// differsFromHadoop is set by a spelling that only Redoubt reads, as docs/reference/shell.md says.
	differsFromHadoop bool
}

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func choose[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

// pick returns an existing path below the top or the home directory. An empty kind matches any.
func (g *generator) pick(r role, kind nodeKind) place {
	tree := choose(g, local, local, "A", "A", "B")
	if r.localOnly {
		tree = local
	} else if r.clusterOnly {
		tree = choose[treeName](g, "A", "A", "B")
	}
	return g.pickIn(tree, kind)
}

func (g *generator) pickIn(tree treeName, kind nodeKind) place {
	if kind == "" {
		kind = choose(g, file, dir, dir)
	}

	var candidates []place
	for _, p := range g.before.places() {
		isInTrash := place{tree, trashDir}.contains(p)
		isNear := strings.HasPrefix(p.path, topDir+"/") || place{tree, homeDir}.contains(p) && !isInTrash
		if p.tree == tree && isNear && g.before[g.before.follow(p)].kind == kind {
			candidates = append(candidates, p)
		}
	}
	return choose(g, candidates...)
}

// pickTarget returns a path for a command to write to. It is often new, or overlaps the source.
func (g *generator) pickTarget(r role, source place) place {
	isPossible := !(r.localOnly && source.tree != local || r.clusterOnly && source.tree == local)
	parent := place{source.tree, path.Dir(source.path)}
	switch n := g.IntN(10); {
	case n == 0 && isPossible:
		return source
	case n == 1 && isPossible && parent.path != topDir && parent.path != "/user":
		return parent
	case n == 2 && isPossible && g.before[source].kind == dir:
		return source.child("new")
	case n == 3 && !r.localOnly:
		return place{choose[treeName](g, "A", "B"), homeDir}
	case n == 4 && !r.clusterOnly:
		return place{local, topDir + "/linked"}
	case n < 7:
		return g.before.follow(g.pick(r, dir)).child("new")
	}
	return g.pick(r, g.before[g.before.follow(source)].kind)
}

// spell returns an argument that is meant to name p.
func (g *generator) spell(r role, p place) argument {
	if g.oneIn(8) {
		g.hasMistake = true
		return argument{text: g.misspell(r, p)}
	}

	name, places := p.path, []place{p}
	if rest, ok := strings.CutPrefix(name, dataDir+"/"); ok && p.tree == local && g.oneIn(3) {
		name = dataLink + "/" + rest
	}

	prefix := g.spellFileSystem(r, p.tree)
	switch base := baseDirOf(p.tree); {
	case p.path == homeDir && strings.Count(prefix, ":") == 2 && !r.isPrefix && g.oneIn(2):
		if r.needsPath {
			g.hasMistake, places = true, nil
		}
		return argument{prefix, places}
	case prefix == "" && g.oneIn(2):
		name, _ = filepath.Rel(base, name) // both are absolute
	}

	if _, exists := g.before[p]; exists && r.isGlob && path.Base(name) == path.Base(p.path) && g.oneIn(4) {
		name = g.addWildcard(name)
	}
	name = g.addNoise(name, g.before[p].kind == dir)
	return argument{prefix + name, places}
}

// spellEntries returns a glob for all entries of a directory.
func (g *generator) spellEntries(parent place) argument {
	arg := g.spell(role{isPrefix: true}, parent)
	if arg.text == "file://" {
		return arg // with "/*", it would no longer be a mistake
	}

	arg.text += "/*"
	if arg.places != nil {
		arg.places = nil
		for _, name := range g.before.children(g.before.follow(parent)) {
			arg.places = append(arg.places, g.before.follow(parent).child(name))
		}
	}
	return arg
}

func baseDirOf(tree treeName) string {
	if tree == local {
		return workDir
	}
	return homeDir
}

// spellFileSystem returns the scheme and authority of a path, which may be empty.
func (g *generator) spellFileSystem(r role, tree treeName) string {
	isPlain := r.localPlain && tree == local || !r.localPlain && tree == g.defaultTree
	switch {
	case isPlain && g.oneIn(2):
		return ""
	case tree == local && g.oneIn(8):
		g.differsFromHadoop = true
		return "file://localhost"
	case tree == local:
		return choose(g, "file://", "file:")
	case isPlain && g.oneIn(4):
		return choose(g, "hdfs://", "hdfs:")
	}
	return g.clusterURI(tree)
}

// clusterURI returns one of the names of a cluster.
func (g *generator) clusterURI(tree treeName) string {
	cluster := g.trees.clusters[tree]
	return choose(g, cluster.URI(), cluster.URI(), "webhdfs://"+cluster.HTTPAddr(),
		"hdfs://"+strings.Replace(cluster.RPCAddr(), ":", ":0", 1))
}

// addWildcard turns a path into a glob that matches nothing else.
func (g *generator) addWildcard(name string) string {
	parent, base := path.Split(name)
	last := len(base) - 1
	return parent + choose(g, base[:last]+"["+base[last:]+"]", "{"+base+",none}", "{none/x,"+base+"}")
}

// addNoise adds slashes and dots that change nothing.
func (g *generator) addNoise(name string, isDir bool) string {
	if i := strings.LastIndexByte(name, '/'); i > 0 && !strings.Contains(name, "{") && g.oneIn(3) {
		name = name[:i] + choose(g, "//", "/./", "/none/../") + name[i+1:]
	}
	if isDir && g.oneIn(4) {
		name += choose(g, "/", "/.", "//")
	}
	return name
}

// misspell returns an argument that a user might type for p, but that names something else or nothing.
func (g *generator) misspell(r role, p place) string {
	if p.tree != local {
		mistakes := []string{"hdfs:/" + p.path, g.clusterURI(p.tree) + "/.." + p.path}
		if r.needsPath {
			mistakes = append(mistakes, "hdfs://")
		}
		if !r.localPlain { // otherwise these are local names
			mistakes = append(mistakes, "hdfs:"+p.path[1:], "//"+g.trees.clusters["B"].RPCAddr()+p.path)
		}
		return choose(g, mistakes...)
	}

	mistakes := []string{
		"file:/" + p.path, "file://host" + p.path, "file://" + dataLink + "/.." + p.path[len(topDir):],
		"file://restore", "file://restore/", "file://", "file:" + p.path[1:],
	}
	if r.localOnly {
		mistakes = append(mistakes, g.clusterURI("A")+p.path, "hdfs://"+p.path)
	}
	return choose(g, mistakes...)
}
