package site

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/site/number"
)

// Bindings maps the names of settings to the fields of configuration structs that receive their
// values. It is separate from the settings' definitions, so that a program can know every setting
// without importing the packages that only other programs need.
type Bindings map[string][]Field

// Fill stores the settings of c in the struct that target points to. They are applied in the order
// of their definitions, so a later one can override an earlier one. An unset setting leaves its
// field unchanged unless it has a Key.Default. Invalid values yield *Errors.
func (b Bindings) Fill(c *Conf, target any) error { return b.fill(c, c.table, target) }

// FillOne is like Fill, but stores only the named setting, which must be defined.
func (b Bindings) FillOne(c *Conf, name string, target any) error {
	return b.fill(c, []Key{*c.keys[name]}, target)
}

func (b Bindings) fill(c *Conf, keys []Key, target any) error {
	var faults []ValueError
	for i := range keys {
		if fault := b.fillKey(c, &keys[i], target); fault != nil {
			faults = append(faults, *fault)
		}
	}
	if len(faults) > 0 {
		return &Errors{Faults: faults}
	}
	return nil
}

func (b Bindings) fillKey(c *Conf, key *Key, target any) *ValueError {
	hasValue := key.Default != "" || c.IsSet(key.Name)
	applies := func(field Field) bool { return field.matches(target) && (hasValue || field.always) }
	if !slices.ContainsFunc(b[key.Name], applies) {
		return nil
	}

	value, fault := c.expandAndParseValue(key)
	for _, field := range b[key.Name] {
		if !applies(field) || fault != nil && !field.anyText {
			continue
		}
		if err := field.store(target, value); err != nil {
			fault = c.newValueError(key, value.text, err.Error())
		} else if field.anyText {
			fault = nil
		}
	}
	return fault
}

// Format returns the value of setting k in the given configuration structs, as it would be written
// in a file. It prefers a value other than 0, and returns "" if no field of theirs can be read.
func (b Bindings) Format(k *Key, configs ...any) string {
	text := ""
	for _, field := range b[k.Name] {
		for _, config := range configs {
			if field.format != nil && field.matches(config) && (text == "" || text == "0") {
				text = field.format(config, k)
			}
		}
	}
	return text
}

// Field says in which field of a configuration struct a setting is stored. It uses functions
// instead of field names, so that the compiler checks it.
type Field struct {
	// matches reports whether target points to the struct type that has this field.
	matches func(target any) bool
	store   func(target any, v parsedValue) error // writes a parsed value into target's field
	anyText bool                                  // store the setting's text without validating it
	always  bool                                  // store the default of an unset setting too
	// format returns the field's value as text, or "". It is nil if the field can't be read.
	format func(target any, k *Key) string
}

// Value is the set of Go types in which a setting can be stored.
type Value interface {
	string | bool | int | int64 | uint16 | uint32 | float64 | time.Duration | []string
}

// Bind makes a setting store its value in a field of struct T. The callback selects the field.
func Bind[T any, V Value](field func(*T) *V) Field {
	return Field{
		matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			v.storeInVariable(field(target.(*T)))
			return nil
		},
		format: func(target any, k *Key) string { return k.formatValue(*field(target.(*T))) },
	}
}

// BindWithZeroSubstitute is like Bind, but if the configured value is 0 it stores a substitute,
// usually -1. Use it for a field in which 0 would mean "use the default".
func BindWithZeroSubstitute[T any, V int | int64 | uint32 | float64 | time.Duration](
	substitute V, field func(*T) *V,
) Field {
	binding := Bind(field)
	binding.store = func(target any, v parsedValue) error {
		ptr := field(target.(*T))
		v.storeInVariable(ptr)
		if *ptr == 0 {
			*ptr = substitute
		}
		return nil
	}
	return binding
}

// BindNegated makes a boolean setting store its negation, so that a zero field means "enabled".
func BindNegated[T any](field func(*T) *bool) Field {
	return Field{
		matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			*field(target.(*T)) = v.num == 0
			return nil
		},
		format: func(target any, k *Key) string { return strconv.FormatBool(!*field(target.(*T))) },
	}
}

// BindChoice makes a setting store an enum value in a struct field. choices maps each allowed word
// to its enum value. Matching is case-insensitive.
func BindChoice[T any, V comparable](choices map[string]V, field func(*T) *V) Field {
	return Field{
		matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			for word, value := range choices {
				if strings.EqualFold(word, v.text) {
					*field(target.(*T)) = value
				}
			}
			return nil
		},
		format: func(target any, k *Key) string {
			for _, word := range slices.Sorted(maps.Keys(choices)) { // several words may have one value
				if *field(target.(*T)) == choices[word] {
					return word
				}
			}
			return ""
		},
	}
}

// BindFunc makes a setting pass its value to a setter. The setter's errors get the setting's name.
func BindFunc[T any, V Value](set func(*T, V) error) Field {
	return Field{
		matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			var value V
			v.storeInVariable(&value)
			return set(target.(*T), value)
		},
	}
}

// BindRawText makes a setting pass its unvalidated text to a setter that does its own parsing. This
// is needed because Hadoop's shell parses some settings differently from the servers.
func BindRawText[T any](set func(*T, string) error) Field {
	f := BindFunc(set)
	f.anyText = true
	return f
}

// BindWithDefault is like Bind, but also stores the Key.StructDefault of an unset setting. Use it
// for a struct that does not know that default.
func BindWithDefault[T any, V Value](field func(*T) *V) Field {
	f := Bind(field)
	f.always = true
	return f
}

func isPointerTo[T any](target any) bool {
	_, ok := target.(*T)
	return ok
}

// parsedValue is the parsed value of a setting of any type.
type parsedValue struct {
	text  string
	num   int64
	float float64
	list  []string
}

// storeInVariable stores v in the variable that the argument points to. A string variable receives
// v's text, whatever v's Kind is.
func (v parsedValue) storeInVariable(ptr any) {
	switch to := ptr.(type) {
	case *string:
		*to = v.text
	case *bool:
		*to = v.num != 0
	case *int:
		*to = int(v.num)
	case *int64:
		*to = v.num
	case *uint16:
		*to = uint16(max(0, min(v.num, math.MaxUint16)))
	case *uint32:
		*to = uint32(max(0, min(v.num, math.MaxUint32)))
	case *float64:
		*to = v.float
	case *time.Duration:
		*to = time.Duration(v.num)
	case *[]string:
		*to = v.list
	default:
		panic(fmt.Sprintf("site: no setting can be a %T", to))
	}
}

// formatValue formats a value as in a configuration file, with durations in the key's unit.
func (k *Key) formatValue(value any) string {
	switch v := value.(type) {
	case time.Duration:
		return formatFloat(float64(v) / float64(max(k.Unit, 1)))
	case float64:
		return formatFloat(v)
	case []string:
		return strings.Join(v, ",")
	case int64:
		if k.Kind == Size && v >= 1<<20 && v%(1<<20) == 0 {
			return strconv.FormatInt(v>>20, 10) + "m"
		}
	}
	return fmt.Sprint(value)
}

// defaultWithSizeInBytes returns the setting's default as text. Like Hadoop, it writes a size as a
// plain byte count.
func (k *Key) defaultWithSizeInBytes() string {
	if n, err := number.ParseSize(k.DefaultText()); err == nil && k.Kind == Size {
		return strconv.FormatInt(n, 10)
	}
	return k.DefaultText()
}

// DefaultText returns the default as it would appear in a file, or "" if there is none.
func (k *Key) DefaultText() string {
	return cmp.Or(k.Default, k.StructDefault)
}
