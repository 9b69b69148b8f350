package quarantine

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// TestKeptWithItsTopic: an event is tried again, and its topic is gone. It is not refused itself, and comes by
// itself when there is a topic.
func TestKeptWithItsTopic(t *testing.T) {
	t.Parallel()
	var k keeping
	q := newKeeper(t)
	*q.opt = Options{Store: &k, MaxEvents: 1, MaxBytes: 1}
	rel := newRelease(nil, []checkpoint.Quarantined{{ID: 17, Attempts: 1}})
	rel.tx = 7
	q.inFlight.Store(rel)
	gone := sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("a"), Tag: sink.Tag{Tx: 7}}, Scope: sink.Behind, Reason: "UNKNOWN_TOPIC_OR_PARTITION"}
	must.OK(t, q.Keep(t.Context(), []sink.Quarantined{gone}))
	if got := k.list[0]; got.ID != 17 || got.State != checkpoint.StateRefused || got.RetryAt.IsZero() {
		t.Errorf("kept: %+v", got)
	}
}

// TestRoomForWhatComesTogether: the sink brings many events together, and the same ones again until they are kept. So a quarantine
// that has room takes all of them, also where they are more than it may have.
func TestRoomForWhatComesTogether(t *testing.T) {
	t.Parallel()
	for _, most := range []Options{{MaxEvents: 2, MaxBytes: 1000}, {MaxEvents: 1000, MaxBytes: 2}} {
		var k keeping
		q := newKeeper(t)
		most.Store = &k
		*q.opt = most
		tx := q.tracker.Begin(10, time.Now())
		event := sink.Quarantined{Record: &sink.Record{Topic: "t", Value: []byte("v"), Tag: sink.Tag{Tx: tx}}, Scope: sink.Topic}
		must.OK(t, q.Keep(t.Context(), []sink.Quarantined{event, event, event}))
		err := q.Keep(t.Context(), []sink.Quarantined{event})
		if !errors.Is(err, ErrFull) || err.Error() != "the quarantine is full: 3 events with 3 bytes" || len(k.list) != 3 {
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
	q := newKeeper(t)
	q.Writer.translator = quoting{q.Writer.translator}
	*q.opt = Options{Store: &k, MaxEvents: 10, MaxBytes: 1000}
	record := func(id string) *sink.Record {
		return &sink.Record{Topic: "t", Headers: []sink.Header{{Name: "id", Value: []byte(id)}}, Tag: sink.Tag{Tx: q.tracker.Begin(10, time.Now())}}
	}
	must.OK(t, q.Keep(t.Context(), []sink.Quarantined{{Record: record(`"a"`)}, {Record: record(`"b"`), Row: true}}))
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
		q := newKeeper(t)
		*q.opt = Options{Store: &k, MaxEvents: 10, MaxBytes: 1000}
		of := &sink.Record{Topic: "t", Time: at, Dated: dated, Tag: sink.Tag{Tx: q.tracker.Begin(10, committed)}}
		table := &sink.Record{Topic: "t", Time: at, Dated: dated, Tag: sink.Tag{Tx: q.tracker.Begin(20, committed)}}
		q.SetTableTransaction(table.Tag.Tx)
		must.OK(t, q.Keep(t.Context(), []sink.Quarantined{{Record: of}, {Record: table}}))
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
	q := newKeeper(t)
	*q.opt = Options{Store: &k, MaxEvents: 10, MaxBytes: 1000}
	tx := q.tracker.Begin(10, time.Now())
	event := func(commit uint64, ordinal uint32, row bool) sink.Quarantined {
		return sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("a"), Tag: sink.Tag{Tx: tx, Commit: commit, Ordinal: ordinal}}, Row: row}
	}
	for _, list := range [][]sink.Quarantined{
		{event(20, 5, true), event(10, 1, false)},                      // in one call
		{event(20, 4, false), event(20, 6, false), event(20, 7, true)}, // the first one goes before the row
		{event(20, 8, true), event(30, 1, false)},
	} {
		must.OK(t, q.Keep(t.Context(), list))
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
