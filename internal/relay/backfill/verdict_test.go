package backfill

import (
	"context"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func outcomeOf(v Verdict) string {
	switch {
	case v.Outcome == checkpoint.Declared:
		return "declared"
	case v.Doubt == nil:
		return "proven"
	case v.Unproven():
		return "unproven"
	}
	return "doubted"
}

func TestI9DeclarationReplacesOnlyTheCounter(t *testing.T) {
	t.Parallel()
	reset := Counter{Enabled: true, EverDeleted: true}
	voided := Counter{Enabled: true, EverDeleted: true, Counted: true}
	for name, tt := range map[string]struct {
		evidence      Evidence
		without, with string
	}{
		"valid counter":             {Evidence{Counter: Counter{Enabled: true, Valid: true}}, "proven", "proven"},
		"second crash":              {Evidence{Counter: reset}, "unproven", "declared"},
		"no statistics":             {Evidence{}, "unproven", "declared"},
		"PostgreSQL 14":             {Evidence{Counter: Counter{Enabled: true, Valid: true, Delayed: true}}, "unproven", "declared"},
		"long transaction":          {Evidence{Counter: Counter{Enabled: true, Valid: true, BusyPID: "7"}}, "unproven", "declared"},
		"long transaction, voided":  {Evidence{Counter: Counter{Enabled: true, Valid: true, BusyPID: "7", Counted: true}}, "unproven", "unproven"},
		"deletion in the gap":       {Evidence{Counter: Counter{Enabled: true, Valid: true, Deleted: 1}}, "doubted", "doubted"},
		"deletion before the crash": {Evidence{Counter: voided}, "doubted", "doubted"},
		"truncated":                 {Evidence{Counter: reset, Tables: []Table{{}}}, "doubted", "doubted"},
		"dump without an anchor":    {Evidence{Counter: reset, FromDump: true}, "unproven", "unproven"},
		"Kafka lost records":        {Evidence{Counter: reset, WasPublished: true}, "unproven", "declared"},
		"Kafka lost cleaned rows":   {Evidence{Counter: voided, WasPublished: true}, "doubted", "doubted"},
	} {
		for declared, want := range map[bool]string{false: tt.without, true: tt.with} {
			tt.evidence.Declared = declared
			if got := outcomeOf(tt.evidence.Judge()); got != want {
				t.Errorf("%s, declared %t: %s, want %s", name, declared, got, want)
			}
		}
	}
}

// statistics is a store with a given count.
type statistics struct {
	store
	now checkpoint.Deletions
}

func (s *statistics) Deleted(context.Context, []uint32) (checkpoint.Deletions, error) {
	return s.now, nil
}

// plainTables have no partitions, and rows in every table.
type plainTables struct{ *tables }

func (plainTables) Above(context.Context, string) (string, error) { return "", nil }
func (plainTables) Written(context.Context, string, string, bool) (bool, bool, error) {
	return true, true, nil
}

func gapOfTable(def *catalog.Definition) checkpoint.Gap {
	return checkpoint.Gap{
		ID: int64(def.OID), To: 50, Reason: checkpoint.PublicationChanged, Only: true, NewTables: true, CountedIn: "now", Deleted: new(int64(90)),
		Tables: []string{def.String()}, Entries: []string{stored.Table{OID: def.OID, Name: def.String()}.String()},
	}
}

func TestI9EachTableIsJudgedAlone(t *testing.T) {
	t.Parallel()
	rows := plainTables{&tables{}}
	counts := &statistics{now: checkpoint.Deletions{In: "now", All: true, Rows: 3, ByOthers: true, ByTable: map[uint32]checkpoint.Deletions{
		2: {Rows: 3}, 3: {Cleaned: 2},
	}}}
	job := &Job{rows: rows, opt: Options{Store: counts, Log: zap.NewNop(), Now: time.Now}}
	for i, name := range []string{"intact", "deleted_from", "recreated_and_deleted_from", "truncated", "renamed_away"} {
		def := definition(uint32(i+1), name)
		gap := gapOfTable(def)
		if name == "renamed_away" {
			def.OID = 99
		}
		rows.defs = append(rows.defs, def)
		job.Gaps = append(job.Gaps, gap)
		job.tables = append(job.tables, Table{def: def, NeverTruncated: name != "truncated"})
	}
	conclusion, err := job.Conclude(t.Context(), Result{}, true)
	must.OK(t, err)
	verdicts, err := conclusion.Verdicts(t.Context())
	must.OK(t, err)
	if len(verdicts) != len(job.Gaps) {
		t.Fatalf("verdicts: %+v", verdicts)
	}
	for _, v := range verdicts {
		want := "doubted"
		if v.Gaps[0].ID == 1 {
			want = "proven"
		}
		if outcomeOf(v) != want || v.ProvesAllTables() {
			t.Errorf("%s: %+v, want %s", v.Gaps[0].Tables, v, want)
		}
	}
}

func TestI9RecheckWaitsForTheTransaction(t *testing.T) {
	t.Parallel()
	for deleted, want := range []string{"proven", "doubted"} {
		gap := gapOfTable(definition(1, "outbox"))
		gap.Backfill = checkpoint.Backfill{Outcome: checkpoint.AwaitsTransaction, At: time.Now(), Published: true, Events: 1, Rows: 1, UnprovenTo: 50}
		counts := &statistics{now: checkpoint.Deletions{In: "now", Busy: []string{"7 1/1"}, ByTable: map[uint32]checkpoint.Deletions{}}}
		var recheck Recheck
		now := time.Now()
		pollAfter := func(wait time.Duration) []Verdict {
			now = now.Add(wait)
			verdicts, err := recheck.Poll(t.Context(), Options{Store: counts, Now: func() time.Time { return now }}, []checkpoint.Gap{gap}, nil, false)
			must.OK(t, err)
			return verdicts
		}
		if len(pollAfter(0))+len(pollAfter(time.Hour)) > 0 {
			t.Fatal("judged during the transaction")
		}
		counts.now.Busy = []string{"8 2/1"} // a later transaction does not matter
		if len(pollAfter(recheckInterval)) > 0 {
			t.Fatal("judged before the session can have reported")
		}
		counts.now.ByTable[1] = checkpoint.Deletions{Rows: int64(deleted)}
		if v := pollAfter(checkpoint.CountedWithin); len(v) != 1 || outcomeOf(v[0]) != want {
			t.Errorf("%+v, want %s", v, want)
		}
	}
}
