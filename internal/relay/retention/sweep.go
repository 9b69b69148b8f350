package retention

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// step is the work of one transaction: it looks at so many blocks of the heap, and deletes so many rows at most.
type step struct{ blocks, rows int64 }

var (
	// smallStep is short, so that an insert on the same processor does not wait long. Its blocks seldom have more rows
	// than it deletes: else the next transaction looks at them again.
	smallStep = step{blocks: 16, rows: 500}
	// checkedStep is for a role whose transactions may begin with a check of the table's owners. The check takes longer than
	// the deletion of 1000 rows. With so few, cleanup did not keep up with 5000 inserts a second.
	checkedStep = step{blocks: spanBlocks, rows: 5000}
)

const (
	// lockTimeout bounds how long a deletion waits for a lock. Other sessions wait behind it.
	lockTimeout = 200 * time.Millisecond
	waitStep    = 100 * time.Millisecond
	// calm is how many times longer a sweep rests than it works.
	calm = 4
)

// Table is an outbox table with what has to be known of its columns; empty: there is none.
type Table struct {
	Def                                    *catalog.Definition
	ID, AggregateType, AggregateID, Tenant string
	// OnlyTenant is the tenant that the configuration gives to all rows, and Tenants lists those of all tables.
	OnlyTenant string
	Tenants    []string
	// Written is SQL: when a row was written. One that says never, or always, stays.
	Written string
	// UnknownZone is set if Written has a margin because the column's time zone is unknown.
	UnknownZone *zone.Unknown
	// NoID says that records can be without the id of their event, as behind Debezium's DropHeaders.
	NoID bool
	// Condition is SQL in parentheses that a row named t must meet to be deleted; empty: every row does.
	Condition string
	// Refused says why no row may be deleted until the configuration changes; may be nil.
	Refused *pg.Error
	// LacksOnlyTime is set if the table is refused only because nothing dates its rows.
	LacksOnlyTime bool

	leaf      *leaf
	checked   bool   // this sweep has checked the owners of the table and all its partitions
	aggregate string // in an erasure, the condition that row t belongs to the aggregate
}

// id is the event's id of row t, as the relay publishes it. A cast would take the spaces off a char(n).
func (t *Table) id() string { return "concat(t." + pg.QuoteIdent(t.ID) + ")" }

// target returns the relation that statements name, and whether they also reach its partitions.
func (t *Table) target() (name string, partitions bool) {
	if t.leaf != nil && t.leaf.Selector == "" {
		return t.leaf.quoted(), false
	}
	return pg.QuoteQualified(t.Def.Schema, t.Def.Name), t.Def.Partitioned
}

// rows returns SQL that follows FROM: the rows of the current heap that meet a condition, named t. Every statement on a
// heap must use it, because a ctid repeats across partitions.
func (t *Table) rows(condition string) string {
	name, partitions := t.target()
	if partitions {
		return name + " t where " + t.leaf.Selector + " and " + condition
	}
	return "only " + name + " t where " + condition
}

// work describes a statement on the current heap, or on the whole table if there is none.
func (t *Table) work(deletes bool) pg.Work {
	name, partitions := t.target()
	return pg.Work{
		Table: name, Partitions: partitions, Deletes: deletes, Checked: t.checked,
		Fix: problem.Do("run cleanup as a role with only SELECT and DELETE on the table, or as a table owner that is not an administrator; "+
			"%q grants the privileges", walpost.InitGrantRelay),
	}
}

// Count is a number of rows, and when the oldest and the newest of them were written.
type Count struct {
	Rows           int64
	Oldest, Newest time.Time
}

func (c *Count) plus(more Count) {
	if more.Rows == 0 {
		return
	}
	if c.Rows == 0 || more.Oldest.Before(c.Oldest) {
		c.Oldest = more.Oldest
	}
	if c.Rows == 0 || more.Newest.After(c.Newest) {
		c.Newest = more.Newest
	}
	c.Rows += more.Rows
}

// Result is what became of a table's rows.
type Result struct {
	Table string
	// Deleted are gone; or would be, where nothing was to be changed.
	Deleted Count
	Kept    map[Kept]*Count
	// Timeless is set if nothing dates the table's rows, so that the times of an erasure's counts mean nothing.
	Timeless bool
	// Blocked says why no row can be deleted; Fix what to do about it.
	Blocked string
	Fix     *problem.Remedy
	// Gap and Slow name what keeps the rows that have that reason. Idle says what to do if that slot is not needed.
	Gap, Idle *problem.Remedy
	Slow      string
	// Dropped are partitions that went as a whole, Made those that are ahead of time.
	Dropped, Made []string
	Locked        int // pieces that were left out because another session had a lock on them

	empty         bool      // no row is left
	newestDeleted time.Time // in the ledger
}

// Sweeper deletes what may go. It has its connection for itself.
type Sweeper struct {
	Conn *pgx.Conn
	Slot string // of the relay
	// Initial says that the relay is to publish the rows from before the slot, too.
	Initial bool
	// Keep is how old rows become.
	Keep time.Duration
	// Plan says that nothing is to be changed.
	Plan bool
	// Hurry says that it is to rest only as long as it works, because rows come faster than they go.
	Hurry bool
	// Wait is how long other readers of the database may take to confirm what is committed now.
	Wait time.Duration
	// Ahead is how many partitions there are to be for times to come.
	Ahead int
	// Ask gives what the database does not know; may be nil. It is called before each deletion.
	Ask func() Live
	// Show tells how many of a table's blocks are done with; may be nil.
	Show func(table string, done, of int64)
	// Schedule is shared by successive sweeps; nil: the whole table is read.
	Schedule *Schedule

	facts *sweepFacts                                // of the current sweep
	pause func(context.Context, time.Duration) error // nil: the clock's
	now   func() time.Time
}

// ErrBusy says that another process deletes at the moment, or has asked for a Pause.
var ErrBusy = errors.New("another process is deleting or reading outbox rows")

// Deletions are not worth a wait for the disk: a crash of the server brings rows and ledger back
// together.
const settings = `set synchronous_commit = off; set row_security = off; set statement_timeout = 0; set idle_in_transaction_session_timeout = '1min'`

const (
	cleanupLock = "walpost cleanup"
	sweepLock   = `select pg_try_advisory_lock(hashtextextended('` + cleanupLock + `', 0))`
	pauseLock   = `select pg_advisory_lock_shared(hashtextextended('` + cleanupLock + `', 0))`
	turnLock    = `select pg_advisory_lock(hashtextextended('walpost cleanup turn', 0))`
	// pauseWait is longer than a sweep takes to end, also one that reads a partition before it drops it.
	pauseWait = 5 * time.Minute
)

// Pause keeps rows from being deleted until the session ends or unlocks. A sweep that is under way
// ends soon because of it.
func Pause(ctx context.Context, conn *pgx.Conn) error { return pause(ctx, conn, pauseWait) }

func pause(ctx context.Context, conn *pgx.Conn, within time.Duration) error {
	err := lock(ctx, conn, pauseLock, within)
	if pg.IsLocked(err) {
		return busy(ctx, conn)
	}
	return err
}

// lock takes a lock until the session ends or unlocks, and waits that long for it.
func lock(ctx context.Context, conn *pgx.Conn, sql string, within time.Duration) error {
	return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, fmt.Sprintf("set local statement_timeout = 0; set local lock_timeout = %d", max(within.Milliseconds(), 1)))
		if err == nil {
			_, err = tx.Exec(ctx, sql)
		}
		return err
	})
}

// turnStep is how long one wait for a turn is at most: the server keeps what was deleted since it began.
const turnStep = time.Minute

// AwaitTurn is called before Sweep by relays, which come again and again. Several in one database begin at the same time, and the
// same one could always be the first. So each waits behind those that came before it, for that time at most, and then
// tries without: this is only for fairness.
func (s *Sweeper) AwaitTurn(ctx context.Context, within time.Duration) error {
	for end := time.Now().Add(within); ; {
		err := lock(ctx, s.Conn, turnLock, min(time.Until(end), turnStep))
		if !pg.IsLocked(err) {
			return err
		}
		if !time.Now().Before(end) {
			return nil
		}
	}
}

// busy is ErrBusy, with the session that has the lock.
func busy(ctx context.Context, conn *pgx.Conn) error {
	who, hint := pg.Holder(ctx, conn, cleanupLock)
	if who == "" {
		return ErrBusy
	}
	return &pg.Error{Text: ErrBusy.Error() + ": " + who, Fix: problem.Plain(hint), Err: ErrBusy}
}

func (s *Sweeper) begin(ctx context.Context) error {
	if s.pause == nil {
		s.pause = retry.Wait
	}
	if s.now == nil {
		s.now = time.Now
	}
	for _, statement := range []string{settings, fmt.Sprintf("set lock_timeout = %d", lockTimeout.Milliseconds())} {
		if _, err := s.Conn.Exec(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// Sweep makes partitions, and goes once through the tables. An error in one table does not stop
// the work on the others.
func (s *Sweeper) Sweep(ctx context.Context, tables []Table) (results []*Result, err error) {
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	made := make([][]string, len(tables))
	var failed error
	for i := range tables {
		var err error
		made[i], err = s.makeFuturePartitions(ctx, tables[i].Def)
		failed = errors.Join(failed, err)
	}
	if !s.Plan {
		var ours bool
		if err := s.Conn.QueryRow(ctx, sweepLock).Scan(&ours); err != nil {
			return nil, err
		}
		if !ours {
			return nil, errors.Join(failed, busy(ctx, s.Conn))
		}
		defer func() {
			_, _ = s.Conn.Exec(context.WithoutCancel(ctx), "select pg_advisory_unlock_all()")
		}()
	}
	var now time.Time
	if err := s.Conn.QueryRow(ctx, "select now()").Scan(&now); err != nil {
		return nil, errors.Join(failed, err)
	}
	s.facts = &sweepFacts{conn: s.Conn, slot: s.Slot, tables: tables}
	schedule := cmp.Or(s.Schedule, &Schedule{})
	at := schedule.begin(tables, now, s.Keep)
	for i := range tables {
		r, err := s.table(ctx, &tables[i], schedule.tables[tables[i].Def.OID], at)
		r.Made = made[i]
		results = append(results, r)
		failed = errors.Join(failed, err)
		if ctx.Err() != nil || s.Conn.IsClosed() {
			break
		}
	}
	unblockEmpty(results)
	return results, failed
}

// unblockEmpty clears Blocked of the empty tables, such as a new tenant's, unless all tables are blocked.
func unblockEmpty(results []*Result) {
	works := slices.ContainsFunc(results, func(r *Result) bool { return r.Blocked == "" })
	for _, r := range results {
		if works && r.empty {
			r.Blocked, r.Fix = "", nil
		}
	}
}

func (s *Sweeper) table(ctx context.Context, t *Table, state *tableState, at moment) (*Result, error) {
	r := &Result{Table: t.Def.String(), Kept: make(map[Kept]*Count), Timeless: t.LacksOnlyTime}
	if t.Refused != nil {
		r.Blocked, r.Fix = t.Refused.Text, t.Refused.Remedy()
		return r, nil
	}
	w := &walk{Sweeper: s, table: *t, state: state, at: at, result: r, step: smallStep}
	w.table.Written = tablescan.Finite(t.Written)
	if t.aggregate != "" {
		w.ignoreAge()
	}
	skipped, err := w.skipIfIdle(ctx)
	if err == nil && !skipped {
		err = w.sweepTable(ctx)
	}
	switch {
	case pg.IsLocked(err):
		r.Blocked = "another session has a lock on the table"
		r.Fix = problem.Do("the next cleanup retries").
			Then("Unlike the relay's role, an administrator role also has to wait for a vacuum of a table that another role owns")
	case err != nil && !errors.Is(err, errInUse):
		state.previous = nil
		return r, s.refused(ctx, t, err)
	}
	r.empty = err == nil && len(r.Kept) == 0 && r.Locked == 0
	state.previous = r
	return r, nil
}

// openGaps are those that the rule knows.
func (s *Sweeper) openGaps(ctx context.Context) (ids []int64, err error) {
	err = s.Conn.QueryRow(ctx, "select coalesce(array_agg(id), '{}') from walpost.gap where closed_at is null").Scan(&ids)
	return ids, err
}

// A replay has a lock while it runs. Its row stays when it fails.
const readingSQL = `
select coalesce((select run from walpost.replay where finished_at is null and exists (
         select from pg_locks where locktype = 'advisory' and objsubid = 1 and database = (select oid from pg_database where datname = current_database())
            and (classid::bigint << 32 | objid::bigint) = hashtextextended('walpost replay ' || run, 0)) limit 1), ''),
       coalesce((select slot from walpost.gap where closed_at is null and requested_at is not null order by id limit 1), ''),
       coalesce((select id from walpost.gap where closed_at is null and requested_at is not null order by id limit 1), 0),
       coalesce((select 'gap ' || id || ' of slot ' || slot from walpost.gap where closed_at is null and id <> all ($1) order by id limit 1), ''),
       coalesce((select min(pid) from pg_locks where locktype = 'advisory' and not granted and objsubid = 1 and database = (select oid from pg_database where datname = current_database())
            and (classid::bigint << 32 | objid::bigint) = hashtextextended('` + cleanupLock + `', 0)), 0)`

func (s *Sweeper) ask() Live {
	if s.Ask == nil {
		return Live{}
	}
	return s.Ask()
}

// checkReaders returns errInUse if a reader needs the rows at the moment: a replay, the relay for a gap, or a command
// that has asked for a Pause. A gap that is not among those that the rule knows needs them, too.
// So do a topic that was deleted, and a relay that cannot tell yet.
// live is the answer of Ask. That comes first, so that a gap which the relay records meanwhile is in the database.
func (w *walk) checkReaders(ctx context.Context, live Live) error {
	var run, begun string
	var refills checkpoint.Gap
	var waits int32 // a PID
	err := w.Conn.QueryRow(ctx, readingSQL, w.gaps).Scan(&run, &refills.Slot, &refills.ID, &begun, &waits)
	switch r := w.result; {
	case err != nil:
		return err
	case run != "":
		r.Blocked = fmt.Sprintf("%q is publishing events from the table: run %s", walpost.Replay, run)
		r.Fix = problem.Do("wait for the replay to finish, or stop it and resume it later")
	case refills.Slot != "":
		r.Blocked = "the relay of slot " + refills.Slot + " is backfilling a gap from the table"
		r.Fix = problem.Do("wait until the gap is closed: %q shows it", walpost.StatusSlot.With(refills.Slot)).Or(ifRetired)
	case begun != "":
		r.Blocked = begun + " started during the cleanup"
		r.Fix = problem.Do("the next cleanup keeps only the rows that it needs")
	case waits != 0:
		r.Blocked = fmt.Sprintf("another process is reading the rows: PID %d", waits)
		r.Fix = problem.Do("cleanup resumes when that process has finished")
	default:
		if err := w.checkTopics(ctx, live.Missing); err != nil {
			return err
		}
		why, hint := live.blocks()
		if why == "" { // r keeps what the rule has said
			return nil
		}
		r.Blocked, r.Fix = why, hint
	}
	return errInUse
}

// lackingSQL returns the role, and the schemas and tables on which it lacks privileges to delete rows.
const lackingSQL = `
select quote_ident(current_user),
       coalesce(string_agg(distinct quote_ident(n.nspname), ', ') filter (where not has_schema_privilege(n.oid, 'usage')), ''),
       coalesce(string_agg(format('%I.%I', n.nspname, c.relname), ', ' order by n.nspname, c.relname)
                filter (where not (has_table_privilege(c.oid, 'select') and has_table_privilege(c.oid, 'delete'))), '')
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.oid = any ($1::bigint[]::oid[])`

// missingGrants returns the quoted role, and the statements that let it delete rows of the tables.
func (s *Sweeper) missingGrants(ctx context.Context, tables ...Table) (role string, grants []string, err error) {
	oids := make([]int64, len(tables))
	for i := range tables {
		oids[i] = int64(tables[i].Def.OID)
	}
	var schemas, names string
	if err := s.Conn.QueryRow(ctx, lackingSQL, oids).Scan(&role, &schemas, &names); err != nil {
		return "", nil, err
	}
	if schemas != "" {
		grants = append(grants, "grant usage on schema "+schemas+" to "+role)
	}
	if names != "" {
		grants = append(grants, "grant select, delete on "+names+" to "+role)
	}
	return role, grants, nil
}

// CheckPrivileges fails with catalog.ErrDenied if the role may not delete rows of the tables. A sweep finds that out
// only once rows have expired.
func (s *Sweeper) CheckPrivileges(ctx context.Context, tables []Table) error {
	role, grants, err := s.missingGrants(ctx, tables...)
	if err != nil || len(grants) == 0 {
		return err
	}
	return &problem.Error{Kind: catalog.ErrDenied, Text: "role " + role + " lacks the privileges to delete outbox rows", Fix: problem.SQL(strings.Join(grants, "; "))}
}

// refused says which right is lacking.
func (s *Sweeper) refused(ctx context.Context, t *Table, err error) error {
	e := &problem.Error{Kind: catalog.ErrDenied, Text: fmt.Sprintf("delete published rows of %s: %v", t.Def.String(), err), Err: err}
	switch state := pg.SQLState(err); {
	case state == pgerrcode.InsufficientPrivilege && !errors.Is(err, checkpoint.ErrNoStore):
		role, ways, failed := s.missingGrants(ctx, *t)
		if failed != nil {
			return errors.Join(err, failed)
		}
		if strings.Contains(err.Error(), "row-level security") {
			ways = append(ways, "alter role "+role+" bypassrls")
		}
		if len(ways) == 0 || strings.Contains(err.Error(), "schema walpost") {
			ways = append(ways, checkpoint.Grants(role)...) // its own tables are read in the same statement
		}
		e.Fix = problem.SQL(strings.Join(ways, "; "))
	case state == pgerrcode.ObjectNotInPrerequisiteState:
		e.Kind, e.Fix = catalog.ErrPublication,
			problem.Do("a publication publishes deletes, for which the table needs a replica identity: alter publication ... set (publish = 'insert')")
	default:
		return err
	}
	return e
}
