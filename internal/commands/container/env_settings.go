package container

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"redoubt/internal/config"
)

// setting is a configuration key and value taken from an environment variable.
type setting struct {
	variable string
	file     string // site file name, such as core-site.xml
	key      string
	value    string
	prefixed bool // the environment variable is in the style CORE_CONF_key
	builtIn  bool // preset by the container image rather than by the user
}

// siteFiles lists the configuration files that Redoubt reads. Environment variables for other files
// are meant for YARN, Hive and other services.
var siteFiles = []string{"core-site.xml", "hdfs-site.xml", "hadoop-policy.xml"}

// parseEnvSettings returns the sorted settings from environment variables named like HDFS_CONF_key
// or HDFS-SITE.XML_key, and warnings about misspelled names. It fails if the two naming styles give
// one key different values.
func parseEnvSettings(environ []string) (settings []setting, warnings []string, err error) {
	var (
		// Matches HDFS-SITE.XML_dfs.replication.
		byFile = regexp.MustCompile(`^([A-Z0-9-]+\.[A-Z]+)_(.+)$`)
		// Matches HDFS_CONF_dfs_replication.
		byPrefix = regexp.MustCompile(`^(CORE|HDFS)_CONF_(.+)$`)
		// Matches HDFS_SITE_XML_dfs.replication.
		misspelled = regexp.MustCompile(`(?i)^(core|hdfs)[-_.](site|conf)[-_.]?`)
		dots       = strings.NewReplacer("___", "-", "__", "_", "_", ".")
	)

	environ = slices.Sorted(slices.Values(environ))
	byKey := map[string]setting{} // settings by key, with deprecated names replaced by current ones
	var builtIn []setting
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		s := setting{variable: name, value: value}
		if match := byPrefix.FindStringSubmatch(name); match != nil {
			s.file, s.key = strings.ToLower(match[1])+"-site.xml", dots.Replace(match[2])
			s.prefixed = true
			s.builtIn = isStorageDirPresetByImage(environ, s)
		} else if match := byFile.FindStringSubmatch(name); match != nil {
			s.file, s.key = strings.ToLower(match[1]), match[2]
		} else {
			if prefix := misspelled.FindString(name); prefix != "" {
				correctPrefix := strings.ToUpper(prefix[:4])
				warnings = append(warnings, fmt.Sprintf(
					"%s has no effect: write %s_CONF_KEY with _ for each dot, or %[2]s-SITE.XML_KEY",
					name, correctPrefix))
			}
			continue
		}

		if !slices.Contains(siteFiles, s.file) {
			continue
		}
		if s.builtIn {
			builtIn = append(builtIn, s)
			continue
		}

		key := config.CurrentKeyName(s.key)
		if other, ok := byKey[key]; ok && other.prefixed != s.prefixed && other.value != value {
			return nil, nil, fmt.Errorf("%s=%s and %s=%s set the same key: remove one of them",
				other.variable, other.value, name, value)
		}
		byKey[key] = s
		settings = append(settings, s)
	}

	// A preset of the image applies only if the user has not set its key.
	for _, s := range builtIn {
		if _, overridden := byKey[s.key]; !overridden {
			settings = append(settings, s)
		}
	}
	return settings, warnings, nil
}

// isStorageDirPresetByImage reports whether s is a storage directory setting that comes from the
// container image rather than from the user.
func isStorageDirPresetByImage(environ []string, s setting) bool {
	return slices.ContainsFunc(serverStorages, func(storage serverStorage) bool {
		return s.key == storage.key && s.value == "file://"+storage.dataDirInBDE2020DockerImage() &&
			slices.Contains(environ, roleEnv+"="+storage.server)
	})
}

// mergeSettingsIntoSiteXML appends settings to a *-site.xml file, replacing those from the
// container's last start. Containers may share the file, so each server role has its own section.
func mergeSettingsIntoSiteXML(old []byte, role string, settings []setting) []byte {
	owner := cmp.Or(role, "container")
	begin := "<!-- from the " + owner + "'s variables -->"
	end := "<!-- end of the " + owner + "'s variables -->"

	// Remove the section from the last start.
	from, to := bytes.Index(old, []byte(begin)), bytes.Index(old, []byte(end))
	if from >= 0 && to > from {
		old = slices.Concat(old[:from], bytes.TrimLeft(old[to+len(end):], "\n"))
	}
	closingTag := bytes.LastIndex(old, []byte("</configuration>"))
	if len(settings) == 0 {
		return old
	}

	var b bytes.Buffer
	if closingTag < 0 { // the file is missing or empty
		b.WriteString(xml.Header + "<configuration>\n")
	} else {
		b.Write(old[:closingTag])
	}

	b.WriteString(begin + "\n")
	for _, s := range settings {
		b.WriteString("<property><name>")
		_ = xml.EscapeText(&b, []byte(s.key)) // writes to a bytes.Buffer cannot fail
		b.WriteString("</name><value>")
		_ = xml.EscapeText(&b, []byte(s.value))
		b.WriteString("</value></property>\n")
	}
	b.WriteString(end + "\n</configuration>\n")
	return b.Bytes()
}
