package poll_test

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// purged is a polled table whose session checks for deleted rows before each query.
type purged struct {
	t       *testing.T
	dsn     string
	db      *pgx.Conn
	opt     poll.Options
	session *reader
	version int
	gaps    []checkpoint.Gap
}

func (p *purged) start() { p.session = read(open(p.t, p.opt)) }
func (p *purged) stop()  { must.OK(p.t, p.session.Close(p.t.Context())) }

func (p *purged) insertIn(db *pgx.Conn, rows int) {
	for range rows {
		p.version++
		_, err := db.Exec(p.t.Context(), insertSQL, "a", p.version)
		must.OK(p.t, err)
	}
}

func (p *purged) insert(rows int) { p.insertIn(p.db, rows) }

// begin inserts a row in a transaction that stays open.
func (p *purged) begin() pgx.Tx {
	tx, err := testkit.Connect(p.t, p.dsn).Begin(p.t.Context())
	must.OK(p.t, err)
	p.insertIn(tx.Conn(), 1)
	return tx
}

func (p *purged) rollBack() { must.OK(p.t, p.begin().Rollback(p.t.Context())) }

// purge deletes the rows up to a version.
func (p *purged) purge(last int) { p.deleteWhere(fmt.Sprint("aggregate_version <= ", last)) }

// deleteWhere deletes the rows that meet a condition, and waits until the server has counted them.
func (p *purged) deleteWhere(condition string) {
	count := func() (n int64) {
		must.OK(p.t, p.db.QueryRow(p.t.Context(), "select pg_stat_get_tuples_deleted('outbox_events'::regclass)").Scan(&n))
		return n
	}
	before, conn := count(), testkit.Connect(p.t, p.dsn)
	tag, err := conn.Exec(p.t.Context(), "delete from outbox_events where "+condition)
	must.OK(p.t, err)
	must.OK(p.t, conn.Close(p.t.Context()))
	testkit.Await(p.t, "the count of deleted rows", func() bool { return count() == before+tag.RowsAffected() })
}

// publish confirms all rows, and lets the session check and save its cursor afterwards.
func (p *purged) publish() {
	for idle := 0; idle < 2; {
		e, ok, err := p.session.next()
		must.OK(p.t, err)
		if ok {
			p.session.Confirm(e.position + 1)
		} else {
			idle++
		}
	}
}

// TestDeletedRows: each scenario begins with the published rows 1 to 3 and a running session.
func TestDeletedRows(t *testing.T) {
	t.Parallel()
	const all = 1000
	start := (*purged).start
	stop := (*purged).stop
	publish := (*purged).publish
	rollBack := (*purged).rollBack
	steps := func(list ...func(*purged)) []func(*purged) { return list }
	insert := func(rows int) func(*purged) { return func(p *purged) { p.insert(rows) } }
	purge := func(last int) func(*purged) { return func(p *purged) { p.purge(last) } }
	spare := func(version int) func(*purged) {
		return func(p *purged) { p.deleteWhere(fmt.Sprint("aggregate_version <> ", version)) }
	}
	run := func(sql string) func(*purged) { return func(p *purged) { testkit.ExecOn(p.t, p.db, sql) } }
	truncate := run("alter table outbox_events disable trigger user; truncate outbox_events") // an application's own table has no such guard
	renumber := run("alter table outbox_events disable trigger user; truncate outbox_events restart identity")
	crash := func(p *purged) { p.session.Abort() }
	receive := func(p *purged) { p.session.await(p.t) }
	confirm := func(p *purged) { p.session.Confirm(p.session.await(p.t).position + 1) }
	for name, c := range map[string]struct {
		gaps  int
		steps []func(*purged)
	}{
		"purge while running":         {1, steps(insert(2), purge(all))},
		"purge during a stop":         {1, steps(stop, insert(2), purge(all), insert(1), start)},
		"purge after a crash":         {1, steps(crash, insert(2), purge(all), start)},
		"read but unconfirmed":        {1, steps(insert(2), receive, crash, purge(all), start)},
		"reported once":               {1, steps(insert(2), purge(all), publish, stop, start)},
		"truncate while running":      {1, steps(insert(2), truncate)},
		"truncate during a stop":      {1, steps(stop, insert(2), truncate, insert(1), start)},
		"a second truncate":           {1, steps(truncate, publish, stop, insert(2), truncate, start)},
		"renumbered during a stop":    {1, steps(stop, insert(2), renumber, insert(1), start, publish, stop, start)},
		"renumbered, and still empty": {1, steps(stop, insert(2), renumber, start, publish, stop, start, insert(1))},
		"a spared row":                {1, steps(insert(2), spare(2))},
		"a spared row, stopped":       {1, steps(stop, insert(2), spare(2), insert(1), start)},
		"a spared row, busy":          {1, steps(insert(2), confirm, confirm, stop, insert(2), spare(4), start)},
		"beside an open transaction": {1, steps(func(p *purged) {
			p.insert(2)
			tx := p.begin()
			p.purge(all)
			p.publish()
			must.OK(p.t, tx.Commit(p.t.Context()))
		})},

		"plain restart":                  {0, steps(stop, insert(2), start)},
		"purge of published rows":        {0, steps(purge(all), insert(2))},
		"the same during a stop":         {0, steps(stop, purge(all), insert(2), start)},
		"the same with an open window":   {0, steps(insert(1), confirm, stop, purge(all), start)},
		"purge, then a rollback":         {0, steps(purge(all), publish, rollBack, publish, insert(1), publish, purge(all))},
		"rollback, then a purge":         {0, steps(rollBack, publish, purge(all))},
		"the same, and then a crash":     {0, steps(rollBack, publish, purge(all), publish, crash, start)},
		"both, and a published row left": {0, steps(rollBack, purge(2))},
		"both during a stop":             {0, steps(rollBack, publish, stop, rollBack, purge(2), start)},
		"both, with an unconfirmed row":  {0, steps(rollBack, insert(1), receive, stop, rollBack, purge(2), start)},
		"truncate of published rows":     {0, steps(truncate, publish, insert(2))},
		"truncate, then a rollback":      {0, steps(truncate, publish, stop, rollBack, start)},
		"rollback and a rewrite":         {0, steps(rollBack, run("vacuum full outbox_events"))},
		"both, after a new numbering":    {0, steps(truncate, run("truncate outbox_events restart identity"), publish, insert(2), publish, rollBack, purge(4))},
		"renumbered before a stop":       {0, steps(renumber, publish, insert(1), publish, stop, start)},
		"a rewrite during a stop":        {0, steps(stop, run("vacuum full outbox_events"), insert(1), start)},
		"the same after a setval":        {0, steps(stop, run("select setval('outbox_events_seq_seq', 4, false)"), run("vacuum full outbox_events"), start)},
		"late commit": {0, steps(func(p *purged) {
			tx := p.begin()
			p.insert(1)
			p.purge(3)
			p.publish()
			must.OK(p.t, tx.Commit(p.t.Context()))
		})},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &purged{t: t, dsn: database(t, 0)}
			p.db = testkit.Connect(t, p.dsn)
			p.opt = options(t, p.dsn, "one")
			p.opt.NoteGap = func(g checkpoint.Gap) { p.gaps = append(p.gaps, g) }
			for _, step := range append(append(steps(start, insert(3), publish), c.steps...), publish) {
				step(p)
			}
			if len(p.gaps) != c.gaps || c.gaps > 0 && p.gaps[0].Reason != checkpoint.RowsDeleted {
				t.Errorf("got the gaps %v, want %d", p.gaps, c.gaps)
			}
		})
	}
}

// TestDeletedRowsWithMarks: the marks show others which rows they may delete, so nothing is checked.
func TestDeletedRowsWithMarks(t *testing.T) {
	t.Parallel()
	db, opt := marked(t)
	opt.NoteGap = func(g checkpoint.Gap) { t.Errorf("got the gap %v", g) }
	p := &purged{t: t, dsn: db.Config().ConnString(), db: db, opt: opt}
	p.start()
	p.publish()
	p.insert(2)
	p.purge(1000)
	p.publish()
}
