package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/sink"
)

// wholeStore is all that the relay asks of a store.
type wholeStore interface {
	relay.Store
	quarantine.Store
}

// backend is a database with walpost's tables, and the commands that change them.
type backend struct {
	close                  func()
	connect                func() wholeStore
	newSlot                func(pglogrepl.LSN)
	recover, giveUp, retry func()
	discard, replace       func(checkpoint.Quarantined)
	waiting                func() []checkpoint.Quarantined // the open events, oldest first
}

// TestStoreContract makes the same calls to checkpoint.Store on PostgreSQL and to the simulator's
// store, and demands the same answers.
func TestStoreContract(t *testing.T) {
	t.Parallel()
	contract(t, 0, 2)
}

func TestStoreContractManySeeds(t *testing.T) {
	tier.Long(t, tier.Chaos)
	t.Parallel()
	contract(t, 2, 14)
}

func contract(t *testing.T, from, to uint64) {
	dsn := testkit.Postgres(t, 0).NewDB(t)
	testkit.Exec(t, dsn, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	for seed := from; seed < to; seed++ {
		var got []string
		want := transcript(t, realBackend(t, dsn, fmt.Sprint("slot", seed)), seed)
		synctest.Test(t, func(t *testing.T) { got = transcript(t, simulatedBackend(), seed) })
		for i := range want {
			if diff := cmp.Diff(strings.Split(want[i], "\n"), strings.Split(got[i], "\n")); diff != "" {
				t.Errorf("seed %d, call %d (-PostgreSQL +simulator):\n%s\nafter:\n%s", seed, i, diff, want[max(i-1, 0)])
				break
			}
		}
	}
}

func realBackend(t *testing.T, dsn, slot string) backend {
	ctx := t.Context()
	config, err := pgx.ParseConfig(dsn)
	must.OK(t, err)
	conn, err := pgx.ConnectConfig(ctx, config)
	must.OK(t, err)
	ok := func(_ any, err error) { t.Helper(); must.OK(t, err) }
	gaps := func() []checkpoint.Gap {
		list, err := checkpoint.OpenGaps(ctx, conn, slot)
		must.OK(t, err)
		return list
	}
	ok(checkpoint.Begin(ctx, conn, slot, "7000", func() (pglogrepl.LSN, error) { return walStart, nil }))
	ok(conn.Exec(ctx, "update walpost.checkpoint set counted_in = 'life 1' where slot = $1", slot))
	return backend{
		close:   func() { _ = conn.Close(ctx) },
		connect: func() wholeStore { return checkpoint.NewStore(config, slot, "walpost/test") },
		newSlot: func(lsn pglogrepl.LSN) { must.OK(t, checkpoint.NewSlot(ctx, conn, slot, "7000", lsn)) },
		recover: func() { ok(checkpoint.RequestRefill(ctx, conn, slot, gaps(), checkpoint.Wanted{})) },
		retry:   func() { ok(checkpoint.Retry(ctx, conn, slot, checkpoint.Selection{})) },
		giveUp: func() {
			for _, g := range gaps() {
				ok(checkpoint.CloseGap(ctx, conn, slot, g.ID, checkpoint.ClosedGivenUp, "test"))
			}
		},
		discard: func(q checkpoint.Quarantined) {
			ok(checkpoint.Discard(ctx, conn, slot, checkpoint.Selection{Numbers: []int64{q.Number}}, "test"))
		},
		replace: func(q checkpoint.Quarantined) {
			q.Value = []byte(replacement(q.EventID))
			ok(checkpoint.Replace(ctx, conn, slot, []checkpoint.Replacement{{Quarantined: q}}, "test"))
		},
		waiting: func() []checkpoint.Quarantined {
			list, err := checkpoint.ListWithHeld(ctx, conn, slot, checkpoint.Selection{}, 1000)
			must.OK(t, err)
			return list
		},
	}
}

func simulatedBackend() backend {
	w := &world{plan: &plan{}, began: time.Now()}
	w.disturbed.Store(true)
	w.cluster, w.postgres = newCluster(w, 1), newPostgres(w)
	pg := w.postgres
	pg.begin(walStart)
	pg.checkpoint.countedIn = "life 1"
	decide := func(how func(*kept)) func(checkpoint.Quarantined) {
		return func(q checkpoint.Quarantined) {
			if k := pg.byID(q.ID); k.changeable() {
				how(k)
			}
			pg.wakeOrphans()
		}
	}
	return backend{
		close:   w.tasks.Wait,
		connect: func() wholeStore { return pg.connect(&instance{world: w}) },
		newSlot: pg.newSlot, recover: pg.requestRefill, giveUp: pg.giveUp, retry: pg.retry,
		discard: decide(pg.discard),
		replace: decide(func(k *kept) { pg.replace(k, []byte(replacement(k.EventID))) }),
		waiting: func() (list []checkpoint.Quarantined) {
			for _, k := range pg.quarantine {
				if k.open() {
					list = append(list, k.read())
				}
			}
			return list
		},
	}
}

// caller draws calls, and writes down their answers. IDs, transaction ids and times differ between
// the backends, so it writes only what they lead to.
type caller struct {
	backend
	t        *testing.T
	ctx      context.Context
	r        *rand.Rand
	s, older wholeStore // older has a successor
	lsn      pglogrepl.LSN
	sent     []checkpoint.Quarantined // to Keep
	out      strings.Builder
}

func transcript(t *testing.T, b backend, seed uint64) (calls []string) {
	// Positions are beyond either WAL, so that each save reaches what was committed before it.
	c := &caller{backend: b, t: t, ctx: t.Context(), r: rand.New(rand.NewPCG(seed, 1)), s: b.connect(), older: b.connect(), lsn: 1 << 50}
	defer func() {
		c.s.Close(c.ctx)
		c.older.Close(c.ctx)
		b.close()
	}()
	c.claim()
	c.claim()
	ofGaps := []func(){c.claim, c.save, c.save, c.save, c.topicIDs, c.notes, c.noteGap, c.noteGap, c.gapCommand, c.refill, c.refill}
	ofQuarantine := []func(){c.keep, c.keep, c.keep, c.release, c.release, c.decide, c.decide, c.restoreDecision}
	for i := range 100 {
		c.out.Reset()
		if i%2 == 0 {
			pick(c.r, ofGaps...)()
			c.showCheckpoint()
		} else {
			pick(c.r, ofQuarantine...)()
			c.showQuarantine()
		}
		calls = append(calls, c.out.String())
	}
	return calls
}

func pick[T any](r *rand.Rand, list ...T) T { return list[r.IntN(len(list))] }

func (c *caller) say(what ...any) { _, _ = fmt.Fprintln(&c.out, what...) }

// did writes down an error that the relay tells apart; any other fails the test.
func (c *caller) did(what string, err error) {
	c.t.Helper()
	for _, known := range []error{nil, checkpoint.ErrTakenOver, checkpoint.ErrWentBack, checkpoint.ErrHeld} {
		if errors.Is(err, known) {
			c.say(what, known)
			return
		}
	}
	c.t.Fatalf("%s: %v", what, err)
}

// writer is now and then a store that has a successor.
func (c *caller) writer() wholeStore { return pick(c.r, c.s, c.s, c.s, c.s, c.s, c.older) }

func (c *caller) offsets() map[checkpoint.Partition]int64 {
	offsets := map[checkpoint.Partition]int64{}
	for range 1 + c.r.IntN(2) {
		offsets[checkpoint.Partition{Topic: pick(c.r, "a", "b"), Number: c.r.Int32N(2)}] = c.r.Int64N(50)
	}
	return offsets
}

func (c *caller) claim() {
	c.s, c.older = c.older, c.s
	_, err := c.s.ClaimAfter(c.ctx, checkpoint.AnyEpoch, checkpoint.Checkpoint{SystemID: "7000", Timeline: 1, KafkaCluster: "k", Ahead: new(c.r.Int64N(9))}, pick(c.r, "x", "y"))
	c.did("claim", err)
}

func (c *caller) save() {
	c.lsn += 64
	fresh := c.r.IntN(8) == 0
	c.did(fmt.Sprint("save fresh=", fresh), c.writer().Save(c.ctx, checkpoint.Checkpoint{
		SystemID: "7000", Timeline: 1, LSN: pick(c.r, c.lsn, c.lsn, c.lsn-512, 0), KafkaCluster: pick(c.r, "k", "k", "k", "other"),
		Offsets: c.offsets(), Foreign: pick(c.r, nil, []checkpoint.Partition{{Topic: "b", Number: 2}}), Producers: []checkpoint.Producer{{ID: c.r.Int64N(9)}},
		InFlightBytes: c.r.Int64N(3), OnlyKafkaChanged: c.lsn%128 == 0,
		Tables: pick(c.r, nil, []string{"1259 pg_catalog.pg_class"}), LastTransactions: pick(c.r, nil, map[string]string{"t": fmt.Sprint(c.r.IntN(9))}), Ahead: new(c.r.Int64N(9)),
	}, fresh))
}

func (c *caller) topicIDs() {
	names, err := c.s.TopicsWithoutID(c.ctx, "k")
	c.did(fmt.Sprint("without id ", slices.Sorted(slices.Values(names))), err)
	c.did("keep ids", c.writer().KeepTopicIDs(c.ctx, "k", map[string]string{pick(c.r, "a", "b"): pick(c.r, "1", "2", "3")}))
	ids, err := c.s.TopicIDs(c.ctx, "k")
	c.did(fmt.Sprint("ids ", ids), err)
}

func (c *caller) notes() {
	c.did("deleted", c.writer().KeepDeleted(c.ctx, checkpoint.Deletions{Rows: pick[int64](c.r, 0, 0, 0, 1), In: pick(c.r, "life 1", "life 2"), Parts: "[]"}))
	c.did("advanced", c.writer().NoteAdvanced(c.ctx, pick(c.r, nil, &checkpoint.Gap{From: c.lsn, To: c.lsn + 8, Offsets: c.offsets()})))
	c.did("compare", c.writer().CompareTo(c.ctx, pick(c.r, 0, c.lsn)))
	c.did("in vain", c.writer().WaitedInVain(c.ctx, []string{pick(c.r, "leader", "coordinator")}))
	c.did("only Kafka", c.writer().NoteKafkaOnly(c.ctx, []checkpoint.KafkaOnly{{Topic: "a", Offset: c.r.Int64N(3), Events: 2, Uncertain: c.r.IntN(2) == 0}}))
	sum, err := c.s.KafkaOnly(c.ctx)
	c.did(fmt.Sprint(sum.Events, sum.Uncertain), err)
}

func (c *caller) noteGap() {
	g := checkpoint.Gap{
		From: pick[pglogrepl.LSN](c.r, 8, 16), To: pick(c.r, 0, c.lsn), Detail: pick(c.r, "one", "two"), PublishedBefore: pick(c.r, "", "3"), Lengthened: c.r.IntN(8) == 0,
		Reason: pick(c.r, checkpoint.SlotMissing, checkpoint.SlotMoved, checkpoint.KafkaLost, checkpoint.AnotherKafka),
	}
	if g.Reason == checkpoint.AnotherKafka {
		g.KafkaBefore, g.KafkaAfter = "zero", g.Detail
	}
	switch g.Reason {
	case checkpoint.KafkaLost:
		g.From, g.Lost = 0, c.offsets()
	case checkpoint.SlotMoved:
		g.Offsets = pick(c.r, nil, c.offsets())
	}
	forgotten, err := c.s.Forgotten(c.ctx, []checkpoint.Gap{g})
	c.did(fmt.Sprint("forgotten ", len(forgotten)), err)
	c.did(fmt.Sprint("note ", g.Reason, g.From, g.To, g.Lost), c.writer().NoteGap(c.ctx, g))
}

func (c *caller) gapCommand() {
	n := c.r.IntN(4)
	c.say("command", n)
	[]func(){c.recover, c.recover, c.giveUp, func() { c.newSlot(c.lsn) }}[n]()
}

// refill is a backfill, during which more may happen.
func (c *caller) refill() {
	c.did("request", c.s.RequestAutoRefill(c.ctx))
	pick(c.r, func() {}, c.recover)()
	gaps, err := c.s.Gaps(c.ctx)
	must.OK(c.t, err)
	gaps = gaps[:c.r.IntN(len(gaps)+1)]
	c.did("refilling", c.s.Refilling(c.ctx, c.r.Int64N(9)))
	pick(c.r, func() {}, c.noteGap, func() { c.noteGap(); c.recover() })()
	c.did("refill ends", pick(c.r, c.s.Refilled, c.s.Refilled, c.s.RefillFailed)(c.ctx, gaps, checkpoint.Backfill{Outcome: checkpoint.Failed, Error: &stored.Failure{Text: "why"}}))
}

func (c *caller) showCheckpoint() {
	k, err := c.s.Load(c.ctx)
	must.OK(c.t, err)
	c.say("checkpoint", k.SystemID, k.Timeline, k.LSN, k.Began > 0, k.KafkaCluster, k.Owner, k.Epoch, *k.Ahead, k.Original, k.WentBack, k.PublishedBefore != "")
	c.say("notes", k.Producers, k.InFlightBytes, k.Tables, k.InVain, k.CompareTo, k.TopicIDs)
	c.say("offsets", k.Offsets, k.Older)
	if a := k.Advanced; a != nil {
		c.say("advanced", a.Reason, a.From, a.To, a.Offsets)
	}
	for _, g := range k.Gaps {
		deleted := int64(-1)
		if g.Deleted != nil {
			deleted = *g.Deleted
		}
		c.say("gap", g.Reason, g.From, g.To, g.Detail, g.PublishedBefore != "", g.Requested, g.Asked, g.Backfill.Outcome, g.Backfill.Error.Cause(), g.Read, g.Apart, g.Losses, g.Offsets)
		c.say("evidence", g.LastTransactions, deleted, strings.HasPrefix(g.CountedIn, "life 1"), g.Deletes, g.Entries, g.Tables, g.Dropped, g.FromDump())
	}
}

// keep sets events aside: new ones, and earlier ones that come again from the stream or from the table.
func (c *caller) keep() {
	var list []checkpoint.Quarantined
	fromTable, unplaced, again := c.r.IntN(3) == 0, c.r.IntN(10) == 0, c.r.IntN(2) == 0
	waiting := c.waiting()
	for _, n := range slices.Sorted(slices.Values(c.r.Perm(24)[:1+c.r.IntN(3)])) {
		q := checkpoint.Quarantined{
			State: pick(c.r, checkpoint.StateRefused, checkpoint.StateRefused, checkpoint.StateBehind, checkpoint.StateTopic), Reason: pick(c.r, "too_large", "too_large", sink.Unavailable),
			Commit: 1<<50 + pglogrepl.LSN(n*16), Ordinal: 1, Digest: [16]byte{1, byte(n)}, Again: again, Unplaced: unplaced, EventID: fmt.Sprint("e", n), Table: "t",
			Topic: "a", Key: []byte{'k', byte('0' + n%3)}, Value: fmt.Append(nil, "value ", n), Headers: []checkpoint.Header{{Name: "id", Value: fmt.Append(nil, "e", n)}},
			Time: time.Unix(1e9, 0), Committed: time.Unix(1e9, 0), RetryAt: pick(c.r, time.Time{}, time.Now().Add(time.Hour)),
		}
		if q.State == checkpoint.StateBehind {
			q.Reason = ""
		}
		if fromTable {
			q.Commit, q.Ordinal = 0, 0
		}
		if at := slices.IndexFunc(waiting, func(o checkpoint.Quarantined) bool { return o.Digest == q.Digest }); at >= 0 {
			q.There = waiting[at].ID
		}
		list = append(list, q)
	}
	c.sent = append(c.sent, list...)
	c.did(fmt.Sprint("keep ", ids(list), fromTable, unplaced, again), c.writer().Keep(c.ctx, list))
}

// someEvent is one that is open, if there is any.
func (c *caller) someEvent() (checkpoint.Quarantined, bool) {
	list := c.waiting()
	if len(list) == 0 {
		return checkpoint.Quarantined{}, false
	}
	return pick(c.r, list...), true
}

func (c *caller) release() {
	q, ok := c.someEvent()
	if !ok {
		return
	}
	list, all, err := c.s.Release(c.ctx, []checkpoint.Group{(&kept{Quarantined: q}).group()}, 1+c.r.IntN(4))
	if c.did(fmt.Sprint("release ", q.EventID, ids(list), all), err); len(list) == 0 {
		return
	}
	var marked []int64
	for _, q := range list {
		marked = append(marked, q.ID)
	}
	c.showQuarantine()
	switch c.r.IntN(7) {
	case 0:
		c.did("unreleased", c.s.Unreleased(c.ctx, marked, pick(c.r, -1, 0, time.Hour)))
	case 1:
		c.did("not tried", c.s.NotTried(c.ctx, marked, pick(c.r, 0, marked[0]), &stored.Failure{Text: "why"}))
	case 2:
		c.did("orphans", c.s.Orphans(c.ctx))
		c.did("published without a release", c.s.Published(c.ctx, marked, "published"))
	case 3:
		list[0].State, list[0].Reason, list[0].RetryAt = checkpoint.StateRefused, "too_large", time.Time{}
		c.did("keep again", c.s.Keep(c.ctx, list[:1]))
		fallthrough
	default:
		c.did("published", c.s.Published(c.ctx, marked, "published"))
	}
}

func (c *caller) decide() {
	q, ok := c.someEvent()
	switch n := c.r.IntN(6); {
	case !ok:
	case n < 2:
		c.say("discard", q.EventID)
		c.discard(q)
	case n < 4:
		c.say("replace", q.EventID)
		c.replace(q)
	case n < 5:
		c.say("retry")
		c.retry()
	default:
		c.did("try again", c.s.TryAgain(c.ctx, "a", 0))
		c.did("found "+q.EventID, c.s.Found(c.ctx, []int64{q.ID}))
	}
}

// restoreDecision is what the relay does when the database has lost an operator's decision.
func (c *caller) restoreDecision() {
	q, ok := c.someEvent()
	if !ok {
		return
	}
	form := pick(c.r, c.sent...)
	switch c.r.IntN(3) {
	case 0:
		n, err := c.writer().NoteOvertaken(c.ctx, []checkpoint.Overtaken{{ID: q.ID, By: pick(c.r, time.Time{}, time.Unix(1e9-1, 0), time.Unix(1e9+1, 0))}})
		c.did(fmt.Sprint("overtaken ", q.EventID, n), err)
	case 1:
		was := hexSum(form.Value)
		form.Value, form.Headers = []byte("new"), []checkpoint.Header{{Name: replacedHeader, Value: was}}
		changed, err := c.s.ReplaceAgain(c.ctx, []checkpoint.ReplacedBefore{{Quarantined: form, Was: was}})
		c.did(fmt.Sprint("replace again ", form.EventID, len(changed)), err)
	default:
		without, err := c.s.WithoutEntry(c.ctx, [][]byte{[]byte(form.EventID)})
		c.did(fmt.Sprintf("without entry %s", without), err)
		c.did("note replaced "+form.EventID, c.writer().NoteReplaced(c.ctx, &form))
	}
}

func (c *caller) showQuarantine() {
	groups := func(list []checkpoint.Group) (names []string) {
		for _, g := range list {
			names = append(names, fmt.Sprintf("%s/%s/%v", g.Topic, g.Key, g.All))
		}
		slices.Sort(names)
		return names
	}
	waiting := c.waiting()
	for _, q := range waiting {
		c.say("open", q.EventID, q.State, q.Reason, q.Commit, q.Ordinal, q.Bytes, len(q.Headers), q.Attempts, q.RetryAt.IsZero())
	}
	in, err := c.s.InQuarantine(c.ctx, 1<<50+32)
	must.OK(c.t, err)
	held, err := c.s.HeldKeys(c.ctx, "a")
	must.OK(c.t, err)
	c.say("groups", groups(in.Groups), groups(held), ids(in.Releasing), len(in.Named), in.Empty)
	c.say("known", in.Known)
	for _, at := range slices.SortedFunc(maps.Keys(in.Committed), checkpoint.Position.Compare) {
		c.say("committed", at, len(in.Committed[at]), in.Committed[at][0].IsZero())
	}
	for _, o := range in.Open {
		c.say("unpublished", o.Digest[1], o.At, o.Remade, o.NoTable)
	}
	for _, digest := range slices.SortedFunc(maps.Keys(in.Decided), func(a, b [16]byte) int { return int(a[1]) - int(b[1]) }) {
		was, err := c.s.Changed(c.ctx, in.Decided[digest])
		must.OK(c.t, err)
		sum, err := c.s.PayloadSum(c.ctx, in.Discarded[checkpoint.EventName{Table: "t", ID: fmt.Sprint("e", digest[1])}])
		must.OK(c.t, err)
		if c.say("decided", digest[1], in.FromTable[digest], fmt.Sprintf("%.4x", sum)); was != nil {
			c.say("as", string(was.Value), len(was.Headers))
		}
	}
}
