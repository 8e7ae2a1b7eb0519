package site

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/internal/config/number"
)

// Field is a binding: it says in which field of a configuration struct Conf.FillStruct stores a
// setting. It uses functions instead of field names, so that the compiler checks it.
type Field struct {
	// matches reports whether target points to the struct type that has this field.
	matches func(target any) bool
	store   func(target any, v parsedValue) error // writes a parsed value into target's field
	anyText bool                                  // store the setting's text without validating it
	byName  bool                                  // the key is looked up by name, so no field is set
	// format returns the field's value as text, or "". It is used to read defaults from a struct,
	// and is nil if the field can't be read.
	format func(target any, k *Key) string
}

// Value is the set of Go types in which a setting can be stored.
type Value interface {
	string | bool | int | int64 | uint16 | uint32 | float64 | time.Duration | []string
}

// Bind makes a setting store its value in a field of struct T. The callback selects the field.
func Bind[T any, V Value](field func(*T) *V) Field {
	return Field{matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			v.storeInVariable(field(target.(*T)))
			return nil
		},
		format: func(target any, k *Key) string { return k.formatValue(*field(target.(*T))) }}
}

// BindWithZeroSubstitute is like Bind, but if the configured value is 0 it stores a substitute,
// usually -1. Use it for a field in which 0 would mean "use the default".
func BindWithZeroSubstitute[T any, V int | int64 | uint32 | float64 | time.Duration](substitute V, field func(*T) *V) Field {
	f := Bind(field)
	f.store = func(target any, v parsedValue) error {
		to := field(target.(*T))
		v.storeInVariable(to)
		if *to == 0 {
			*to = substitute
		}
		return nil
	}
	return f
}

// BindNegated makes a boolean setting store its negation, so that a zero field means "enabled".
func BindNegated[T any](field func(*T) *bool) Field {
	return Field{matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			*field(target.(*T)) = v.num == 0
			return nil
		},
		format: func(target any, k *Key) string { return strconv.FormatBool(!*field(target.(*T))) }}
}

// BindChoice makes a setting store an enum value in a struct field. choices maps each allowed word
// to its enum value. Matching is case-insensitive.
func BindChoice[T any, V comparable](choices map[string]V, field func(*T) *V) Field {
	return Field{matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			for word, value := range choices {
				if strings.EqualFold(word, v.text) {
					*field(target.(*T)) = value
				}
			}
			return nil
		},
		format: func(target any, k *Key) string {
			for word, value := range choices {
				if *field(target.(*T)) == value {
					return word
				}
			}
			return ""
		}}
}

// BindFunc makes a setting pass its value to a setter. The setter's errors get the setting's name.
func BindFunc[T any, V Value](set func(*T, V) error) Field {
	return Field{matches: isPointerTo[T], store: func(target any, v parsedValue) error {
		var value V
		v.storeInVariable(&value)
		return set(target.(*T), value)
	}}
}

// BindRawText makes a setting pass its unvalidated text to a setter that does its own parsing. This
// is needed because Hadoop's shell parses some settings differently from the servers.
func BindRawText[T any](set func(*T, string) error) Field {
	f := BindFunc(set)
	f.anyText = true
	return f
}

// ReadByName marks a setting as used by the program that struct T configures, although no field
// stores it. The program looks it up by name, or another setting refers to it as ${name}.
func ReadByName[T any]() Field {
	return Field{matches: isPointerTo[T], store: func(any, parsedValue) error { return nil }, byName: true}
}

func isPointerTo[T any](target any) bool {
	_, ok := target.(*T)
	return ok
}

// IsBoundTo reports whether setting k belongs to the configuration struct that target points to.
func (k *Key) IsBoundTo(target any) bool {
	return slices.ContainsFunc(k.To, func(f Field) bool { return f.matches(target) })
}

// IsReadByName reports whether the setting is read through a getter such as Conf.String rather than
// from a struct field. Load must validate such settings, because getters can't return errors.
func (k *Key) IsReadByName() bool {
	return slices.ContainsFunc(k.To, func(f Field) bool { return f.byName })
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

// WithDefaults returns a copy of the setting definitions with their defaults filled in. It reads
// them from defaultConfigs, which point to configuration structs holding the default values.
func WithDefaults(keys []Key, defaultConfigs ...any) []Key {
	keys = slices.Clone(keys)
	for i := range keys {
		k := &keys[i]
		for _, f := range k.To {
			for _, s := range defaultConfigs {
				if f.format == nil || !f.matches(s) || k.Default != "" || k.structDefault != "" && k.structDefault != "0" {
					continue
				}
				k.structDefault = f.format(s, k)
			}
		}
	}
	return keys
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
	return cmp.Or(k.Default, k.structDefault)
}
