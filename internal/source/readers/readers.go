package readers

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// Reader is a slot or cursor that has a checkpoint.
type Reader struct {
	Name         string
	Exists       bool // the slot or cursor is in this database
	Active       bool // a relay has the slot or the lease
	Used         bool // a relay has claimed the checkpoint
	LSN          pglogrepl.LSN
	SavedAt      time.Time
	PublishedTo  time.Time // everything committed before is published
	Installation string
	Cluster      string // empty if unknown
	Routing      string // see stored.Routing; empty if unknown, as with a connector's file
	Topics       []string
	Publication  string   // the fingerprint, which "slot drop" clears
	Tables       []uint32 // those in the fingerprint, and former ones that were dropped
	Snapshot     checkpoint.Snapshot
	OpenGaps     bool
	Quarantined  bool
	LastDoubt    time.Time // the last time at which a gap was open that has not been backfilled
	Start
}

// Polls reports whether the reader is a cursor.
func (r *Reader) Polls() bool { return checkpoint.IsCursor(r.Name) }

func (r *Reader) String() string {
	if r.Polls() {
		return "cursor " + strconv.Quote(r.Name)
	}
	return "slot " + strconv.Quote(r.Name)
}

// Group is the configured reader and the others of its tables.
type Group struct {
	Own    Reader
	Known  bool      // Own has a checkpoint
	Alone  bool      // the database has no other checkpoint, and Own has only its name and Used
	Others []*Reader // the one that saved last comes first
}

// Peers returns the others that have published to the same place as Own. Without two templates, a common topic decides.
func (g *Group) Peers() []*Reader {
	return slices.DeleteFunc(slices.Clone(g.Others), func(r *Reader) bool {
		switch own := &g.Own; {
		case !r.Used, own.Cluster != "" && own.Cluster != r.Cluster, own.Used && own.Installation != r.Installation:
			return true
		case own.Routing != "" && r.Routing != "":
			return own.Routing != r.Routing
		default:
			return !slices.ContainsFunc(own.Topics, func(topic string) bool { return slices.Contains(r.Topics, topic) })
		}
	})
}

// CoversOlderRows reports whether a peer has dealt with the undecided rows from before Own, which then needs no snapshot.
func (g *Group) CoversOlderRows(peer *Reader) bool {
	decided := peer.Snapshot != checkpoint.SnapshotUndecided && peer.Snapshot != checkpoint.SnapshotBegun
	beside := slices.Contains(g.Own.Beside, peer.Name) || g.Own.StartLSN == 0 && peer.Exists // only init records a start
	return decided && g.Own.Snapshot == checkpoint.SnapshotUndecided && beside
}

// Flags returns the command-line flags that select another reader in a shell that is configured for Own.
func (g *Group) Flags(r *Reader) string {
	flags := checkpoint.RelayFlags(r.Name)
	if r.Polls() {
		return flags
	}
	if g.Own.Polls() {
		flags = "--source slot " + flags
	}
	if name := catalog.MarkedName(r.Publication); name != "" && name != catalog.MarkedName(g.Own.Publication) {
		flags += " --publication " + shell.Quote(name)
	}
	return flags
}

// surveySQL checks that there is no other checkpoint, whether a relay has claimed this one, and whether the role can read cursors.
const surveySQL = `
select not exists (select from walpost.checkpoint where slot <> $1), exists (select from walpost.checkpoint where slot = $1 and epoch > 0),
       coalesce(has_table_privilege(to_regclass('walpost.poll_cursor'), 'select'), false)`

// cursorsSQL lists the cursors without marks of some tables, the leased cursors, and the cursors with marks.
const cursorsSQL = `
select array_agg(source) filter (where mark_column = '' and outbox = any ($1)), array_agg(source) filter (where ` + checkpoint.Leased + `),
       array_agg(source) filter (where mark_column <> '')
  from walpost.poll_cursor`

// listSQL returns the Reader of @name, and those of the tables. An unused slot has its tables only in its fingerprint.
var listSQL = `
select c.slot as name, s.slot_name is not null or (c.slot = any (@cursors::text[])) is true as exists,
       (s.active or c.slot = any (@leased::text[])) is true as active, c.epoch > 0 as used,
       greatest(c.lsn, s.confirmed_flush_lsn)::text as lsn, coalesce(c.saved_at, c.updated_at) as saved_at, c.updated_at as published_to,
       c.installation, c.kafka_cluster as cluster, coalesce(c.topic[1], '') as routing, c.publication, marked.tables, c.snapshot,
       array(select distinct topic from walpost.checkpoint_offset o where o.slot = c.slot and not starts_with(topic, '__debezium-heartbeat')) as topics,
       exists (select from walpost.gap g where g.slot = c.slot and closed_at is null) as open_gaps,
       exists (select from walpost.quarantine q where q.slot = c.slot and state in ('refused', 'behind', 'topic')) as quarantined,
       (select coalesce(max(coalesce(closed_at, clock_timestamp())), 'epoch') from walpost.gap g
         where g.slot = c.slot and (` + stored.BackfilledSQL("closed_because") + `) is not true) as last_doubt,
       coalesce(l.at, 'epoch') as start_at, coalesce(l.arguments[1], '0/0') as start_lsn, coalesce(l.arguments[2], '') as start_xid,
       l.plan as beside, (l.outcome = 'reader created') is true as created
  from walpost.checkpoint c
  left join pg_replication_slots s on s.slot_name = c.slot and s.database = current_database()
  left join lateral (select * from walpost.operator_log where slot = c.slot and run = 'start' order by id desc limit 1) l on true,
       lateral (select array(select t.oid::bigint from ` + stored.MarkTablesSQL("c.publication") + ` t
                             union select t.oid::bigint from ` + stored.TablesSQL("c.tables") + ` t
                                    where t.oid > 0 and not exists (select from pg_class k where k.oid = t.oid)) as tables) marked
 where c.slot = @name or c.slot = any (@cursors::text[]) or marked.tables && @oids::bigint[]
    or c.publication = '' and exists (select from ` + stored.TablesSQL("c.tables") + ` t where t.oid::bigint = any (@oids::bigint[]))
 order by c.saved_at desc nulls last, c.slot`

// Find returns the group of a slot or cursor. routing applies until a relay has stored one. The group has no others if walpost's
// tables are missing, outdated or unreadable.
func Find(ctx context.Context, conn *pgx.Conn, name, routing string, tables []catalog.Table) (*Group, error) {
	g := &Group{Own: Reader{Name: name}}
	err := pg.Savepoint(ctx, conn, func() error { return g.read(ctx, conn, tables) })
	if !g.Own.Used {
		g.Own.Routing = cmp.Or(routing, g.Own.Routing)
	}
	if state := pg.SQLState(err); err == nil || pg.IsMissingTable(err) || state == pgerrcode.InsufficientPrivilege || state == pgerrcode.UndefinedColumn {
		return g, nil
	}
	return g, pg.Describe(err)
}

func (g *Group) read(ctx context.Context, conn *pgx.Conn, tables []catalog.Table) error {
	var polled bool
	if err := conn.QueryRow(ctx, surveySQL, g.Own.Name).Scan(&g.Alone, &g.Own.Used, &polled); err != nil || g.Alone {
		return err
	}
	oids, names, err := catalog.Identify(ctx, conn, tables)
	var cursors, leased, marked []string
	if err == nil && polled {
		err = conn.QueryRow(ctx, cursorsSQL, names).Scan(&cursors, &leased, &marked)
	}
	if err != nil || slices.Contains(marked, g.Own.Name) {
		return err
	}
	rows, _ := conn.Query(ctx, listSQL, pgx.StrictNamedArgs{"name": g.Own.Name, "oids": oids, "cursors": cursors, "leased": leased})
	list, err := pgx.CollectRows(rows, pgx.RowToAddrOfStructByName[Reader])
	for _, r := range list {
		if r.Name == g.Own.Name {
			g.Own = *r
			g.Known = true
		} else if !slices.Contains(marked, r.Name) {
			g.Others = append(g.Others, r)
		}
	}
	return err
}
