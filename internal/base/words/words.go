// Package words formats counts, sizes and times for people.
package words

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Stamp is a time in UTC.
func Stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Age is a duration in its two largest units.
func Age(d time.Duration) string {
	s := int64(max(d, 0) / time.Second)
	switch {
	case s < 60:
		return fmt.Sprintf("%ds", s)
	case s < 3600:
		return fmt.Sprintf("%dm %ds", s/60, s%60)
	case s < 86400:
		return fmt.Sprintf("%dh %dm", s/3600, s/60%60)
	}
	return fmt.Sprintf("%dd %dh", s/86400, s/3600%24)
}

// Rate is a number of events per second.
func Rate(perSecond float64) string {
	if perSecond > 0 && perSecond < 10 {
		return fmt.Sprintf("%.2g events/s", min(perSecond, 9.9))
	}
	return fmt.Sprintf("%.0f events/s", perSecond)
}

// Plural is a count with its noun.
func Plural[N int | int64 | uint64](n N, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// OrUnknown is s, unless that is empty.
func OrUnknown(s string) string { return cmp.Or(s, "unknown") }

// Size is for people: 48 MB, 1.0 GB, in units of 1024 as PostgreSQL counts.
func Size(n *int64) string {
	if n == nil {
		return "unknown"
	}
	units := [...]string{"B", "KB", "MB", "GB", "TB", "PB", "EB"}
	v, unit := float64(*n), 0
	for ; v >= 1024 && unit < len(units)-1; unit++ {
		v /= 1024
	}
	digits := 0
	if unit > 0 && v < 10 {
		digits = 1
	}
	return strconv.FormatFloat(v, 'f', digits, 64) + " " + units[unit]
}

// FirstNames lists names on one line, and only counts those beyond the tenth.
func FirstNames(names []string) string { return FirstOf(names, len(names)) }

// FirstOf is FirstNames for the known names of a longer list.
func FirstOf(names []string, total int) string {
	names = names[:min(len(names), 10)]
	if len(names) == total {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), total-len(names))
}

// Thousands is a number with commas between its groups of three digits.
func Thousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// OrEmpty returns "" for a text that is null in JSON or SQL.
func OrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// NilIfEmpty returns the value of a JSON field that is null instead of an empty string.
func NilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
