package router

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/debezium/javaregex"
)

// Place is where a column goes.
type Place uint8

// The places.
const (
	InHeader Place = iota
	InEnvelope
	AsPartition
)

var places = []string{"header", "envelope", "partition"}

// Placement is an entry of table.fields.additional.placement.
type Placement struct {
	Column string
	Place  Place
	Alias  string
}

// payloadField is the first field of an envelope.
const payloadField = "payload"

// PlacementHint describes the list that ParsePlacements reads.
const PlacementHint = "use column:placement or column:placement:alias, separated by commas; a placement is header, envelope or partition"

// ParsePlacements reads the list as Debezium does: parts are trimmed, and Java leaves out what is empty at the end.
// Of what Debezium accepts, that which fails at every row is a fault here.
func ParsePlacements(text string) (list []Placement, fault string) {
	for _, entry := range javaregex.Split(text, ",") {
		parts := javaregex.Split(entry, ":")
		if len(parts) < 2 || len(parts) > 3 {
			return nil, strconv.Quote(javaTrim(entry)) + " is not column:placement or column:placement:alias"
		}
		for i := range parts {
			parts[i] = javaTrim(parts[i])
		}
		p := Placement{Column: parts[0], Alias: parts[len(parts)-1]}
		if len(parts) == 2 {
			p.Alias = p.Column
		}
		at := slices.Index(places, strings.ToLower(parts[1]))
		if at < 0 {
			return nil, "unknown placement " + strconv.Quote(parts[1]) + ": Debezium starts, but fails on every row"
		}
		if p.Place = Place(at); p.Place == InEnvelope && p.Alias == "" {
			return nil, strconv.Quote(javaTrim(entry)) + " names no field of the envelope"
		}
		list = append(list, p)
	}
	if len(list) == 0 {
		return nil, "the list is empty, which the router does not accept"
	}
	return list, ""
}

// javaTrim is String.trim.
func javaTrim(s string) string { return strings.TrimFunc(s, blank) }

func blank(r rune) bool { return r <= ' ' }

// RepeatedField names a field that an envelope would have twice.
func RepeatedField(list []Placement) (string, bool) {
	seen := []string{payloadField}
	for _, p := range list {
		if p.Place != InEnvelope {
			continue
		}
		if slices.Contains(seen, p.Alias) {
			return p.Alias, true
		}
		seen = append(seen, p.Alias)
	}
	return "", false
}
