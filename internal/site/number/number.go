// Package number parses numbers in configuration files, -D options and command arguments. It
// accepts exactly what Hadoop accepts: no octal, no binary, no underscores. An out-of-range number
// is an error. The errors have Hadoop's texts, which the shell prints unchanged.
package number

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// TrimLikeJava removes leading and trailing spaces and control characters below U+0021, like Java's
// String.trim. Other white space is kept.
func TrimLikeJava(s string) string {
	return strings.TrimFunc(s, func(r rune) bool { return r <= ' ' })
}

// ParseInt parses a decimal integer of 16, 32 or 64 bits like Java: an optional sign, then any
// Unicode decimal digits up to U+FFFF. White space is not allowed.
func ParseInt(s string, bitSize int) (int64, error) {
	if bitSize == 16 {
		n, err := parseDigits(s, 10, 32)
		if err == nil && n != int64(int16(n)) {
			err = fmt.Errorf("Value out of range. Value:\"%s\" Radix:10", s)
		}
		return n, err
	}
	return parseDigits(s, 10, bitSize)
}

// ParseIntProperty parses a 32-bit or 64-bit property like Hadoop's getInt and getLong. Surrounding
// white space is ignored, and the prefix 0x selects hexadecimal.
func ParseIntProperty(s string, bitSize int) (int64, error) {
	s = TrimLikeJava(s)
	sign := ""
	digits, negative := strings.CutPrefix(s, "-")
	if negative {
		sign = "-"
	}
	if strings.HasPrefix(digits, "0x") || strings.HasPrefix(digits, "0X") {
		return parseDigits(sign+digits[2:], 16, bitSize)
	}
	return parseDigits(s, 10, bitSize)
}

// ParseSize parses a byte count or a quota: a 64-bit integer with an optional suffix k, m, g, t, p
// or e for a power of 1024. Surrounding white space is ignored.
func ParseSize(s string) (int64, error) {
	s = TrimLikeJava(s)
	last, width := utf8.DecodeLastRuneInString(s)
	if width == 0 || digitValue(last, 10) >= 0 {
		return ParseInt(s, 64)
	}

	suffixIndex := strings.IndexRune("kmgtpe", last|0x20)
	if last >= utf8.RuneSelf || suffixIndex < 0 {
		return 0, fmt.Errorf("Invalid size prefix '%c' in '%s'. "+
			"Allowed prefixes are k, m, g, t, p, e(case insensitive)", last, s)
	}
	n, err := ParseInt(s[:len(s)-1], 64)
	if err != nil {
		return 0, err
	}

	shift := 10 * (suffixIndex + 1)
	if n > math.MaxInt64>>shift || n < math.MinInt64>>shift {
		return 0, fmt.Errorf("%s does not fit in a Long", s)
	}
	return n << shift, nil
}

// ParseFloat parses a floating-point number like Java. It accepts an exponent, a trailing f or d,
// NaN and Infinity. An out-of-range value is an error.
func ParseFloat(s string) (float64, error) {
	syntaxErr := fmt.Errorf("For input string: \"%s\"", s)
	text := TrimLikeJava(s)

	// In a hexadecimal number, f and d are digits unless they follow the exponent marker p.
	isHex, hasExponent := strings.ContainsAny(text, "xX"), strings.ContainsAny(text, "pP")
	if n := len(text); n > 1 && strings.IndexByte("fFdD", text[n-1]) >= 0 && (!isHex || hasExponent) {
		text = text[:n-1]
	}

	word := strings.TrimLeft(text, "+-")
	if word != "NaN" && word != "Infinity" && (word == "" || strings.ContainsAny(word, "_iInN")) {
		return 0, syntaxErr // reject forms that only Go accepts, such as "inf" and "1_000"
	}

	f, err := strconv.ParseFloat(text, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		return 0, syntaxErr
	}
	return f, err
}

// durationUnits lists the suffixes of a duration. Order matters: "ms" must be tried before "s".
var durationUnits = []struct {
	suffix string
	unit   time.Duration
}{
	{"ns", time.Nanosecond}, {"us", time.Microsecond}, {"ms", time.Millisecond},
	{"s", time.Second}, {"m", time.Minute}, {"h", time.Hour}, {"d", 24 * time.Hour},
}

// ParseDuration parses a 64-bit integer with an optional suffix such as "ms"; the given unit is the
// default. Values beyond 292 years are clamped, because Hadoop uses Long.MAX_VALUE for "never".
func ParseDuration(s string, unit time.Duration) (time.Duration, error) {
	text := strings.ToLower(TrimLikeJava(s))
	for _, u := range durationUnits {
		if rest, ok := strings.CutSuffix(text, u.suffix); ok {
			text, unit = rest, u.unit
			break
		}
	}

	n, err := ParseInt(text, 64)
	switch {
	case err != nil:
		return 0, err
	case n > math.MaxInt64/int64(unit):
		return math.MaxInt64, nil
	case n < math.MinInt64/int64(unit):
		return math.MinInt64, nil
	}
	return time.Duration(n) * unit, nil
}

// parseDigits is like Java's Long.parseLong with a radix, but for an integer of the given bit size.
func parseDigits(s string, radix, bits int) (int64, error) {
	syntaxErr := fmt.Errorf("For input string: \"%s\"", s)
	if radix != 10 {
		syntaxErr = fmt.Errorf("For input string: \"%s\" under radix %d", s, radix)
	}

	negative := strings.HasPrefix(s, "-")
	digits := s
	if negative || strings.HasPrefix(s, "+") {
		digits = s[1:]
	}
	if digits == "" {
		return 0, syntaxErr
	}

	limit := uint64(1)<<(bits-1) - 1
	if negative {
		limit++
	}
	var n uint64
	for _, r := range digits {
		digit := digitValue(r, radix)
		if digit < 0 || n > (limit-uint64(digit))/uint64(radix) {
			return 0, syntaxErr
		}
		n = n*uint64(radix) + uint64(digit)
	}

	if negative {
		return -int64(n), nil // for n = 2^63, this correctly yields math.MinInt64
	}
	return int64(n), nil
}

// digitValue returns the value of digit r in the given radix, or -1. Like Java's Character.digit,
// it accepts all Unicode digits up to U+FFFF, and ASCII and full-width letters.
func digitValue(r rune, radix int) int {
	value := -1
	switch {
	case r >= '0' && r <= '9':
		value = int(r - '0')
	case r >= 'a' && r <= 'z':
		value = int(r-'a') + 10
	case r >= 'A' && r <= 'Z':
		value = int(r-'A') + 10
	case r >= 'ａ' && r <= 'ｚ':
		value = int(r-'ａ') + 10
	case r >= 'Ａ' && r <= 'Ｚ':
		value = int(r-'Ａ') + 10
	case r >= 0x80 && r <= 0xffff:
		// Unicode assigns consecutive code points to each set of digits 0 to 9.
		for _, digits := range unicode.Nd.R16 {
			if rune(digits.Lo) <= r && r <= rune(digits.Hi) {
				value = int(r-rune(digits.Lo)) % 10
			}
		}
	}
	if value >= radix {
		return -1
	}
	return value
}
