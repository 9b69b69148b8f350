package retention

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/slot/catalog"
)

// leaf is a heap: the table itself, or one of its partitions.
type leaf struct {
	Schema, Name string
	Blocks       int64
	Over         bool   // its range is in the past: nothing is written there any more
	Ours         bool   // we may drop it
	File         string // changes when the heap is rewritten
	Inserted     int64  // rows, according to the statistics
	Deleted      int64  // likewise
	Parent       string // quoted; empty unless it is a partition
	OID          uint32
	// Selector is the condition that a row t of the outbox table is in this partition. It is empty unless the role has its
	// privileges only on that table. The partition's constraint in it lets PostgreSQL skip the other partitions.
	Selector string
}

func (l *leaf) quoted() string { return pg.QuoteQualified(l.Schema, l.Name) }

// The end of a partition's range is told where it is a time. A partition of another kind is
// never over. The size is required: the quotes keep pg.Inquire from replacing it with null.
// PARTITIONED is replaced by a constant, because a parameter would make the server plan the statement for each table.
var leavesSQL = `
select n.nspname, c.relname, "pg_relation_size"(c.oid) / current_setting('block_size')::int,
       p.relid <> $1::bigint::oid and coalesce(case when pg_get_expr(c.relpartbound, c.oid) ~ 'TO \(''\d{4}-\d\d-\d\d[ 0-9:.+-]*''\)$'
            then substring(pg_get_expr(c.relpartbound, c.oid) from 'TO \(''([^'']+)''\)$')::timestamptz end <= $2::timestamptz, false),
       pg_has_role(c.relowner, 'usage') and named, c.oid || '/' || c.relfilenode, coalesce(pg_stat_get_tuples_inserted(c.oid), 0),
       coalesce(pg_stat_get_tuples_deleted(c.oid), 0),
       coalesce((select inhparent::regclass::text from pg_inherits where inhrelid = c.oid and c.relispartition), ''), c.oid,
       case when named or not PARTITIONED then '' else format('t.tableoid = %L::oid and (%s)', c.oid, ` + pg.PartitionBounds("c.oid") + `) end
  from (select $1::bigint::oid::regclass as relid where not PARTITIONED union all select relid from pg_partition_tree($1::bigint::oid::regclass) where isleaf and PARTITIONED) p
  join pg_class c on c.oid = p.relid join pg_namespace n on n.oid = c.relnamespace,
       lateral (select has_schema_privilege(n.oid, 'usage') and has_table_privilege(c.oid, 'select') and has_table_privilege(c.oid, 'delete') as named) granted
 order by 1, 2`

func (s *Sweeper) leaves(ctx context.Context, t *Table) (leaves []leaf, err error) {
	over := s.now().Add(-s.Keep)
	if t.UnknownZone != nil || t.Def.TimeZone != "" && t.Def.TimeZone != "UTC" { // the bounds may be in local time too
		over = over.Add(-zone.MaxBehind)
	}
	query := strings.ReplaceAll(leavesSQL, "PARTITIONED", strconv.FormatBool(t.Def.Partitioned))
	_, err = pg.Inquire(ctx, s.Conn, query, func(sql string) (err error) {
		rows, _ := s.Conn.Query(ctx, sql, int64(t.Def.OID), over)
		leaves, err = pgx.CollectRows(rows, pgx.RowToStructByPos[leaf])
		return err
	})
	return leaves, err
}

// lockTries is how often a lock on the partitioned table is waited for. Meanwhile, sessions that
// write to the table have to wait, too.
const lockTries = 10

// lockPause is the time that writers get after a failed attempt.
const lockPause = time.Second

// again tries something until it gets its lock.
func (s *Sweeper) again(ctx context.Context, do func() error) error {
	for try := 1; ; try++ {
		err := do()
		if err == nil || try == lockTries || !pg.IsLocked(err) {
			return err
		}
		if err := s.pause(ctx, lockPause); err != nil {
			return err
		}
	}
}

// newestSQL gives the last range of a table that is partitioned by one time.
const newestSQL = `
select substring(bound from 'FROM \(''([^'']+)''\)'), substring(bound from 'TO \(''([^'']+)''\)$')
  from (select pg_get_expr(c.relpartbound, c.oid) as bound from pg_inherits i join pg_class c on c.oid = i.inhrelid where i.inhparent = $1::bigint::oid) b
 where bound ~ '^FOR VALUES FROM \(''\d{4}-\d\d-\d\d[ 0-9:.+-]*''\) TO \(''\d{4}-\d\d-\d\d[ 0-9:.+-]*''\)$'
 order by substring(bound from 'TO \(''([^'']+)''\)$')::timestamptz desc limit 1`

// nextSQL gives the range after one, of the same length: months stay months.
const nextSQL = `
select (f + step * ($3 - 1))::text, (f + step * $3)::text, to_char(f + step * ($3 - 1), 'YYYYMMDDHH24MI'), f + step * ($3 - 1) > now() + step * $4
  from (select $2::timestamptz as f,
          case when $1::timestamptz + interval '1 month' = $2::timestamptz then interval '1 month'
               when $1::timestamptz + interval '1 year' = $2::timestamptz then interval '1 year'
               when $1::timestamptz + interval '1 day' = $2::timestamptz then interval '1 day'
               else $2::timestamptz - $1::timestamptz end as step) r`

const isPartitionSQL = `select exists (select from pg_inherits where inhrelid = to_regclass($1) and inhparent = $2::bigint::oid)`

// MakePartitions makes partitions for times to come: where one is missing, the application cannot write. So it
// waits for no deletion. An error in one table does not stop the work on the others.
func (s *Sweeper) MakePartitions(ctx context.Context, tables []*catalog.Definition) (made []string, err error) {
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	for _, def := range tables {
		names, failed := s.makeFuturePartitions(ctx, def)
		made, err = append(made, names...), errors.Join(err, failed)
	}
	return made, err
}

// parentSQL returns the owner and the replica identity for a new partition. PostgreSQL does not pass the identity on, and
// without one a publication of updates or deletes makes these statements fail.
const parentSQL = `
select pg_get_userbyid(relowner), case when relreplident = 'f' then 'full' else coalesce((
         select 'using index ' || quote_ident(own.relname)
           from pg_index parent join pg_inherits on inhparent = parent.indexrelid join pg_index i on i.indexrelid = inhrelid join pg_class own on own.oid = i.indexrelid
          where parent.indrelid = c.oid and parent.indisreplident and i.indrelid = $2::text::regclass), 'default') end
  from pg_class c where oid = $1::bigint::oid`

// limitScanSQL limits how long a new partition blocks writes if the table has a default partition, which PostgreSQL
// scans under the table's lock.
const limitScanSQL = `select set_config('statement_timeout', '1s', true) from pg_partitioned_table where partrelid = $1::bigint::oid and partdefid <> 0`

// makePartition gives the new partition to the owner of the table. PostgreSQL builds an index on a partition with the rights
// of that partition's owner. If it stayed ours, the table's owner could run code with our rights at any later time.
func makePartition(ctx context.Context, tx pgx.Tx, def *catalog.Definition, name, from, to string) error {
	if _, err := tx.Exec(ctx, limitScanSQL, int64(def.OID)); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, "create table "+name+" partition of "+pg.QuoteQualified(def.Schema, def.Name)+
		" for values from ("+pg.QuoteLiteral(from)+") to ("+pg.QuoteLiteral(to)+")"); err != nil {
		return err
	}
	if err := revokeOpenRoles(ctx, tx, name); err != nil {
		return err
	}
	var owner, identity string
	if err := tx.QueryRow(ctx, parentSQL, int64(def.OID), name).Scan(&owner, &identity); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, "alter table "+name+" replica identity "+identity+", owner to "+pg.QuoteIdent(owner))
	return err
}

// revokeOpenRoles undoes the default privileges that would let anonymous clients read and write a new partition directly.
func revokeOpenRoles(ctx context.Context, tx pgx.Tx, name string) error {
	rows, _ := tx.Query(ctx, pg.OpenRoleRevokes("$1::text::regclass"), name) // CollectRows returns the error
	revokes, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil || len(revokes) == 0 {
		return err
	}
	_, err = tx.Exec(ctx, strings.Join(revokes, "; "))
	return err
}

func (s *Sweeper) makeFuturePartitions(ctx context.Context, def *catalog.Definition) (made []string, err error) {
	if !def.Partitioned || s.Ahead <= 0 {
		return nil, nil
	}
	var from, to string
	err = s.Conn.QueryRow(ctx, newestSQL, int64(def.OID)).Scan(&from, &to)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil // partitioned by something else
	}
	work := pg.Work{Table: pg.QuoteQualified(def.Schema, def.Name),
		Fix: problem.Do("create the partitions as a table owner that is not an administrator, or omit retention.partitions_ahead")}
	for n := 1; err == nil; n++ {
		var first, last, label string
		var enough bool
		if err = s.Conn.QueryRow(ctx, nextSQL, from, to, n, s.Ahead).Scan(&first, &last, &label, &enough); err != nil || enough {
			break
		}
		name := def.Name + "_p" + label
		if !s.Plan {
			err = s.again(ctx, func() error {
				return work.Do(ctx, s.Conn, func(tx pgx.Tx) error {
					return makePartition(ctx, tx, def, pg.QuoteQualified(def.Schema, name), first, last)
				})
			})
		}
		if pg.SQLState(err) == pgerrcode.DuplicateTable {
			// Two processes may do this at the same time: the server lets one of them make it. A lock of our
			// own could be held by any role that may connect, and then no partition would be made.
			var there bool
			if failed := s.Conn.QueryRow(ctx, isPartitionSQL, pg.QuoteQualified(def.Schema, name), int64(def.OID)).Scan(&there); failed == nil && there {
				err = nil
				continue
			}
		}
		if err == nil {
			made = append(made, def.Schema+"."+name)
		}
	}
	if err == nil {
		return made, nil
	}
	e := &problem.Error{Kind: catalog.ErrTable, Text: "create future partitions of " + def.String() + ": " + err.Error(), Err: err}
	switch pg.SQLState(err) {
	case pgerrcode.LockNotAvailable:
		e.Fix = problem.Plain("another session has a lock on the table: select * from pg_locks where relation = " + pg.QuoteLiteral(work.Table) + "::regclass")
	case pgerrcode.QueryCanceled:
		e.Fix = problem.Plain("PostgreSQL blocks writes while it scans the default partition, so walpost allows one second: " +
			"create the partitions yourself, or give the default partition a check constraint that excludes their times")
	case pgerrcode.InsufficientPrivilege:
		role := pg.QuoteIdent(s.Conn.Config().User)
		e.Kind = catalog.ErrDenied
		e.Fix = problem.Do("the role must own the table and have CREATE on its schema: alter table %s owner to %s; grant create on schema %s to %s",
			work.Table, role, pg.QuoteIdent(def.Schema), role).Or("or omit retention.partitions_ahead")
	default:
		return made, err
	}
	return made, e
}
