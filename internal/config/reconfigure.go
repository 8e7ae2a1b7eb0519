package config

import (
	"sync"

	"redoubt/internal/node"
	"redoubt/internal/site"
)

// ReconfigurableKey is a setting that can be changed on a running server of type S. Its Apply
// function receives a config struct C with the new value, or with the default if the setting was
// removed.
type ReconfigurableKey[S, C any] struct {
	Name  string
	Apply func(s S, c *C) error
}

// WithNilError wraps a function that has no result in one that always returns a nil error.
func WithNilError[S, C any](apply func(S, *C)) func(S, *C) error {
	return func(s S, c *C) error {
		apply(s, c)
		return nil
	}
}

// NewReconfigurer returns the handler for dfsadmin -reconfig, which rereads the given settings and
// applies them to server s. Values from the command line stay in force. beforeReload, if not nil,
// may adjust the current values before they are compared with the new ones.
func NewReconfigurer[S any, C interface{ WithDefaults() C }](
	c *Conf, bindings site.Bindings, s S, keys []ReconfigurableKey[S, C],
	beforeReload func(s S, current map[string]string),
) *node.LiveSettings {
	l := &node.LiveSettings{}
	current := map[string]string{}
	for _, k := range keys {
		l.Names = append(l.Names, k.Name)
		current[k.Name], _ = c.Lookup(k.Name)
	}
	var mu sync.Mutex // mu guards the current settings
	l.Reload = func() (changes []node.SettingChange) {
		mu.Lock()
		defer mu.Unlock()
		if beforeReload != nil {
			beforeReload(s, current)
		}
		fresh, err := c.ReloadUnchecked()
		for _, k := range keys {
			// The configuration files could not be read. Errors are reported per setting, so
			// attribute this one to the first setting.
			if err != nil {
				return append(changes, node.SettingChange{Name: k.Name, Old: current[k.Name], New: current[k.Name], Err: err})
			}
			text, _ := fresh.Lookup(k.Name)
			if text == current[k.Name] {
				continue
			}
			var cfg C
			failed := bindings.FillOne(fresh, k.Name, &cfg)
			if failed == nil {
				cfg = cfg.WithDefaults()
				failed = k.Apply(s, &cfg)
			}
			changes = append(changes, node.SettingChange{Name: k.Name, Old: current[k.Name], New: text, Err: failed})
			if failed == nil {
				current[k.Name] = text
				c.RecordChange(fresh, k.Name)
			}
		}
		return changes
	}
	return l
}

// ReloadServiceRPCAddresses is like ServiceRPCAddresses, but rereads the configuration.
func (c *Conf) ReloadServiceRPCAddresses() ([]string, error) {
	fresh, err := c.Reload()
	if err != nil {
		return nil, err
	}
	list, err := (&Conf{Conf: fresh, programs: c.programs, user: c.user}).ServiceRPCAddresses()
	for i := range list {
		list[i] = WithDefaultPort(list[i], DefaultRPCPort)
	}
	return list, err
}
