package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/node"
	"redoubt/internal/web"
)

const crossOriginInitializer = "org.apache.hadoop.security.HttpCrossOriginFilterInitializer"

// builtInFilters lists the Hadoop servlet filters whose behavior Redoubt has built in. This
// includes the authentication filters, which without Kerberos just trust the user.name parameter.
var builtInFilters = []string{
	"org.apache.hadoop.http.lib.StaticUserWebFilter",
	"org.apache.hadoop.security.AuthenticationFilterInitializer",
	"org.apache.hadoop.security.authentication.server.ProxyUserAuthenticationFilterInitializer",
	"org.apache.hadoop.hdfs.web.AuthFilterInitializer",
	crossOriginInitializer,
}

// applyHTTPFilterSettings applies the settings of Hadoop's servlet filters to cfg.
func (c *Conf) applyHTTPFilterSettings(cfg *node.WebConfig) error {
	errs := []error{c.checkHTTPAuthSettings()}
	for _, class := range c.List("hadoop.http.filter.initializers") {
		if !slices.Contains(builtInFilters, class) {
			errs = append(errs,
				fmt.Errorf("hadoop.http.filter.initializers: Redoubt can't load the filter %s", class))
		}
	}

	if key := "hadoop.http.staticuser.user"; c.IsSet(key) {
		// Drop the group from a value in the deprecated form USER,GROUP.
		cfg.StaticUser, _, _ = strings.Cut(c.String(key), ",")
	}

	if c.isCORSEnabled() {
		cfg.CrossOrigin = &web.CrossOrigin{
			Methods: c.List("hadoop.http.cross-origin.allowed-methods"),
			Headers: c.List("hadoop.http.cross-origin.allowed-headers"),
		}
		errs = append(errs, serverBindings.Fill(c.Conf, cfg.CrossOrigin))
	}
	return errors.Join(errs...)
}

// isCORSEnabled reports whether both the CORS setting and its filter initializer are configured.
func (c *Conf) isCORSEnabled() bool {
	return c.Bool("hadoop.http.cross-origin.enabled") &&
		slices.Contains(c.List("hadoop.http.filter.initializers"), crossOriginInitializer)
}

// unusedHTTPFilterKeyWarning returns the reason why an HTTP filter setting has no effect, or else
// "".
func (c *Conf) unusedHTTPFilterKeyWarning(key string) string {
	switch {
	case key == "hadoop.http.cross-origin.enabled" && c.Bool(key) && !c.isCORSEnabled():
		return "has no effect unless hadoop.http.filter.initializers lists " + crossOriginInitializer
	case key == "hadoop.http.authentication.type" && c.KerberosEnabled() &&
		strings.EqualFold(c.String(key), "simple"),
		key == "hadoop.http.staticuser.user" && c.KerberosEnabled():
		return "has no effect with Kerberos: every HTTP request must authenticate"
	}
	return ""
}
