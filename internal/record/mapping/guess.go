package mapping

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/record/event"
)

// Proposal is a mapping of one table.
type Proposal struct {
	Table       config.Table
	Topic       string // the template that suits the table; empty if nothing was guessed
	TraceColumn string // for records.trace_column
	// Why explains the guesses, by their keys in the configuration. A role without a column can have an explanation, too.
	Why map[string]string
}

// topicHeader carries the value of a column that names the topic.
const topicHeader = "topic"

// listenerHeader distinguishes the rows that Spring Modulith writes for one event.
const listenerHeader = "listener_id"

// guesser hands out each column once.
type guesser struct {
	Proposal
	free []*Column
}

// Guess completes the configured mapping of a table from the names and types of its columns. The error is a
// *problem.Error if nothing can serve as the id or the payload.
func Guess(t config.Table, columns []Column) (*Proposal, error) {
	t.Headers, t.Ignore = slices.Clone(t.Headers), slices.Clone(t.Ignore)
	g := &guesser{Proposal: Proposal{Table: t, Why: map[string]string{}}}
	for i := range columns {
		if !mentions(t, columns[i].Name) {
			g.free = append(g.free, &columns[i])
		}
	}
	c := &g.Table.Columns
	if c.ID == "" {
		g.guessID()
	}
	g.byName("payload", &c.Payload, payloadRole)
	g.guessHeaders()
	if c.AggregateID == "" {
		g.guessKey()
	}
	g.byName("aggregate_type", &c.AggregateType, aggregateTypeRole)
	topic := g.best(topicRole)
	g.take(topic)
	if c.Payload == "" {
		g.guessPayload(kindJSON | kindBytes | kindLargeObject)
	}
	if c.Payload == "" {
		g.byName("payload", &c.Payload, role{kindText, []string{"event", "json", "envelope"}})
	}
	g.byName("type", &c.Type, typeRole)
	if c.Payload == "" {
		g.guessPayload(kindText)
	}
	// With another prefix, such as message_partition, the number usually divides the work of pollers.
	if p := g.best(partitionRole); p != nil && slices.Contains([]string{"partition", "kafkapartition"}, normalize(p.Name)) {
		g.byName("partition", &c.Partition, partitionRole)
	}
	if err := g.complete(); err != nil {
		return nil, err
	}
	g.guessTopic(topic)
	g.nameKeyCandidates()
	g.nameAlternatives()
	g.placeRest()
	return &g.Proposal, nil
}

// mentions reports whether the configuration of a table names a column.
func mentions(t config.Table, column string) bool {
	c := t.Columns
	all := append([]string{c.ID, c.AggregateType, c.AggregateID, c.Type, c.Payload, c.Timestamp, c.Partition, c.Headers}, t.Ignore...)
	for _, h := range t.Headers {
		all = append(all, h.Column)
	}
	return slices.ContainsFunc(all, func(names string) bool { return slices.Contains(strings.Split(names, event.NameSeparator), column) })
}

// best returns the free column that fits a role best, or nil.
func (g *guesser) best(r role) *Column { return r.best(g.free) }

// best returns the column that fits the role best, or nil.
func (r role) best(columns []*Column) (best *Column) {
	for _, c := range columns {
		if rank := r.rank(c); rank >= 0 && (best == nil || rank < r.rank(best)) {
			best = c
		}
	}
	return best
}

func (g *guesser) take(c *Column) {
	g.free = slices.DeleteFunc(g.free, func(free *Column) bool { return free == c })
}

func (g *guesser) assign(key string, at *string, c *Column, why string) {
	*at, g.Why[key] = c.Name, "guessed from "+why
	g.take(c)
}

// byName fills a role that is still empty.
func (g *guesser) byName(key string, at *string, r role) {
	c := g.best(r)
	if *at == "" && c != nil {
		g.assign(key, at, c, "its name")
	}
}

func (g *guesser) guessHeaders() {
	c := g.best(headersRole)
	switch {
	case c == nil || g.Table.Columns.Headers != "":
	case c.NotObjects || c.Type >= firstUserOID:
		g.Why["headers"] = config.YAMLText(c.Name) + " does not hold JSON objects, so it is not expanded into headers"
		g.Table.Ignore = append(g.Table.Ignore, c.Name)
		g.take(c)
	default:
		g.assign("headers", &g.Table.Columns.Headers, c, "its name; each member of its JSON object becomes a header")
	}
}

// guessPayload takes the last free column of these kinds: tables tend to list the payload after what describes it.
func (g *guesser) guessPayload(kinds kind) {
	for _, c := range slices.Backward(g.free) {
		if c.is(kinds) && !isBookkeeping(c.Name) && usualHeaders[normalize(c.Name)] == "" && headersRole.rank(c) < 0 {
			g.assign("payload", &g.Table.Columns.Payload, c, "its type alone")
			return
		}
	}
}

// complete checks that the two required roles have columns.
func (g *guesser) complete() error {
	switch t := g.Table; {
	case t.Columns.Payload == "":
		return warning(fmt.Sprintf("table %s: not recognised as an outbox, and no column looks like a payload", t),
			"name the outbox table with --table, or map id and payload in the columns of this table in the configuration")
	case t.Columns.ID == "":
		return warning(fmt.Sprintf("table %s: not recognised as an outbox, and no column looks like an event id", t),
			fmt.Sprintf("map id in the configuration to a column that differs for every event, or add one: "+
				"alter table %s add column event_id uuid not null unique default gen_random_uuid()", t))
	}
	return nil
}

// guessTopic routes by the column that names the topic if there is one, or else by the aggregate type.
func (g *guesser) guessTopic(column *Column) {
	switch t := &g.Table; {
	case column != nil:
		name := freeHeaderName(t.Headers, topicHeader)
		t.Headers = append(t.Headers, config.Header{Column: column.Name, Name: name})
		g.Topic, g.Why["topic"] = "<header:"+name+">", "guessed: column "+config.YAMLText(column.Name)+" names the topic of each event"
	case t.Columns.AggregateType != "":
		g.Topic, g.Why["topic"] = "outbox.event.<aggregate_type>", "one topic for each aggregate type"
	default:
		g.Topic, g.Why["topic"] = fixedTopic(*t), "no column names a topic or an aggregate type, so all events go to one topic"
	}
}

// fixedTopic is a topic named after a table.
func fixedTopic(t config.Table) string {
	return "outbox.event." + strings.Map(func(r rune) rune {
		if r < 0x80 && (normalize(string(r)) != "" || r == '-') {
			return r
		}
		return '_'
	}, t.Name)
}

// nameAlternatives appends to each explanation the unused columns whose names fit the same role.
func (g *guesser) nameAlternatives() {
	for key, r := range map[string]role{
		"id": idRole, "aggregate_id": keyRole, "aggregate_type": aggregateTypeRole, "type": typeRole,
		"payload": payloadRole, "headers": headersRole, "topic": topicRole,
	} {
		for _, c := range g.free {
			switch {
			case g.Why[key] == "" || r.rank(c) < 0:
			case key == "aggregate_id" && c.Unique:
				g.Why[key] += "; " + config.YAMLText(c.Name) + " is unique, so it cannot order events"
			default:
				g.Why[key] += "; " + config.YAMLText(c.Name) + " also fits"
			}
		}
	}
}

// placeRest sends the remaining columns that consumers usually need, and lists the others as ignored. Those often
// change after the insert, or are not meant for consumers.
func (g *guesser) placeRest() {
	t := &g.Table
	for _, c := range g.free {
		name := usualHeaders[normalize(c.Name)]
		if IsTraceColumn(c.Name) {
			g.TraceColumn = c.Name
		} else if name == "" || name == "occurred_at" && !c.is(kindTime) || hasHeader(t.Headers, name) {
			t.Ignore = append(t.Ignore, c.Name)
		} else {
			t.Headers = append(t.Headers, config.Header{Column: c.Name, Name: name})
		}
	}
	if hasHeader(t.Headers, listenerHeader) {
		g.Why["listener"] = "Spring Modulith writes one row for each listener, so an event is published once per listener, " +
			"with different ids; consumers should keep the records of one listener_id"
	}
}

func hasHeader(headers []config.Header, name string) bool {
	return slices.ContainsFunc(headers, func(h config.Header) bool { return h.Name == name })
}

// freeHeaderName changes a name that another header has, or that walpost reserves.
func freeHeaderName(headers []config.Header, name string) string {
	for hasHeader(headers, name) || slices.Contains([]string{"id", "aggregate_type", "event_type"}, name) {
		name = "column_" + name
	}
	return name
}
