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

// Field binds a Key to a field of a program's configuration struct, which Conf.FillStruct sets.
// Bindings use functions instead of field names, so that the compiler checks them.
type Field struct {
	matches func(target any) bool                 // reports whether this binding applies to target's type
	store   func(target any, v parsedValue) error // writes a parsed value into target's field
	anyText bool                                  // pass the raw text even if it does not parse
	byName  bool                                  // the key is looked up by name, so no field is set
	// format returns the field's value as text, or "". It is used to read defaults from a struct,
	// and is nil if the field can't be read.
	format func(target any, k *Key) string
}

// Value is the set of types that a bound field can have.
type Value interface {
	string | bool | int | int64 | uint16 | uint32 | float64 | time.Duration | []string
}

// Bind binds a key to the struct field that an accessor returns. The value is stored unchanged.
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

// BindNegated binds a Bool key to a field that stores its negation, so the zero value means "on".
func BindNegated[T any](field func(*T) *bool) Field {
	return Field{matches: isPointerTo[T],
		store: func(target any, v parsedValue) error {
			*field(target.(*T)) = v.num == 0
			return nil
		},
		format: func(target any, k *Key) string { return strconv.FormatBool(!*field(target.(*T))) }}
}

// BindChoice binds a key to an enum field, using a map from the allowed words to their values.
// Matching is case-insensitive, as in Key.OneOf.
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

// BindFunc binds a key to a setter. The key's name is added to the setter's errors.
func BindFunc[T any, V Value](set func(*T, V) error) Field {
	return Field{matches: isPointerTo[T], store: func(target any, v parsedValue) error {
		var value V
		v.storeInVariable(&value)
		return set(target.(*T), value)
	}}
}

// BindRawText is like BindFunc, but passes the unvalidated text, for programs that parse it
// differently from the key's Kind. Hadoop's shell does so with some server settings.
func BindRawText[T any](set func(*T, string) error) Field {
	f := BindFunc(set)
	f.anyText = true
	return f
}

// ReadByName declares that the program reads the key by name, or through ${name} in other values.
func ReadByName[T any]() Field {
	return Field{matches: isPointerTo[T], store: func(any, parsedValue) error { return nil }, byName: true}
}

func isPointerTo[T any](target any) bool {
	_, ok := target.(*T)
	return ok
}

// IsBoundTo reports whether k is bound to the struct that target points to.
func (k *Key) IsBoundTo(target any) bool {
	return slices.ContainsFunc(k.To, func(f Field) bool { return f.matches(target) })
}

// IsReadByName reports whether a program reads the key by name. Load must validate such keys,
// because Conf's getters can't return errors.
func (k *Key) IsReadByName() bool {
	return slices.ContainsFunc(k.To, func(f Field) bool { return f.byName })
}

// parsedValue is a parsed value of any Kind.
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

// WithDefaults returns a copy of keys whose defaults are read from the given pointers to the
// programs' default configuration structs. Each default is thus defined only once.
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

// defaultWithSizeInBytes is like DefaultText, but returns sizes in bytes, as in Hadoop's defaults.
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
