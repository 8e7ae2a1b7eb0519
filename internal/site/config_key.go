package site

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/site/number"
)

// Kind is the type of a setting's value.
type Kind uint8

// The kinds of values. A blank value counts as unset, except for String.
const (
	String   Kind = iota // a string with any text
	Int                  // an integer, such as 10, -1 or 0x1f
	Bool                 // a boolean: true or false
	Float                // a floating-point number, such as 0.999 or 0.999f
	Size                 // a byte count with optional binary suffix k, m, g, t, p or e
	Duration             // a number with unit ns, us, ms, s, m, h or d (default: Key.Unit)
	List                 // a comma-separated list, such as a,b,c
)

func (k Kind) String() string {
	return [...]string{"string", "int", "bool", "float", "size", "duration", "list"}[k]
}

// Key describes one setting.
type Key struct {
	Name   string
	ReadBy []Program // the programs that use the setting
	Kind   Kind
	// Default is the setting's default, written as in a configuration file.
	Default string
	// StructDefault replaces Default if the configuration struct applies the default itself. It is
	// shown and expanded like Default, but Bindings.Fill does not store it.
	StructDefault string
	Doc           string // one-line description of the key
	// Unit is the time unit of a duration setting whose value has no suffix such as "ms".
	Unit time.Duration
	// Min and Max are the allowed range of a numeric setting, in multiples of Unit for a duration.
	// If both are 0, any value is allowed except a negative size or duration.
	Min, Max float64
	// OneOf lists the allowed values of a string setting. If it is empty, any value is allowed.
	OneOf []string
	// Unsupported, if set, explains which unimplemented feature the setting enables. Only a blank
	// or a value in OneOf is then accepted.
	Unsupported string
	// PerNode marks a key that can differ between the NameNodes of a nameservice. It takes the
	// suffix .NAMESERVICE.NAMENODE, or .NAMESERVICE if there is only one NameNode.
	PerNode bool
	// Deprecated lists former names that still work.
	Deprecated []string
}

// Program names a reader of the configuration, such as the NameNode or the shell.
type Program string

// IsReadBy reports whether p uses setting k, even if only to reject unsupported values.
func (k *Key) IsReadBy(p Program) bool { return slices.Contains(k.ReadBy, p) }

// maxDuration is the upper limit of duration settings, so that adding a few does not overflow.
const maxDuration = 50 * 365 * 24 * time.Hour

// AllowedValues describes the valid values, for error messages.
func (k *Key) AllowedValues() string {
	var description string
	switch k.Kind {
	case String:
		if k.Unsupported != "" {
			return cmp.Or(strings.Join(k.OneOf, " or "), "no value") + ": " + k.Unsupported
		}
		if len(k.OneOf) > 0 {
			return "one of " + strings.Join(k.OneOf, ", ")
		}
		return "text"
	case Int:
		description = "an integer"
	case Bool:
		return "true or false"
	case Float:
		description = "a number"
	case Size:
		description = "a size such as 4096, 64k, 128m or 1g"
	case Duration:
		description = fmt.Sprintf("a duration such as 500ms, 30s, 10m, 6h or 7d (a bare number means %s)",
			timeUnitName(k.Unit))
	case List:
		return "a list a,b,c"
	}

	lo, hi := k.minAndMaxValues()
	switch {
	case hi < math.Inf(1):
		description += fmt.Sprintf(" from %s to %s", formatFloat(lo), formatFloat(hi))
	case lo > math.Inf(-1):
		description += " of at least " + formatFloat(lo)
	}
	return description
}

func formatFloat(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

func timeUnitName(unit time.Duration) string {
	switch unit {
	case time.Millisecond:
		return "milliseconds"
	case time.Minute:
		return "minutes"
	case time.Hour:
		return "hours"
	}
	return "seconds"
}

func (k *Key) minAndMaxValues() (lo, hi float64) {
	if k.Min == 0 && k.Max == 0 {
		if k.Kind == Size || k.Kind == Duration {
			return 0, math.Inf(1)
		}
		return math.Inf(-1), math.Inf(1)
	}
	if k.Max == 0 {
		return k.Min, math.Inf(1)
	}
	return k.Min, k.Max
}

func (k *Key) isValueInRange(v float64) bool {
	lo, hi := k.minAndMaxValues()
	return v >= lo && v <= hi // NaN fails both comparisons, so it is out of range
}

func (k *Key) parseValue(text string) (value parsedValue, ok bool) {
	value.text = number.TrimLikeJava(text)
	var err error
	switch k.Kind {
	case String:
		acceptsAny := len(k.OneOf) == 0 && k.Unsupported == ""
		leavesFeatureOff := k.Unsupported != "" && value.text == ""
		ok = acceptsAny || leavesFeatureOff
		for _, allowed := range k.OneOf {
			ok = ok || strings.EqualFold(allowed, value.text)
		}
		return value, ok
	case Int:
		value.num, err = number.ParseIntProperty(value.text, 64)
		return value, err == nil && k.isValueInRange(float64(value.num))
	case Bool:
		if strings.EqualFold(value.text, "true") {
			value.num = 1
		}
		return value, value.num == 1 || strings.EqualFold(value.text, "false")
	case Float:
		value.float, err = number.ParseFloat(value.text)
		return value, err == nil && k.isValueInRange(value.float)
	case Size:
		value.num, err = number.ParseSize(value.text)
		return value, err == nil && k.isValueInRange(float64(value.num))
	case Duration:
		unit := max(k.Unit, 1)
		d, err := number.ParseDuration(value.text, unit)
		value.num = int64(min(d, maxDuration))
		return value, err == nil && k.isValueInRange(float64(d)/float64(unit))
	case List:
		value.list = splitList(text)
		return value, true
	}
	return value, false
}

func splitList(text string) (list []string) {
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		item = strings.TrimSpace(item)
		if item != "" {
			list = append(list, item)
		}
	}
	return list
}
