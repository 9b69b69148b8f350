package replaycmd

import (
	"errors"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Selection says which events are published again, and where. It is kept with the run, so
// that this goes on with the same ones.
type Selection struct {
	From       time.Time           `json:"from,omitzero"`
	To         time.Time           `json:"to,omitzero"` // left out itself
	TimeColumn string              `json:"time_column,omitempty"`
	Topics     []string            `json:"topics,omitempty"` // names, or patterns with *, ? and [a-z]
	Aggregates []command.Aggregate `json:"aggregates,omitempty"`
	Events     []string            `json:"events,omitempty"`   // ids
	ToTopic    string              `json:"to_topic,omitempty"` // empty: where they belong
	Ordered    string              `json:"order,omitempty"`    // what Order was when the run began; only to be compared
	// Order is that of tablescan.SnapshotOptions. It is SQL: it comes from the configuration, and never
	// from the database.
	Order string `json:"-"`
	// WrittenBefore is a point, as pg.WrittenAfter takes it: what was written before is published.
	WrittenBefore string `json:"written_before"`
	// AskedBefore is the first transaction that did not exist when WrittenBefore was asked for. That is older where a transaction
	// was open. Empty: nothing was written in between.
	AskedBefore string `json:"asked_before,omitempty"`
	// KeepAggregateType adds the type that consumers derive from the original topic as a header.
	KeepAggregateType bool `json:"keep_aggregate_type,omitempty"`
	// WithoutQuarantined leaves aggregates out that have events in quarantine.
	WithoutQuarantined bool `json:"without_quarantined,omitempty"`
	// Fills is a compacted topic of the relay that was empty when the run began. No relay may run beside it.
	Fills string `json:"fills,omitempty"`
	// Rate is that of the run when it began, for a resumed one. It is nil if the stored plan lacks "rate".
	Rate *float64 `json:"rate,omitempty"`
	// RowTimes are the expressions that dated each table's rows when the run began, only to be compared. A stored plan may lack "row_times".
	RowTimes map[string]string `json:"row_times,omitempty"`
	// Unread are the outbox tables that the run leaves out.
	Unread []string `json:"tables_left_out,omitempty"`
}

// keepReadable adds the tables that cannot be read to Unread, and returns the others. A table that was fixed since the
// run began stays out, because the run may have passed it. One that only waits to be published has nothing to replay.
func (s *Selection) keepReadable(set tables.Set) []*catalog.Definition {
	for _, name := range set.In(tables.Rejected, tables.Unfit, tables.Refused).Strings() {
		if !slices.Contains(s.Unread, name) {
			s.Unread = append(s.Unread, name)
		}
	}
	return slices.DeleteFunc(slices.Clone(set), func(t tables.Table) bool { return slices.Contains(s.Unread, t.Name.String()) }).Readable()
}

// Empty says that nothing limits what is published.
func (s *Selection) Empty() bool {
	return !s.hasRange() && len(s.Topics) == 0 && len(s.Aggregates) == 0 && len(s.Events) == 0
}

// hasRange reports whether rows are selected by time.
func (s *Selection) hasRange() bool { return !s.From.IsZero() || !s.To.IsZero() }

// rows is the part of the selection that the database makes.
func (s *Selection) rows(plan route.Plan) (tablescan.Selection, error) {
	rows := tablescan.Selection{From: s.From, To: s.To, TimeColumn: s.TimeColumn, WrittenBefore: s.WrittenBefore, Order: s.Order}
	found, ok := plan.(route.LookupPlan)
	if len(s.Aggregates)+len(s.Events) == 0 {
		return rows, nil
	}
	if !ok {
		return rows, errors.New("cannot determine from this configuration which columns identify an event")
	}
	c := found.Columns()
	for _, a := range s.Aggregates {
		values := map[string]string{}
		if c.AggregateType != "" {
			values[c.AggregateType] = a.Type
		} else if a.ID == "" {
			return rows, errors.New("the table has no column with the aggregate's type")
		}
		if a.ID != "" {
			if c.AggregateID == "" {
				return rows, errors.New("the table has no column with the aggregate's id")
			}
			values[c.AggregateID] = a.ID
		}
		rows.Any = append(rows.Any, values)
	}
	for _, id := range s.Events {
		rows.Any = append(rows.Any, map[string]string{c.ID: id})
	}
	return rows, nil
}
