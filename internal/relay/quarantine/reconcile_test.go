package quarantine

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// streamed returns an entry of topic t, whose digest and position follow from its ID.
func streamed(id int64, key string, changes ...func(*checkpoint.Quarantined)) checkpoint.Quarantined {
	e := checkpoint.Quarantined{ID: id, Table: "outbox", Topic: "t", Key: []byte(key), Digest: [16]byte{byte(id)}, Commit: pglogrepl.LSN(10 * id)}
	for _, change := range changes {
		change(&e)
	}
	return e
}

func TestReconcile(t *testing.T) {
	t.Parallel()
	type list = []checkpoint.Quarantined
	type set = map[int64]bool
	then := time.Unix(1000, 0)
	a := checkpoint.NameOf("t", []byte("a"))
	newer := map[checkpoint.KeyName]time.Time{a: then}
	first, second := streamed(1, "a"), streamed(2, "a")
	fromTable := func(e *checkpoint.Quarantined) { e.Commit = 0 }
	noTopic := func(e *checkpoint.Quarantined) { e.Topic = "" }
	message := func(e *checkpoint.Quarantined) { e.Table = "" }
	requested := func(e *checkpoint.Quarantined) { e.RetryAt = then }
	crashed := func(e *checkpoint.Quarantined) { e.Refusal = afterExit(nil) }
	oversized := func(e *checkpoint.Quarantined) {
		e.Row = true
		e.Reason = sink.RowTooLarge
	}
	for name, tt := range map[string]struct {
		releasing, open list
		facts           kafkaFacts
		want            plan
	}{
		"an empty quarantine":         {},
		"an open entry keeps waiting": {open: list{first}},
		"a release reached Kafka": {
			releasing: list{first, second}, facts: kafkaFacts{delivered: set{1: true, 2: true}},
			want: plan{published: []int64{1, 2}, changesGroups: true},
		},
		"a release reached Kafka in part": {
			releasing: list{first, second}, facts: kafkaFacts{delivered: set{1: true}},
			want: plan{published: []int64{1}, unreleased: []int64{2}, changesGroups: true},
		},
		"a release did not reach Kafka": {releasing: list{first}, want: plan{unreleased: []int64{1}}},
		"an oversized row waits for an operator": {
			releasing: list{streamed(1, "a", oversized, requested)},
			want:      plan{oversized: list{streamed(1, "a", oversized, crashed)}},
		},
		"an obsolete row blocks nothing": {
			releasing: list{first, second}, facts: kafkaFacts{obsolete: set{1: true}, delivered: set{2: true}},
			want: plan{published: []int64{2}, unreleased: []int64{1}, changesGroups: true},
		},
		"an open entry is found although another key's is missing": {
			open: list{first, streamed(2, "b")}, facts: kafkaFacts{delivered: set{2: true}},
			want: plan{found: []int64{2}, changesGroups: true},
		},
		"entries without a topic have no order": {
			open: list{streamed(1, "", noTopic), streamed(2, "", noTopic)}, facts: kafkaFacts{delivered: set{2: true}},
			want: plan{found: []int64{2}, changesGroups: true},
		},
		"an open entry is overtaken, and the later one stays open": {
			open: list{first, second}, facts: kafkaFacts{delivered: set{2: true}},
			want: plan{overtaken: []checkpoint.Overtaken{{ID: 1}}},
		},
		"a released entry is overtaken": {
			releasing: list{first}, open: list{second}, facts: kafkaFacts{delivered: set{2: true}},
			want: plan{unreleased: []int64{1}, overtaken: []checkpoint.Overtaken{{ID: 1}}},
		},
		"a backfilled entry may be passed": {
			open: list{streamed(1, "a", fromTable), second}, facts: kafkaFacts{delivered: set{2: true}},
			want: plan{needsReorder: true},
		},
		"an interrupted backfill has moved an entry behind a newer one": {
			open: list{second, streamed(3, "a", func(e *checkpoint.Quarantined) { e.Commit = 1 })},
			want: plan{needsReorder: true},
		},
		"the copy of a repeated event precedes an older event": {
			releasing: list{streamed(1, "a", fromTable)}, open: list{streamed(2, "a", fromTable)},
			facts: kafkaFacts{delivered: set{1: true, 2: true}, superseded: map[dedup.Digest]bool{first.Digest: true, second.Digest: true}},
			want:  plan{unreleased: []int64{1}, needsReorder: true},
		},
		"only a newer entry follows a copy": {
			open: list{first, second}, facts: kafkaFacts{delivered: set{1: true, 2: true}, superseded: map[dedup.Digest]bool{first.Digest: true}},
			want: plan{found: []int64{1, 2}, changesGroups: true},
		},
		"a backfilled entry is overtaken after a restore": {
			open: list{streamed(1, "a", fromTable), second}, facts: kafkaFacts{delivered: set{2: true}, wentBackAt: 100},
			want: plan{overtaken: []checkpoint.Overtaken{{ID: 1}}, resendAfter: missingEntries{a: {Commit: 20}}, needsReorder: true},
		},
		"a record's time counts against a key's first entry": {
			open: list{first, second}, facts: kafkaFacts{newestOther: newer, wentBackAt: 100},
			want: plan{overtaken: []checkpoint.Overtaken{{ID: 1, By: then}}, resendAfter: missingEntries{a: {Commit: 10}}},
		},
		"a record's time does not count against an entry from after the restore": {
			open: list{first}, facts: kafkaFacts{newestOther: newer, wentBackAt: 5},
			want: plan{resendAfter: missingEntries{a: {Commit: 10}}},
		},
		"a lost replacement is a sign of a restore": {
			open: list{first}, facts: kafkaFacts{replaced: set{1: true}},
			want: plan{resendAfter: missingEntries{a: {Commit: 10}}, changesGroups: true},
		},
		"the stream does not follow an unasked message": {
			open: list{streamed(1, "a", message)}, facts: kafkaFacts{wentBackAt: 100},
			want: plan{resendAfter: missingEntries{a: {}}},
		},
		"the stream follows a message that is an event": {
			open: list{streamed(1, "a", message)}, facts: kafkaFacts{wentBackAt: 100, messages: true},
			want: plan{resendAfter: missingEntries{a: {Commit: 10}}},
		},
	} {
		entries := &checkpoint.InQuarantine{Releasing: tt.releasing}
		for _, e := range tt.open {
			entries.Open = append(entries.Open, e.Unpublished())
		}
		for range 2 { // the first call must leave its arguments unchanged
			got := reconcile(entries, tt.facts)
			got.openAtStart = nil // see TestOpenAtStart
			if diff := cmp.Diff(tt.want, got, cmp.AllowUnexported(plan{}, checkpoint.Quarantined{}), cmpopts.EquateEmpty()); diff != "" {
				t.Errorf("%s (-want +got):\n%s", name, diff)
			}
		}
	}
}

// TestOpenAtStart checks that a repaired row is known by both its digests, and a published entry by none.
func TestOpenAtStart(t *testing.T) {
	t.Parallel()
	entries := &checkpoint.InQuarantine{
		Releasing: []checkpoint.Quarantined{streamed(1, "a"), streamed(2, "a")},
		Open:      []checkpoint.Unpublished{{ID: 3, Digest: [16]byte{3}}},
	}
	got := reconcile(entries, kafkaFacts{delivered: map[int64]bool{1: true}, repaired: map[int64][16]byte{3: {33}}})
	if diff := cmp.Diff(map[[16]byte]int64{{2}: 2, {3}: 3, {33}: 3}, got.openAtStart); diff != "" {
		t.Errorf("-want +got:\n%s", diff)
	}
}
