package report

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// formatRate formats a rate in bytes per second as MB/s.
func formatRate(rate float64) string { return formatNumber(rate/1e6) + " MB/s" }

// formatNumber formats x with about three significant digits.
func formatNumber(x float64) string {
	switch a := math.Abs(x); {
	case x == 0:
		return "0"
	case a >= 1e6 || a < 0.001:
		return formatScientific(x)
	case a >= 100:
		return groupThousands(strconv.FormatFloat(x, 'f', 0, 64))
	case a >= 10:
		return strconv.FormatFloat(x, 'f', 1, 64)
	case a >= 0.1:
		return strconv.FormatFloat(x, 'f', 2, 64)
	}
	return strconv.FormatFloat(x, 'g', 2, 64)
}

// formatScientific formats x like 2.3e7, with no plus sign or leading zero in the exponent.
func formatScientific(x float64) string {
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(x, 'e', 1, 64), "e")
	n, err := strconv.Atoi(exponent)
	if err != nil { // Inf and NaN have no exponent
		return mantissa
	}
	return mantissa + "e" + strconv.Itoa(n)
}

func groupThousands(s string) string {
	sign := ""
	if strings.HasPrefix(s, "-") {
		sign, s = "-", s[1:]
	}
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return sign + s
}

// formatSeconds formats a duration in seconds with a suitable unit.
func formatSeconds(seconds float64) string {
	switch {
	case seconds == 0:
		return "0"
	case seconds < 0.001:
		return formatNumber(seconds*1e6) + " us"
	case seconds < 1:
		return formatNumber(seconds*1e3) + " ms"
	case seconds < 120:
		return formatNumber(seconds) + " s"
	case seconds < 2*3600:
		return formatNumber(seconds/60) + " min"
	case seconds < 72*3600:
		return formatNumber(seconds/3600) + " h"
	}
	return formatNumber(seconds/86400) + " d"
}

// formatBytes formats a size with decimal units.
func formatBytes(size float64) string {
	for _, unit := range []struct {
		of   float64
		name string
	}{{1e15, "PB"}, {1e12, "TB"}, {1e9, "GB"}, {1e6, "MB"}, {1e3, "kB"}} {
		if size >= unit.of {
			return formatNumber(size/unit.of) + " " + unit.name
		}
	}
	return formatNumber(size) + " B"
}

// formatBinaryBytes formats a size with a binary unit if it is a whole multiple of one.
func formatBinaryBytes(size int64) string {
	for _, unit := range []struct {
		of   int64
		name string
	}{{1 << 30, "GiB"}, {1 << 20, "MiB"}, {1 << 10, "KiB"}} {
		if size >= unit.of && size%unit.of == 0 {
			return fmt.Sprintf("%d %s", size/unit.of, unit.name)
		}
	}
	return formatBytes(float64(size))
}

// formatPercent formats a fraction as a percentage. It never rounds to 0 % or 100 %, so that a
// small loss is not mistaken for none.
func formatPercent(share float64) string {
	switch p := 100 * share; {
	case p == 0:
		return "0 %"
	case p == 100:
		return "100 %"
	case p > 99.9:
		return ">99.9 %"
	case p < 0.001:
		return formatScientific(p) + " %"
	default:
		return formatNumber(p) + " %"
	}
}

// formatCount formats x without trailing zeros.
func formatCount(x float64) string { return trimTrailingZeros(formatNumber(x)) }

func formatRatio(x float64) string { return fmt.Sprintf("%.2fx", x) }

// formatNanos formats a duration given in seconds as a number of nanoseconds.
func formatNanos(seconds float64) string { return formatNumber(seconds*1e9) + " ns" }

func trimTrailingZeros(s string) string {
	return formatPatterns().zeroes.ReplaceAllString(s, "$1$2$3$4")
}
