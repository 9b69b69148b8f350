package relay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/continuity"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/pg"
	deadletter "github.com/walpost/walpost/internal/quarantine"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// tenRefused is a quarantine with ten events.
type tenRefused struct{ QuarantineStore }

func (tenRefused) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{}, nil
}
func (tenRefused) Reorder(context.Context) error { return nil }
func (tenRefused) Orphans(context.Context) error { return nil }
func (tenRefused) Quarantine(context.Context) (*checkpoint.QuarantineSummary, error) {
	return &checkpoint.QuarantineSummary{Events: 10}, nil
}

func (tenRefused) NoteOvertaken(context.Context, []checkpoint.Overtaken) (int64, error) {
	return 0, nil
}
func (tenRefused) Due(context.Context) ([]checkpoint.Group, error) { return nil, nil }
func (tenRefused) Forget(context.Context) error                    { return nil }

type nothingDelivered struct{ quarantiningSink }

func (nothingDelivered) Delivered(r []*sink.Record) []bool { return make([]bool, len(r)) }
func (nothingDelivered) SetAside()                         {}
func (nothingDelivered) Blocking(bool)                     {}
func (nothingDelivered) TakeReplaced() []sink.Replaced     { return nil }

// TestQuarantineIsShownBetweenSessions: an alarm must not end and come again because rows of the
// table are published, or a session begins.
func TestQuarantineIsShownBetweenSessions(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.opt.Quarantine.Store = tenRefused{}
	for session := range 2 {
		q := b.relay.nextTerm(nil).quarantine
		in, err := q.prepare(t.Context(), 0, 0, &sink.Quarantine{})
		must.OK(t, err)
		if s := q.snapshot(); session > 0 && (s == nil || s.Events != 10) {
			t.Errorf("while session %d begins: %+v", session, s)
		}
		must.OK(t, q.begin(t.Context(), in))
		if s := q.snapshot(); s == nil || s.Events != 10 {
			t.Errorf("when session %d has begun: %+v", session, s)
		}
	}
}

// TestI2QuarantineOffWithEvents: no relay would publish them, and later events of their aggregates would pass them.
func TestI2QuarantineOffWithEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for holds, store := range map[bool]QuarantineStore{true: tenRefused{}, false: &counted{}} {
			b := withLeft(t, &left{})
			b.relay.opt.Quarantine = QuarantineOptions{Store: store, Off: true}
			b.start()
			b.commit(row{"1", "a", "x"})
			b.await("one or the other", func() bool { return b.relay.Snapshot().Reason == "quarantine" || len(b.kafka.values()) > 0 })
			if published := len(b.kafka.values()); published > 0 == holds {
				t.Errorf("%d events are published, want none: %t", published, holds)
			}
		}
	})
}

// afterARestore is a quarantine that does not know which of its events were published.
type afterARestore struct {
	tenRefused
	found []int64
}

func (a *afterARestore) Found(_ context.Context, ids []int64) error {
	a.found = ids
	return nil
}

// has is a sink that finds events in Kafka by the first byte of their digests.
type has struct {
	nothingDelivered
	digests []byte
	behind  func(*sink.Record) bool
}

func (h *has) SendBehind(is func(*sink.Record) bool) { h.behind = is }

func (h *has) DeliveredDigest(digest [16]byte) bool { return slices.Contains(h.digests, digest[0]) }
func (*has) HoldBack(sink.Group) bool               { return true }
func (*has) Free(sink.Group, ...sink.Group) bool    { return true }

// TestI2FoundBehindAMissingEvent: the database was restored, and a compacted topic has only the newest event of a key.
// The older one will be published again, whatever had kept it in quarantine. So the newer one must follow it.
func TestI2FoundBehindAMissingEvent(t *testing.T) {
	t.Parallel()
	a, b, none := checkpoint.NameOf("t", []byte("a")), checkpoint.NameOf("t", []byte("b")), checkpoint.NameOf("", nil)
	in := &checkpoint.InQuarantine{Open: []checkpoint.Unpublished{
		{ID: 1, Digest: [16]byte{1}, Key: a, At: checkpoint.Position{Commit: 10, Ordinal: 2}}, {ID: 2, Digest: [16]byte{2}, Key: b}, {ID: 3, Digest: [16]byte{3}, Key: a},
		{ID: 4, Digest: [16]byte{4}, Key: none}, {ID: 5, Digest: [16]byte{5}, Key: none}, // without a topic there is no order
		{ID: 6, Digest: [16]byte{6}, Key: checkpoint.NameOf("t", []byte("m")), NoTable: true, At: checkpoint.Position{Commit: 10}},
	}}
	var store afterARestore
	q := withLeft(t, &left{}).relay.current().quarantine
	kafka := &has{digests: []byte{2, 3, 5}}
	q.opt.Quarantine.Store, q.sink = &store, kafka
	for _, restored := range []pglogrepl.LSN{0, 1} {
		q.compare.to = restored
		must.OK(t, q.begin(t.Context(), in))
		if follows := kafka.behind != nil; follows != (restored > 0) {
			t.Fatalf("restored %t: newer events of the stream follow: %t", restored > 0, follows)
		}
	}
	if !slices.Equal(store.found, []int64{2, 5}) {
		t.Errorf("events %v count as published, want 2 and 5", store.found)
	}
	check := func(key string, at sink.Tag, want bool) {
		t.Helper()
		if got := kafka.behind(&sink.Record{Topic: "t", Key: []byte(key), Tag: at}); got != want {
			t.Errorf("an event of %s at %d/%d follows one in quarantine: %t", key, at.Commit, at.Ordinal, got)
		}
	}
	check("a", sink.Tag{Commit: 9, Ordinal: 7}, false)
	check("a", sink.Tag{Commit: 10, Ordinal: 1}, false)
	check("a", sink.Tag{Commit: 10, Ordinal: 3}, true)
	check("a", sink.Tag{Commit: 11}, true)
	check("b", sink.Tag{Commit: 11}, false)
	check("m", sink.Tag{Commit: 11}, false) // a message that the configuration does not ask for
	q.opt.Source.Messages = true            // all events are messages
	if err := q.begin(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	check("m", sink.Tag{Commit: 11}, true)
}

// withKeyHeld is a quarantine in which nothing waits for topic t any more. An operator has replaced an event of key a.
type withKeyHeld struct{ counted }

var replacedKey = checkpoint.Group{Topic: "t", Key: []byte("a")}

func (*withKeyHeld) HeldKeys(context.Context, string) ([]checkpoint.Group, error) {
	return []checkpoint.Group{replacedKey}, nil
}

func (*withKeyHeld) InQuarantine(context.Context, pglogrepl.LSN) (*checkpoint.InQuarantine, error) {
	return &checkpoint.InQuarantine{Groups: []checkpoint.Group{replacedKey}}, nil
}

// TestI2ReplacedWhileItsTopicIsMissing: the topic goes on, and the sink learns that the key of the replaced event does not. This holds
// also where the last relay has published what waited for the topic.
func TestI2ReplacedWhileItsTopicIsMissing(t *testing.T) {
	t.Parallel()
	topic := []checkpoint.Group{{Topic: "t", All: true}}
	for name, goesOn := range map[string]func(*quarantine) error{
		"release": func(q *quarantine) error {
			_, err := q.release(t.Context(), t.Context(), topic)
			return err
		},
		"start": func(q *quarantine) error { return q.freed(t.Context(), &checkpoint.InQuarantine{Groups: topic}) },
	} {
		var u usable
		q := withLeft(t, &left{}).relay.current().quarantine
		q.sink, q.opt.Quarantine.Store = &u, &withKeyHeld{}
		must.OK(t, goesOn(q))
		if len(u.freed) != 1 || len(u.held) != 1 || string(u.held[0].Key) != "a" {
			t.Errorf("%s: %v go on, %v are held", name, u.freed, u.held)
		}
	}
}

// TestNothingIsReleasedBeforeTheClaim: an instance that has the slot again releases nothing before the
// checkpoint is its own again. It would take itself for one that has a successor.
func TestNothingIsReleasedBeforeTheClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.relay.opt.Quarantine.Store = tenRefused{}
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		if first := b.relay.current(); !first.quarantine.on.Load() || !first.replayed.Load() {
			t.Fatal("the first session releases nothing")
		}
		b.refuse(slot.ErrInUse)
		b.cut()
		b.await("the look after the loss", b.starting)
		if next := b.relay.current(); next.quarantine.on.Load() || next.replayed.Load() {
			t.Error("events are released before the claim")
		}
		b.beginsAnew(l)
	})
}

// TestNothingIsReleasedWhileKafkaIsRead: a release takes some time to begin. Meanwhile the session may have ended,
// and the next one finds out what Kafka has, also of these events.
func TestNothingIsReleasedWhileKafkaIsRead(t *testing.T) {
	t.Parallel()
	r := withLeft(t, &left{}).relay
	r.confirmer.stream = &stream{}
	q := r.current().quarantine
	tx, ok := q.beginRelease(1)
	if !ok {
		t.Fatal("a session releases nothing")
	}
	q.tracker.Done(tx, 1)
	r.nextTerm(nil)
	if _, ok := q.beginRelease(1); ok {
		t.Error("what the session before wanted to release is published")
	}
}

// TestLeftInQuarantine: an operator who stops the relay for another tool has to know what that one does not publish.
func TestLeftInQuarantine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		core, logs := observer.New(zap.WarnLevel)
		b.relay.log = zap.New(core)
		b.relay.opt.Quarantine.Store = tenRefused{}
		b.start()
		_, end := b.commit(row{"1", "a", "x"})
		b.awaitConfirmed(end)
		b.stop(nil)
		must.OK(t, b.result())
		if said := logs.FilterMessageSnippet("left in quarantine").All(); len(said) != 1 || said[0].ContextMap()["events"] != int64(10) {
			t.Errorf("said %v", said)
		}
	})
}

// unsure is the plan of a row whose place is not known.
type unsure struct{ why error }

func (unsure) Place(*decoder.Change) (topic string, key []byte, ok bool) { return "", nil, false }
func (u unsure) Unsure() error                                           { return u.why }

// TestI2RowWithoutAPlaceIsNotSetAside: later events of its aggregate would pass it.
func TestI2RowWithoutAPlaceIsNotSetAside(t *testing.T) {
	t.Parallel()
	b := withLeft(t, &left{})
	b.relay.current().quarantine.on.Store(true)
	c := &decoder.Change{Kind: decoder.KindInsert, Relation: &decoder.Relation{}, Transaction: &decoder.Transaction{}}
	refused := errors.New("refused")
	for name, test := range map[string]struct {
		placed route.PlacedPlan
		want   error // why the relay holds
	}{
		"a row without a key":       {nil, nil},
		"a key that cannot be made": {unsure{}, nil},
		"a key that nobody knows":   {unsure{errors.New("no value")}, refused},
		"a registry that is away":   {unsure{&event.Reject{Passing: true}}, &event.Reject{Passing: true}},
	} {
		if _, why := b.relay.current().pump.setAside(c, test.placed, refused); IsRegistryAway(why) != IsRegistryAway(test.want) || (why == nil) != (test.want == nil) {
			t.Errorf("%s: the relay holds for %v, want %v", name, why, test.want)
		}
	}
}

// keeping is a quarantine that shows what it keeps.
type keeping struct {
	QuarantineStore
	list []checkpoint.Quarantined
}

func (k *keeping) Keep(_ context.Context, list []checkpoint.Quarantined) error {
	k.list = append(k.list, list...)
	return nil
}

// TestKeptWithItsTopic: an event is tried again, and its topic is gone. It is not refused itself, and comes by
// itself when there is a topic.
func TestKeptWithItsTopic(t *testing.T) {
	t.Parallel()
	var k keeping
	q := withLeft(t, &left{}).relay.current().quarantine
	q.opt.Quarantine = QuarantineOptions{Store: &k, MaxEvents: 1, MaxBytes: 1}
	q.refusedKeys, q.releaseBatch = make(map[string]bool), []checkpoint.Quarantined{{ID: 17, Attempts: 1}}
	q.releaseTx.Store(7)
	gone := sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("a"), Tag: sink.Tag{Tx: 7}}, Scope: sink.Behind, Reason: "UNKNOWN_TOPIC_OR_PARTITION"}
	must.OK(t, q.keep(t.Context(), []sink.Quarantined{gone}))
	if got := k.list[0]; got.ID != 17 || got.State != checkpoint.StateRefused || got.RetryAt.IsZero() {
		t.Errorf("kept: %+v", got)
	}
}

// TestRoomForWhatComesTogether: the sink brings many events together, and the same ones again until they are kept. So a quarantine
// that has room takes all of them, also where they are more than it may have.
func TestRoomForWhatComesTogether(t *testing.T) {
	t.Parallel()
	for _, most := range []QuarantineOptions{{MaxEvents: 2, MaxBytes: 1000}, {MaxEvents: 1000, MaxBytes: 2}} {
		var k keeping
		q := withLeft(t, &left{}).relay.current().quarantine
		most.Store = &k
		q.opt.Quarantine = most
		tx := q.tracker.Begin(10, time.Now())
		event := sink.Quarantined{Record: &sink.Record{Topic: "t", Value: []byte("v"), Tag: sink.Tag{Tx: tx}}, Scope: sink.Topic}
		must.OK(t, q.keep(t.Context(), []sink.Quarantined{event, event, event}))
		err := q.keep(t.Context(), []sink.Quarantined{event})
		if full, ok := errors.AsType[*FullError](err); !ok || full.Events != 3 || full.Bytes != 3 || len(k.list) != 3 {
			t.Errorf("with at most %d events of %d bytes, %d are kept: %v", most.MaxEvents, most.MaxBytes, len(k.list), err)
		}
	}
}

// quoting is a Translator whose headers are JSON.
type quoting struct{ route.Translator }

func (quoting) EventID(r *sink.Record) []byte { return bytes.Trim(r.Headers[0].Value, `"`) }

// TestKeptUnderTheIDOfItsRow: cleanup finds the row by it, and keeps it.
func TestKeptUnderTheIDOfItsRow(t *testing.T) {
	t.Parallel()
	var k keeping
	b := withLeft(t, &left{})
	b.relay.opt.Translator = quoting{b.relay.opt.Translator}
	b.relay.opt.Quarantine = QuarantineOptions{Store: &k, MaxEvents: 10, MaxBytes: 1000}
	record := func(id string) *sink.Record {
		return &sink.Record{Topic: "t", Headers: []sink.Header{{Name: "id", Value: []byte(id)}}, Tag: sink.Tag{Tx: b.relay.current().tracker.Begin(10, time.Now())}}
	}
	must.OK(t, b.relay.current().quarantine.keep(t.Context(), []sink.Quarantined{{Record: record(`"a"`)}, {Record: record(`"b"`), Row: true}}))
	if k.list[0].EventID != "a" || k.list[1].EventID != `"b"` {
		t.Errorf("kept as %s and %s", k.list[0].EventID, k.list[1].EventID)
	}
}

// TestTimeOfAKeptEvent: only a time that the application has chosen stays when the event is published from
// quarantine. With another one Kafka could delete it at once.
func TestTimeOfAKeptEvent(t *testing.T) {
	t.Parallel()
	committed := time.UnixMilli(1_700_000_000_000)
	for i := range 4 {
		dated, at := i%2 == 0, committed.Add(time.Duration(i/2)*time.Hour)
		var k keeping
		b := withLeft(t, &left{})
		q := b.relay.current().quarantine
		q.opt.Quarantine = QuarantineOptions{Store: &k, MaxEvents: 10, MaxBytes: 1000}
		of := &sink.Record{Topic: "t", Time: at, Dated: dated, Tag: sink.Tag{Tx: b.relay.current().tracker.Begin(10, committed)}}
		table := &sink.Record{Topic: "t", Time: at, Dated: dated, Tag: sink.Tag{Tx: b.relay.current().tracker.Begin(20, committed)}}
		q.table.Store(table.Tag.Tx)
		must.OK(t, q.keep(t.Context(), []sink.Quarantined{{Record: of}, {Record: table}}))
		for i := range k.list {
			if r := RecordOf(&k.list[i]); r.Dated != dated || dated && !r.Time.Equal(at) {
				t.Errorf("dated=%t, %s, event %d: published with %s, dated=%t", dated, at, i, r.Time, r.Dated)
			}
		}
	}
}

// TestI2KeptInTheOrderOfCommits: a row that makes no event does not wait for older events of its key, which may be refused
// later. These come into quarantine before it all the same.
func TestI2KeptInTheOrderOfCommits(t *testing.T) {
	t.Parallel()
	var k keeping
	b := withLeft(t, &left{})
	q := b.relay.current().quarantine
	q.opt.Quarantine = QuarantineOptions{Store: &k, MaxEvents: 10, MaxBytes: 1000}
	tx := b.relay.current().tracker.Begin(10, time.Now())
	event := func(commit uint64, ordinal uint32, row bool) sink.Quarantined {
		return sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("a"), Tag: sink.Tag{Tx: tx, Commit: commit, Ordinal: ordinal}}, Row: row}
	}
	for _, list := range [][]sink.Quarantined{
		{event(20, 5, true), event(10, 1, false)},                      // in one call
		{event(20, 4, false), event(20, 6, false), event(20, 7, true)}, // the first one goes before the row
		{event(20, 8, true), event(30, 1, false)},
	} {
		must.OK(t, q.keep(t.Context(), list))
	}
	var got []string
	for _, e := range k.list {
		got = append(got, fmt.Sprintf("%d/%d %t", e.Commit, e.Ordinal, e.Again))
	}
	want := []string{"10/1 false", "20/5 false", "20/4 true", "20/6 false", "20/7 false", "20/8 false", "30/1 false"}
	if !slices.Equal(got, want) {
		t.Errorf("kept %q, want %q", got, want)
	}
}

// changedTo is a quarantine with an event in the place of another one.
type changedTo struct {
	QuarantineStore
	event *checkpoint.Quarantined
}

func (c changedTo) Changed(context.Context, int64) (*checkpoint.Quarantined, error) {
	return c.event, nil
}

// TestTimeOfAnOlderRelease: older releases kept the time of a record in milliseconds, and that of its commit in
// microseconds. Where no column gives the time, the application has not chosen it for all that.
func TestTimeOfAnOlderRelease(t *testing.T) {
	t.Parallel()
	committed := time.UnixMicro(1_700_000_000_123_456)
	was := &checkpoint.Quarantined{ID: 1, Topic: "t", Time: committed.Truncate(time.Millisecond), Committed: committed}
	for _, undated := range []bool{true, false} {
		q := withLeft(t, &left{}).relay.current().quarantine
		q.opt.Quarantine = QuarantineOptions{Store: changedTo{event: was}, Undated: undated}
		made, _, err := q.made(t.Context(), was)
		if err != nil || made.Dated == undated {
			t.Errorf("released with dated=%t where undated=%t: %v", made.Dated, undated, err)
		}
		row := &sink.Record{Topic: "t", Value: []byte("x"), Time: committed.Add(time.Hour)}
		q.decisions = deadletter.NewDecisions(&checkpoint.InQuarantine{Decided: map[[16]byte]int64{digest(row, false): 1}})
		if _, replaced, err := q.decided(t.Context(), nil, row, false); err != nil || !replaced || row.Dated == undated {
			t.Errorf("from the table with dated=%t where undated=%t: %v", row.Dated, undated, err)
		}
	}
}

// found is a sink that has all events.
type found struct {
	quarantiningSink
	resolved int
}

func (*found) KnowsTopic(string) bool { return true }
func (*found) Stored(_ context.Context, list []*sink.Record) ([]bool, error) {
	return slices.Repeat([]bool{true}, len(list)), nil
}
func (f *found) Resolved(list []*sink.Record) { f.resolved += len(list) }

// failing is a quarantine that notes nothing.
type failing struct {
	QuarantineStore
	why error
}

func (f failing) Published(context.Context, []int64, string) error { return f.why }

// TestFoundUntilItIsNoted: an event out of quarantine is in Kafka already. Until that is durable, the sink has to
// find it there again, and so has the next relay.
func TestFoundUntilItIsNoted(t *testing.T) {
	t.Parallel()
	var f found
	q := withLeft(t, &left{}).relay.current().quarantine
	q.sink = &f
	for want, why := range []error{errors.New("PostgreSQL does not answer"), nil} {
		q.opt.Quarantine.Store = failing{why: why}
		_, err := q.send(t.Context(), []checkpoint.Group{{Topic: "t"}}, []checkpoint.Quarantined{{ID: 1}}, []*sink.Record{{Topic: "t"}}, []int64{1})
		if !errors.Is(err, why) || f.resolved != want {
			t.Errorf("%d events are resolved, want %d: %v", f.resolved, want, err)
		}
	}
}

// taking is a sink that publishes at once.
type taking struct {
	found
	of    *quarantine
	noted bool
}

func (*taking) Stored(_ context.Context, list []*sink.Record) ([]bool, error) {
	return make([]bool, len(list)), nil
}
func (*taking) Outlived(context.Context, []*sink.Record) error { return nil }
func (s *taking) Released(noted bool)                          { s.noted = noted }
func (s *taking) Release(list []*sink.Record) error {
	s.of.acked(&sink.Ack{Tx: list[0].Tag.Tx, N: len(list)})
	return nil
}

// TestReleaseLostByAFailover: events are in Kafka, and the new primary does not know of their release. Nothing more is released
// before a new session has looked what Kafka has.
func TestReleaseLostByAFailover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := withLeft(t, &left{}).relay
		r.confirmer.stream = &stream{}
		q := r.current().quarantine
		kafka := &taking{of: q}
		q.sink, q.opt.Quarantine.Store = kafka, failing{why: checkpoint.ErrWentBack}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := q.send(ctx, []checkpoint.Group{{Topic: "t"}}, []checkpoint.Quarantined{{ID: 1}}, []*sink.Record{{Topic: "t"}}, []int64{1})
		if !errors.Is(err, checkpoint.ErrWentBack) || kafka.noted {
			t.Errorf("send() = %v, noted: %t", err, kafka.noted)
		}
		if _, ok := q.beginRelease(1); ok {
			t.Error("more is released")
		}
		go r.releaseQuarantine(ctx, ctx)
		select {
		case why := <-r.restart:
			cause, ok := errors.AsType[*continuity.StartOverError](why)
			if !ok {
				t.Fatalf("the session ends with %v", why)
			}
			must.OK(t, r.startOver(ctx, ctx, cause))
			if another, looksUp := r.current().prior(nil).Restored, r.current().suspicion().restored; another || !looksUp {
				t.Errorf("the slot counts as another one: %t; what the checkpoint lacks is looked up: %t", another, looksUp)
			}
		case <-ctx.Done():
			t.Error("the session goes on")
		}
	})
}

// forgotten is a quarantine that does not know of a release.
type forgotten struct {
	tenRefused
	found, published, unreleased []int64
}

func (f *forgotten) Waiting(_ context.Context, id int64) (*checkpoint.Quarantined, error) {
	return map[int64]*checkpoint.Quarantined{
		1: {ID: 1, Row: true, Value: []byte("mended")}, 3: {ID: 3, Value: []byte("replaced")}, 5: {ID: 5, Row: true, Value: []byte("not needed")},
	}[id], nil
}

func (f *forgotten) Found(_ context.Context, ids []int64) error {
	f.found = ids
	return nil
}

func (f *forgotten) Published(_ context.Context, ids []int64, _ string) error {
	f.published = ids
	return nil
}

func (f *forgotten) Unreleased(_ context.Context, ids []int64, _ time.Duration) error {
	f.unreleased = ids
	return nil
}

// hasValues is a sink that finds events by their values, too.
type hasValues struct {
	has
	values []string
}

func (h hasValues) Delivered(list []*sink.Record) []bool {
	there := make([]bool, len(list))
	for i, r := range list {
		there[i] = slices.Contains(h.values, string(r.Value))
	}
	return there
}

// TestFoundAsItWasPublished: an event was mended in quarantine, and published with a newer one of its key. Kafka has it as that,
// and not as it was refused. A row that makes no event any more is not missing there.
func TestFoundAsItWasPublished(t *testing.T) {
	t.Parallel()
	name := func(key string) checkpoint.KeyName { return checkpoint.NameOf("t", []byte(key)) }
	open := []checkpoint.Unpublished{
		{ID: 1, Key: name("a"), Remade: true}, {ID: 2, Digest: [16]byte{2}, Key: name("a")},
		{ID: 3, Key: name("b"), Remade: true}, {ID: 4, Digest: [16]byte{4}, Key: name("b")},
		{ID: 5, Key: name("c"), Remade: true}, {ID: 6, Digest: [16]byte{6}, Key: name("c")},
	}
	releasing := []checkpoint.Quarantined{
		{ID: 7, Topic: "t", Key: []byte("d"), Row: true, Value: []byte("not needed")}, {ID: 8, Topic: "t", Key: []byte("d"), Value: []byte("newer")},
	}
	for _, wentBack := range []bool{true, false} {
		var store forgotten
		r := withLeft(t, &left{}).relay
		q := r.current().quarantine
		q.opt.Quarantine.Store, q.sink = &store, &hasValues{has{digests: []byte{2, 4, 6}}, []string{"an event", "replaced", "newer"}}
		q.opt.Quarantine.Remake = func(_ context.Context, was *checkpoint.Quarantined) (*sink.Record, bool, error) {
			return &sink.Record{Value: []byte("an event")}, string(was.Value) != "not needed", nil
		}
		want := []int64(nil)
		if wentBack {
			q.compare.to, want = 1, []int64{1, 2, 3, 4, 6}
		}
		must.OK(t, q.begin(t.Context(), &checkpoint.InQuarantine{Open: open, Releasing: releasing}))
		if !slices.Equal(store.found, want) || !slices.Equal(store.published, []int64{8}) || !slices.Equal(store.unreleased, []int64{7}) {
			t.Errorf("went back: %t: found %v, want %v; published %v, want 8; to be released %v, want 7", wentBack, store.found, want, store.published, store.unreleased)
		}
	}
}

// TestRowThatCannotBeMadeStopsNoSession: a relay ended while it published the event of a row that makes no record any more. What
// may pass ends the session, and the next one looks again.
func TestRowThatCannotBeMadeStopsNoSession(t *testing.T) {
	t.Parallel()
	in := &checkpoint.InQuarantine{Releasing: []checkpoint.Quarantined{{ID: 1, Topic: "t", Key: []byte("a"), Row: true}}}
	for _, why := range []*pg.Error{{Text: "permission denied", SQLState: "42501"}, {Text: "the server is starting", SQLState: "57P03"}} {
		var store forgotten
		q := withLeft(t, &left{}).relay.current().quarantine
		q.opt.Quarantine.Store, q.sink = &store, &hasValues{}
		q.opt.Quarantine.Remake = func(context.Context, *checkpoint.Quarantined) (*sink.Record, bool, error) { return nil, false, why }
		err := q.begin(t.Context(), in)
		if passes := pg.IsPassing(why); (err != nil) != passes || slices.Equal(store.unreleased, []int64{1}) == passes {
			t.Errorf("%s: begin() = %v, to be released again: %v", why.Text, err, store.unreleased)
		}
	}
}

// keepsTen is a quarantine with ten events that takes more.
type keepsTen struct {
	tenRefused
	last checkpoint.Quarantined
}

func (k *keepsTen) Keep(_ context.Context, list []checkpoint.Quarantined) error {
	k.last = list[len(list)-1]
	return nil
}

// TestFullQuarantineTakesWhatIsInFlight: a session ends, and the next one begins only when everything in flight is settled. Kafka
// refuses one event, and the quarantine is full. Nothing can be released without a session. The next one can be on a server that lacks
// the event, and gives the position of a polled row to another.
func TestFullQuarantineTakesWhatIsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := &left{}
		b := withLeft(t, l)
		b.kafka.auto = false
		r, store := b.relay, &keepsTen{}
		r.opt.Source.Polls = true
		q := r.current().quarantine
		q.opt.Quarantine.Store = store // with a limit of zero
		b.start()
		b.commit(row{"1", "a", "x"})
		b.awaitRecords(1)
		refused := []sink.Quarantined{{Record: &b.kafka.records[0]}}
		var full *FullError
		if err := q.keep(t.Context(), refused); !errors.As(err, &full) {
			t.Fatalf("while events flow: %v", err)
		}
		b.await("the end of the session", func() bool {
			r.restartSession(&continuity.StartOverError{Why: "test"})
			return l.settling.Load()
		})
		must.OK(t, q.keep(t.Context(), refused))
		if !store.last.Unplaced {
			t.Error("the event keeps its position")
		}
		b.kafka.ack(0)
		b.await("the next session", func() bool { return b.sessions() == 2 && !b.starting() })
		if l.settling.Load() {
			t.Error("the sink still takes it that nothing else comes")
		}
		if err := r.current().quarantine.keep(t.Context(), refused); !errors.As(err, &full) {
			t.Errorf("in the next session: %v", err)
		}
	})
}

// gone is a quarantine whose tables were dropped and made anew.
type gone struct{ tenRefused }

func (gone) Keep(context.Context, []checkpoint.Quarantined) error { return checkpoint.ErrGone }

// TestCheckpointIsGoneWithAnEventInFlight: only a new session claims the checkpoint, and it begins when everything in flight is settled. The
// event can be kept nowhere until then. So the relay ends, and an operator has to decide nothing before it is started again.
func TestCheckpointIsGoneWithAnEventInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := withLeft(t, &left{})
		b.kafka.auto = false
		q := b.relay.current().quarantine
		q.opt.Quarantine = QuarantineOptions{Store: gone{}, MaxEvents: 99, MaxBytes: 1000}
		b.start()
		b.commit(row{"1", "a", "x"})
		b.awaitRecords(1)
		if err := q.keep(t.Context(), []sink.Quarantined{{Record: &b.kafka.records[0]}}); !errors.Is(err, checkpoint.ErrGone) {
			t.Fatalf("kept: %v", err)
		}
		if err := b.result(); !errors.Is(err, checkpoint.ErrGone) || IsFenced(err) || NeedsDecision(err) {
			t.Errorf("the relay ended with %v", err)
		}
	})
}
