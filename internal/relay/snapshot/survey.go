package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Survey implements backfill.Rows. It skips the rows that make no record, which the backfill quarantines.
func (m *missing) Survey(ctx context.Context, def *catalog.Definition) (backfill.Survey, error) {
	s := backfill.Survey{Topics: make(map[string]bool), Stamped: time.Now()}
	by := tablescan.Narrowing{All: true, CheckNewer: func(oldest time.Time, lacksZone bool) error {
		s.Written = oldest
		s.LacksZone = lacksZone
		return nil
	}}
	by.TimeColumn = m.configuredTimeColumn(def)
	if _, err := m.Snapshot.Narrow(ctx, def, by); err != nil {
		return s, err
	}
	maker, err := rows.NewMaker(ctx, m.translator, def, m.were)
	if err != nil {
		return s, err
	}
	defer route.BindRegistry(ctx, m.translator, nil)()
	maker.Snapshot = true
	maker.Change.Transaction.CommitTime = s.Stamped
	var record sink.Record
	err = m.Snapshot.Rows(ctx, def, func(row [][]byte, long *tablescan.Long) error {
		publish, err := maker.Record(row, long, &record)
		if event.IsRegistryAway(err) {
			return err
		}
		if err == nil && publish {
			s.Topics[record.Topic] = true
			if !record.Time.IsZero() && record.Time.Before(s.Stamped) {
				s.Stamped = record.Time
			}
		}
		return nil
	})
	return s, err
}

// TimeColumn implements backfill.Rows.
func (m *missing) TimeColumn(ctx context.Context, def *catalog.Definition) (tablescan.TimeColumn, error) {
	return m.Snapshot.TimeColumn(ctx, def, m.configuredTimeColumn(def))
}

// configuredTimeColumn returns retention.time_column if the table has it, and otherwise "".
func (m *missing) configuredTimeColumn(def *catalog.Definition) string {
	if slices.ContainsFunc(def.Columns, func(c catalog.Column) bool { return c.Name == m.cfg.Retention.TimeColumn }) {
		return m.cfg.Retention.TimeColumn
	}
	return ""
}
