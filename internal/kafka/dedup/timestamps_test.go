package dedup

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestI11Timestamps checks which of several events with equal content are found. Times are in milliseconds from now.
func TestI11Timestamps(t *testing.T) {
	const year = 365 * 24 * 3600 * 1000
	for name, test := range map[string]struct {
		own       bool
		copies    []int64
		like      Candidate
		events    []int64 // their timestamps, and their commit times unless committed is set
		committed int64
		found     int
	}{
		"unique, own and older":         {own: true, copies: []int64{1}, events: []int64{5}, found: 1},
		"unique, foreign and older":     {copies: []int64{4}, events: []int64{5}},
		"unique, foreign and newer":     {copies: []int64{6}, events: []int64{5}, found: 1},
		"dated ahead of the commit":     {copies: []int64{900}, like: Candidate{Dated: true}, events: []int64{905}, committed: 5},
		"dated alike":                   {copies: []int64{1, 2}, like: Candidate{Dated: true}, events: []int64{1, 2}, committed: 5, found: 2},
		"dated long ago":                {copies: []int64{-year, -2 * year}, like: Candidate{Dated: true}, events: []int64{-year, -3 * year}, committed: 5, found: 1},
		"reused, own and older":         {own: true, copies: []int64{1}, like: Candidate{ReusedID: true}, events: []int64{5}},
		"reused, own and the same":      {own: true, copies: []int64{1, 3, 5}, like: Candidate{ReusedID: true}, events: []int64{3, 5, 7}, found: 2},
		"reused, own and sent late":     {own: true, copies: []int64{9}, like: Candidate{ReusedID: true}, events: []int64{5}},
		"reused, foreign":               {copies: []int64{1, 9}, like: Candidate{ReusedID: true}, events: []int64{3, 5}, found: 1},
		"reused, since a snapshot":      {own: true, copies: []int64{-year, 1, 6}, like: Candidate{ReusedID: true, Reread: true}, events: []int64{9, 9}, committed: 5, found: 1},
		"reused, a commit of last year": {copies: []int64{-2 * year}, like: Candidate{ReusedID: true}, events: []int64{-year}},
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(60 * 24 * time.Hour) // stamps must not depend on how long the process has run
			after := func(ms int64) time.Time { return time.Now().Add(time.Duration(ms) * time.Millisecond) }
			tail := newTail(TailOptions{MaxEvents: DefaultMaxEvents})
			for _, written := range test.copies {
				tail.addEvent(at("t", 0), entry{digest: digest("a1"), time: after(written)}, test.own)
			}
			var found []int64
			for _, ms := range test.events {
				c := test.like
				c.Time = after(ms)
				c.Committed = c.Time
				if test.committed != 0 {
					c.Committed = after(test.committed)
				}
				if tail.Index.useStamp(digest("a1"), &c) {
					found = append(found, ms)
				}
			}
			if !slices.Equal(found, test.events[:test.found]) {
				t.Errorf("%s: found %v, want the first %d of %v", name, found, test.found, test.events)
			}
		})
	}
}
