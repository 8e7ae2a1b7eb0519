package config

import (
	"errors"
	"fmt"
	"path"
	"strings"

	"redoubt/dfs"
	"redoubt/internal/site/number"
)

const (
	reservedBytesKey   = "dfs.datanode.du.reserved"
	reservedPercentKey = "dfs.datanode.du.reserved.pct"
)

// Hadoop's classes for dfs.datanode.du.reserved.calculator.
const (
	calculatorPrefix = "org.apache.hadoop.hdfs.server.datanode.fsdataset.impl." +
		"ReservedSpaceCalculator$ReservedSpaceCalculator"
	calculatorAbsolute     = calculatorPrefix + "Absolute"
	calculatorPercentage   = calculatorPrefix + "Percentage"
	calculatorConservative = calculatorPrefix + "Conservative"
	calculatorAggressive   = calculatorPrefix + "Aggressive"
)

// reservedScope says which volumes a dfs.datanode.du.reserved* setting applies to. An empty
// directory or storage type matches any volume.
type reservedScope struct {
	key         string // setting name without its directory and storage type suffixes
	dir         string
	storageType dfs.StorageType
}

// parseReservedSpaceKey parses a setting name of the form KEY[.DIR][.STORAGETYPE].
func parseReservedSpaceKey(name string) (scope reservedScope, ok bool) {
	scope.key = reservedBytesKey
	if strings.HasPrefix(name, reservedPercentKey) {
		scope.key = reservedPercentKey
	}
	suffix, ok := strings.CutPrefix(name, scope.key)
	if !ok {
		return scope, false
	}

	if ext := path.Ext(suffix); ext != "" {
		if storageType, known := dfs.ParseStorageType(ext[1:]); known {
			scope.storageType = storageType
			suffix = strings.TrimSuffix(suffix, ext)
		}
	}
	if strings.HasPrefix(suffix, "./") {
		scope.dir = path.Clean(suffix[1:])
		return scope, true
	}
	return scope, suffix == ""
}

// usesReservedSpaceKey reports whether the named setting affects the space reserved on DataNode
// volumes. That depends on dfs.datanode.du.reserved.calculator, whose default ignores percentages.
func (c *Conf) usesReservedSpaceKey(name string) bool {
	scope, ok := parseReservedSpaceKey(name)
	if !ok {
		return false
	}
	if scope.key == reservedPercentKey {
		return !c.usesReservedSpaceCalculator(calculatorAbsolute)
	}
	return !c.usesReservedSpaceCalculator(calculatorPercentage)
}

func (c *Conf) usesReservedSpaceCalculator(class string) bool {
	value, _ := c.Lookup("dfs.datanode.du.reserved.calculator")
	return strings.EqualFold(strings.TrimSpace(value), class)
}

// ReservedSpace is the space that is reserved for other uses on a DataNode volume.
type ReservedSpace struct {
	Bytes   int64
	Percent int64 // share of the volume's capacity
	Smaller bool  // the smaller of the two applies instead of the larger
}

// ReservedSpace returns a function that returns each volume's reserved space, or nil if none is
// configured. The most specific setting wins: directory and storage type, then directory, then
// storage type, then the global one.
func (c *Conf) ReservedSpace() (func(dir string, t dfs.StorageType) ReservedSpace, error) {
	if len(c.NamesWithPrefix(reservedBytesKey)) == 0 {
		return nil, nil
	}

	values := map[reservedScope]int64{}
	var errs []error
	for _, name := range c.NamesWithPrefix(reservedBytesKey) {
		text, _ := c.Lookup(name)
		if !c.usesReservedSpaceKey(name) || strings.TrimSpace(text) == "" {
			continue
		}

		scope, _ := parseReservedSpaceKey(name)
		amount, err := number.ParseSize(text)
		want := "a size such as 4096, 64k, 128m or 1g"
		if scope.key == reservedPercentKey {
			want = "an integer from 0 to 100"
		}
		if err != nil || amount < 0 || scope.key == reservedPercentKey && amount > 100 {
			errs = append(errs, fmt.Errorf("%s: %s = %q: want %s", c.Origin(name), name, text, want))
		}
		values[scope] = amount
	}

	lookup := func(key, dir string, storageType dfs.StorageType) int64 {
		dir = path.Clean(dir)
		for _, scope := range []reservedScope{{key, dir, storageType}, {key, dir, 0}, {key, "", storageType}} {
			if amount, ok := values[scope]; ok {
				return amount
			}
		}
		return values[reservedScope{key: key}]
	}

	aggressive := c.usesReservedSpaceCalculator(calculatorAggressive)
	return func(dir string, storageType dfs.StorageType) ReservedSpace {
		return ReservedSpace{
			Bytes:   lookup(reservedBytesKey, dir, storageType),
			Percent: lookup(reservedPercentKey, dir, storageType),
			Smaller: aggressive,
		}
	}, errors.Join(errs...)
}
