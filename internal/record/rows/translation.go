package rows

import (
	"context"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	selection "github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Translation describes the outbox tables, how their rows become records, and how a relay starts. It comes from
// walpost's own configuration or from a connector's.
type Translation struct {
	Translator route.Translator
	Tables     []slot.Table // those that the configuration names
	// Selector finds those that it selects by pattern, and gives them to the Translator; nil: there are no patterns.
	Selector *selection.Selector
	// Selected are Tables with those that the Translator has adopted since; nil: it adopts none.
	Selected func() []slot.Table
	Fits     func(*decoder.Relation) error // says why rows of a table make no records
	Messages bool                          // logical messages make records too
	// IDColumn is the column of a table with the event's id; empty: it has none.
	IDColumn func(*decoder.Relation) string
	// EventID reads it from a record; nil: it is the header id as it stands.
	EventID func(*sink.Record) []byte
	NoID    bool // records can be without it, so that nothing tells which events are in Kafka
	Timed   bool // no record's time is before its commit
	// SnapshotMode is one of Debezium's: no_data, initial, initial_only, always,
	// when_needed. Empty leaves it to the configuration.
	SnapshotMode string
	// Awaited reports that the tables were created after this process had started, so that no row is an old one.
	Awaited bool
	// SnapshotSelects are queries for the rows of the first snapshot, by schema.table.
	SnapshotSelects map[string]string
	Failover        bool // for a slot that is made
	ConfirmNone     bool // the slot stays where it is
	DropsSlot       bool // after a clean stop, so that it is missing at the start
	// Delivered says in which topics another tool has published from the slot
	// before, and its Records how far to look back where the records' timestamps
	// mean something else than when; nil: none has.
	Delivered *sink.Since
	// Named are the topics of the rows that are in the tables; nil: they are not known.
	Named func(context.Context, []*slot.Definition) (map[string]bool, error)
	// Topics says in which topics events can be; nil: Delivered does.
	Topics func(name string) bool
	// Published says whether another tool has published the rows from before the
	// slot, whether that is known, and why; nil: it is not.
	Published func(context.Context) (published, known bool, why string)
	// Heartbeat is a record that is sent now and then, with a query beside it; may
	// be nil, and empty.
	Heartbeat      *route.Heartbeat
	HeartbeatQuery string
	AskTopics      bool // let a broker make missing topics, if it is set to
	// Routing has a connector's settings that decide an event's topic and key, by name.
	Routing map[string]string
	// Probe routes an invented row through a connector. It is nil for walpost's own configuration, which has Probes.
	Probe func(rel *decoder.Relation, routedBy string) []route.Probe
	// Again makes another Translator like this one.
	Again func(context.Context) (route.Translator, error)
}

// Current returns the names of the outbox tables, including those that the translator has adopted since the start.
func (t *Translation) Current() []slot.Table {
	if t.Selected != nil {
		return t.Selected()
	}
	return t.Tables
}
