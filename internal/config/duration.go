package config

import (
	"math"
	"regexp"
	"strings"
	"time"
)

const (
	durationHint = "write a number with a unit: 500ms, 10s, 2m, 7d"
	day          = 24 * time.Hour
)

var (
	durationUnits = map[string]time.Duration{
		"ms": time.Millisecond, "millisecond": time.Millisecond,
		"s": time.Second, "sec": time.Second, "second": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute,
		"h": time.Hour, "hour": time.Hour,
		"d": day, "day": day,
		"w": 7 * day, "week": 7 * day,
	}
	durationPart = regexp.MustCompile(`^(\d+(?:\.\d+)?) *([A-Za-z]+) *`)
	// intervalClock is the end of an interval as psql prints it: 1 day 12:00:00.
	intervalClock = regexp.MustCompile(`(\d+):([0-5]\d):([0-5]\d(?:\.\d+)?)$`)
)

// ParseDuration reads what time.ParseDuration does, and also days, weeks and PostgreSQL's intervals.
func ParseDuration(text string) (time.Duration, error) {
	d, bad := parseDuration(bare(text))
	if bad != nil {
		return 0, bad
	}
	return d, nil
}

func parseDuration(text string) (time.Duration, *Error) {
	if d, err := time.ParseDuration(text); err == nil {
		return d, nil
	}
	bad := newError(quote(text)+" is not a duration", durationHint)
	var sum time.Duration
	for rest := intervalClock.ReplaceAllString(text, "${1}h${2}m${3}s"); ; {
		m := durationPart.FindStringSubmatch(rest)
		if m == nil {
			return 0, bad
		}
		if m[2] == "M" {
			return 0, newError(quote(text)+" is ambiguous: M can mean minutes or months", "write m for minutes, or a number of days: 30d")
		}
		name := strings.ToLower(m[2])
		if len(name) > 2 {
			name = strings.TrimSuffix(name, "s")
		}
		unit, known := durationUnits[name]
		part, ok := scale(m[1], int64(unit))
		if !known || !ok || part > math.MaxInt64-int64(sum) {
			return 0, bad
		}
		sum += time.Duration(part)
		if rest = rest[len(m[0]):]; rest == "" {
			return sum, nil
		}
	}
}

// FormatDuration is Duration.String without the zeroes at its end: 1m, not 1m0s.
func FormatDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
