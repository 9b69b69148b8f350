package quarantine

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

func waitingMessages(n int, scope sink.Scope, reason string) (list []sink.Quarantined) {
	for range n {
		list = append(list, sink.Quarantined{Record: &sink.Record{Topic: "t", Key: []byte("k"), Tag: sink.Tag{Tx: 7, Source: sink.Unasked}}, Scope: scope, Reason: reason})
	}
	return list
}

// TestUnaskedMessagesAreKept checks that no message is dropped, and that they wait once the quarantine is full.
func TestUnaskedMessagesAreKept(t *testing.T) {
	t.Parallel()
	for _, list := range [][]sink.Quarantined{
		waitingMessages(30, sink.Topic, sink.TopicMissing),
		waitingMessages(30, sink.Refused, sink.Unavailable),
		waitingMessages(30, sink.Refused, sink.InvalidRecord),
		waitingMessages(30, sink.Refused, sink.MessageTooLarge),
	} {
		var k keeping
		q := newKeeper(t)
		*q.opt = Options{Store: &k, MaxEvents: 30, MaxBytes: 1000}
		must.OK(t, q.Keep(t.Context(), list))
		if len(k.list) != len(list) {
			t.Errorf("%s: %d of %d messages are kept", list[0].Reason, len(k.list), len(list))
		}
		if err := q.Keep(t.Context(), list[:1]); !errors.Is(err, ErrFull) {
			t.Errorf("%s: a full quarantine returns %v", list[0].Reason, err)
		}
	}
}

// TestShareOfUnaskedParts checks that messages that are stored in parts fill only a tenth of the quarantine.
func TestShareOfUnaskedParts(t *testing.T) {
	t.Parallel()
	q := newKeeper(t)
	*q.opt = Options{Store: &keeping{}, MaxEvents: 30, MaxBytes: 1000}
	got := []bool{q.ReserveUnasked(101), q.ReserveUnasked(60), q.ReserveUnasked(60), q.ReserveUnasked(40)}
	if diff := cmp.Diff([]bool{false, true, false, true}, got); diff != "" {
		t.Error(diff)
	}
}
