package relay

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

func publishedTable(oid uint32, name string) catalog.PublishedTable {
	return catalog.PublishedTable{Table: catalog.Table{Schema: "public", Name: name}, OID: oid, Membership: oid + 1}
}

// TestI9NewTableHidesNoChange: a table is new in the configuration, and the publication was made anew. The rows that
// the other table lost by that are a gap of its own: an operator who does not want the old rows of the new table
// gives up nothing else.
func TestI9NewTableHidesNoChange(t *testing.T) {
	t.Parallel()
	for name, looked := range map[string]*slot.Info{"": nil, "with a last look": {CurrentLSN: 0x200, OldestXID: "690", NextXID: "700"}} {
		r := setup(t).relay
		before := &catalog.Published{Publication: catalog.Publication{Name: "p", OID: 1}, Tables: []catalog.PublishedTable{publishedTable(11, "a")}}
		now := &catalog.Published{Publication: catalog.Publication{Name: "p", OID: 2}, Tables: []catalog.PublishedTable{publishedTable(11, "a"), publishedTable(12, "b")}}
		r.publication.compareCatalog(now, &resume{
			term: r.current(), found: slot.Found{SystemID: "7000", WALEnd: 0x900},
			stored: &checkpoint.Checkpoint{SystemID: "7000", LSN: 0x200, PublishedBefore: "690", Publication: before.MarkAt(looked.Looked())},
		})
		gaps := r.gaps.Open()
		if len(gaps) != 2 {
			t.Errorf("%s: gaps %+v", name, gaps)
			continue
		}
		added, changed := gaps[0], gaps[1]
		if !added.OfAnyAge() || !added.Only || !slices.Equal(added.Tables, []string{"12 public.b"}) || added.To != 0x900 {
			t.Errorf("%s: the gap of the new table: %+v", name, added)
		}
		if changed.PublishedBefore != "690" || changed.From > added.From || !slices.Contains(changed.Tables, "11 public.a") {
			t.Errorf("%s: the gap of the change: %+v", name, changed)
		}
	}
}

// adopting is a translator whose configuration selects one more table.
type adopting struct {
	route.Translator
	selects string
	adopted bool
}

func (a *adopting) Adopt(_ context.Context, _ *decoder.Relation, schema, name string) (bool, error) {
	a.adopted = schema+"."+name == a.selects
	return a.adopted, nil
}

func (a *adopting) Lookup(schema, name string) (int, bool) {
	if a.adopted && schema+"."+name == a.selects {
		return 0, true
	}
	return a.Translator.Lookup(schema, name)
}

// TestAdoptedTableIsNoGap: a table was made while the relay ran, and got its first row after that. In our own
// configuration it is new, and rows may have been passed over. A connector's lists selected it from the beginning.
func TestAdoptedTableIsNoGap(t *testing.T) {
	t.Parallel()
	for _, adopts := range []bool{false, true} {
		r := setup(t).relay
		r.opt.Connector = adopts
		publication := catalog.Publication{Name: "p", OID: 1, AllTables: true}
		before := &catalog.Published{Publication: publication, Tables: []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "a"}, OID: 11, Always: true}}}
		now := &catalog.Published{Publication: publication, Tables: append(before.Tables, catalog.PublishedTable{
			Table: catalog.Table{Schema: "public", Name: "b"}, OID: 12, Always: true, Made: 695,
		})}
		r.publication.compareCatalog(now, &resume{
			term: r.current(), found: slot.Found{SystemID: "7000", WALEnd: 0x900},
			stored: &checkpoint.Checkpoint{SystemID: "7000", LSN: 0x200, Publication: before.MarkAt(&catalog.Looked{LSN: 0x200, OldestXID: "690", NextXID: "700"})},
		})
		if gaps := r.gaps.Open(); (len(gaps) == 0) != adopts {
			t.Errorf("with a connector %v: gaps %+v", adopts, gaps)
		}
	}
}

// TestI9DroppedTableOfAConnector: a connector's lists select a table, which was dropped before the relay has read its
// rows. They are published, whether a relay has known the table before or not.
func TestI9DroppedTableOfAConnector(t *testing.T) {
	t.Parallel()
	for name, known := range map[string][]string{"new": nil, "known": {"16999 public.former"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100), claimed: leftAt(100)}
				l.loaded.Tables = known
				b := withLeft(t, l)
				b.relay.opt.Translator = &adopting{Translator: b.relay.opt.Translator, selects: "public.former"}
				b.start()
				b.raw(beginMessage(500))
				b.raw(relation(16999, "former"))
				b.raw(insert(16999, row{"1", "a", "waits"}))
				b.raw(commitMessage(500, 508))
				b.await("the end", func() bool { return b.relay.Snapshot().State == health.Holding || b.confirmed() >= 508 })
				if got := b.kafka.values(); !slices.Equal(got, []string{"waits"}) {
					t.Errorf("published %q: %s", got, b.relay.Snapshot().Detail)
				}
			})
		})
	}
}

// unpublished is a store that knows of times without a publication.
type unpublished struct {
	*left
	gaps []checkpoint.Gap
}

func (u unpublished) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) {
	return u.gaps, nil
}

// changedIn is the gap of a change of the publication.
func changedIn(from, to pglogrepl.LSN) checkpoint.Gap {
	return checkpoint.Gap{From: from, To: to, Reason: checkpoint.PublicationChanged, PublishedBefore: "690"}
}

// TestI9HeldRowsAreNotJumped: a table was taken out of the configuration, and events of it wait. The relay holds, also
// where the publication was changed since: nothing says that these rows are in its gap.
func TestI9HeldRowsAreNotJumped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		l.loaded.Tables = []string{"16999 public.former"}
		b := withLeft(t, l)
		store := unpublished{l, []checkpoint.Gap{changedIn(100, 1<<20)}}
		b.useStore(store)
		b.monitor.roots = map[uint32]string{16999: "former"}
		b.start()
		b.raw(beginMessage(500))
		b.raw(relation(16999, "former"))
		b.raw(insert(16999, row{"1", "a", "waits"}))
		b.raw(commitMessage(500, 508))
		b.await("holding", func() bool { return b.relay.Snapshot().State == health.Holding })
		if s := b.relay.Snapshot(); s.Reason != health.MappingMismatch {
			t.Errorf("holding because of %q: %s", s.Reason, s.Detail)
		}
	})
}

// unreadableRow appends a transaction to the stream. The column with the event's id has another name there.
func (b *bench) unreadableRow(commit pglogrepl.LSN) {
	b.raw(beginMessage(commit))
	b.raw(relationWith(relationOID, "outbox_events", append([]string{"uid"}, columns[1:]...)))
	b.raw(insert(relationOID, row{"1", "a", "unreadable"}))
	b.raw(commitMessage(commit, commit+8))
}

// commitAt is commit behind a position.
func (b *bench) commitAt(lsn pglogrepl.LSN, rows ...row) {
	b.mu.Lock()
	b.lsn = lsn
	b.mu.Unlock()
	b.commit(rows...)
}

// TestI9NewTableJumpsNothing: a table is new in the configuration, and its gap reaches up to the end of the WAL. A row of
// the other table makes no event. The relay holds there: what comes after that row is in no gap.
func TestI9NewTableJumpsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		added := checkpoint.Gap{From: 100, To: 1 << 20, Reason: checkpoint.PublicationChanged, Tables: []string{"public.outbox_v2"}}
		store := unpublished{l, []checkpoint.Gap{added}}
		b.useStore(store)
		b.tables.Tables = []catalog.PublishedTable{publishedTable(relationOID, "outbox_events"), publishedTable(12, "outbox_v2")}
		b.unreadableRow(500)
		b.start()
		b.await("holding", func() bool { return b.relay.Snapshot().State == health.Holding })
		if s := b.relay.Snapshot(); s.Reason != health.MappingMismatch {
			t.Errorf("holding because of %q: %s", s.Reason, s.Detail)
		}
	})
}

// TestI9BehindTheNearestGap: the publication was changed twice, and the stream lacks columns in the first gap. The relay
// goes on behind that one: what was committed between the two comes from the stream. It does not wait for Kafka, and confirms
// nothing that Kafka lacks. So the next session begins before the gap, and leaves it out again.
func TestI9BehindTheNearestGap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.kafka.auto = false
		store := unpublished{l, []checkpoint.Gap{changedIn(800, 900), changedIn(400, 600)}}
		b.useStore(store)
		b.commit(row{"1", "a", "before"})
		b.unreadableRow(500)
		behind := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.told > 100 {
				t.Errorf("I1: %s is confirmed, and Kafka lacks an event from before", b.told)
			}
			return b.begun == 600
		}
		b.start()
		b.await("a session behind the gap", behind)
		b.cut()
		b.await("one before it", func() bool { return !behind() })
		b.await("another one behind it", behind)
		b.commitAt(650, row{"2", "a", "between"})
		b.awaitRecords(2)
		if s := b.relay.Snapshot(); s.Reason == health.Publication {
			t.Errorf("%s because of the publication, while Kafka is waited for", s.State)
		}
		if got := b.kafka.values(); got[1] != "between" {
			t.Errorf("published %q", got)
		}
		b.kafka.ack(0)
		b.awaitConfirmed(600)
	})
}

// TestUndecodableBehindASkippedGap: the server cannot decode a transaction that began in a gap, and committed behind it. The
// session has begun there, and the same gap does not help. That is told also while older events are in flight.
func TestUndecodableBehindASkippedGap(t *testing.T) {
	t.Parallel()
	b := setup(t)
	gone := &problem.Error{Kind: catalog.ErrPublication, Err: &catalog.Cause{At: 500}}
	if at := b.relay.unpublishedAt(b.relay.current(), gone); at != 500 {
		t.Errorf("the stream lacks rows at %s", at)
	}
	b.relay.status.connected(time.Now(), slot.History{LSN: 600})
	if at := b.relay.unpublishedAt(b.relay.current(), gone); at != 600 {
		t.Errorf("a session that began at 0/258 lacks rows at %s", at)
	}
}

// withoutColumns is a store that knows of columns which the rows of the stream lack.
type withoutColumns struct{ unpublished }

func (withoutColumns) LeftOut(context.Context, uint32, uint32, int) (bool, error) { return true, nil }

// TestI9HiddenColumns: the rows of the stream lack columns, and events could be made of them all the same. The relay leaves
// them out only where a gap has them, and not for the gap of a new table.
func TestI9HiddenColumns(t *testing.T) {
	t.Parallel()
	added := changedIn(400, 600)
	added.Tables, added.Only = []string{"public.outbox_v2"}, true
	for name, tc := range map[string]struct {
		gap  checkpoint.Gap
		want []string
	}{
		"a change of the publication": {changedIn(400, 600), []string{"behind"}},
		"a new table":                 {added, []string{"hidden", "behind"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := &left{loaded: leftAt(100), claimed: leftAt(100)}
				b := withLeft(t, l)
				store := withoutColumns{unpublished{l, []checkpoint.Gap{tc.gap}}}
				b.useStore(store)
				b.tables.Tables = []catalog.PublishedTable{publishedTable(relationOID, "outbox_events")}
				b.commitAt(500, row{"1", "a", "hidden"})
				b.commitAt(650, row{"2", "a", "behind"})
				b.start()
				b.awaitRecords(len(tc.want))
				if got := b.kafka.values(); !slices.Equal(got, tc.want) {
					t.Errorf("published %q, want %q", got, tc.want)
				}
			})
		})
	}
}

// TestI9DroppedCopy: an operator has copied the outbox into another table, and dropped that before the relay reads its
// rows. They are not published once more. There is a gap, because nothing tells that it was a copy.
func TestI9DroppedCopy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{loaded: leftAt(100), claimed: leftAt(100)}
		b := withLeft(t, l)
		b.start()
		b.raw(beginMessage(500))
		b.raw(relation(20003, "outbox_backup"))
		b.raw(insert(20003, row{"1", "a", "copy"}))
		b.raw(commitMessage(500, 508))
		b.awaitConfirmed(508)
		if got := b.kafka.values(); len(got) > 0 {
			t.Errorf("published %q", got)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if len(l.gaps) != 1 || l.gaps[0].Reason != checkpoint.TableUnknown || !slices.Equal(l.gaps[0].Tables, []string{"20003 public.outbox_backup"}) {
			t.Errorf("gaps %+v", l.gaps)
		}
	})
}

// TestLastLook: a relay that ends looks at the publication once more, so that its successor knows which tables it may
// have passed over.
func TestLastLook(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.stop(nil)
		if err := b.result(); err != nil || b.monitor.looked.Load() < uint64(end) {
			t.Errorf("%v, looked at %x, want %s", err, b.monitor.looked.Load(), end)
		}
	})
}

// noting is a store that lets something happen while it writes the first gap.
type noting struct {
	*left
	meanwhile func()
	marks     []string
}

func (n *noting) NoteGap(ctx context.Context, g checkpoint.Gap) error {
	if do := n.meanwhile; do != nil {
		n.meanwhile = nil
		do()
	}
	return n.left.NoteGap(ctx, g)
}

func (n *noting) Save(ctx context.Context, c checkpoint.Checkpoint, fresh bool) error {
	n.marks = append(n.marks, c.Publication)
	return n.left.Save(ctx, c, fresh)
}

// TestI9ChangeWhileACheckpointIsWritten: the publication changes while a checkpoint is written. The checkpoint tells of
// the new one only when the gap is written: a relay that is killed in between leaves the change to the next one.
func TestI9ChangeWhileACheckpointIsWritten(t *testing.T) {
	t.Parallel()
	store := &noting{left: &left{}}
	b := withLeft(t, store.left)
	b.useStore(store)
	r := b.relay
	before := &catalog.Published{Publication: catalog.Publication{Name: "p", OID: 1}, Tables: []catalog.PublishedTable{publishedTable(11, "a")}}
	now := &catalog.Published{Publication: catalog.Publication{Name: "p", OID: 2}, Tables: before.Tables}
	store.meanwhile = func() {
		r.publication.changed(slot.PublicationChange{Err: before.Changed(now), Before: &slot.Info{CurrentLSN: 0x300}, After: 0x400, Now: now})
	}
	r.holdCheckpoint()
	r.publication.expected = before
	r.gaps.Note(checkpoint.Gap{From: 0x100, To: 0x200, Reason: checkpoint.PublicationChanged})
	for range 2 {
		must.OK(t, r.write(t.Context(), 0x500, nil))
	}
	if diff := cmp.Diff([]string{before.Mark(), now.Mark()}, store.marks); diff != "" {
		t.Errorf("the publication in the checkpoints (-want +got):\n%s", diff)
	}
}

// twoTables has a row in each. The second one may be partitioned.
type twoTables struct {
	noRows
	partitioned bool
}

func (two twoTables) Tables() (defs []*catalog.Definition) {
	for i, name := range []string{"outbox_events", "outbox_new"} {
		def := &catalog.Definition{Table: catalog.Table{Schema: "public", Name: name}, OID: uint32(20000 + i), Partitioned: two.partitioned && i == 1}
		for _, column := range columns {
			def.Columns = append(def.Columns, catalog.Column{Name: column, TypeOID: 25, TypeMod: -1})
		}
		defs = append(defs, def)
	}
	return defs
}

func (twoTables) Rows(_ context.Context, def *catalog.Definition, each func([][]byte, *tablescan.Long) error) error {
	return each([][]byte{[]byte(def.Name), []byte("order"), []byte("a"), []byte("Created"), []byte("of " + def.Name)}, nil)
}

func (twoTables) Above(_ context.Context, table string) (string, error) {
	name, _ := strings.CutSuffix(table, "_p1")
	return name, nil
}

// Anchor says that the first table may lack rows, and the second one was never truncated.
func (twoTables) Anchor(_ context.Context, def *catalog.Definition, _ map[string]string) (tablescan.Anchor, error) {
	return tablescan.Anchor{NeverTruncated: def.Name == "outbox_new"}, nil
}

// complete is a store whose server counts no deleted row. It keeps why a refill failed.
type complete struct {
	refilling
	problem chan string
}

func (c complete) Refilled(ctx context.Context, gaps []checkpoint.Gap, because checkpoint.Backfill) error {
	c.problem <- ""
	return c.refilling.Refilled(ctx, gaps, because)
}

func (c complete) RefillFailed(ctx context.Context, gaps []checkpoint.Gap, why checkpoint.Backfill) error {
	c.problem <- why.Error.String()
	return c.refilling.RefillFailed(ctx, gaps, why)
}

// TestRefillOfANewTable: rows of any age are missing of a table that is new in the configuration. Those of the other
// table were published, and Kafka may not have them any more: they do not come again. That nothing proves of the other
// table that it has all its rows keeps no gap open. A gap may name a partition, whose rows its table gives.
func TestRefillOfANewTable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, missing := range []string{"public.outbox_new", "public.outbox_new_p1"} {
			l := &left{loaded: leftAt(100), claimed: leftAt(100)}
			b := withLeft(t, l)
			mapper, err := event.NewMapper([]event.Table{{Schema: "public", Table: "outbox_events"}, {Schema: "public", Table: "outbox_new"}})
			must.OK(t, err)
			router, err := route.New(route.Options{})
			must.OK(t, err)
			b.relay.opt.Translator = route.NewRows(mapper, router)
			store := complete{refilling{l}, make(chan string, 9)}
			b.useStore(store)
			b.useRows(func() backfill.Rows {
				return twoTables{noRows{slot.History{SystemID: "7000", Timeline: 1, LSN: b.confirmed()}}, missing != "public.outbox_new"}
			})
			l.gaps = []checkpoint.Gap{{ID: 1, From: 100, To: 101, Reason: checkpoint.PublicationChanged, Requested: true, Tables: []string{missing}, CountedIn: "1"}}
			b.start()
			b.await("the end of the gap", func() bool { return len(store.problem) > 0 })
			if why := <-store.problem; why != "" {
				t.Errorf("%s: the gap stays open: %s", missing, why)
			}
			if diff := cmp.Diff([]string{"of outbox_new"}, b.kafka.values()); diff != "" {
				t.Errorf("%s: published (-want +got):\n%s", missing, diff)
			}
		}
	})
}
