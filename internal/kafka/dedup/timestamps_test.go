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
		"own and older":             {own: true, copies: []int64{1}, events: []int64{5}, found: 1},
		"foreign and older":         {copies: []int64{4}, events: []int64{5}},
		"foreign and newer":         {copies: []int64{6}, events: []int64{5}, found: 1},
		"foreign, older and newer":  {copies: []int64{1, 9}, events: []int64{3, 5}},
		"a commit of last year":     {copies: []int64{-2 * year}, events: []int64{-year}},
		"dated ahead of the commit": {copies: []int64{900}, like: Candidate{Dated: true}, events: []int64{905}, committed: 5},
		"dated alike":               {copies: []int64{1}, like: Candidate{Dated: true}, events: []int64{1}, committed: 5, found: 1},
		"dated long ago":            {copies: []int64{-year}, like: Candidate{Dated: true}, events: []int64{-year}, committed: 5, found: 1},
		"dated a year apart":        {copies: []int64{-2 * year}, like: Candidate{Dated: true}, events: []int64{-year}, committed: 5},
		"reused, own and the same":  {own: true, copies: []int64{5}, like: Candidate{ReusedID: true}, events: []int64{5}},
		"reused, foreign and newer": {copies: []int64{9}, like: Candidate{ReusedID: true}, events: []int64{5}},
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(60 * 24 * time.Hour) // stamps must not depend on how long the process has run
			after := func(ms int64) time.Time { return time.Now().Add(time.Duration(ms) * time.Millisecond) }
			tail := newTail(TailOptions{MaxEvents: DefaultMaxEvents})
			for _, written := range test.copies {
				tail.addEvent(at("t", 0), entry{digest: digest("a1"), time: after(written)}, test.own)
			}
			m := NewMatcher(tail.Index, 9, false)
			var found []int64
			for _, ms := range test.events {
				c := test.like
				c.Content = event("a1")
				c.Time = after(ms)
				c.Committed = c.Time
				if test.committed != 0 {
					c.Committed = after(test.committed)
				}
				if m.Match(&c) {
					found = append(found, ms)
				}
			}
			if !slices.Equal(found, test.events[:test.found]) {
				t.Errorf("%s: found %v, want the first %d of %v", name, found, test.found, test.events)
			}
		})
	}
}
