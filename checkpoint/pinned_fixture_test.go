package checkpoint_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// The pinned_*_test.go files run each statement of the package on matching rows, with a different value in every
// parameter and column, so that a swapped or missing one fails a test.

// pinned is a database that the steps of one test share. It connects as the product does, without prepared statements.
type pinned struct {
	*testing.T
	ctx   context.Context
	dsn   string
	db    *pgx.Conn
	slot  string
	store *checkpoint.Store // has claimed slot with epoch 41
}

func newPinned(t *testing.T) *pinned {
	p := &pinned{T: t, ctx: t.Context(), dsn: withTables(t)}
	p.db = p.connect(p.dsn)
	p.exec(checkpoint.CreateCursor + ";" + checkpoint.CreateWorkers)
	return p
}

func (p *pinned) connect(dsn string) *pgx.Conn {
	conn := resultOf(pg.Connect(p.ctx, resultOf(pg.ParseDSN(dsn))(p), "walpost/test"))(p)
	p.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// newStore returns an unclaimed store. A cursor's store polls, in pooled mode.
func (p *pinned) newStore(dsn, slot string) *checkpoint.Store {
	if checkpoint.IsCursor(slot) {
		dsn = pg.Pooled(dsn)
	}
	s := checkpoint.NewStore(resultOf(pg.ParseDSN(dsn))(p), slot, "walpost/test")
	if checkpoint.IsCursor(slot) {
		s.FollowCursor()
	}
	p.Cleanup(func() { s.Close(context.Background()) })
	return s
}

// claimAs returns a fixture whose store has claimed a slot through dsn.
func (p *pinned) claimAs(dsn, slot string) *pinned {
	c := *p
	c.slot, c.store = slot, p.newStore(dsn, slot)
	c.exec(`insert into walpost.checkpoint (slot, system_identifier, timeline, lsn, kafka_cluster, epoch) values ($1, '', 0, '0/0', '', 40) on conflict do nothing`)
	resultOf(c.store.Claim(p.ctx, checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, KafkaCluster: "kafka"}, "relay"))(p)
	return &c
}

// step runs a subtest on a slot of its own. The rows of earlier steps stay, and expose a statement that ignores the slot.
func (p *pinned) step(slot string, test func(*pinned)) {
	p.Run(slot, func(t *testing.T) {
		sub := *p
		sub.T = t
		test(sub.claimAs(p.dsn, slot))
	})
}

// bothSources runs a step for a slot and for a cursor.
func (p *pinned) bothSources(slot string, test func(*pinned)) {
	p.step(slot, test)
	p.step(slot+".poll", test)
}

// relayRole creates a role with the relay's privileges, except all on the given tables, and returns its DSN.
func (p *pinned) relayRole(except ...string) string {
	role, dsn := newRole(p.T, p.dsn)
	p.exec(strings.Join(checkpoint.Grants(role), ";"))
	for _, table := range except {
		p.exec("revoke all on walpost." + table + " from " + role)
	}
	return dsn
}

// args passes the slot as $1 to a statement that has parameters.
func (p *pinned) args(sql string, more []any) []any {
	if !strings.Contains(sql, "$1") {
		return nil
	}
	return append([]any{p.slot}, more...)
}

func (p *pinned) exec(sql string, args ...any) {
	p.Helper()
	testkit.ExecOn(p, p.db, sql, p.args(sql, args)...)
}

// query returns a result as text: "a|b; c|null".
func (p *pinned) query(sql string, args ...any) string {
	p.Helper()
	rows := resultOf(p.db.Query(p.ctx, sql, p.args(sql, args)...))(p)
	return strings.Join(resultOf(pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		var fields []string
		for _, raw := range row.RawValues() {
			if raw == nil {
				raw = []byte("null")
			}
			fields = append(fields, string(raw))
		}
		return strings.Join(fields, "|"), nil
	}))(p), "; ")
}

// editCheckpoint updates the slot's checkpoint without making it look restored from a dump.
func (p *pinned) editCheckpoint(set string, args ...any) {
	p.Helper()
	p.exec("update walpost.checkpoint set written_by = pg_current_xact_id(), "+set+" where slot = $1", args...)
}

// newTable creates a table and returns its OID and its entry for Checkpoint.Tables.
func (p *pinned) newTable(name, definition string) (oid uint32, entry string) {
	p.Helper()
	p.exec("create table public." + name + " " + definition)
	p.ok(p.db.QueryRow(p.ctx, "select $1::text::regclass::oid", "public."+name).Scan(&oid))
	return oid, fmt.Sprintf("%d public.%s", oid, name)
}

func (p *pinned) newXID() string { return p.query("select pg_current_xact_id()") }

func (p *pinned) ok(err error) {
	p.Helper()
	must.OK(p, err)
}

func (p *pinned) fails(want, got error) {
	p.Helper()
	if !errors.Is(got, want) {
		p.Errorf("got error %v, want %v", got, want)
	}
}

// equal compares values. Times may differ by minutes, so that time.Now matches the server's now(). Nil equals empty,
// except for bytes, where nil is NULL.
func (p *pinned) equal(want, got any, options ...cmp.Option) {
	p.Helper()
	notBytes := func(path cmp.Path) bool { return path.Last().Type() != reflect.TypeFor[[]byte]() }
	options = append(options, cmpopts.EquateApproxTime(10*time.Minute), cmp.FilterPath(notBytes, cmpopts.EquateEmpty()))
	if diff := cmp.Diff(want, got, options...); diff != "" {
		p.Errorf("(-want +got):\n%s", diff)
	}
}

// want checks the results of a call: p.want(3)(count()).
func (p *pinned) want(want any, options ...cmp.Option) func(any, error) {
	return func(got any, err error) {
		p.Helper()
		p.ok(err)
		p.equal(want, got, options...)
	}
}

// wantPair is want for a call with two results and an error.
func (p *pinned) wantPair(first, second any) func(any, any, error) {
	return func(a, b any, err error) {
		p.Helper()
		p.ok(err)
		p.equal([]any{first, second}, []any{a, b})
	}
}

func (p *pinned) wantRows(want, sql string, args ...any) {
	p.Helper()
	p.equal(want, p.query(sql, args...))
}

// resultOf unwraps the result of a call that must succeed: resultOf(count())(t).
func resultOf[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		must.OK(t, err)
		return value
	}
}

var inAnyOrder = cmpopts.SortSlices(func(a, b any) bool { return fmt.Sprint(a) < fmt.Sprint(b) })

// pastDay returns the nth day of 2020.
func pastDay(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }

// streamEvent returns the event "eN" of topic orders, with a value of its own in every field that Keep always stores.
func streamEvent(n int, state checkpoint.State, key string) checkpoint.Quarantined {
	return checkpoint.Quarantined{
		State: state, Commit: pglogrepl.LSN(n << 8), Ordinal: uint32(100 + n), Digest: [16]byte{0xd0, byte(n)},
		Reason: fmt.Sprint("reason", n), Refusal: failureWith(fmt.Sprint("detail", n)), EventID: fmt.Sprint("e", n), Table: "public.outbox",
		Topic: "orders", Partition: int32(20 + n), Key: []byte(key), Value: fmt.Append(nil, "value", n),
		Headers: []checkpoint.Header{{Name: "h", Value: fmt.Append(nil, n)}}, Time: pastDay(n), Committed: pastDay(100 + n),
	}
}

func refusedEvent(n int, key string) checkpoint.Quarantined {
	return streamEvent(n, checkpoint.StateRefused, key)
}

func behindEvent(n int, key string) checkpoint.Quarantined {
	q := streamEvent(n, checkpoint.StateBehind, key)
	q.Reason, q.Refusal = "", nil
	return q
}

func topicEvent(n int, key string) checkpoint.Quarantined {
	return streamEvent(n, checkpoint.StateTopic, key)
}

// backfilled returns the event as a backfill reads it, without a position.
func backfilled(q checkpoint.Quarantined) checkpoint.Quarantined {
	q.Commit, q.Ordinal = 0, 0
	return q
}

func inTopic(topic string, q checkpoint.Quarantined) checkpoint.Quarantined {
	q.Topic = topic
	return q
}

// asRow returns the event as a row that makes no record.
func asRow(q checkpoint.Quarantined) checkpoint.Quarantined {
	q.Row, q.Topic, q.Key = true, "", nil
	return q
}

func positionOf(q checkpoint.Quarantined) checkpoint.Position {
	return checkpoint.Position{Commit: q.Commit, Ordinal: q.Ordinal}
}

func (p *pinned) keep(list ...checkpoint.Quarantined) {
	p.Helper()
	p.ok(p.store.Keep(p.ctx, list))
}

// keepNumbered is keep, but gives the events numbers that differ from their IDs, as a move does.
func (p *pinned) keepNumbered(list ...checkpoint.Quarantined) {
	p.Helper()
	p.keep(list...)
	p.exec("update walpost.quarantine set number = id + 5000 where slot = $1")
}

// event reads the first entry of the event "eN".
func (p *pinned) event(n int) checkpoint.Quarantined {
	p.Helper()
	var number int64
	p.ok(p.db.QueryRow(p.ctx, "select coalesce(number, id) from walpost.quarantine where slot = $1 and event_id = $2 order by id", p.slot, fmt.Sprint("e", n)).Scan(&number))
	return *resultOf(checkpoint.ReadQuarantined(p.ctx, p.db, p.slot, number))(p)
}

func (p *pinned) ids(events ...int) (ids []int64) {
	for _, n := range events {
		ids = append(ids, p.event(n).ID)
	}
	return ids
}

func (p *pinned) numbered(events ...int) (s checkpoint.Selection) {
	for _, n := range events {
		s.Numbers = append(s.Numbers, p.event(n).Number)
	}
	return s
}

// wantEvent checks that the event "eN" reads as want, with what the quarantine adds to it.
func (p *pinned) wantEvent(n int, want checkpoint.Quarantined) {
	p.Helper()
	got := p.event(n)
	want.ID, want.Number, want.Attempts, want.Bytes = got.ID, got.Number, max(want.Attempts, 1), max(want.Bytes, len(want.Value))
	if want.Since.IsZero() {
		want.Since = time.Now()
	}
	p.equal(want, got)
}

// wantEntries checks some columns of the slot's quarantine, in its order.
func (p *pinned) wantEntries(want, columns string) {
	p.Helper()
	p.wantRows(want, "select "+columns+" from walpost.quarantine where slot = $1 order by id")
}

// release releases the oldest events of topic orders: those of the given keys, or else those that wait for the topic.
func (p *pinned) release(limit int, keys ...string) (list []checkpoint.Quarantined, all bool) {
	p.Helper()
	groups := []checkpoint.Group{{Topic: "orders", All: true}}
	for i, key := range keys {
		groups = append(groups[:i], checkpoint.Group{Topic: "orders", Key: []byte(key)})
	}
	list, all, err := p.store.Release(p.ctx, groups, limit)
	p.ok(err)
	return list, all
}

func (p *pinned) publish(keys ...string) {
	p.Helper()
	list, _ := p.release(100, keys...)
	p.ok(p.store.Published(p.ctx, idsOf(list), "sent"))
}

func (p *pinned) discard(events ...int) {
	p.Helper()
	s := p.numbered(events...)
	p.want(s.Numbers, inAnyOrder)(checkpoint.Discard(p.ctx, p.db, p.slot, s, "unwanted"))
}

// replace gives the event "eN" the value "new".
func (p *pinned) replace(n int) {
	p.Helper()
	q := p.event(n)
	q.Value = []byte("new")
	p.want([]int64{q.Number})(checkpoint.Replace(p.ctx, p.db, p.slot, []checkpoint.Replacement{{Quarantined: q}}, "fixed"))
}

func eventIDs(list []checkpoint.Quarantined) string {
	var names []string
	for _, q := range list {
		names = append(names, q.EventID)
	}
	return strings.Join(names, " ")
}
