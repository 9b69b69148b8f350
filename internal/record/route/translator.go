package route

import (
	"context"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// Translator makes records of what happens to the outbox tables. One goroutine
// uses it and its plans.
type Translator interface {
	// Lookup finds the outbox table of that name, by its index.
	Lookup(schema, name string) (table int, ok bool)
	// Tables names the outbox tables, in the order of their index.
	Tables() []string
	// Compile makes the plan for rows of rel, which are those of an outbox table.
	// It may ask the catalog. An *event.Reject says that the table is at fault.
	Compile(ctx context.Context, rel *decoder.Relation, table int) (Plan, error)
	// Updates says whether an update can make a record.
	Updates() bool
	// Message makes a record of a logical message; false when it makes none.
	Message(c *decoder.Change, rec *sink.Record) (bool, error)
}

// Plan makes records of one relation's rows.
type Plan interface {
	// Record fills rec from an insert, or an update when there are Updates. It is
	// false when the change makes no record. What rec points to is valid until
	// the next call, and no longer than c. An *event.Reject says that the row is
	// at fault, and names it.
	Record(c *decoder.Change, rec *sink.Record) (bool, error)
}

// CatalogPlan is a Plan that depends on facts that a Relation message lacks, such as defaults and NOT NULL.
type CatalogPlan interface {
	// Refresh reads those facts again, and retries until ctx ends. Call it when the server repeats the relation's
	// description. An *event.Reject means that the table no longer fits.
	Refresh(ctx context.Context) error
}

// PlacedPlan is a Plan that gives topic and key also for a row that cannot become a record.
type PlacedPlan interface {
	// Place gives the topic and the key of the records that have to keep their order
	// with it. ok is false when there are none.
	Place(c *decoder.Change) (topic string, key []byte, ok bool)
}

// TopicPlan is a Plan that can tell a row's topic for less than the cost of its record.
type TopicPlan interface {
	// Topic gives the topic, also for a row that makes no record. ok is false where only Record can tell.
	Topic(c *decoder.Change) (topic string, ok bool)
}

// UnsurePlan is a PlacedPlan that cannot always tell the place.
type UnsurePlan interface {
	// Unsure says why Place was false though there may be records which have to keep their order with
	// that row; nil: there are none. An *event.Reject that is Passing says that the place may be known later.
	Unsure() error
}

// LookupPlan is a Plan that tells by which columns an event is found in its table.
type LookupPlan interface{ Columns() Columns }

// Columns are names of columns; empty: there is none.
type Columns struct{ ID, AggregateType, AggregateID, Payload string }

// SnapshotPlan is a Plan that treats rows of a snapshot in its own way. Where it
// is not implemented, such a row is an insert.
type SnapshotPlan interface {
	// SnapshotRecord fills rec from a row that is in c as an insert.
	SnapshotRecord(c *decoder.Change, rec *sink.Record) (bool, error)
}

// Extras is a Translator that makes extra records beside the events: of changes of other
// tables, and of transactions.
type Extras interface {
	// HasExtras says whether there can be extra records.
	HasExtras() bool
	// Extra makes the extra record of c with that number: 0, 1 and so on. It is false when
	// there are no more. The relay asks for every number, in order, also for records that are
	// delivered. Extra may ask the catalog.
	Extra(ctx context.Context, c *decoder.Change, number int, rec *sink.Record) (bool, error)
}

// Unasked is a Translator that may publish logical messages for which the configuration does not ask. Any role that may connect to
// the database writes them. So one that cannot be published is left out, and holds nothing.
type Unasked interface {
	// Unasked says so of the messages that Message makes records of.
	Unasked() bool
}

// Adopter is a Translator whose configuration selects tables by patterns. It selects tables that were
// made after the relay's start, too.
type Adopter interface {
	// Adopt adds the table of rel to the outbox tables, if it is selected and its rows make events. schema
	// and name are those of the topmost partitioned table, or of the table itself, which may be dropped. Adopt may
	// ask the catalog.
	Adopt(ctx context.Context, rel *decoder.Relation, schema, name string) (bool, error)
}

// Identifier is a Translator whose records have the event's id in another form than the row, as in JSON.
type Identifier interface {
	// EventID gives the id as the row has it.
	EventID(rec *sink.Record) []byte
}

// EventID gives the id of an event, as its row has it, from the headers of the record that t has made; empty: it has
// none. Where t is nil, the header has it as it is.
func EventID(t Translator, headers []sink.Header) string {
	if t, ok := t.(Identifier); ok {
		return string(t.EventID(&sink.Record{Headers: headers}))
	}
	return string(sink.EventID(headers))
}

// HeaderConverter is a Translator whose headers are encoded, as in JSON.
type HeaderConverter interface {
	// ConvertHeader encodes text as a header's value.
	ConvertHeader(text []byte) []byte
}

// Observer is a Translator that sees every change before it is asked about one.
type Observer interface {
	Observe(c *decoder.Change)
}

// Rows is the Translator of walpost's own configuration: a Mapper that gives
// rows a meaning, and a Router that gives them a place.
type Rows struct {
	// Match returns the mapping of a table that a pattern selects. It may be nil.
	Match func(schema, name string) (event.Table, bool)

	mapper *event.Mapper
	router *Router
	event  event.Event
}

// NewRows makes the Translator.
func NewRows(mapper *event.Mapper, router *Router) *Rows {
	return &Rows{mapper: mapper, router: router}
}

// Lookup implements Translator.
func (r *Rows) Lookup(schema, name string) (int, bool) { return r.mapper.Lookup(schema, name) }

// Tables implements Translator.
func (r *Rows) Tables() []string { return r.mapper.Names() }

// Adopt implements Adopter.
func (r *Rows) Adopt(_ context.Context, _ *decoder.Relation, schema, name string) (bool, error) {
	if r.Match == nil {
		return false, nil
	}
	table, ok := r.Match(schema, name)
	if !ok {
		return false, nil
	}
	_, err := r.mapper.Add(table)
	return err == nil, err
}

// Updates implements Translator: an outbox row is an event once, when it is
// inserted.
func (r *Rows) Updates() bool { return false }

// Message implements Translator.
func (r *Rows) Message(*decoder.Change, *sink.Record) (bool, error) { return false, nil }

// Compile implements Translator.
func (r *Rows) Compile(_ context.Context, rel *decoder.Relation, table int) (Plan, error) {
	plan, err := r.mapper.Compile(rel, table)
	if err != nil {
		return nil, err
	}
	return &rowPlan{r, plan}, nil
}

// CompileOlder is event.Mapper.CompileOlder for a translator. Call it after an error for which event.LacksHeader holds.
func CompileOlder(ctx context.Context, t Translator, rel *decoder.Relation, table int, now []decoder.Column) (Plan, error) {
	r, ok := t.(*Rows)
	if !ok {
		return t.Compile(ctx, rel, table)
	}
	plan, err := r.mapper.CompileOlder(rel, table, now)
	if err != nil {
		return nil, err
	}
	return &rowPlan{r, plan}, nil
}

type rowPlan struct {
	rows *Rows
	plan *event.Plan
}

// Callers find these interfaces by type assertion, so only this list makes their methods required.
var (
	_ Adopter    = (*Rows)(nil)
	_ LookupPlan = (*rowPlan)(nil)
	_ PlacedPlan = (*rowPlan)(nil)
	_ PlacedPlan = (*Messages)(nil)
)

// PayloadColumn is the column whose NULL makes a tombstone. It is empty if the plan has none.
func PayloadColumn(plan Plan) string {
	if p, ok := plan.(LookupPlan); ok {
		return p.Columns().Payload
	}
	return ""
}

// Headers returns the headers that columns give to the records of a plan. A connector's plan has none.
func Headers(plan Plan) []string {
	if p, ok := plan.(*rowPlan); ok {
		return p.plan.Headers()
	}
	return nil
}

// Record implements Plan.
func (p *rowPlan) Record(c *decoder.Change, rec *sink.Record) (bool, error) {
	ev := &p.rows.event
	err := p.plan.Event(c, ev)
	rec.Tag.Source = ev.Source // a refused event needs it, too
	if err == nil {
		err = p.rows.router.Route(ev, rec)
	}
	return err == nil, err
}

// OnInvalidAttribute makes a translator call f for each event with an InvalidAttribute. A connector's has no such events.
func OnInvalidAttribute(t Translator, f func(table, header string)) {
	switch t := t.(type) {
	case *Rows:
		t.router.onInvalidAttribute = f
	case *Messages:
		t.router.onInvalidAttribute = f
	}
}

// Forget makes a plan refer to its last row no more. A connector's plan keeps it until the next one.
func Forget(plan Plan) {
	if p, ok := plan.(*rowPlan); ok {
		p.rows.event = event.Event{}
	}
}

// Columns implements LookupPlan.
func (p *rowPlan) Columns() Columns {
	c := p.plan.Columns()
	return Columns{ID: c.ID, AggregateType: c.AggregateType, AggregateID: c.AggregateID, Payload: c.Payload}
}

// Place implements PlacedPlan.
func (p *rowPlan) Place(c *decoder.Change) (topic string, key []byte, ok bool) {
	ev := &p.rows.event
	p.plan.Aggregate(c, ev)
	topic, _ = p.rows.router.topic(ev)
	return topic, ev.AggregateID, topic != "" && len(ev.AggregateID) > 0
}

// Heartbeat is a record that says that the relay is there. It stands for no
// change, and nothing waits for its delivery. It is sent with the next message
// of the server after it is due, which asks for one every few seconds.
type Heartbeat struct {
	Every time.Duration
	// Record makes it; false: there is none. Nil: only something else is done as often.
	Record func(now time.Time, rec *sink.Record) (bool, error)
}
