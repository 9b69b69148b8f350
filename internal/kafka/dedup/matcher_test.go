package dedup

import (
	"crypto/sha256"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/allocs"
)

// event returns the event with a name such as "a1": the key is the letter, and the id is the whole name.
func event(name string) Content {
	return Content{Topic: "t", Key: []byte(name[:1]), Value: []byte("v"), Headers: []codec.Header{{Name: IDHeader, Value: []byte(name)}}}
}

func digest(name string) Digest { return NewHasher().Sum(event(name)) }

// TestDigestFormat pins the hashed bytes, because digests are stored.
func TestDigestFormat(t *testing.T) {
	c := Content{Topic: "t", Value: []byte{}, Headers: []codec.Header{
		{Name: "id", Value: []byte("1")}, {Name: runHeaderPrefix + "runId", Value: []byte("7")}, {Name: "n"},
	}}
	want := sha256.Sum256([]byte("\x02t" + "\x01" + "\x00" + "\x04id\x021" + "\x02n\x01"))
	if got := NewHasher().Sum(c); got != Digest(want[:16]) {
		t.Errorf("digest %x, want %x", got, want[:16])
	}
}

func TestI11Matcher(t *testing.T) {
	for name, test := range map[string]struct {
		inKafka, submitted string // a submitted name that ends in "!" must be sent
		maxKeys            int
		sent, unmatched    string
	}{
		"a prefix was delivered":         {"a1 b1", "a1 b1 a2", 9, "a2", ""},
		"each copy stands for one event": {"a1 b1 b1", "a1 a1 b1 b1 b1", 9, "a1 b1", ""},
		"an older event is missing":      {"a1 a3 b1", "a1 a2 a3 b1", 9, "a2 a3", ""},
		"the caller insists":             {"a1 a2", "a1! a2", 9, "a1", ""},
		"as many keys as allowed":        {"z1", "a1 b1 z1", 2, "a1 b1", ""},
		"too many keys":                  {"y1 z1", "a1 b1 c1 z1", 2, "a1 b1 c1 z1", "y1"},
		"events that do not come again":  {"a1 a1 b1 c1 c1", "a1", 9, "", "b1 c1 c1"},
	} {
		for _, trackAll := range []bool{false, true} {
			index := NewIndex()
			for name := range strings.FieldsSeq(test.inKafka) {
				index.Add(digest(name))
			}
			m := NewMatcher(index, test.maxKeys, trackAll)
			var sent, unmatched []string
			for name := range strings.FieldsSeq(test.submitted) {
				if name, must := strings.CutSuffix(name, "!"); !m.Match(&Candidate{Content: event(name), MustSend: must}) {
					sent = append(sent, name)
				}
			}
			if got := strings.Join(sent, " "); got != test.sent {
				t.Errorf("%s, trackAll %t: sent %q, want %q", name, trackAll, got, test.sent)
			}
			for name := range strings.FieldsSeq(test.inKafka) {
				if index.Unmatched(digest(name)) {
					unmatched = append(unmatched, name)
				}
			}
			if got := strings.Join(unmatched, " "); trackAll && got != test.unmatched {
				t.Errorf("%s: unmatched %q, want %q", name, got, test.unmatched)
			}
		}
	}
}

// TestI2CopyBeforeAnOlderEvent resends the events whose copies an interrupted predecessor has left before an older event.
// After a repeat, all events of the key are sent, unless a new one has followed.
func TestI2CopyBeforeAnOlderEvent(t *testing.T) {
	type session struct {
		partition int32
		producer  int64
		epoch     int16
		wrote     string
	}
	for name, test := range map[string]struct {
		scanned []session
		sent    string
	}{
		"a late backfill":                 {[]session{{0, 1, 1, "a1 a3 a4 b1"}, {0, 1, 2, "a2"}}, "a3 a4"},
		"it has repeated some events":     {[]session{{0, 1, 1, "a1 a3 a4 b1"}, {0, 1, 2, "a2"}, {0, 1, 3, "a3"}}, "a1 a2 a3 a4"},
		"it has repeated all events":      {[]session{{0, 1, 1, "a1 a3 a4 b1"}, {0, 1, 2, "a2 a3 a4"}}, "a1 a2 a3 a4"},
		"a new event follows the repeats": {[]session{{0, 1, 1, "a2 a3 b1"}, {0, 1, 2, "a1 a2 a3 a4"}}, ""},
		"a missing one follows them":      {[]session{{0, 1, 1, "a2 a4 b1"}, {0, 1, 2, "a1 a2 a3"}}, "a4"},
		"a repeat in a new partition":     {[]session{{1, 1, 2, "a1"}, {0, 1, 1, "a1 a2 a3 a4 b1"}}, "a1 a2 a3 a4"},
		"the stream has gone on":          {[]session{{0, 1, 1, "a1 a3 b1"}, {0, 1, 2, "a2"}, {0, 1, 3, "a4"}}, "a3 a4"},
		"without a transactional id":      {[]session{{0, 7, 0, "a1 a3 a4 b1"}, {0, 5, 0, "a2"}}, "a3 a4"},
		"the topic has grown":             {[]session{{1, 1, 2, "a2"}, {0, 1, 1, "a1 a3 a4 b1"}}, "a3 a4"},
		"a backfill in time":              {[]session{{0, 1, 1, "a1 b1"}, {0, 1, 2, "a2"}, {0, 1, 3, "a3"}}, "a4"},
		"the table has another order":     {[]session{{0, 1, 1, "a2 a1"}, {0, 2, 0, "b1"}, {0, 1, 1, "a4 a3"}}, ""},
	} {
		tail := newTail(TailOptions{MaxEvents: 99})
		for _, s := range test.scanned {
			for name := range strings.FieldsSeq(s.wrote) {
				e := entry{Write: Write{ProducerID: s.producer}, epoch: s.epoch, digest: digest(name), key: keyHash(name[0])}
				tail.addEvent(at("t", s.partition), e, true)
			}
		}
		m := NewMatcher(tail.Index, 9, false)
		var sent []string
		for name := range strings.FieldsSeq("a1 a2 a3 a4 b1") {
			if !m.Match(&Candidate{Content: event(name)}) {
				sent = append(sent, name)
			}
		}
		if got := strings.Join(sent, " "); got != test.sent {
			t.Errorf("%s: sent %q, want %q", name, got, test.sent)
		}
	}
}

// TestI13RepeatedRecordIsNoSpareCopy checks that the second copy of a repeated event does not stand for a later, equal event.
func TestI13RepeatedRecordIsNoSpareCopy(t *testing.T) {
	tail := newTail(TailOptions{MaxEvents: 99})
	for epoch, wrote := range []string{"a1 b1", "a1", "a2"} {
		for name := range strings.FieldsSeq(wrote) {
			e := entry{Write: Write{ProducerID: 1}, epoch: int16(epoch), digest: digest(name), key: keyHash(name[0])}
			tail.addEvent(at("t", 0), e, true)
		}
	}
	m := NewMatcher(tail.Index, 9, false)
	var matched []string
	for name := range strings.FieldsSeq("a1 b1 a2 a1") {
		if m.Match(&Candidate{Content: event(name), ReusedID: true, Exact: true}) {
			matched = append(matched, name)
		}
	}
	if got := strings.Join(matched, " "); got != "b1" {
		t.Errorf("%q count as delivered, want only b1", got)
	}
}

func TestRecordWithoutIDNeverMatches(t *testing.T) {
	heartbeat, index := Content{Topic: "t", Value: []byte("v")}, NewIndex()
	index.Add(NewHasher().Sum(heartbeat))
	if NewMatcher(index, 9, false).Match(&Candidate{Content: heartbeat}) {
		t.Error("an equal heartbeat counts as delivered")
	}
}

func TestMatchDoesNotAllocate(t *testing.T) {
	index := NewIndex()
	for range 200 {
		index.Add(digest("a1"))
	}
	m, c := NewMatcher(index, 9, false), Candidate{Content: event("a1")}
	if n := allocs.PerRun(100, func() { m.Match(&c) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
