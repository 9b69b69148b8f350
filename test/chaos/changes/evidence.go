package changes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/topic"
)

// readTopic adds the topic's new records to the history.
func (r *round) readTopic(ctx context.Context) error {
	r.readMu.Lock()
	defer r.readMu.Unlock()
	records, err := topic.ReadFrom(ctx, r.opt.Brokers, r.topic, r.offsets)
	r.historyMu.Lock()
	defer r.historyMu.Unlock()
	for _, one := range records {
		r.offsets[one.Partition] = one.Offset + 1
		r.history.records = append(r.history.records, record{string(one.Key), string(one.Value), time.Now()})
	}
	return err
}

// hasFlowed reports whether the topic has an event that a tenant committed after a time.
func (r *round) hasFlowed(tenant string, since time.Time) bool {
	r.historyMu.Lock()
	defer r.historyMu.Unlock()
	wanted := map[string]bool{}
	for _, e := range r.history.events {
		if e.tenant == tenant && e.committed.After(since) {
			wanted[e.value] = true
		}
	}
	return slices.ContainsFunc(r.history.records, func(one record) bool { return wanted[one.value] })
}

// allAccountedFor reports whether each event is in the topic or in a gap.
func (r *round) allAccountedFor(ctx context.Context) bool {
	if err := r.readGaps(ctx); err != nil {
		r.abort(err)
	}
	r.historyMu.Lock()
	defer r.historyMu.Unlock()
	return r.history.judge(r.mayWait()).failures[missing] == ""
}

// gapsSQL selects the gaps that admit a loss.
const gapsSQL = `
select only_tables, tables::text, coalesce(published_before::text::int8, 0), (coalesce(to_lsn, '7FFFFFFF/0') - '0/0')::int8
  from walpost.gap where closed_at is null or closed_as = 'given_up'`

func (r *round) readGaps(ctx context.Context) error {
	rows, err := r.db.Query(ctx, gapsSQL)
	if err != nil {
		return err
	}
	r.history.gaps, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (g gap, err error) {
		var only bool
		var tables string
		if err := row.Scan(&only, &tables, &g.fromXID, &g.toLSN); err != nil || !only {
			return g, err
		}
		g.tenants = []string{}
		for _, t := range r.tenants {
			if t.isNamedBy(tables) {
				g.tenants = append(g.tenants, t.name)
			}
		}
		return g, nil
	})
	return err
}

// saveEvidence writes each event with its arrivals to events.log, and the gaps and the end of PostgreSQL's log to the round's log.
func (r *round) saveEvidence(ctx context.Context) error {
	const clock = "15:04:05.000"
	arrivals := map[string][]string{}
	for i, one := range r.history.records {
		arrivals[one.value] = append(arrivals[one.value], fmt.Sprintf("record %d at %s", i, one.seen.UTC().Format(clock)))
	}
	var text []byte
	for _, e := range r.history.events {
		text = fmt.Appendf(text, "%s %s xid %d lsn %s %v\n", e.committed.UTC().Format(clock), e.value, e.xid, pglogrepl.LSN(e.lsn), arrivals[e.value])
	}
	if err := os.WriteFile(filepath.Join(r.dir, "events.log"), text, 0o644); err != nil {
		return err
	}
	var gaps string
	err := r.db.QueryRow(ctx, `select coalesce(string_agg(to_json(g)::text, E'\n' order by id), '') from walpost.gap g`).Scan(&gaps)
	r.log.Printf("gaps:\n%s\nPostgreSQL:\n%s", gaps, r.server.LogTail())
	return err
}
