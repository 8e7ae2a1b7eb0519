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
	live := &node.LiveSettings{}
	current := map[string]string{}
	for _, key := range keys {
		live.Names = append(live.Names, key.Name)
		current[key.Name], _ = c.Lookup(key.Name)
	}

	var mu sync.Mutex // mu guards the current settings
	live.Reload = func() (changes []node.SettingChange) {
		mu.Lock()
		defer mu.Unlock()
		if beforeReload != nil {
			beforeReload(s, current)
		}

		fresh, err := c.ReloadUnchecked()
		for _, key := range keys {
			// The configuration files could not be read. Errors are reported per setting, so
			// attribute this one to the first setting.
			if err != nil {
				old := current[key.Name]
				return append(changes, node.SettingChange{Name: key.Name, Old: old, New: old, Err: err})
			}
			value, _ := fresh.Lookup(key.Name)
			if value == current[key.Name] {
				continue
			}

			var cfg C
			applyErr := bindings.FillOne(fresh, key.Name, &cfg)
			if applyErr == nil {
				cfg = cfg.WithDefaults()
				applyErr = key.Apply(s, &cfg)
			}

			changes = append(changes, node.SettingChange{
				Name: key.Name,
				Old:  current[key.Name],
				New:  value,
				Err:  applyErr,
			})
			if applyErr == nil {
				current[key.Name] = value
				c.RecordChange(fresh, key.Name)
			}
		}
		return changes
	}
	return live
}

// ReloadServiceRPCAddresses is like ServiceRPCAddresses, but rereads the configuration.
func (c *Conf) ReloadServiceRPCAddresses() ([]string, error) {
	fresh, err := c.Reload()
	if err != nil {
		return nil, err
	}

	reloaded := &Conf{Conf: fresh, programs: c.programs, user: c.user}
	addrs, err := reloaded.ServiceRPCAddresses()
	for i := range addrs {
		addrs[i] = WithDefaultPort(addrs[i], DefaultRPCPort)
	}
	return addrs, err
}
