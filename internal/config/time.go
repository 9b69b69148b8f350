package config

import (
	"fmt"
	"regexp"
	"strings"
	"time"
	_ "time/tzdata" // the image has no time zone database
)

var (
	// timeLayouts are ISO 8601, psql's other date styles, and the output of date(1). All take
	// fractions of a second.
	timeLayouts = []string{
		"2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02T15:04", "2006-01-02 15:04", "2006-01-02",
		"Mon Jan 2 15:04:05 2006", "Mon 2 Jan 15:04:05 2006", "Mon Jan 2 15:04:05 UTC 2006",
		"02.01.2006 15:04:05", "02.01.2006",
		"01/02/2006 15:04:05", "02/01/2006 15:04:05", "01/02/2006", "02/01/2006", "01-02-2006", "02-01-2006",
	}
	// zoned splits a timestamp into the local time, the offset and the zone's name.
	zoned = regexp.MustCompile(`^(.*?\d:\d\d(?::\d\d)?(?:[.,]\d+)?(?: \d{4})?) ?([+-]\d\d(?::?\d\d){0,2})? ?([A-Z]{1,5})?$`)
	// zoneHours has only abbreviations with one meaning. CST, IST, BST and PST each have several.
	zoneHours = map[string]int{
		"": 0, "Z": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "EET": 2, "EEST": 3, "MSK": 3,
		"JST": 9, "KST": 9, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13, "EST": -5, "EDT": -4, "MST": -7, "MDT": -6, "PDT": -7,
	}
	timeOfDay = regexp.MustCompile(`^\d+:\d\d(:\d\d(\.\d+)?)?$`)
)

// ParseTime reads a timestamp as walpost or psql prints it, or an age such as 90m or 7d. A
// timestamp without a zone is in UTC.
func ParseTime(text string, now time.Time) (time.Time, error) {
	text = strings.Join(strings.Fields(bare(text)), " ")
	if timeOfDay.MatchString(text) {
		return parseLogTime(text, now)
	}
	if ago, bad := parseDuration(strings.TrimSuffix(text, " ago")); bad == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	local, zone, err := cutZone(text)
	if err != nil {
		return time.Time{}, err
	}
	var readings []time.Time
	for _, layout := range timeLayouts {
		if t, err := time.ParseInLocation(layout, local, zone); err == nil {
			readings = append(readings, t)
		}
	}
	switch {
	case len(readings) == 0:
		return time.Time{}, fmt.Errorf("%q is not a time", text)
	case len(readings) > 1 && !readings[0].Equal(readings[1]):
		return time.Time{}, fmt.Errorf("%q is ambiguous: it can mean %s or %s", text, readings[0].Format(time.DateOnly), readings[1].Format(time.DateOnly))
	}
	return readings[0], nil
}

// cutZone returns a timestamp without its zone, and the zone.
func cutZone(text string) (string, *time.Location, error) {
	m := zoned.FindStringSubmatch(text)
	if m == nil {
		return text, time.UTC, nil
	}
	hours, known := zoneHours[m[3]]
	seconds := hours * 3600
	if offset := strings.ReplaceAll(m[2], ":", ""); offset != "" {
		t, err := time.Parse("-070000"[:len(offset)], offset)
		if err != nil || m[3] == "AM" || m[3] == "PM" {
			return "", nil, fmt.Errorf("%q is not a time", text)
		}
		_, seconds = t.Zone()
	} else if !known {
		return "", nil, fmt.Errorf("%q ends in %s, which names no single time zone: use an offset such as +02", text, m[3])
	}
	if seconds == 0 {
		return m[1], time.UTC, nil
	}
	return m[1], time.FixedZone("", seconds), nil
}

// parseLogTime reads the time of a console log line as its latest occurrence. The log has local
// time, so its zone is certain only on a machine in UTC.
func parseLogTime(text string, now time.Time) (time.Time, error) {
	clock, err := time.Parse("15:04:05.000", text)
	if err != nil {
		return time.Time{}, fmt.Errorf("%q is ambiguous: it can mean a time of day or an age", text)
	}
	if _, offset := now.Zone(); offset != 0 {
		return time.Time{}, fmt.Errorf("%q is ambiguous: it can mean local time or UTC", text)
	}
	t := now.UTC().Truncate(day).Add(clock.Sub(clock.Truncate(day)))
	if t.After(now) {
		t = t.Add(-day)
	}
	return t, nil
}

// isZoneName reports whether name is UTC or a full IANA name. PostgreSQL would invert the sign of an offset, and read
// an abbreviation such as CET without daylight saving time.
func isZoneName(name string) bool {
	_, err := time.LoadLocation(name)
	return err == nil && (name == "UTC" || strings.Contains(name, "/"))
}
