package route

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config/template"
)

// Probe is what a routing does to an invented row. A column's unchanged value appears as <column>. Relays store
// probes to detect a change of routing, so the invented values must stay the same in every release.
type Probe struct {
	Topic, Key string // empty: the row gets none
	Partition  string // the column that overrides the key
}

// ProbeRow routes an invented row of rel. names replaces the names from which values are derived, and values the
// values themselves. Both are indexed by column, and may be nil.
func ProbeRow(plan PlacedPlan, rel *decoder.Relation, names, values map[string]string) Probe {
	row := &decoder.Change{Kind: decoder.KindInsert, Relation: rel, Transaction: &decoder.Transaction{}, Ordinal: 1}
	var pairs []string
	for _, c := range rel.Columns {
		name := cmp.Or(names[c.Name], c.Name)
		text, content := inventValue(name, cmp.Or(c.BaseOID, c.TypeOID))
		row.New = append(row.New, decoder.Value{Kind: decoder.Text, Data: []byte(cmp.Or(values[c.Name], text))})
		pairs = append(pairs, content, "<"+name+">")
	}
	topic, key, _ := plan.Place(row)
	symbols := strings.NewReplacer(pairs...)
	p := Probe{Topic: symbols.Replace(topic), Key: symbols.Replace(string(key))}
	if !strconv.CanBackquote(p.Key) {
		p.Key = strconv.Quote(p.Key)
	}
	return p
}

// inventValue returns a value that identifies a column, as PostgreSQL prints it and as a record contains it. A text
// is valid in a topic name, and gives a different result with each filter that changes valid names.
func inventValue(column string, oid uint32) (text, content string) {
	const bytea, bigint, smallint, integer, numeric, uuid = 17, 20, 21, 23, 1700, 2950
	sum := crc32.ChecksumIEEE([]byte(column))
	safe := template.Part{Filters: []template.Filter{template.Safe}}
	content = "Probe." + string(safe.Apply([]byte(column), 0)) + "Value"
	switch oid {
	case bytea:
		return fmt.Sprintf(`\x%x`, content), content
	case smallint, integer, bigint, numeric:
		content = fmt.Sprint(10000 + sum%20000)
	case uuid:
		content = fmt.Sprintf("%08x-0000-4000-a000-000000000000", sum)
	}
	return content, content
}

// MappedValues returns the map's entries as <placeholder>:value, once for each placeholder that an entry applies to.
func (r *Router) MappedValues() (keys []string) {
	for i, byValue := range r.mapped {
		for value := range byValue {
			keys = append(keys, r.parts[i].Unfiltered()+":"+value)
		}
	}
	return keys
}

// ProbeValue returns the topic of events that have a <placeholder>:value, with the map and without it. Other
// placeholders remain in the results.
func (r *Router) ProbeValue(key string) (topic, unmapped string) {
	placeholder, value := template.CutMapKey(key)
	expand := func(parts template.Template) (text string) {
		for _, p := range parts {
			if p.Field != template.Literal && p.Unfiltered() == placeholder {
				text += string(p.Apply([]byte(value), 0))
			} else {
				text += p.String()
			}
		}
		return text
	}
	unmapped = expand(r.parts)
	for i, byValue := range r.mapped {
		if parts, ok := byValue[value]; ok && r.parts[i].Unfiltered() == placeholder {
			return expand(parts), unmapped
		}
	}
	return unmapped, unmapped
}
