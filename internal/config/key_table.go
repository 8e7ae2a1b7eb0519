package config

import (
	"maps"
	"slices"
	"sync"

	"redoubt/internal/site"
)

// Table returns the definition of every setting that Redoubt supports or explicitly rejects. The
// caller must not modify the result.
var Table = sync.OnceValue(func() []site.Key {
	return slices.Concat(
		sharedKeys, addressKeys, httpsKeys, httpAuthKeys, namespaceKeys, blockKeys, parityKeys,
		haKeys, dataNodeKeys, dataTransferKeys, shortCircuitKeys, clientKeys, balancerKeys,
		securityKeys, userGroupKeys, encryptionZoneKeys, unsupportedKeys,
	)
})

// SupportedKeys returns the definitions of the settings that p reads.
func SupportedKeys(p site.Program) (rows []site.Key) {
	for _, k := range Table() {
		if k.IsReadBy(p) && k.Unsupported == "" {
			rows = append(rows, k)
		}
	}
	return rows
}

// allowedValues returns the sorted keys of m, as the list of values that a setting accepts.
func allowedValues[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
