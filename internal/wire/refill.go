package wire

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/backfill"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/slot"
)

// backfillSource is nil where nothing is delivered.
func (w *wiring) backfillSource() backfill.Source {
	if w.opt.Config.Sink == config.SinkStdout {
		return nil
	}
	return outboxSource{w}
}

// outboxSource implements backfill.Source.
type outboxSource struct{ *wiring }

func (w outboxSource) Open(ctx context.Context, since string) (_ backfill.Rows, err error) {
	at := w.hosts.Config()
	defer func() { w.failed(at, err) }()
	conn, err := pg.Connect(ctx, at, w.name)
	if err != nil {
		return nil, err
	}
	tables, err := w.snapshotTables(ctx, conn)
	var older []*slot.Definition
	if err == nil {
		older, _, err = Renamed(ctx, conn, w.opt.Config.Postgres.Slot, tables, w.translation.IDColumn)
	}
	if err == nil {
		var former []*slot.Definition
		former, err = w.former(ctx, conn, append(older, tables...))
		older = append(former, older...)
	}
	_ = conn.Close(context.WithoutCancel(ctx)) // roles may have few connections
	if err != nil {
		return nil, err
	}
	tables = append(older, tables...)
	s, err := w.openSnapshot(ctx, slot.SnapshotOptions{
		Config: at, Application: w.name, Slot: w.opt.Config.Postgres.Slot, Existing: true,
		Tables: tables, Order: w.opt.Config.Postgres.SnapshotOrder, WrittenSince: since,
		LongRow: int(w.opt.Config.Relay.MaxEventBytes),
	})
	if err != nil {
		return nil, err
	}
	if err := s.AwaitStandbys(ctx); err != nil {
		s.Close(context.WithoutCancel(ctx))
		return nil, err
	}
	return &missing{Snapshot: s, tables: tables, cfg: w.opt.Config}, nil
}

// former gives the tables that had the name of an outbox table before a dump.
func (w *wiring) former(ctx context.Context, conn *pgx.Conn, tables []*slot.Definition) ([]*slot.Definition, error) {
	gaps, err := checkpoint.OpenGaps(ctx, conn, w.opt.Config.Postgres.Slot)
	if err != nil {
		return nil, pg.Describe(err)
	}
	for _, g := range gaps {
		if g.FromDump() {
			return slot.Former(ctx, conn, w.opt.Config.Postgres.Publication, tables, g.Recent, int(w.opt.Config.Relay.MaxEventBytes))
		}
	}
	return nil, nil
}

func (w outboxSource) GrowingColumn(ctx context.Context, table string) (column string, err error) {
	name, err := slot.ParseTable(table)
	if err != nil {
		return "", err
	}
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	def, err := slot.FindTable(ctx, conn, name)
	if err != nil || def == nil {
		return "", err
	}
	return slot.Growing(ctx, conn, def)
}

// missing are the rows that may be missing in Kafka.
type missing struct {
	*slot.Snapshot
	tables  []*slot.Definition
	cfg     *config.Config
	emptied []*slot.Error // what Rows has left out, for each table
}

func (m *missing) Tables() []*slot.Definition { return m.tables }

// Rows leaves out those that have lost their payloads: as tombstones, they would delete their keys from a compacted topic.
func (m *missing) Rows(ctx context.Context, def *slot.Definition, each func(row [][]byte, long *slot.Long) error) error {
	if plan := planOf(m.cfg, def); plan != nil {
		emptied, err := m.PassEmptied(ctx, def, plan.PayloadColumn())
		if err != nil {
			return err
		}
		if emptied != nil {
			m.emptied = append(m.emptied, emptied)
		}
	}
	return m.Snapshot.Rows(ctx, def, each)
}

// Emptied implements backfill.Rows.
func (m *missing) Emptied() *slot.Error {
	if len(m.emptied) == 0 {
		return nil
	}
	all := &slot.Error{HintText: m.emptied[0].HintText + `, then "walpost recover"; or, if Kafka has them or nobody needs them, "walpost recover --give-up REASON"`}
	for _, e := range m.emptied {
		all.Text += e.Text + "; "
	}
	all.Text += "these rows are left out"
	return all
}

// Narrow adds the configured time column.
func (m *missing) Narrow(ctx context.Context, def *slot.Definition, by slot.Narrowing) (slot.Narrowed, error) {
	by.TimeColumn = m.cfg.Retention.TimeColumn
	return m.Snapshot.Narrow(ctx, def, by)
}

// Unread implements backfill.Rows.
func (m *missing) Unread(ctx context.Context) ([]slot.Table, error) {
	return m.Snapshot.Alike(ctx, m.cfg.Postgres.Publication, m.tables)
}

// renamedSQL finds the tables that once had the name of an outbox table, and have
// another one now.
const renamedSQL = `
select n.nspname, c.relname, split_part(e, ' ', 2)
  from walpost.checkpoint k, unnest(k.tables) e
  join pg_class c on c.oid = split_part(e, ' ', 1)::oid and c.relkind in ('r', 'p') and not c.relispartition
  join pg_namespace n on n.oid = c.relnamespace
 where k.slot = $1 and split_part(e, ' ', 2) = any ($2) and c.oid::bigint <> all ($3)
 order by c.oid`

// Renamed are the tables that had the names which others have now, and those names by their OIDs. Their
// rows are older. What the others have copied of them is passed over.
func Renamed(ctx context.Context, conn *pgx.Conn, slotName string, tables []*slot.Definition, idColumn func(*decoder.Relation) string) (older []*slot.Definition, were map[uint32]slot.Table, err error) {
	names, oids := make([]string, len(tables)), make([]int64, len(tables))
	byName := make(map[string]slot.Table)
	for i, def := range tables {
		names[i], oids[i] = def.Table.String(), int64(def.OID)
		byName[names[i]] = def.Table
	}
	rows, err := conn.Query(ctx, renamedSQL, slotName, names, oids)
	if err != nil {
		return nil, nil, pg.Describe(err)
	}
	type renamed struct {
		Schema, Name, Was string
	}
	found, err := pgx.CollectRows(rows, pgx.RowToStructByPos[renamed])
	if err != nil {
		return nil, nil, pg.Describe(err)
	}
	were = make(map[uint32]slot.Table)
	for _, t := range found {
		def, err := slot.FindTable(ctx, conn, slot.Table{Schema: t.Schema, Name: t.Name})
		if err != nil {
			return nil, nil, err
		}
		if def != nil {
			older, were[def.OID] = append(older, def), byName[t.Was]
		}
	}
	for i, def := range slices.Concat(older, tables) {
		name := def.Table
		if was, renamed := were[def.OID]; renamed {
			name = was
		}
		for _, before := range older[:min(i, len(older))] {
			if were[before.OID] != name {
				continue
			}
			if err := def.PassCopies(ctx, conn, before, idColumn(relay.RelationOf(def))); err != nil {
				return nil, nil, err
			}
		}
	}
	return older, were, nil
}

// smallSize is what can be read within seconds.
const smallSize = 1 << 30

const smallSQL = `
select coalesce(sum(pg_table_size(p.relid)) <= $2, false) and coalesce(bool_and(has_table_privilege(t.oid::oid, 'select')), false)
  from unnest($1::bigint[]) as t (oid)
 cross join lateral (select t.oid::oid::regclass as relid union select relid from pg_partition_tree(t.oid::oid::regclass)) p`

func (w outboxSource) AwaitOlder(ctx context.Context, xid string, wait time.Duration) (string, error) {
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return xid, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return w.awaitOlderOn(ctx, conn, xid, wait)
}

func (w *wiring) awaitOlderOn(ctx context.Context, conn *pgx.Conn, xid string, wait time.Duration) (string, error) {
	// A server that was restored may not have come to that transaction.
	if err := conn.QueryRow(ctx, "select least(nullif($1, '')::xid8, pg_snapshot_xmax(pg_current_snapshot()))::text", xid).Scan(&xid); err != nil {
		return "", pg.Describe(err)
	}
	writable, where := w.hosts.Writable(), ""
	if writable != w.hosts.Config() {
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
		select {
		case <-time.After(backfill.UntilEnded / 50):
		case <-ctx.Done():
			return xid, context.Cause(ctx)
		}
	}
}

func (w outboxSource) Small(ctx context.Context) (small bool, err error) {
	conn, err := pg.Connect(ctx, w.hosts.Config(), w.name)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	tables, err := w.snapshotTables(ctx, conn)
	if err != nil {
		return false, err
	}
	oids := make([]int64, len(tables))
	for i, def := range tables {
		oids[i] = int64(def.OID)
	}
	if err := pg.InquireRow(ctx, conn, smallSQL, oids, smallSize).Scan(&small); err != nil {
		return false, pg.Describe(err)
	}
	if !small {
		return false, nil
	}
	_, err = w.awaitOlderOn(ctx, conn, "", backfill.UntilEnded)
	return true, err
}
