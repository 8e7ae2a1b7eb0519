package config

import (
	"time"

	"redoubt/internal/security/usergroups"
	"redoubt/internal/site"
	"redoubt/internal/web"
	"redoubt/internal/web/signin"
)

// serverBindings stores the settings that all kinds of servers have: HTTP and group mapping.
var serverBindings = site.Bindings{
	"hadoop.user.group.static.mapping.overrides": {
		site.BindFunc(func(s *groupSettings, v string) (err error) {
			s.static, err = usergroups.ParseStaticGroups(v)
			return err
		}),
	},
	"ssl.server.stores.reload.interval": {
		site.BindWithZeroSubstitute(-1, func(c *certReloadSettings) *time.Duration { return &c.interval }),
	},
	"hadoop.http.cross-origin.allowed-origins": {
		site.BindFunc(func(c *web.CrossOrigin, v []string) (err error) {
			c.Origins, err = web.ParseOrigins(v)
			return err
		}),
	},
	"hadoop.http.cross-origin.max-age": {
		site.Bind(func(c *web.CrossOrigin) *time.Duration { return &c.MaxAge }),
	},
	"hadoop.http.authentication.token.validity": {
		site.Bind(func(o *signin.Options) *time.Duration { return &o.Validity }),
	},
	"hadoop.security.group.mapping": {
		site.BindChoice(groupMappings, func(s *groupSettings) *mappingKind { return &s.kind }),
	},
	"hadoop.security.group.mapping.providers": {
		site.Bind(func(s *groupSettings) *[]string { return &s.providers }),
	},
	"hadoop.security.group.mapping.providers.combined": {
		site.Bind(func(s *groupSettings) *bool { return &s.combined }),
	},
	"hadoop.security.groups.cache.secs": {
		site.BindWithZeroSubstitute(-1, func(s *groupSettings) *time.Duration { return &s.ttl.Groups }),
	},
	"hadoop.security.groups.negative-cache.secs": {
		site.BindFunc(func(s *groupSettings, seconds int64) error {
			s.ttl.NoGroups = max(time.Duration(seconds)*time.Second, time.Nanosecond)
			return nil
		}),
	},
	"hadoop.security.groups.shell.command.timeout": {
		site.Bind(func(s *groupSettings) *time.Duration { return &s.system.Timeout }),
	},
	"hadoop.security.group.mapping.ldap.url": {
		site.Bind(func(s *groupSettings) *[]string { return &s.ldap.URLs }),
	},
	"hadoop.security.group.mapping.ldap.num.attempts": {
		site.Bind(func(s *groupSettings) *int { return &s.ldap.Attempts }),
	},
	"hadoop.security.group.mapping.ldap.num.attempts.before.failover": {
		site.Bind(func(s *groupSettings) *int { return &s.ldap.AttemptsBeforeFailover }),
	},
	"hadoop.security.group.mapping.ldap.connection.timeout.ms": {
		site.Bind(func(s *groupSettings) *time.Duration { return &s.ldap.ConnectTimeout }),
	},
	"hadoop.security.group.mapping.ldap.read.timeout.ms": {
		site.Bind(func(s *groupSettings) *time.Duration { return &s.ldap.ReadTimeout }),
	},
	"hadoop.security.group.mapping.ldap.directory.search.timeout": {
		site.Bind(func(s *groupSettings) *time.Duration { return &s.ldap.SearchTimeout }),
	},
	"hadoop.security.group.mapping.ldap.bind.users": {
		site.Bind(func(s *groupSettings) *[]string { return &s.bindUsers }),
	},
	"hadoop.security.group.mapping.ldap.ssl": {
		site.Bind(func(s *groupSettings) *bool { return &s.ldap.SSL }),
	},
	"hadoop.security.group.mapping.ldap.base": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.Base }),
	},
	"hadoop.security.group.mapping.ldap.userbase": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.UserBase }),
	},
	"hadoop.security.group.mapping.ldap.groupbase": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.GroupBase }),
	},
	"hadoop.security.group.mapping.ldap.search.filter.user": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.UserFilter }),
	},
	"hadoop.security.group.mapping.ldap.search.filter.group": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.GroupFilter }),
	},
	"hadoop.security.group.mapping.ldap.group.search.filter.pattern": {
		site.Bind(func(s *groupSettings) *[]string { return &s.ldap.GroupFilterArgs }),
	},
	"hadoop.security.group.mapping.ldap.search.attr.member": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.MemberAttr }),
	},
	"hadoop.security.group.mapping.ldap.search.attr.memberof": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.MemberOfAttr }),
	},
	"hadoop.security.group.mapping.ldap.search.attr.group.name": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.GroupNameAttr }),
	},
	"hadoop.security.group.mapping.ldap.search.group.hierarchy.levels": {
		site.Bind(func(s *groupSettings) *int { return &s.ldap.HierarchyLevels }),
	},
	"hadoop.security.group.mapping.ldap.posix.attr.uid.name": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.PosixUIDAttr }),
	},
	"hadoop.security.group.mapping.ldap.posix.attr.gid.name": {
		site.Bind(func(s *groupSettings) *string { return &s.ldap.PosixGIDAttr }),
	},
	"hadoop.security.group.mapping.ldap.conversion.rule": {
		site.Bind(func(s *groupSettings) *string { return &s.conversion }),
	},
}
