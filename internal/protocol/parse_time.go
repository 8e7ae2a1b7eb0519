package protocol

import "time"

// ParseTime parses a time given as a date, a time of day, both, or a duration before now, and
// reports whether text is valid. The time zone defaults to that of now. Examples:
//
//	2026-12-24T18:00:00Z    2026-12-24T18:00    2026-12-24    18:00    90m
func ParseTime(text string, now time.Time) (time.Time, bool) {
	if ago, err := time.ParseDuration(text); err == nil {
		return now.Add(-ago), true
	}

	dateLayouts := []string{
		time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04",
		time.DateTime, "2006-01-02 15:04", time.DateOnly,
	}
	for _, layout := range dateLayouts {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, true
		}
	}

	// A time of day without a date means today.
	for _, layout := range []string{time.TimeOnly, "15:04"} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			year, month, day := now.Date()
			return time.Date(year, month, day, t.Hour(), t.Minute(), t.Second(), 0, now.Location()), true
		}
	}
	return now, false
}
