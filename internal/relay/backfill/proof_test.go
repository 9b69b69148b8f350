package backfill

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
)

func TestJudge(t *testing.T) {
	t.Parallel()
	const byCounter, unknown = "counted no deleted row", counterReset
	anchored, bare, truncated := Table{Anchored: true, NeverTruncated: true}, Table{NeverTruncated: true}, Table{}
	for name, tt := range map[string]struct {
		tables       []Table
		counter      Counter
		wasPublished bool
		proof, doubt string
	}{
		"lost slot":                     {tables: []Table{bare}, counter: Counter{Enabled: true, Valid: true}, proof: byCounter},
		"deletions before the gap only": {tables: []Table{bare}, counter: Counter{Enabled: true, Valid: true, EverDeleted: true}, proof: byCounter},
		"deletions in the gap":          {tables: []Table{anchored}, counter: Counter{Enabled: true, Valid: true, Deleted: 3}, doubt: "3 rows were deleted"},
		"track_counts is off":           {tables: []Table{anchored}, doubt: "track_counts"},
		"failover":                      {tables: []Table{anchored}, counter: Counter{Enabled: true}, doubt: unknown},
		"one table is truncated":        {tables: []Table{anchored, truncated}, counter: Counter{Enabled: true, Valid: true}, doubt: "may have been truncated"},
		"truncated before the anchor":   {tables: []Table{{Anchored: true}}, counter: Counter{Enabled: true, Valid: true}, proof: byCounter},
		"Kafka lost records":            {tables: []Table{bare}, counter: Counter{Enabled: true, Valid: true}, wasPublished: true, proof: byCounter},
		"Kafka lost deleted rows":       {tables: []Table{anchored}, counter: Counter{Enabled: true, Valid: true, EverDeleted: true, Counted: true}, wasPublished: true, doubt: "after they were published"},
		"busy session":                  {tables: []Table{anchored}, counter: Counter{Enabled: true, Valid: true, BusyPID: "42"}, doubt: "PID 42"},
		"PostgreSQL 14":                 {tables: []Table{anchored}, counter: Counter{Enabled: true, Valid: true, Delayed: true}, doubt: "PostgreSQL 14"},
	} {
		v := Evidence{Tables: tt.tables, Counter: tt.counter, WasPublished: tt.wasPublished}.Judge()
		proof, doubt := v.Proof, v.Doubt
		if (proof == "") != (tt.proof == "") || !strings.Contains(proof, tt.proof) {
			t.Errorf("%s: proof %q, want %q", name, proof, tt.proof)
		}
		if (doubt == nil) != (tt.doubt == "") || doubt != nil && (!strings.Contains(doubt.Text, tt.doubt) || doubt.Hint() == "") {
			t.Errorf("%s: doubt %+v, want %q with a hint", name, doubt, tt.doubt)
		}
	}
}

// TestI9CounterOfAPartition checks that only the partition's deletions count, and that PostgreSQL 14's counter proves
// only the automatic backfill.
func TestI9CounterOfAPartition(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		deletedFrom     uint32
		manual, delayed bool
		outsideDefault  bool
		proven          bool
	}{
		"another partition":           {deletedFrom: 13, manual: true, proven: true},
		"this partition":              {deletedFrom: 12, manual: true},
		"14, automatic":               {deletedFrom: 13, delayed: true, proven: true},
		"14, this partition":          {deletedFrom: 12, delayed: true},
		"14, the application deletes": {deletedFrom: 13, delayed: true, outsideDefault: true},
		"14, for an operator":         {deletedFrom: 13, delayed: true, manual: true},
	} {
		gap := checkpoint.Gap{
			Reason: checkpoint.PublicationChanged, Only: true, OfPartition: true, Manual: c.manual, CountedIn: "period", Entries: []string{"11 public.a", "12 public.a_1"},
		}
		now := checkpoint.Deletions{In: "period", Rows: 5, Delayed: c.delayed, OutsideDefault: c.outsideDefault, ByTable: map[uint32]checkpoint.Deletions{11: {Rows: 5}, c.deletedFrom: {Rows: 5}}}
		v := Evidence{Counter: count{Deletions: now}.counterOf(Plan{Gaps: []checkpoint.Gap{gap}})}.Judge()
		if (v.Doubt == nil) != c.proven {
			t.Errorf("%s: got %+v", name, v)
		}
	}
}
