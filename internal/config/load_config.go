// Package config maps Hadoop's settings to the configurations of Redoubt's programs. Table has a
// row for each setting: name, default, unit, bounds, description, and the fields that receive its
// value. The servers, the shell and the client are configured from this table, and
// docs/reference/configuration.md and the help texts are generated from it.
//
// To add a setting, add a row and run make docs-generate. The row omits the default if the
// package's own configuration already has it.
//
// Package site reads the configuration files, and package number parses the numbers in them.
package config

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"redoubt/client"
	"redoubt/internal/config/site"
	"redoubt/internal/datanode"
	dataserver "redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
	"redoubt/internal/namenode/server"
	"redoubt/internal/wire/kerberos"
	"redoubt/internal/wire/kms"
)

// Short aliases for the configuration structs, used throughout the settings table.
type (
	nnConfig  = namenode.Config
	nnServer  = server.Config
	dnConfig  = datanode.Config
	dnServer  = dataserver.Config
	cl        = client.Config
	haOptions = ha.Options
	to        = []site.Field
)

// Program names a reader of the configuration, such as the NameNode, the DataNode or the shell.
type Program string

// The programs that read the configuration.
const (
	NameNode Program = "NameNode"
	DataNode Program = "DataNode"
	Shell    Program = "shell" // the shell and all other clients
)

var programs = []Program{NameNode, DataNode, Shell}

// emptyConfigStructs returns a zero value of each struct that configures the program.
func (p Program) emptyConfigStructs() []any {
	switch p {
	case NameNode:
		return []any{&nnConfig{}, &nnServer{}, &haOptions{}, &groupSettings{}}
	case DataNode:
		return []any{&dnConfig{}, &dnServer{}, &groupSettings{}}
	}
	return []any{&cl{}, &hedgedReadSettings{}, &FileCreationSettings{}, &DeleteSettings{}, &BalancerSettings{}, &kms.NewKey{}}
}

// ReadsKey reports whether program p uses setting k, even if only to reject unsupported values.
func (p Program) ReadsKey(k *site.Key) bool {
	return slices.ContainsFunc(p.emptyConfigStructs(), k.IsBoundTo)
}

// These values declare which programs look up a setting by name, without a struct field for it.
var (
	servers     = to{site.ReadByName[nnConfig](), site.ReadByName[dnConfig]()}
	allPrograms = to{site.ReadByName[nnConfig](), site.ReadByName[dnConfig](), site.ReadByName[cl]()}
)

// Conf is a loaded Hadoop configuration. Its methods build NameNode, DataNode and client configs.
type Conf struct {
	*site.Conf
	programs []Program
	user     string
	self     haIdentity // HA identity; set only for a NameNode
	changed  *reconfiguredSettings
	env      func(name string) string
	// The Kerberos realm and login are loaded from their files on first use.
	realm func() (realm, error)
	login func() (*kerberos.Login, error) // the client's Kerberos login
}

// Load reads the configuration for the given programs, by default from the process's files and
// environment. A server validates every setting. A client validates a setting only on use, so that,
// for example, a bad trash setting does not break ls.
func Load(from site.Sources, programs ...Program) (*Conf, error) {
	if from.ReadFile == nil {
		from.ReadFile = os.ReadFile
	}
	if from.LookupEnv == nil {
		from.LookupEnv = os.LookupEnv
	}
	c := &Conf{programs: programs, user: site.User(from.LookupEnv), changed: new(reconfiguredSettings)}
	c.env = func(name string) string {
		value, _ := from.LookupEnv(name)
		return value
	}
	c.realm, c.login = sync.OnceValues(c.readKerberosRealm), sync.OnceValues(c.kerberosLogin)
	from.Properties = map[string]string{"user.name": c.user}
	from.Deprecated = IgnoredKeys().currentNames
	if !c.isServer() {
		from.RejectBlanks = true
		from.Lazy = func(k *site.Key) bool { return !Shell.ReadsKey(k) || k.Unsupported == "" && !k.IsReadByName() }
	}
	var err error
	if c.Conf, err = site.Load(from, Table()); err == nil && slices.Equal(c.programs, []Program{NameNode}) {
		err = c.resolveHAIdentity()
	}
	if faults, ok := errors.AsType[*site.Errors](err); ok && faults.Rest != nil {
		c.Conf = faults.Rest
		err = joinDistinctErrors(err, c.validateServerSettings())
	}
	return c, err
}

// isServer reports whether the configuration was loaded for a server.
func (c *Conf) isServer() bool { return !slices.Equal(c.programs, []Program{Shell}) }

// validateServerSettings reports server settings that are valid individually but not in
// combination.
func (c *Conf) validateServerSettings() error {
	log := slog.New(slog.DiscardHandler)
	var err error
	switch {
	case slices.Equal(c.programs, []Program{NameNode}):
		if err = c.resolveHAIdentity(); err == nil {
			_, err = c.NameNodeServerConfig(log)
		}
	case slices.Equal(c.programs, []Program{DataNode}):
		_, err = c.DataNodeServerConfig(log, nil)
	}
	return err
}

// joinDistinctErrors is like errors.Join, but it flattens joined errors and drops repeated
// messages: several parts of a server's configuration may depend on one faulty setting.
func joinDistinctErrors(errs ...error) error {
	var distinct []error
	for len(errs) > 0 {
		err := errs[0]
		errs = errs[1:]
		if err == nil {
			continue
		}
		joined, ok := err.(interface{ Unwrap() []error })
		if ok && errors.Join(joined.Unwrap()...).Error() == err.Error() {
			errs = slices.Concat(joined.Unwrap(), errs)
			continue
		}
		repeats := func(seen error) bool { return strings.Contains(seen.Error(), err.Error()) }
		if !slices.ContainsFunc(distinct, repeats) {
			distinct = append(distinct, err)
		}
	}
	return errors.Join(distinct...)
}
