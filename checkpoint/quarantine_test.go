package checkpoint_test

import (
	"crypto/sha256"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestReleaseOfMany: a topic that was missing for long has many events of one key. They are
// released within the time that a statement may take, and those after a refused one wait.
func TestReleaseOfMany(t *testing.T) {
	tier.Long(t, tier.Core)
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	const many = 20_000
	list := []checkpoint.Quarantined{{State: checkpoint.StateRefused, Commit: 1, Topic: "orders", Key: []byte("refused")}}
	for n := range many {
		key := "busy"
		if n%1000 == 0 {
			key = "refused"
		}
		list = append(list, checkpoint.Quarantined{State: checkpoint.StateTopic, Commit: 2, Ordinal: uint32(n), Topic: "orders", Key: []byte(key)})
	}
	must.OK(t, s.Keep(t.Context(), list))
	all := checkpoint.Group{Topic: "orders", All: true}
	// The relay looks for what is held behind nothing, and may get older events once more.
	must.OK(t, s.Orphans(t.Context()))
	var again []checkpoint.Quarantined
	for n := range 500 {
		again = append(again, checkpoint.Quarantined{State: checkpoint.StateTopic, Commit: 1, Ordinal: uint32(n + 1), Topic: "other", Key: []byte("busy"), Again: true})
	}
	must.OK(t, s.Keep(t.Context(), again))
	busy := 0
	for end := false; !end; {
		var released []checkpoint.Quarantined
		var err error
		if released, end, err = s.Release(t.Context(), []checkpoint.Group{all}, 500); err != nil {
			t.Fatal(err)
		}
		var ids []int64
		for _, q := range released {
			if ids = append(ids, q.ID); string(q.Key) != "busy" {
				t.Fatalf("event %d of key %q is released", q.ID, q.Key)
			}
		}
		must.OK(t, s.Published(t.Context(), ids, "published"))
		busy += len(ids)
	}
	if busy != many-many/1000 {
		t.Errorf("%d events are released, want %d", busy, many-many/1000)
	}
	behind, _, err := s.Release(t.Context(), []checkpoint.Group{{Topic: "orders", Key: []byte("refused")}}, 500)
	must.OK(t, err)
	if len(behind) != 1+many/1000 {
		t.Errorf("%d events of the refused key, want %d", len(behind), 1+many/1000)
	}
}

// TestKeepFromTheTable: the table is read, and has a missing event between those that are
// kept. Then the stream brings it, too.
func TestKeepFromTheTable(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	s := newStore(t, dsn, "orders")
	claim(t, s, "first")
	event := func(n byte, commit pglogrepl.LSN) checkpoint.Quarantined {
		return checkpoint.Quarantined{State: checkpoint.StateTopic, Commit: commit, Digest: [16]byte{n}, EventID: string('0' + rune(n)), Topic: "orders"}
	}
	keep := func(list ...checkpoint.Quarantined) {
		t.Helper()
		in, err := s.InQuarantine(t.Context(), 1)
		must.OK(t, err)
		for _, o := range in.Open {
			for i := range list {
				if list[i].Digest == o.Digest {
					list[i].There = o.ID
				}
			}
		}
		must.OK(t, s.Keep(t.Context(), list))
	}
	keep(event(1, 100), event(3, 300))
	keep(event(1, 0), event(2, 0), event(3, 0))
	keep(event(2, 200), event(4, 400))
	list, _, err := s.Release(t.Context(), []checkpoint.Group{{Topic: "orders", All: true}}, 10)
	must.OK(t, err)
	for _, q := range list {
		if was := map[string]int64{"1": 1, "3": 2}[q.EventID]; was != 0 && q.Number != was {
			t.Errorf("event %s was number %d, and is %d", q.EventID, was, q.Number)
		}
	}
	var got []string
	for _, q := range list {
		got = append(got, q.EventID+" at "+q.Commit.String())
	}
	if diff := cmp.Diff([]string{"1 at 0/64", "2 at 0/C8", "3 at 0/12C", "4 at 0/190"}, got); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}

// TestReleaseOfASuccessor: an instance that was stopped for a while finds out late that it
// has a successor. What it has to say of its release must not end that of the other.
func TestReleaseOfASuccessor(t *testing.T) {
	t.Parallel()
	dsn := withTables(t)
	first, second := newStore(t, dsn, "orders"), newStore(t, dsn, "orders")
	claim(t, first, "first")
	must.OK(t, first.Keep(t.Context(), []checkpoint.Quarantined{{State: checkpoint.StateRefused, Commit: 100, Digest: [16]byte{1}, EventID: "1", Topic: "orders"}}))
	group := checkpoint.Group{Topic: "orders"}
	if list, _, err := first.Release(t.Context(), []checkpoint.Group{group}, 10); err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	claim(t, second, "second")
	list, _, err := second.Release(t.Context(), []checkpoint.Group{group}, 10)
	if err != nil || len(list) != 1 {
		t.Fatal(list, err)
	}
	ids := []int64{list[0].ID}
	for name, late := range map[string]func() error{
		"unreleased": func() error { return first.Unreleased(t.Context(), ids, 0) },
		"orphans":    func() error { return first.Orphans(t.Context()) },
		"published":  func() error { return first.Published(t.Context(), ids, "published") },
	} {
		if err := late(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		in, err := second.InQuarantine(t.Context(), 1)
		must.OK(t, err)
		if len(in.Releasing) != 1 {
			t.Errorf("%s: the successor's release is gone", name)
		}
	}
}

// TestLargeRowOfASuccessor: an instance that was stopped for a while goes on, and removes large rows that are not
// needed any more. The one that its successor is storing stays.
func TestLargeRowOfASuccessor(t *testing.T) {
	t.Parallel()
	one := waits("a1", "refused")
	one.Commit, one.Ordinal = 0, 0
	q := newQuarantine(t, one)
	_, text := q.release(checkpoint.Group{Topic: "t", Key: []byte("a")}, 9)
	q.same("released", "a1", text)
	must.OK(q, q.Published(t.Context(), []int64{1}, "published"))
	successor := newStore(t, q.dsn, "orders")
	claim(t, successor, "second")
	must.OK(q, successor.KeepPart(t.Context(), checkpoint.Position{}, 0, []byte("row")))
	must.OK(q, q.Published(t.Context(), nil, "published"))
	row, err := successor.Parts(t.Context(), checkpoint.Position{})
	must.OK(q, err)
	q.same("the row", "row", string(row))
	row, err = successor.Parts(t.Context(), checkpoint.Position{Commit: 1})
	must.OK(q, err) // else the session would end as if PostgreSQL had failed
	q.same("a row that is not there", "", string(row))
}

// TestStartReadsNoPayloads: what was discarded stays for ever, with its payload. If the relay read all of it at its start,
// that would take too long one day.
func TestStartReadsNoPayloads(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("b2", "refused"))
	_, err := checkpoint.Discard(t.Context(), testkit.Connect(t, q.dsn), "orders", checkpoint.Selection{}, "test")
	must.OK(q, err)
	testkit.Exec(t, q.dsn, `alter function pg_catalog.sha256(bytea) rename to sha256_of`,
		`create function pg_catalog.sha256(bytea) returns bytea language plpgsql as $$ begin raise exception 'a payload is read'; end $$`)
	discarded := q.known().Discarded
	testkit.Exec(t, q.dsn, `drop function pg_catalog.sha256(bytea)`, `alter function pg_catalog.sha256_of(bytea) rename to sha256`)
	want := sha256.Sum256([]byte("v"))
	for _, id := range []string{"a1", "b2"} {
		sum, err := q.PayloadSum(t.Context(), discarded[checkpoint.EventName{ID: id}])
		must.OK(q, err)
		q.same("payload of "+id, want[:], sum)
	}
	sum, err := q.PayloadSum(t.Context(), 17)
	must.OK(q, err)
	q.same("payload of none", []byte(nil), sum)
}

// TestTimeOfTheCommit: an event came from the table, which does not tell when it was committed. The stream does, and the
// record still has no time of its own; or keeps the one that the application has chosen.
func TestTimeOfTheCommit(t *testing.T) {
	t.Parallel()
	read, chosen, committed := time.UnixMilli(1_700_000_000_000), time.UnixMilli(1_600_000_000_000), time.UnixMicro(1_690_000_000_123_456)
	var events [2][2]checkpoint.Quarantined // from the table, and from the stream
	for i, id := range []string{"a1", "b2"} {
		table, stream := waits(id, "refused"), waits(id, "refused")
		table.Commit, table.Ordinal, stream.There, stream.Committed = 0, 0, int64(i+1), committed
		if table.Time, table.Committed, stream.Time = read, read, committed; id == "b2" {
			table.Time, table.Committed, stream.Time = chosen, time.Time{}, chosen
		}
		events[0][i], events[1][i] = table, stream
	}
	q := newQuarantine(t, events[0][:]...)
	must.OK(q, q.Keep(t.Context(), events[1][:]))
	list, _ := q.releaseAll(9, checkpoint.Group{Topic: "t", Key: []byte("a")}, checkpoint.Group{Topic: "t", Key: []byte("b")})
	if len(list) != 2 {
		t.Fatalf("%d events", len(list))
	}
	for i, want := range []time.Time{committed, chosen} {
		if got := &list[i]; !got.Time.Equal(want) || !got.Committed.Equal(committed) || got.Commit == 0 {
			t.Errorf("%s is of %s, committed %s at %s", got.EventID, got.Time, got.Committed, got.Commit)
		}
	}
}

// TestMessagesInQuarantine: logical messages have a part of the quarantine. So the summary counts them, and no others.
func TestMessagesInQuarantine(t *testing.T) {
	t.Parallel()
	row, event := waits("c3", "refused"), waits("d4", "refused")
	row.Row, event.Table = true, "public.outbox_events"
	q := newQuarantine(t, waits("a1", "topic"), waits("b2", "behind"), row, event)
	var at []checkpoint.Unpublished // a successor is told which ones are messages: later ones may not wait for these
	for _, o := range q.known().Open {
		at = append(at, checkpoint.Unpublished{NoTable: o.NoTable, At: o.At})
	}
	position := func(commit pglogrepl.LSN) checkpoint.Position { return checkpoint.Position{Commit: commit, Ordinal: 1} }
	q.same("positions", []checkpoint.Unpublished{{NoTable: true, At: position(16)}, {NoTable: true, At: position(32)}, {At: position(48)}, {At: position(64)}}, at)
	for _, want := range []int64{3, 2} { // a row without a table is an oversized message
		summary, err := q.Store.Quarantine(t.Context())
		must.OK(q, err)
		q.same("messages", []int64{want, want}, []int64{summary.Messages, summary.MessageBytes})
		_, err = checkpoint.Discard(t.Context(), testkit.Connect(t, q.dsn), "orders", checkpoint.Selection{Numbers: []int64{1}}, "test")
		must.OK(q, err)
	}
}

// TestReleasingBetweenTwoSteps: a command with --offline stops its relay when this count is zero.
func TestReleasingBetweenTwoSteps(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, checkpoint.Quarantined{State: checkpoint.StateTopic, Commit: 1, Topic: "t"}, checkpoint.Quarantined{State: checkpoint.StateTopic, Commit: 2, Topic: "t"})
	list, _ := q.release(topicT, 1)
	tx, err := testkit.Connect(t, q.dsn).Begin(t.Context()) // its time stands still
	must.OK(t, err)
	must.OK(t, q.Published(t.Context(), idsOf(list), "published"))
	left, err := checkpoint.Releasing(t.Context(), tx, "orders")
	must.OK(t, err)
	q.same("about to be published", int64(1), left)
}
