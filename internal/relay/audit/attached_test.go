package audit

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/slot/catalog"
)

var importedPartition = catalog.Partition{OID: 12, Root: 11, Link: 700}

// comparingPartition returns a check for a ready relay with importedPartition pending.
func comparingPartition() *AttachedPartition {
	relay := comparing(AdvancedSlot{})
	published := &catalog.Published{Tables: []catalog.PublishedTable{{Attached: &catalog.Attachments{Pending: []catalog.Partition{importedPartition}}}}}
	return &AttachedPartition{
		Gaps: relay.Gaps, Log: relay.Log, Relay: relay.Relay, CheckpointOff: relay.CheckpointOff, Published: func() *catalog.Published { return published },
	}
}

// TestI9AttachedPartition checks which results of a comparison become a gap, and how soon.
func TestI9AttachedPartition(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		first, then int64
		err         error
		yields      bool // the relay yields the slot during the comparison
		gaps        int
		within      time.Duration
	}{
		"all published":          {},
		"missing":                {first: 3, then: 3, gaps: 1, within: 10 * time.Second},
		"leaving the quarantine": {first: 1, within: 10 * time.Second},
		"without READ":           {err: dedup.ErrHidden, gaps: 1, within: 10 * time.Second},
		"without ids":            {err: ErrNoIDs, gaps: 1},
		"lasting error":          {err: errors.New("no room"), gaps: 1, within: 20 * time.Minute},
		"standby":                {first: 3, then: 3, yields: true, within: 10 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, missing, began := comparingPartition(), c.first, time.Now()
			a.CountMissing = func(context.Context, catalog.Partition) (int64, error) {
				if c.yields {
					a.Published = func() *catalog.Published { return nil }
				}
				defer func() { missing = c.then }()
				return missing, c.err
			}
			over := a.Compare(t.Context(), importedPartition, checkpoint.Gap{Reason: checkpoint.PublicationChanged})
			if gaps := a.Gaps.Open(); over == c.yields || len(gaps) != c.gaps || time.Since(began) > c.within {
				t.Errorf("%s: over %t after %s, gaps %+v", name, over, time.Since(began), gaps)
			}
		})
	}
}

// TestComparisonAwaitsOnlyItsOwnBackfill checks for which gaps the comparison of a partition waits.
func TestComparisonAwaitsOnlyItsOwnBackfill(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		gap   checkpoint.Gap
		waits bool
	}{
		"all tables":        {checkpoint.Gap{}, true},
		"its partition":     {checkpoint.Gap{Only: true, OfPartition: true, Tables: []string{"11 public.a", "12 public.a_1"}}, true},
		"another partition": {checkpoint.Gap{Only: true, OfPartition: true, Tables: []string{"11 public.a", "13 public.a_2"}}, false},
		"another table":     {checkpoint.Gap{Only: true, Tables: []string{"21 public.b"}}, false},
		"for an operator":   {checkpoint.Gap{Manual: true}, false},
	} {
		a, gap := comparingPartition(), c.gap
		gap.Reason = checkpoint.PublicationChanged
		gap.To = 100
		gap.PublishedBefore = "700"
		a.Gaps.Note(gap)
		if got := a.AwaitsBackfill(importedPartition); got != c.waits {
			t.Errorf("%s: waits is %t", name, got)
		}
	}
}
