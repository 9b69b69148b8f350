package config

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Size is a number of bytes.
type Size int64

type unit struct {
	name  string
	bytes int64
}

// units in the order in which a size is printed: the first that divides it.
var units = []unit{
	{"TiB", 1 << 40}, {"TB", 1e12},
	{"GiB", 1 << 30}, {"GB", 1e9},
	{"MiB", 1 << 20}, {"MB", 1e6},
	{"KiB", 1 << 10}, {"kB", 1e3},
}

// String gives the size with the largest unit that holds it exactly.
func (s Size) String() string {
	for _, u := range units {
		if s > 0 && int64(s)%u.bytes == 0 {
			return strconv.FormatInt(int64(s)/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(int64(s), 10)
}

const sizeHint = "write a number of bytes, or one with a unit: 1000000, 16MB, 32MiB"

var sizeForm = regexp.MustCompile(`^(\d+(?:\.\d+)?)\s*([A-Za-z]*)$`)

func parseSize(text string) (Size, *Error) {
	bad := newError(quote(text)+" is not a size", sizeHint)
	m := sizeForm.FindStringSubmatch(strings.TrimSpace(text))
	if m == nil {
		return 0, bad
	}
	number, suffix := m[1], strings.ToUpper(m[2])
	if len(suffix) == 1 && strings.Contains("KMGT", suffix) {
		return 0, newError(
			fmt.Sprintf("%q is ambiguous: it can mean %s%sB (powers of 1000) or %[2]s%[3]siB (powers of 1024)", text, number, suffix),
			"write one of the two",
		)
	}
	var bytes int64
	if (suffix == "" || suffix == "B") && !strings.Contains(number, ".") {
		bytes = 1
	}
	for _, u := range units {
		if strings.EqualFold(suffix, u.name) || strings.EqualFold(suffix+"B", u.name) { // Kubernetes writes Gi
			bytes = u.bytes
		}
	}
	n, ok := scale(number, bytes)
	if bytes == 0 || !ok {
		return 0, bad
	}
	return Size(n), nil
}

// walSize is a Size that operators may write as they do max_slot_wal_keep_size, whose default unit is the megabyte.
type walSize Size

// parseWALSize refuses a number without a unit that is smaller than a WAL segment.
func parseWALSize(text string) (walSize, *Error) {
	const segment = 16 << 20
	size, bad := parseSize(text)
	if bad == nil && size > 0 && size < segment && !strings.ContainsFunc(text, unicode.IsLetter) {
		bad = newError(
			quote(text)+" is ambiguous: walpost would read bytes, where PostgreSQL reads megabytes",
			fmt.Sprintf("add a unit, such as %dMiB", size),
		)
	}
	return walSize(size), bad
}
