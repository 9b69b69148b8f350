package snapshot

import (
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// Backfill returns the source of backfills, or nil if the relay only prints.
func (r *Reader) Backfill() backfill.Source {
	if r.Config.Sink == config.SinkStdout {
		return nil
	}
	return outboxSource{r}
}

// outboxSource implements backfill.Source.
type outboxSource struct{ *Reader }

// leastWait is the time that a snapshot gets for the short transactions of a busy server.
const leastWait = 2 * time.Second

func (r outboxSource) Open(ctx context.Context, plan backfill.Plan, wait time.Duration) (_ backfill.Rows, err error) {
	at := r.Hosts.Config()
	defer func() { r.Failed(at, err) }()
	m, err := r.resolveAt(ctx, at, plan.Selection)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	m.Snapshot, err = r.openSnapshot(ctx, tablescan.SnapshotOptions{
		Config: at, Application: r.Application, Slot: r.Config.Postgres.Slot, Existing: true, Wait: max(wait, leastWait),
		Tables: m.read, Order: r.Config.Postgres.SnapshotOrder, WrittenSince: plan.Since,
		LongRow: int(r.Config.Relay.MaxEventBytes),
	})
	if errors.Is(err, catalog.ErrInUse) && (pg.IsLocked(err) || pg.SQLState(err) == pgerrcode.QueryCanceled) {
		return nil, backfill.ErrOlder
	}
	if _, definite := catalog.Definite(err); definite {
		// A table that was dropped, renamed or altered meanwhile must not fail the others.
		if now, _ := r.resolveAt(ctx, at, plan.Selection); now != nil && !reflect.DeepEqual(now.read, m.read) {
			return r.Open(ctx, plan, wait-time.Since(began))
		}
	}
	if err != nil {
		return nil, err
	}
	if err = m.LimitRows(ctx, plan.Partitions, plan.Attached); err == nil {
		err = m.AwaitStandbys(ctx)
	}
	if err != nil {
		m.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	return m, nil
}

// former returns the tables that had the name of an outbox table before a dump.
func (r *Reader) former(ctx context.Context, conn *pgx.Conn, tables []*catalog.Definition) (former []*catalog.Definition, err error) {
	gaps, err := checkpoint.OpenGaps(ctx, conn, r.Config.Postgres.Slot)
	if err != nil {
		return nil, pg.Describe(err)
	}
	for _, g := range gaps {
		if g.FromDump() {
			err = pg.WithTimeout(ctx, conn, 0, func() error {
				former, err = tablescan.Former(ctx, conn, r.Config.Postgres.Publication, tables, g.LastRows, int(r.Config.Relay.MaxEventBytes))
				return err
			})
			return former, err
		}
	}
	return nil, nil
}

func (r outboxSource) GrowingColumn(ctx context.Context, table string) (column string, err error) {
	name, err := catalog.ParseTable(table)
	if err != nil {
		return "", err
	}
	at := r.Hosts.Config()
	conn, err := r.spare.Connect(ctx, at, r.Application)
	if err != nil {
		return "", err
	}
	if len(r.Outbox.Adopted()) > 1 { // the next table follows at once
		defer r.spare.Keep(conn, at)
	} else {
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	}
	defs, err := catalog.DescribeTables(ctx, conn, []catalog.Table{name})
	if defs[name] == nil {
		return "", err
	}
	return tablescan.Growing(ctx, conn, defs[name])
}

// missing implements backfill.Rows.
type missing struct {
	*tablescan.Snapshot
	tables     []*catalog.Definition    // all outbox tables, oldest first
	read       []*catalog.Definition    // those that are selected and readable
	were       map[uint32]catalog.Table // see tables.Set.FormerNames
	translator route.Translator
	refused    tables.Set
	beyond     tables.Beyond
	cfg        *config.Config
	emptied    map[*catalog.Definition]*problem.Error // what Rows has left out, for each table
}

func (m *missing) Tables() []*catalog.Definition { return m.tables }

// Rows skips rows whose payloads were emptied: as tombstones, they would delete their keys from a compacted topic.
func (m *missing) Rows(ctx context.Context, def *catalog.Definition, each func(row [][]byte, long *tablescan.Long) error) error {
	maker, err := rows.NewMaker(ctx, m.translator, def, m.were)
	if err == nil {
		m.emptied[def], err = m.PassEmptied(ctx, def, route.PayloadColumn(maker.Plan))
	}
	if _, unfit := errors.AsType[*event.Reject](err); err != nil && !unfit { // an unfit table's rows are quarantined
		return err
	}
	return m.Snapshot.Rows(ctx, def, each)
}

// Emptied implements backfill.Rows.
func (m *missing) Emptied(selected backfill.Selection) *problem.Error {
	var emptied []*problem.Error
	for _, def := range m.tables {
		if e := m.emptied[def]; e != nil && selected.HasTable(def) {
			emptied = append(emptied, e)
		}
	}
	if len(emptied) == 0 {
		return nil
	}
	all := &problem.Error{Fix: problem.Do("%s, then %q", emptied[0].Remedy(), walpost.Recover).
		Or("or, if Kafka has them or nobody needs them, %q", walpost.GiveUp)}
	for _, e := range emptied {
		all.Text += e.Text + ", "
	}
	all.Text += "so these rows are left out"
	return all
}

// Refused implements backfill.Rows.
func (m *missing) Refused(selected backfill.Selection) *problem.Error {
	for _, t := range m.refused {
		if selected.HasTable(&catalog.Definition{Table: t.Name}) {
			return &problem.Error{Text: t.Name.String() + " was not read: " + t.Problem.Error(), Fix: problem.RemedyOf(t.Problem).Then("then %q", walpost.Recover)}
		}
	}
	return nil
}

// Beyond implements backfill.Rows.
func (m *missing) Beyond() string { return m.beyond.String() }

// Narrow adds the configured time column.
func (m *missing) Narrow(ctx context.Context, def *catalog.Definition, by tablescan.Narrowing) (tablescan.Narrowed, error) {
	by.TimeColumn = m.cfg.Retention.TimeColumn
	return m.Snapshot.Narrow(ctx, def, by)
}

// Unread implements backfill.Rows.
func (m *missing) Unread(ctx context.Context) ([]catalog.Table, error) {
	return m.Alike(ctx, m.cfg.Postgres.Publication, m.tables)
}

const smallSQL = `
select coalesce(sum(pg_table_size(p.relid)) <= $2, false)
  from unnest($1::bigint[]) as t (oid)
 cross join lateral (select t.oid::oid::regclass as relid union select relid from pg_partition_tree(t.oid::oid::regclass)) p`

// horizonSQL returns the next transaction id, or $1 if that is lower: a restored server may not have reached it. A snapshot's
// xmax leaves out the transactions that began after the last one ended, and its age counts them.
const horizonSQL = `
select least(nullif($1, '')::xid8, (x::text::bigint + case when pg_is_in_recovery() then 0 else age(x::xid) end)::text::xid8)::text
  from pg_snapshot_xmax(pg_current_snapshot()) x`

func (r outboxSource) AwaitOlder(ctx context.Context, xid string, wait time.Duration) (string, error) {
	conn, err := pg.Connect(ctx, r.Hosts.Config(), r.Application)
	if err != nil {
		return xid, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	if err := conn.QueryRow(ctx, horizonSQL, xid).Scan(&xid); err != nil {
		return "", pg.Describe(err)
	}
	writable, where := r.Hosts.Writable(), ""
	if writable != r.Hosts.Config() {
		where = slot.OnPrimary
	}
	defer slot.NameOpenTransaction(ctx, writable, where)()
	for began := time.Now(); ; {
		var ended bool
		if err := conn.QueryRow(ctx, "select pg_snapshot_xmin(pg_current_snapshot()) >= $1::xid8", xid).Scan(&ended); err != nil {
			return xid, pg.Describe(err)
		}
		if ended {
			return xid, nil
		}
		if time.Since(began) >= wait {
			return xid, backfill.ErrOlder
		}
		if err := retry.Wait(ctx, 40*time.Millisecond); err != nil {
			return xid, err
		}
	}
}

func (r outboxSource) Small(ctx context.Context, selected backfill.Selection) (small bool, err error) {
	conn, err := pg.Connect(ctx, r.Hosts.Config(), r.Application)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	m, err := r.resolve(ctx, conn, selected)
	if err != nil {
		return false, err
	}
	if len(m.read) == 0 {
		return selected.Partial(), nil // a role that can read no table is checked again later
	}
	measured := catalog.OIDsOf(m.read)
	if selected.Partitions != nil {
		measured = selected.Partitions
	}
	if err := pg.InquireRow(ctx, conn, smallSQL, measured, int64(r.Config.Relay.AutoBackfillBytes)).Scan(&small); err != nil {
		return false, pg.Describe(err)
	}
	return small, nil
}
