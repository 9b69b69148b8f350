package checkpoint_test

import (
	"crypto/sha256"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// quarantine is a store with events, and an operator beside it.
type quarantine struct {
	*testing.T
	dsn string
	*checkpoint.Store
}

func newQuarantine(t *testing.T, list ...checkpoint.Quarantined) *quarantine {
	t.Helper()
	dsn := withTables(t)
	q := &quarantine{t, dsn, newStore(t, dsn, "orders")}
	claim(t, q.Store, "first")
	must.OK(q, q.Keep(t.Context(), list))
	return q
}

func (q *quarantine) same(what string, want, got any) {
	q.Helper()
	if diff := cmp.Diff(want, got); diff != "" {
		q.Errorf("%s (-want +got):\n%s", what, diff)
	}
}

// release gives what is released, as text.
func (q *quarantine) release(g checkpoint.Group, limit int) (list []checkpoint.Quarantined, text string) {
	q.Helper()
	return q.releaseAll(limit, g)
}

func (q *quarantine) releaseAll(limit int, groups ...checkpoint.Group) (list []checkpoint.Quarantined, text string) {
	q.Helper()
	list, all, err := q.Release(q.Context(), groups, limit)
	if errors.Is(err, checkpoint.ErrHeld) {
		return nil, "held"
	}
	must.OK(q, err)
	text = said(list)
	if !all {
		text += " and more"
	}
	return list, text
}

func said(list []checkpoint.Quarantined) string {
	var names []string
	for i := range list {
		names = append(names, list[i].EventID)
	}
	return strings.Join(names, " ")
}

func (q *quarantine) known() *checkpoint.InQuarantine {
	q.Helper()
	in, err := q.InQuarantine(q.Context(), 0)
	must.OK(q, err)
	return in
}

// states of all events, in their order.
func (q *quarantine) states() (list []string) {
	q.Helper()
	rows, err := testkit.Connect(q, q.dsn).Query(q.Context(), `select event_id || ' ' || state || case when retry_at <= now() then ' now' else '' end from walpost.quarantine order by id`)
	must.OK(q, err)
	for rows.Next() {
		var one string
		must.OK(q, rows.Scan(&one))
		list = append(list, one)
	}
	must.OK(q, rows.Err())
	return list
}

// waits is an event of topic t. Its id is its key and a number.
func waits(id string, state checkpoint.State) checkpoint.Quarantined {
	at := pglogrepl.LSN(id[1]-'0') * 16
	return checkpoint.Quarantined{
		State: state, Commit: at, Ordinal: 1, Digest: [16]byte{id[0], id[1]}, EventID: id, Topic: "t", Key: []byte(id[:1]), Value: []byte("v"), Time: time.Unix(0, 0),
	}
}

var topicT = checkpoint.Group{Topic: "t", All: true}

// TestLargeEventIsReleasedAlone: also one that is large by the number of its headers. Its value is as it was kept.
func TestLargeEventIsReleasedAlone(t *testing.T) {
	t.Parallel()
	large, headers := waits("a2", checkpoint.StateTopic), waits("a4", checkpoint.StateTopic)
	large.Value, headers.Headers = []byte(strings.Repeat("1234567", 700_000)), make([]checkpoint.Header, 40_000)
	q := newQuarantine(t, waits("a1", checkpoint.StateTopic), large, waits("a3", checkpoint.StateTopic), headers)
	for _, want := range []string{"a1 and more", "a2 and more", "a3 and more", "a4"} {
		list, text := q.release(topicT, 9)
		if text != want {
			t.Fatalf("released %q, want %q", text, want)
		}
		if list[0].EventID == "a2" && string(list[0].Value) != string(large.Value) {
			t.Error("the large value is not as it was kept")
		}
		must.OK(t, q.Published(t.Context(), []int64{list[0].ID}, "published"))
	}
}

// TestRelease: an operator changes nothing that is on its way, and a successor knows all of it,
// also when some of it was refused once more.
func TestRelease(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "topic"), waits("b2", "topic"), waits("a3", "topic"), waits("b4", "topic"), waits("a5", "topic"), waits("b6", "topic"))
	must.OK(q, q.Save(t.Context(), at(1, 0, 1), false))
	db := testkit.Connect(t, q.dsn)
	list, text := q.release(topicT, 4)
	q.same("released", "a1 b2 a3 b4 and more", text)
	q.same("known to a successor", "a1 b2 a3 b4", said(q.known().Releasing))
	ids, err := checkpoint.Discard(t.Context(), db, "orders", checkpoint.Selection{}, "test")
	must.OK(q, err)
	q.same("discarded", []int64{5, 6}, ids)

	again := list[1]
	again.State, again.Reason = checkpoint.StateRefused, "MESSAGE_TOO_LARGE"
	must.OK(q, q.Keep(t.Context(), []checkpoint.Quarantined{again}))
	q.same("known to a successor", "a1 a3 b4", said(q.known().Releasing))
	must.OK(q, q.Published(t.Context(), []int64{1, 2, 3}, "published"))
	must.OK(q, q.Unreleased(t.Context(), []int64{4}, -1))
	q.same("known when it is over", "", said(q.known().Releasing))
	c, err := q.Load(t.Context())
	must.OK(q, err)
	q.same("the checkpoint was written here", true, c.Original) // the database did not come from a dump
	q.same("left", []string{"a1 published", "b2 refused", "a3 published", "b4 topic", "a5 discarded", "b6 discarded"}, q.states())

	// b4 comes after b2 now, and b2 cannot be had while an operator changes it.
	_, text = q.release(topicT, 4)
	q.same("released", "", text)
	operator, err := db.Begin(t.Context())
	must.OK(q, err)
	ids, err = checkpoint.Retry(t.Context(), operator, "orders", checkpoint.Selection{})
	must.OK(q, err)
	q.same("tried again", []int64{2}, ids)
	_, text = q.release(checkpoint.Group{Topic: "t", Key: []byte("b")}, 4)
	q.same("released", "held", text)
	must.OK(q, operator.Commit(t.Context()))
	due, err := q.Due(t.Context())
	must.OK(q, err)
	q.same("due", []checkpoint.Group{{Topic: "t", Key: []byte("b")}}, due)
	_, text = q.release(due[0], 4)
	q.same("released", "b2 b4", text)
}

// TestReleaseBehindATopic: an event that is refused waits for an older one of its key that
// waits for the topic.
func TestReleaseBehindATopic(t *testing.T) {
	t.Parallel()
	refused := waits("a2", "refused")
	refused.RetryAt = time.Unix(0, 0)
	q := newQuarantine(t, waits("a1", "topic"), refused, waits("a3", "behind"))
	key := checkpoint.Group{Topic: "t", Key: []byte("a")}
	_, text := q.release(key, 9)
	q.same("released", "held", text)
	q.same("it is not tried at once again", []string{"a1 topic", "a2 refused", "a3 behind"}, q.states())
	_, text = q.release(topicT, 9)
	q.same("released", "a1", text)
	must.OK(q, q.Published(t.Context(), []int64{1}, "published"))
	_, text = q.release(key, 9)
	q.same("released", "a2 a3", text)
}

// TestHeldKeys: a topic was missing, and an operator has replaced an event that waited for it. What waited behind that
// event does not come before it, and the key stays held when nothing waits for the topic any more.
func TestHeldKeys(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "topic"), waits("a2", "topic"), waits("a3", "topic"), waits("b4", "topic"))
	with := checkpoint.Replacement{Quarantined: waits("a2", "topic"), SameValue: true}
	with.ID = 2
	_, err := checkpoint.Replace(t.Context(), testkit.Connect(t, q.dsn), "orders", []checkpoint.Replacement{with}, "test")
	must.OK(q, err)
	_, text := q.release(topicT, 9)
	q.same("released", "a1 b4", text)
	must.OK(q, q.Published(t.Context(), []int64{1, 4}, "published"))
	_, text = q.release(topicT, 9)
	q.same("released", "", text)
	keys, err := q.HeldKeys(t.Context(), "t")
	must.OK(q, err)
	q.same("held", []checkpoint.Group{{Topic: "t", Key: []byte("a")}}, keys)
	_, text = q.release(keys[0], 9)
	q.same("released", "a2 a3", text)
}

// TestReplacedJustBeforeARelease: an operator replaces an event when the relay is about to mark it as one that it publishes. What
// comes after that event waits for it all the same.
func TestReplacedJustBeforeARelease(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "topic"), waits("a2", "topic"), waits("a3", "topic"), waits("b4", "topic"))
	_, err := testkit.Connect(t, q.dsn).Exec(t.Context(), `
create function replace() returns trigger language plpgsql as $$ begin
  update walpost.quarantine set state = 'refused' where event_id = 'a2' and state = 'topic';
  return null;
end $$;
create trigger replace before update on walpost.checkpoint for each statement execute function replace()`)
	must.OK(t, err)
	_, text := q.release(topicT, 9)
	q.same("released", "a1 b4", text)
}

// TestReleaseKeys: several keys are released together, oldest events first. One of them that has to
// wait for its topic does not hold the others.
func TestReleaseKeys(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("c2", "topic"), waits("b3", "refused"), waits("a4", "behind"), waits("c5", "refused"), waits("d6", "refused"), waits("b7", "behind"))
	key := func(name string) checkpoint.Group { return checkpoint.Group{Topic: "t", Key: []byte(name)} }
	list, text := q.releaseAll(3, key("b"), key("a"), key("c"))
	q.same("released", "a1 b3 a4 and more", text)
	must.OK(q, q.Published(t.Context(), []int64{list[0].ID, list[1].ID, list[2].ID}, "published"))
	list, text = q.releaseAll(3, key("b"), key("a"), key("c"))
	q.same("released", "b7", text)
	must.OK(q, q.Published(t.Context(), []int64{list[0].ID}, "published"))
	_, text = q.releaseAll(3, key("b"), key("a"), key("c"))
	q.same("released", "held", text)
	_, text = q.releaseAll(3, key("b"), key("a"))
	q.same("released", "", text)
}

// TestLongKeysInQuarantine: an instance has to know all keys that have events there, and their ids may be long.
func TestLongKeysInQuarantine(t *testing.T) {
	t.Parallel()
	long := []byte(strings.Repeat("x", 1024))
	event := waits("a1", checkpoint.StateRefused)
	event.Key = long
	q := newQuarantine(t, event, waits("b2", checkpoint.StateRefused), waits("c3", checkpoint.StateTopic))
	in, sum := q.known(), sha256.Sum256(long)
	slices.SortFunc(in.Groups, func(a, b checkpoint.Group) int { return len(a.Key) - len(b.Key) })
	q.same("groups", []checkpoint.Group{topicT, {Topic: "t", Key: []byte("b")}, {Topic: "t", Key: sum[:]}}, in.Groups)
	if in.Open[0].Key != checkpoint.NameOf("t", long) || in.Open[1].Key != checkpoint.NameOf("t", []byte("b")) {
		t.Errorf("names of keys: %v", in.Open)
	}
}

// TestReleaseWithoutHead: what was held behind an event goes on when that is given up, or was
// published by a relay that ended then.
func TestReleaseWithoutHead(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("a2", "behind"), waits("a3", "behind"), waits("b4", "refused"), waits("b5", "behind"))
	_, err := checkpoint.Discard(t.Context(), testkit.Connect(t, q.dsn), "orders", checkpoint.Selection{Numbers: []int64{1}}, "test")
	must.OK(q, err)
	q.same("after a discard", []string{"a1 discarded", "a2 behind now", "a3 behind", "b4 refused", "b5 behind"}, q.states())
	_, text := q.release(checkpoint.Group{Topic: "t", Key: []byte("b")}, 1)
	q.same("released", "b4 and more", text)
	must.OK(q, q.Published(t.Context(), []int64{4}, "published"))
	must.OK(q, q.Orphans(t.Context()))
	q.same("after its end", []string{"a1 discarded", "a2 behind now", "a3 behind", "b4 published", "b5 behind now"}, q.states())
}

// TestListsHaveNoValues: fifty events can have more megabytes than there is memory. A list tells their length.
func TestListsHaveNoValues(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("a2", "behind"))
	db := testkit.Connect(t, q.dsn)
	list, err := checkpoint.ListQuarantined(t.Context(), db, "orders", checkpoint.Selection{}, 10)
	must.OK(q, err)
	open, err := checkpoint.OpenQuarantined(t.Context(), db, "orders", 10)
	must.OK(q, err)
	first, err := checkpoint.BlockingEvent(t.Context(), db, "orders", open[1].Topic, open[1].Key, open[1].ID)
	must.OK(q, err)
	whole, err := checkpoint.ReadQuarantined(t.Context(), db, "orders", 1)
	must.OK(q, err)
	for _, e := range []checkpoint.Quarantined{list[0], open[0], *first} {
		if e.EventID != "a1" || e.Value != nil || e.Bytes != len(whole.Value) || e.Bytes == 0 {
			t.Errorf("%s has %d of %d bytes, want none of %d", e.EventID, len(e.Value), e.Bytes, len(whole.Value))
		}
	}
}

// TestReplace: what is not replaced stays, and the value is not written again.
func TestReplace(t *testing.T) {
	t.Parallel()
	one := waits("a1", "refused")
	one.Headers = []checkpoint.Header{{Name: "id", Value: []byte("a1")}, {Name: "raw", Value: []byte{0xff}}}
	q := newQuarantine(t, one, waits("a2", "behind"))
	db := testkit.Connect(t, q.dsn)
	found, err := checkpoint.ListQuarantined(t.Context(), db, "orders", checkpoint.Selection{}, 10)
	must.OK(q, err)
	with := checkpoint.Replacement{Quarantined: found[0], SameValue: true}
	with.Topic, with.Value = "other", nil
	ids, err := checkpoint.Replace(t.Context(), db, "orders", []checkpoint.Replacement{with}, "test")
	must.OK(q, err)
	q.same("replaced", []int64{1}, ids)
	q.same("what was behind it goes on", []string{"a1 refused now", "a2 behind now"}, q.states())
	got, err := checkpoint.ReadQuarantined(t.Context(), db, "orders", 1)
	must.OK(q, err)
	const digest = "4c94485e0c21ae6c41ce1dfe7b6bfaceea5ab68e40a2476f50208e526f506080" // of "v"
	want := append(one.Headers, checkpoint.Header{Name: "walpost-replaced", Value: []byte(digest)})
	q.same("headers", want, got.Headers)
	if got.Topic != "other" || string(got.Key) != "a" || string(got.Value) != "v" {
		t.Errorf("%+v", got)
	}
}

// TestKeepAgain: the stream brings an older event once more. It goes before the newer ones of
// its key, and these keep their numbers. Other keys stay as they are.
func TestKeepAgain(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "topic"), waits("b2", "topic"), waits("a4", "topic"), waits("b5", "topic"), waits("a6", "topic"))
	again := waits("a3", "topic")
	again.Again = true
	must.OK(q, q.Keep(t.Context(), []checkpoint.Quarantined{again}))
	list, text := q.release(topicT, 9)
	q.same("released", "a1 b2 b5 a3 a4 a6", text)
	var numbers []int64
	for i := range list {
		numbers = append(numbers, list[i].Number)
	}
	q.same("numbers", []int64{1, 2, 4, list[3].ID, 3, 5}, numbers)
}

// TestOutcomeOfAMovedEvent: an event that is tried again gets another place meanwhile, because an older one
// of its key was missing. It is not published by that.
func TestOutcomeOfAMovedEvent(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a4", "refused"), waits("b5", "refused"))
	db := testkit.Connect(t, q.dsn)
	numbers, err := checkpoint.Retry(t.Context(), db, "orders", checkpoint.Selection{Numbers: []int64{1}})
	must.OK(q, err)
	older := waits("a3", "refused")
	older.Again = true
	must.OK(q, q.Keep(t.Context(), []checkpoint.Quarantined{older}))
	q.same("events", []string{"b5 refused", "a3 refused", "a4 refused now"}, q.states())
	o, err := checkpoint.OutcomeOf(t.Context(), db, "orders", numbers)
	must.OK(q, err)
	q.same("outcome", checkpoint.Outcome{Waiting: 1}, o)
}

// TestOutcomeBesideAHeldEvent: the event that is only held has no detail. That must not hide why the other one is refused.
func TestOutcomeBesideAHeldEvent(t *testing.T) {
	t.Parallel()
	refused, held := waits("a1", "refused"), waits("a2", "behind")
	refused.Refusal, held.Refusal = failureWith("too large"), nil
	q := newQuarantine(t, refused, held)
	o, err := checkpoint.OutcomeOf(t.Context(), testkit.Connect(t, q.dsn), "orders", []int64{1, 2})
	must.OK(q, err)
	q.same("outcome", checkpoint.Outcome{Refused: 2, Behind: 1, Latest: failureWith("too large")}, o)
}

// TestDueInTurn: what an operator asks for comes first, and then what waits for longest. An event that
// cannot be sent is tried less and less often.
func TestDueInTurn(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("b2", "refused"), waits("c3", "refused"), waits("d4", "refused"))
	db := testkit.Connect(t, q.dsn)
	testkit.Exec(t, q.dsn, `update walpost.quarantine set retry_at = now() - id * interval '1 minute' where event_id <> 'b2'`)
	_, err := checkpoint.Retry(t.Context(), db, "orders", checkpoint.Selection{Numbers: []int64{2}})
	must.OK(q, err)
	due, err := q.Due(t.Context())
	must.OK(q, err)
	var keys string
	for _, g := range due {
		keys += string(g.Key)
	}
	q.same("in turn", "bdca", keys)

	for name, fail := range map[string]func(ids []int64) error{
		"a": func(ids []int64) error { return q.NotTried(t.Context(), ids, 0, failureWith("no topic")) },
		"b": func(ids []int64) error { return q.Unreleased(t.Context(), ids, 5*time.Second) },
	} {
		var waited []time.Duration
		for range 9 {
			list, _ := q.release(checkpoint.Group{Topic: "t", Key: []byte(name)}, 1)
			must.OK(q, fail(idsOf(list)))
			var seconds float64
			must.OK(q, db.QueryRow(t.Context(), `select round(extract(epoch from retry_at - now()))::float8 from walpost.quarantine where id = $1`, list[0].ID).Scan(&seconds))
			waited = append(waited, time.Duration(seconds)*time.Second)
		}
		if first, last := waited[0], waited[8]; first > 5*time.Second || last < 30*time.Second || last > time.Minute {
			t.Errorf("%s is tried again after %v", name, waited)
		}
	}
}

func idsOf(list []checkpoint.Quarantined) (ids []int64) {
	for i := range list {
		ids = append(ids, list[i].ID)
	}
	return ids
}

// TestKeepOnceMore: an event comes from the table, is refused, and published. When Kafka has lost it, it
// comes from there again, and is refused again.
func TestKeepOnceMore(t *testing.T) {
	t.Parallel()
	one := waits("a1", "refused")
	one.Commit, one.Ordinal = 0, 0
	q := newQuarantine(t, one)
	_, text := q.release(checkpoint.Group{Topic: "t", Key: []byte("a")}, 9)
	q.same("released", "a1", text)
	must.OK(q, q.Published(t.Context(), []int64{1}, "published"))
	must.OK(q, q.Keep(t.Context(), []checkpoint.Quarantined{one}))
	q.same("refused once more", []string{"a1 refused"}, q.states())
	c, err := q.Load(t.Context())
	must.OK(q, err)
	if c.WentBack {
		t.Error("the store takes it for a restored database")
	}
}

// TestReleaseLeavesNothing: what had only waited for its topic is gone when it is published and
// cannot come again. The newest one tells that the database was not restored.
func TestReleaseLeavesNothing(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "topic"), waits("b2", "topic"), waits("a3", "topic"), waits("b4", "topic"))
	must.OK(q, q.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", LSN: 0x28}, false))
	_, text := q.release(topicT, 9)
	q.same("released", "a1 b2 a3 b4", text)
	must.OK(q, q.Published(t.Context(), []int64{1, 2, 3, 4}, "published"))
	q.same("left", []string{"a3 published", "b4 published"}, q.states())
	c, err := q.Load(t.Context())
	must.OK(q, err)
	if c.WentBack {
		t.Error("the store takes it for a restored database")
	}
}

// TestForget: published events go after a week, when no stream can bring them again.
func TestForget(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("a2", "refused"), waits("a5", "refused"), waits("b6", "refused"))
	_, text := q.release(checkpoint.Group{Topic: "t", Key: []byte("a")}, 9)
	q.same("released", "a1 a2 a5", text)
	must.OK(q, q.Published(t.Context(), []int64{1, 2, 3}, "published"))
	must.OK(q, q.Save(t.Context(), checkpoint.Checkpoint{SystemID: "7000", LSN: 0x30}, false))
	must.OK(q, q.Forget(t.Context()))
	q.same("at once", 4, len(q.states()))
	testkit.Exec(t, q.dsn, `update walpost.quarantine set resolved_at = now() - interval '8 days' where event_id <> 'a1'`)
	must.OK(q, q.Forget(t.Context()))
	q.same("a week later", []string{"a1 published", "a5 published", "b6 refused"}, q.states())
	c, err := q.Load(t.Context())
	must.OK(q, err)
	if c.WentBack {
		t.Error("the store takes it for a restored database")
	}
}

// TestTooNew: a broker whose clock is slow refuses what was committed a moment ago as too new.
func TestTooNew(t *testing.T) {
	t.Parallel()
	testkit.NeedServers(t) // it may wait, and "a moment ago" must come after that
	for name, c := range map[string]struct {
		age  time.Duration
		want bool
	}{"a moment ago": {time.Second, true}, "next year": {-365 * 24 * time.Hour, true}, "last year": {365 * 24 * time.Hour, false}} {
		e := waits("a1", "refused")
		e.Reason, e.Time = "INVALID_TIMESTAMP", time.Now().Add(-c.age)
		q := newQuarantine(t, e)
		got, err := q.Quarantine(t.Context())
		must.OK(q, err)
		if len(got.Reasons) != 1 || got.Reasons[0].Future != c.want {
			t.Errorf("%s: %+v, want too new: %t", name, got.Reasons, c.want)
		}
	}
}

// TestPositionsOfAnotherCluster: what came with a dump has positions of another WAL. They name
// other events here.
func TestPositionsOfAnotherCluster(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"claim", "init"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			old := waits("a1", "refused")
			old.Commit, old.Ordinal = 0xF00_0000_0000, 1
			q := newQuarantine(t, old)
			must.OK(q, q.KeepPart(t.Context(), checkpoint.Position{Commit: old.Commit, Ordinal: old.Ordinal}, 0, []byte("row")))
			db := testkit.Connect(t, q.dsn)
			testkit.Exec(t, q.dsn, `insert into walpost.gap (slot, from_lsn, to_lsn, reason, description, closed_at) values ('orders', 'F00/0', 'F00/9', 'publication_changed', '', now())`)
			q.same("positions in the same cluster", 1, len(q.known().Known))

			if how == "init" {
				must.OK(q, checkpoint.NewSlot(t.Context(), db, "orders", "8000", 0x900))
			} else {
				_, err := q.Claim(t.Context(), checkpoint.Checkpoint{SystemID: "8000", Timeline: 1, KafkaCluster: "k"}, "next")
				must.OK(q, err)
			}
			in := q.known()
			q.same("positions in another one", 0, len(in.Known))
			q.same("events that wait", 1, len(in.Open))
			list, err := checkpoint.OpenQuarantined(t.Context(), db, "orders", 9)
			must.OK(q, err)
			row, err := q.Parts(t.Context(), checkpoint.Position{Commit: list[0].Commit, Ordinal: list[0].Ordinal})
			must.OK(q, err)
			q.same("its row", "row", string(row))
			left, err := q.Unpublished(t.Context(), 0xF00_0000_0000)
			must.OK(q, err)
			q.same("gaps at a position of the other one", 0, len(left))
		})
	}
}

// TestDiscardedWhileTheTableIsRead: the rows of the table come once more, and an operator has discarded one of these events
// since the relay looked.
func TestDiscardedWhileTheTableIsRead(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("a2", "behind"))
	_, err := checkpoint.Discard(t.Context(), testkit.Connect(t, q.dsn), "orders", checkpoint.Selection{Numbers: []int64{1}}, "test")
	must.OK(q, err)
	table := []checkpoint.Quarantined{waits("a1", "behind"), waits("a2", "behind")}
	for i := range table {
		table[i].Commit, table[i].Ordinal, table[i].There = 0, 0, int64(i+1)
	}
	must.OK(q, q.Keep(t.Context(), table))
	q.same("events", []string{"a1 discarded", "a2 behind now"}, q.states())
}

// TestReleaseLostByAFailover: the new primary has the events, and does not know that they are being published. What was
// refused once more is not among them.
func TestReleaseLostByAFailover(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, waits("a1", "refused"), waits("b2", "refused"))
	list, text := q.releaseAll(9, checkpoint.Group{Topic: "t", Key: []byte("a")}, checkpoint.Group{Topic: "t", Key: []byte("b")})
	q.same("released", "a1 b2", text)
	must.OK(q, q.Keep(t.Context(), list[1:]))
	testkit.Exec(t, q.dsn, `update walpost.checkpoint set releasing = '{}'`)
	if err := q.Published(t.Context(), []int64{1, 2}, "published"); !errors.Is(err, checkpoint.ErrWentBack) {
		t.Errorf("Published() = %v", err)
	}
	q.same("events", []string{"a1 refused", "b2 refused"}, q.states())
	must.OK(q, q.Published(t.Context(), []int64{2}, "published"))
}

// TestRemadeInQuarantine: an event may be published as another record than it was refused as. So after a failover, the digest
// does not tell whether Kafka has it.
func TestRemadeInQuarantine(t *testing.T) {
	t.Parallel()
	row, mended, unnamed := waits("b2", "refused"), waits("c3", "refused"), waits("d4", "refused")
	row.Row, mended.Row, unnamed.Row, unnamed.EventID = true, true, true, ""
	q := newQuarantine(t, waits("a1", "refused"), row, mended, unnamed, waits("e5", "refused"))
	list, _ := q.release(checkpoint.Group{Topic: "t", Key: []byte("c")}, 1)
	list[0].Row, list[0].Value = false, []byte("made of it")
	must.OK(q, q.Keep(t.Context(), list))
	_, err := checkpoint.Replace(t.Context(), testkit.Connect(t, q.dsn), "orders", []checkpoint.Replacement{{Quarantined: func() checkpoint.Quarantined {
		e := waits("e5", "refused")
		e.ID, e.Value = 5, []byte("replaced")
		return e
	}()}}, "test")
	must.OK(q, err)
	var got []string
	for _, o := range q.known().Open {
		was, err := q.Waiting(t.Context(), o.ID)
		must.OK(q, err)
		if o.Remade {
			got = append(got, was.EventID+" "+string(was.Value))
		}
	}
	q.same("remade", []string{"b2 v", "c3 made of it", " v", "e5 replaced"}, got)
}

// An event that has lost its position gets its id as its ordinal, and ids have 64 bits.
func TestOrdinalBeyond32Bits(t *testing.T) {
	t.Parallel()
	q := newQuarantine(t, checkpoint.Quarantined{State: checkpoint.StateRefused, Topic: "t", EventID: "e"})
	testkit.Exec(t, q.dsn, "update walpost.quarantine set ordinal = 4294967300")
	q.same("open at the start", 1, len(q.known().Open))
	list, err := checkpoint.OpenQuarantined(t.Context(), testkit.Connect(t, q.dsn), "orders", 10)
	must.OK(t, err)
	q.same("listed", 1, len(list))
}

// A failed release postpones the blocked events too. When their blocker turns out to be in Kafka, nothing else would wake them.
func TestUnblockedEventIsDueAtOnce(t *testing.T) {
	t.Parallel()
	later := time.Now().Add(time.Hour)
	q := newQuarantine(t,
		checkpoint.Quarantined{State: checkpoint.StateRefused, Topic: "t", Key: []byte("k"), EventID: "1", Commit: 1, RetryAt: later},
		checkpoint.Quarantined{State: checkpoint.StateBehind, Topic: "t", Key: []byte("k"), EventID: "2", Commit: 2, RetryAt: later})
	must.OK(t, q.Found(t.Context(), []int64{q.known().Open[0].ID}))
	must.OK(t, q.Orphans(t.Context()))
	due, err := q.Due(t.Context())
	must.OK(t, err)
	q.same("due", []checkpoint.Group{{Topic: "t", Key: []byte("k")}}, due)
}
