package site

import (
	"errors"
	"io/fs"
	"path"
	"strings"
)

// policyFile holds the service ACLs. Hadoop reads it after the site files if authorization is on.
const (
	policyFile   = "hadoop-policy.xml"
	policyPrefix = "security."
)

// loadServiceACLs reads the service ACLs from the policy files. Values set with -D take precedence.
func (c *Conf) loadServiceACLs(dirs []string) error {
	enabled, _ := c.Lookup("hadoop.security.authorization")
	if !strings.EqualFold(strings.TrimSpace(enabled), "true") {
		return nil
	}

	for _, dir := range dirs {
		p := parser{read: c.sources.ReadFile}
		props, err := p.parseSiteXML(path.Join(dir, policyFile), 0)
		if errors.Is(err, fs.ErrNotExist) && !p.included {
			continue
		}
		if err != nil {
			return err
		}

		for _, prop := range props {
			if strings.HasPrefix(prop.name, policyPrefix) && c.values[prop.name].file != CommandLine {
				c.setUnlessFinal(prop.name, prop.setting)
			}
		}
	}
	return nil
}
