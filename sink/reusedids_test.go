package sink

import (
	"testing"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// TestI11Reuse checks from which time the copies of a record count. The zero time means that none does.
func TestI11Reuse(t *testing.T) {
	committed, began := time.Unix(200, 0), time.Unix(100, 0)
	unique := map[uint32]bool{0: true, 1: false}
	for name, test := range map[string]struct {
		reuse             Reuse
		source            uint32
		fromTables, dated bool
		reused, reread    bool
		since             time.Time
	}{
		"nothing is known":       {source: 1, since: committed},
		"a unique id":            {reuse: Reuse{Unique: unique, Polled: true}, since: committed},
		"streamed":               {reuse: Reuse{Unique: unique}, source: 1, reused: true, since: committed},
		"an unknown table":       {reuse: Reuse{Unique: unique}, source: 2, reused: true, since: committed},
		"after a snapshot":       {reuse: Reuse{Unique: unique, ReadUpTo: 8}, source: 1, reused: true, reread: true, since: committed},
		"polled":                 {reuse: Reuse{Unique: unique, Polled: true}, source: 1, reused: true},
		"a first snapshot":       {reuse: Reuse{Unique: unique}, source: 1, fromTables: true, reused: true, reread: true},
		"an interrupted one":     {reuse: Reuse{Unique: unique, Began: began}, source: 1, fromTables: true, reused: true, reread: true, since: began},
		"with chosen timestamps": {reuse: Reuse{Unique: unique, Began: began}, source: 1, fromTables: true, dated: true, reused: true, reread: true},
	} {
		c := dedup.Candidate{Committed: committed, Dated: test.dated}
		test.reuse.restrict(&c, Tag{Source: test.source, Commit: 7}, test.fromTables)
		if c.ReusedID != test.reused || c.Reread != test.reread || !c.Committed.Equal(test.since) {
			t.Errorf("%s: %+v", name, c)
		}
	}
}
