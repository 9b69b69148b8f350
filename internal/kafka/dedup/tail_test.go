package dedup

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

func at(topic string, number int32) Partition { return Partition{Topic: topic, Number: number} }

// TestI11WhichEventsCount: those of trusted producers, or of any in an inherited partition, unless their transaction
// is aborted or open.
func TestI11WhichEventsCount(t *testing.T) {
	const own, stranger, other = 1, 2, 3
	plain := func(producer int64, name string) entry {
		return entry{Write: Write{ProducerID: producer}, digest: digest(name)}
	}
	inTransaction := func(producer int64, name string) entry {
		e := plain(producer, name)
		e.transactional = true
		return e
	}
	marker := func(producer int64, m codec.Marker) entry {
		return entry{Write: Write{ProducerID: producer}, transactional: true, marker: m}
	}
	entries := []entry{
		plain(own, "a1"), plain(stranger, "b1"), inTransaction(stranger, "c1"), inTransaction(other, "d1"), marker(other, codec.Abort),
		marker(stranger, codec.Commit), marker(other, codec.Commit), inTransaction(stranger, "e1"),
	}
	p, onlyOwn := at("t", 0), map[int64]bool{own: true}
	for name, test := range map[string]struct {
		opt  TailOptions
		want string
		full bool
	}{
		"known producers":     {TailOptions{MaxEvents: 9, Trusted: onlyOwn}, "a1", false},
		"unknown producers":   {TailOptions{MaxEvents: 9}, "a1 b1 c1", false},
		"inherited partition": {TailOptions{MaxEvents: 9, Trusted: onlyOwn, Inherited: map[Partition]bool{p: true}}, "a1 b1 c1", false},
		"exactly the limit":   {TailOptions{MaxEvents: 3}, "a1 b1 c1", false},
		"more than the limit": {TailOptions{MaxEvents: 2}, "a1 b1", true},
	} {
		tail, open := newTail(test.opt), make(map[int64][]entry)
		for response := range slices.Chunk(entries, 3) {
			tail.addEntries(p, response, open)
		}
		got := slices.DeleteFunc(strings.Fields("a1 b1 c1 d1 e1"), func(name string) bool { return !tail.Index.Has(digest(name)) })
		if strings.Join(got, " ") != test.want || (tail.Incomplete() != "") != test.full {
			t.Errorf("%s: %q count, want %q; incomplete: %q", name, got, test.want, tail.Incomplete())
		}
	}
}

func TestLostPartitions(t *testing.T) {
	unknown := kafka.UnknownTopicOrPartition
	expected := map[Partition]int64{
		at("intact", 0): 5, at("short", 0): 5, at("fewer", 0): 0, at("fewer", 1): 5, at("fewer", 2): 0,
		at("empty", 0): 0, at("empty", 1): 0, at("deleted", 0): 5, at("offline", 0): 5, at("offline", 1): 5,
	}
	bounds := map[Partition]client.Bounds{
		at("intact", 0): {Last: 5}, at("short", 0): {First: 2, Last: 4}, at("fewer", 0): {}, at("empty", 0): {}, at("offline", 0): {Last: 5},
	}
	skipped := Skipped{at("fewer", 1): unknown, at("fewer", 2): unknown, at("empty", 1): unknown, at("deleted", 0): unknown, at("offline", 1): errOffline}
	want := map[Partition]int64{at("short", 0): 2, at("fewer", 1): Gone, at("fewer", 2): Gone}
	if diff := cmp.Diff(want, lostPartitions(expected, bounds, skipped)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestDeletedTopics(t *testing.T) {
	unknown := kafka.UnknownTopicOrPartition
	skipped := Skipped{
		at("deleted", 0): unknown, at("hidden", 0): kafka.TopicAuthorizationFailed, at("fewer", 1): unknown,
		at("mixed", 0): unknown, at("mixed", 1): errors.New("no response"),
	}
	if got := skipped.DeletedTopics(map[Partition]int64{at("fewer", 0): 0}); !slices.Equal(got, []string{"deleted", "hidden"}) {
		t.Errorf("deleted topics: %q", got)
	}
}
