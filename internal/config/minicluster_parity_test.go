package config_test

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"redoubt/internal/config"
	"redoubt/internal/config/dnconfig"
	"redoubt/internal/config/nnconfig"
	dataserver "redoubt/internal/datanode/server"
	nameserver "redoubt/internal/namenode/server"
	"redoubt/internal/site"
)

// addressField matches the fields that a minicluster chooses, and whose defaults depend on other keys.
var addressField = regexp.MustCompile(`\.(RPC|HTTPS?|Transfer|Consoles|NameNodes|NameNodeAliases)$`)

// flattenFields adds the plain values in v to fields, by their paths.
func flattenFields(fields map[string]string, path string, v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			flattenFields(fields, path+"."+v.Type().Field(i).Name, v.Field(i))
		}
	case reflect.Pointer, reflect.Func, reflect.Interface:
		fields[path] = fmt.Sprint(v.IsNil())
	default:
		fields[path] = fmt.Sprint(v)
	}
}

// The site files are shared, so an invalid value must stop only the programs that read it.
func TestServersValidateOnlySettingsThatTheyRead(t *testing.T) {
	for program, load := range map[site.Program]func(site.Sources) (*config.Conf, error){
		config.NameNode: nnconfig.Load, config.DataNode: dnconfig.Load,
	} {
		// A value that expands without end is invalid for every kind of setting.
		var read []string
		unread := []string{"a=x${b}", "b=x${a}"}
		for _, key := range config.Table() {
			isOnlyWarnedOf := strings.Contains(key.Name, "replace-datanode-on-failure") // see Conf.FillServer
			if setting := key.Name + "=${a}"; key.IsReadBy(program) && !isOnlyWarnedOf {
				read = append(read, setting)
			} else {
				unread = append(unread, setting)
			}
		}
		noEnv := func(string) (string, bool) { return "", false }
		conf, err := load(site.Sources{Set: unread, LookupEnv: noEnv})
		require.NoError(t, err, program)
		if program == config.NameNode {
			_, err = nnconfig.ServerConfig(conf, slog.New(slog.DiscardHandler))
		} else {
			_, err = dnconfig.ServerConfig(conf, slog.New(slog.DiscardHandler), nil)
		}
		require.NoError(t, err, program)
		require.Contains(t, fmt.Sprint(conf.SettingWarnings()), "applies only to the shell")
		require.Equal(t, 4, strings.Count(fmt.Sprint(conf.SettingWarnings()), "WebHDFS uses the default"))

		_, err = load(site.Sources{Set: append(read, unread...), LookupEnv: noEnv})
		faults, ok := errors.AsType[*site.Errors](err)
		require.True(t, ok, err)
		require.Len(t, faults.Faults, len(read), program)
	}
}

// Every field that a setting changes in a real server must get the same value in a minicluster,
// unless the minicluster warns that it ignores the setting.
func TestEverySettingReachesTheMinicluster(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	configure := func(settings ...string) (real, mini map[string]string, warnings string, err error) {
		conf, err := config.Load(site.Sources{Set: settings, LookupEnv: func(string) (string, bool) { return "", false }},
			config.NameNode, config.DataNode)
		if err != nil {
			return nil, nil, "", err
		}
		nn, nnErr := nnconfig.ServerConfig(conf, log)
		dn, dnErr := dnconfig.ServerConfig(conf, log, nil)
		var miniNN nameserver.Config
		var miniDN dataserver.Config
		miniNN.NameNode.Log, miniDN.DataNode.Log = log, log
		err = config.JoinDistinctErrors(nnErr, dnErr, nnconfig.ApplySettings(conf, &miniNN), dnconfig.ApplySettings(conf, &miniDN))
		real, mini = map[string]string{}, map[string]string{}
		flattenFields(real, "", reflect.ValueOf(struct {
			NN nameserver.Config
			DN dataserver.Config
		}{nn, dn}))
		flattenFields(mini, "", reflect.ValueOf(struct {
			NN nameserver.Config
			DN dataserver.Config
		}{miniNN, miniDN}))
		return real, mini, fmt.Sprint(conf.SettingWarnings()), err
	}
	defaults, _, _, err := configure()
	require.NoError(t, err)
	compared := 0
	for _, key := range config.Table() {
		values := map[site.Kind][]string{site.Bool: {"true", "false"}, site.Float: {"0.7"}, site.String: {"x"}, site.List: {"x"}}[key.Kind]
		if values == nil {
			values = []string{"7", "7168", "7340032"}
		}
		for _, value := range append(values, key.OneOf...) {
			real, mini, warnings, err := configure(key.Name + "=" + value)
			if err != nil || strings.Contains(warnings, key.Name) {
				continue
			}
			for field, want := range real {
				if want != defaults[field] && !addressField.MatchString(field) {
					compared++
					assert.Equal(t, want, mini[field], "%s=%s sets %s", key.Name, value, field)
				}
			}
		}
	}
	require.Greater(t, compared, 200)
}
