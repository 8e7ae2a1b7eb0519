package config

import (
	"maps"
	"slices"
	"sync"

	"redoubt/client"
	"redoubt/internal/config/site"
	"redoubt/internal/datanode"
	"redoubt/internal/datanode/server"
	"redoubt/internal/namenode"
	"redoubt/internal/namenode/ha"
)

// Table returns the definition of every setting that Redoubt supports or explicitly rejects. The
// caller must not modify the result.
var Table = sync.OnceValue(func() []site.Key {
	name := namenode.Config{}.WithDefaults()
	data := datanode.Config{}.WithDefaults()
	user := client.Config{}.WithDefaults()
	name.Blocks = name.Blocks.WithDefaults()
	ports, vote := server.Config{}.WithDefaults(), ha.Options{ElectionTimeout: ha.DefaultElectionTimeout}
	return site.WithDefaults(slices.Concat(
		sharedKeys, addressKeys, httpsKeys, httpAuthKeys, namespaceKeys, blockKeys, parityKeys, haKeys, dataNodeKeys, dataTransferKeys, shortCircuitKeys, clientKeys, balancerKeys, securityKeys, userGroupKeys, encryptionZoneKeys, unsupportedKeys,
	), &name, &data, &ports, &vote, &user)
})

// SupportedKeys returns the definitions of the settings that p reads.
func (p Program) SupportedKeys() (rows []site.Key) {
	for _, k := range Table() {
		if p.ReadsKey(&k) && k.Unsupported == "" {
			rows = append(rows, k)
		}
	}
	return rows
}

// allowedValues returns the sorted keys of m, as the list of values that a setting accepts.
func allowedValues[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
