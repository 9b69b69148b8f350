package quarantine

import (
	"context"
	"slices"
	"testing"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

// afterARestore is a quarantine that does not know which of its events were published.
type afterARestore struct {
	tenRefused
	found []int64
}

func (a *afterARestore) Found(_ context.Context, ids []int64) error {
	a.found = ids
	return nil
}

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
	q := newKeeper(t)
	kafka := &has{digests: []byte{2, 3, 5}}
	q.opt.Store = &store
	q.sink.Sink = kafka
	for _, restored := range []pglogrepl.LSN{0, 1} {
		q.term.wentBackAt = restored
		must.OK(t, q.Begin(t.Context(), in))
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
	q.messages = true                       // all events are messages
	if err := q.Begin(t.Context(), in); err != nil {
		t.Fatal(err)
	}
	check("m", sink.Tag{Commit: 11}, true)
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
		q := newKeeper(t)
		q.opt.Store = &store
		q.sink.Sink = &hasValues{has{digests: []byte{2, 4, 6}}, []string{"an event", "replaced", "newer"}}
		q.opt.Remake = func(_ context.Context, was *checkpoint.Quarantined) (*sink.Record, bool, error) {
			return &sink.Record{Value: []byte("an event")}, string(was.Value) != "not needed", nil
		}
		want := []int64(nil)
		if wentBack {
			q.term.wentBackAt, want = 1, []int64{1, 2, 3, 4, 6}
		}
		must.OK(t, q.Begin(t.Context(), &checkpoint.InQuarantine{Open: open, Releasing: releasing}))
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
	for _, why := range []*pg.Error{{Text: "permission denied", Err: &pgconn.PgError{Code: "42501"}}, {Text: "the server is starting", Err: &pgconn.PgError{Code: "57P03"}}} {
		var store forgotten
		q := newKeeper(t)
		q.opt.Store = &store
		q.sink.Sink = &hasValues{}
		q.opt.Remake = func(context.Context, *checkpoint.Quarantined) (*sink.Record, bool, error) { return nil, false, why }
		err := q.Begin(t.Context(), in)
		if passes := pg.IsPassing(why); (err != nil) != passes || slices.Equal(store.unreleased, []int64{1}) == passes {
			t.Errorf("%s: begin() = %v, to be released again: %v", why.Text, err, store.unreleased)
		}
	}
}
