package router

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/javaregex"
)

type place uint8

const (
	inHeader place = iota
	inEnvelope
	asPartition
)

var places = []string{"header", "envelope", "partition"}

// placement is an entry of table.fields.additional.placement.
type placement struct {
	column string
	place  place
	alias  string
}

// payloadField is the first field of an envelope.
const payloadField = "payload"

// parsePlacements reads the list as Debezium does; of what it accepts, that which
// fails at every row is refused here.
func parsePlacements(text string) ([]placement, error) {
	fail := func(reason string) error {
		return optionError("table.fields.additional.placement", text, reason,
			"use column:placement or column:placement:alias, separated by commas; a placement is header, envelope or partition")
	}
	var list []placement
	for _, entry := range javaregex.Split(text, ",") {
		parts := javaregex.Split(entry, ":")
		if len(parts) < 2 || len(parts) > 3 {
			return nil, fail(strconv.Quote(entry) + " is not column:placement or column:placement:alias")
		}
		for i := range parts {
			parts[i] = javaTrim(parts[i])
		}
		p := placement{column: parts[0], alias: parts[len(parts)-1]}
		if len(parts) == 2 {
			p.alias = p.column
		}
		at := slices.Index(places, strings.ToLower(parts[1]))
		if at < 0 {
			return nil, fail("unknown placement " + strconv.Quote(parts[1]))
		}
		if p.place = place(at); p.place == inEnvelope && p.alias == "" {
			return nil, fail(strconv.Quote(entry) + " names no field of the envelope")
		}
		list = append(list, p)
	}
	if len(list) == 0 {
		return nil, fail("the list is empty")
	}
	return list, nil
}

// javaTrim is String.trim.
func javaTrim(s string) string { return strings.TrimFunc(s, blank) }

func blank(r rune) bool { return r <= ' ' }

// repeated names a field that an envelope would have twice.
func repeated(list []placement) (string, bool) {
	seen := []string{payloadField}
	for _, p := range list {
		if p.place != inEnvelope {
			continue
		}
		if slices.Contains(seen, p.alias) {
			return p.alias, true
		}
		seen = append(seen, p.alias)
	}
	return "", false
}
