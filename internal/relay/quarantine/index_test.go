package quarantine

import (
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
)

// TestI1HandledAfterARestore checks that an entry of the lost WAL does not stand for a new event at its position.
func TestI1HandledAfterARestore(t *testing.T) {
	t.Parallel()
	kept := time.UnixMicro(1_700_000_000_000_000)
	later := kept.Add(time.Second)
	for name, tt := range map[string]struct {
		stored      []time.Time
		tx          decoder.Transaction
		polls, want bool
	}{
		"the same event":             {[]time.Time{kept}, decoder.Transaction{XID: 7, CommitTime: kept}, false, true},
		"with a time of its own":     {[]time.Time{kept.Add(time.Microsecond)}, decoder.Transaction{XID: 7, CommitTime: kept}, false, true},
		"another event":              {[]time.Time{kept}, decoder.Transaction{XID: 7, CommitTime: later}, false, false},
		"both are in quarantine":     {[]time.Time{kept, later}, decoder.Transaction{XID: 7, CommitTime: later}, false, true},
		"stored without a time":      {[]time.Time{{}}, decoder.Transaction{XID: 7, CommitTime: later}, false, true},
		"a message by itself":        {[]time.Time{kept}, decoder.Transaction{CommitTime: later}, false, true},
		"a polled row":               {[]time.Time{kept}, decoder.Transaction{XID: 7, CommitTime: later}, true, true},
		"nothing is at the position": {nil, decoder.Transaction{XID: 7, CommitTime: kept}, false, false},
	} {
		q := &Index{polls: tt.polls, commitTimes: map[checkpoint.Position][]time.Time{{Commit: 0x100, Ordinal: 1}: tt.stored}}
		tt.tx.CommitLSN = 0x100
		if got := q.Handled(&tt.tx, 1); got != tt.want {
			t.Errorf("%s: handled is %t", name, got)
		}
	}
}
