package status

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// OpenGaps gives the gaps of a slot or cursor. denied says that this role may read the checkpoint, and not the gaps: there
// may be some. A role without any right to the tables has chosen to do without them, unless a relay has used them.
func OpenGaps(ctx context.Context, conn *pgx.Conn, name string) (gaps []checkpoint.Gap, denied, err error) {
	gaps, err = checkpoint.OpenGaps(ctx, conn, name)
	if err == nil {
		return gaps, nil, nil
	}
	if !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil, pg.Describe(err)
	}
	if checkpoint.IsOutdated(err) {
		return nil, &pg.Error{Text: "cannot determine whether events are missing in Kafka: walpost's tables are outdated", Fix: checkpoint.OutdatedHint}, nil
	}
	if pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return nil, nil, nil
	}
	role := pg.QuoteIdent(conn.Config().User)
	grant := "grant select on all tables in schema walpost to " + role
	var others bool // without the right to the schema, this fails
	if conn.QueryRow(ctx, "select has_table_privilege('walpost.checkpoint', 'select')").Scan(&others) == nil && others {
		return nil, &pg.Error{Text: "cannot determine whether events are missing in Kafka: role " + conn.Config().User + " may not read all of walpost's tables", Fix: problem.Plain(grant)}, nil
	}
	switch hidden, err := checkpoint.ReadHidden(ctx, conn); {
	case err != nil:
		return nil, nil, pg.Describe(err)
	case hidden.History:
		return nil, &pg.Error{
			Text: pg.HistoryDeniedText,
			Fix: problem.Do("grant usage on schema walpost to %s; %s", role, grant).
				Or("if a relay uses this role, run %q instead", walpost.InitGrantRelay.With(conn.Config().User)),
		}, nil
	}
	return nil, nil, nil
}

// countTime bounds the counting for all gaps together. "walpost recover --plan" is more patient.
const countTime = 2 * time.Second

// expose counts the rows that each gap can concern. A gap whose rows cannot be counted in time gets no entry.
func (g *Gatherer) expose(ctx context.Context, conn *pgx.Conn, f *diagnose.Facts, gaps []checkpoint.Gap) {
	f.Exposed = make(map[int64]diagnose.Exposure)
	deadline := time.Now().Add(countTime)
	for _, gap := range gaps {
		if gap.Messages || gap.Reason == checkpoint.OldPrimary || gap.Marks != (checkpoint.Marks{}) {
			continue // transaction ids of this table do not show their rows
		}
		if gap.Backfill.Published {
			continue // newer rows are not part of it
		}
		var sum diagnose.Exposure
		var err error
		counted := false
		for _, t := range f.Tables {
			if since, some := checkpoint.MissingOf([]checkpoint.Gap{gap}, t.String()); some && err == nil {
				counted, err = true, g.count(ctx, conn, t, since, checkpoint.PartitionsOf([]checkpoint.Gap{gap}), time.Until(deadline), &sum)
			}
		}
		if counted && err == nil {
			f.Exposed[gap.ID] = sum
		}
	}
}

// count adds a table's rows to sum; see CountWritten.
func (g *Gatherer) count(ctx context.Context, conn *pgx.Conn, t catalog.Table, xid string, partitions []uint32, within time.Duration, sum *diagnose.Exposure) error {
	if within < time.Millisecond {
		return context.DeadlineExceeded
	}
	e, err := CountWritten(ctx, conn, g.Config, t, xid, func(scan func() error) error { return pg.WithTimeout(ctx, conn, within, scan) }, partitions...)
	if !e.First.IsZero() && (sum.First.IsZero() || e.First.Before(sum.First)) {
		sum.First = e.First
	}
	if e.Last.After(sum.Last) {
		sum.Last = e.Last
	}
	sum.Rows += e.Rows
	return err
}

// CountWritten counts the rows that the transaction xid and later ones wrote; with an empty xid, all rows. limit runs
// the scan of the table with the caller's timeout. If partitions are given, only their rows count.
func CountWritten(ctx context.Context, conn *pgx.Conn, cfg *config.Config, t catalog.Table, xid string, limit func(scan func() error) error, partitions ...uint32) (e diagnose.Exposure, err error) {
	at, table := "null::timestamptz", pg.QuoteQualified(t.Schema, t.Name)
	if def, err := catalog.FindTable(ctx, conn, t); err == nil && def != nil {
		def.TimeZone = cfg.Retention.TimeZone
		if written, err := tablescan.WrittenAt(ctx, conn, def, cfg.Retention.TimeColumn); err == nil {
			at = tablescan.Finite(written)
		}
	}
	sql, args := "select count(*), min("+at+"), max("+at+") from "+table+" where true", []any(nil)
	if xid != "" {
		sql, args = sql+" and "+pg.WrittenSince("$1::xid8"), []any{xid}
	}
	err = limit(func() error {
		if err := pg.MayRead(ctx, conn, table); err != nil {
			return err
		}
		if err := pg.Set(ctx, conn, "row_security", "off"); err != nil { // hidden rows would not be counted
			return err
		}
		if len(partitions) > 0 {
			condition, err := catalog.InPartitions(ctx, conn, partitions...)
			if err != nil {
				return err
			}
			sql += " and " + condition
		}
		return conn.QueryRow(ctx, sql, args...).Scan(&e.Rows, (*zeronull.Timestamptz)(&e.First), (*zeronull.Timestamptz)(&e.Last))
	})
	return e, err
}
