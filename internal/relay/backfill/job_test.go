package backfill

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
	"github.com/walpost/walpost/slot/tablescan"
)

// store is a server whose delete counter is in the life "now".
type store struct {
	Store
	deleted int64
	others  []checkpoint.OtherSlot
}

func (s *store) Deleted(context.Context, []uint32) (checkpoint.Deletions, error) {
	return checkpoint.Deletions{In: "now", Rows: s.deleted, All: true}, nil
}
func (s *store) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error) {
	return s.others, nil
}
func (*store) GonePartitions(context.Context, []uint32) ([]checkpoint.GonePartition, error) {
	return nil, nil
}

// unusedRows lets Rows be embedded: under its own name, the field would hide the method.
type unusedRows = Rows

// tables is a snapshot. It records what it is told of the rows published last.
type tables struct {
	unusedRows
	defs     []*catalog.Definition
	anchors  map[string]tablescan.Anchor // by table name
	narrowed map[string]tablescan.Narrowed

	newer *time.Time // when the oldest row after the numbered one was written

	anchoredBy map[string]string
	narrowedBy map[string]stored.LastRow
}

func definition(oid uint32, name string) *catalog.Definition {
	return &catalog.Definition{Table: catalog.Table{Schema: "public", Name: name}, OID: oid}
}

// outbox is a table that has its rows from before the gap.
func outbox() *tables {
	return &tables{
		defs:    []*catalog.Definition{definition(16384, "outbox_events")},
		anchors: map[string]tablescan.Anchor{"outbox_events": {Older: true, Kept: true, NeverTruncated: true}},
	}
}

func (s *tables) Tables() []*catalog.Definition                 { return s.defs }
func (*tables) Start() pglogrepl.LSN                            { return 100 }
func (*tables) Refused(Selection) *problem.Error                { return nil }
func (*tables) Beyond() string                                  { return "" }
func (*tables) Emptied(Selection) *problem.Error                { return nil }
func (*tables) Unread(context.Context) ([]catalog.Table, error) { return nil, nil }

func (s *tables) Anchor(_ context.Context, def *catalog.Definition, recent map[string]string) (tablescan.Anchor, error) {
	s.anchoredBy = recent
	return s.anchors[def.Name], nil
}

func (s *tables) Narrow(_ context.Context, def *catalog.Definition, by tablescan.Narrowing) (tablescan.Narrowed, error) {
	s.narrowedBy = by.Rows
	if s.newer != nil {
		return tablescan.ByNumber, by.CheckNewer(*s.newer, false)
	}
	return s.narrowed[def.Name], nil
}

// conclude runs a backfill of the gaps, without publishing.
func conclude(t *testing.T, store Store, rows Rows, gaps ...checkpoint.Gap) Verdict {
	t.Helper()
	return concludeDeclared(t, store, rows, false, gaps...)
}

// concludeDeclared is conclude with a value for retention.only_walpost_deletes.
func concludeDeclared(t *testing.T, store Store, rows Rows, declared bool, gaps ...checkpoint.Gap) Verdict {
	t.Helper()
	plan, _ := Next(gaps)
	job, err := Prepare(t.Context(), plan, rows, Options{Store: store, Log: zap.NewNop(), Now: time.Now})
	must.OK(t, err)
	conclusion, err := job.Conclude(t.Context(), Result{}, declared)
	must.OK(t, err)
	verdicts, err := conclusion.Verdicts(t.Context())
	must.OK(t, err)
	return verdicts[0]
}

// TestI9ProofCoversEveryGap checks gaps that are filled together, where the one noted last began first.
func TestI9ProofCoversEveryGap(t *testing.T) {
	t.Parallel()
	newer := checkpoint.Gap{Reason: checkpoint.SlotLost, PublishedBefore: "900", CountedIn: "now", Deleted: new(int64(5)), LastTransactions: map[string]string{"public.outbox_events": "899"}}
	for _, tt := range []struct {
		countedIn string
		deleted   int64
		doubt     string
	}{
		{"now", 5, ""},
		{"now", 2, "3 rows were deleted"},
		{"before a crash", 5, counterReset},
	} {
		older := checkpoint.Gap{Reason: checkpoint.SlotMoved, PublishedBefore: "700", CountedIn: tt.countedIn, Deleted: &tt.deleted, LastRows: map[string]stored.LastRow{"t": {Number: 699}}, LastTransactions: map[string]string{"public.outbox_events": "699"}}
		rows := outbox()
		v := conclude(t, &store{deleted: 5}, rows, newer, older)
		if (v.Doubt == nil) != (tt.doubt == "") || v.Doubt != nil && !strings.Contains(v.Doubt.Text, tt.doubt) {
			t.Errorf("%+v: verdict %+v", tt, v)
		}
		if !maps.Equal(rows.anchoredBy, older.LastTransactions) || !reflect.DeepEqual(rows.narrowedBy, older.LastRows) {
			t.Errorf("%+v: anchored by %q and narrowed by %v, want those of %+v", tt, rows.anchoredBy, rows.narrowedBy, older)
		}
	}
}

// TestI9AnchorProvesNothingAfterACounterReset checks that older rows do not vouch for the newer ones.
func TestI9AnchorProvesNothingAfterACounterReset(t *testing.T) {
	t.Parallel()
	for _, reason := range []string{checkpoint.Upgraded, checkpoint.AnotherCluster, checkpoint.SlotMissing} {
		if v := conclude(t, &store{}, outbox(), checkpoint.Gap{Reason: reason, CountedIn: "before"}); !v.Unproven() {
			t.Errorf("%s: verdict %+v", reason, v)
		}
	}
}

// TestI9GapFromBeforeADump checks that the rows of a gap that was open at a dump are not left out as published.
func TestI9GapFromBeforeADump(t *testing.T) {
	t.Parallel()
	open := checkpoint.Gap{Reason: checkpoint.SlotMoved, PublishedBefore: "700", LastRows: map[string]stored.LastRow{"t": {Number: 10}}}
	dump := checkpoint.Gap{Reason: checkpoint.AnotherCluster, LastRows: map[string]stored.LastRow{"t": {Number: 90}}}
	rows := outbox()
	if conclude(t, &store{}, rows, open, dump); !reflect.DeepEqual(rows.narrowedBy, open.LastRows) {
		t.Errorf("rows up to %v are left out, want %v", rows.narrowedBy, open.LastRows)
	}
}

// TestI9AnchorsOfSeveralTables checks when one table's anchor counts for another, so that the declaration applies after a dump.
func TestI9AnchorsOfSeveralTables(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ successor, truncated, anchored, proven bool }{
		"an unrelated table":             {anchored: true},
		"its successor":                  {successor: true, anchored: true, proven: true},
		"its truncated successor":        {successor: true, anchored: true, truncated: true},
		"a successor, without an anchor": {successor: true},
	} {
		rows := &tables{
			defs:    []*catalog.Definition{definition(1, "archive"), definition(2, "outbox")},
			anchors: map[string]tablescan.Anchor{"archive": {NeverTruncated: true}, "outbox": {NeverTruncated: !tt.truncated}},
		}
		if tt.successor {
			rows.defs[0].Was = rows.defs[1].Table
		}
		if tt.anchored {
			rows.narrowed = map[string]tablescan.Narrowed{"archive": tablescan.ByNumber}
		}
		if v := concludeDeclared(t, &store{}, rows, true, checkpoint.Gap{Reason: checkpoint.AnotherCluster}); (v.Doubt == nil) != tt.proven {
			t.Errorf("%s: verdict %+v", name, v)
		}
	}
}

// retained is a Kafka with one partition.
type retained struct {
	first int64
	topic dedup.TopicInfo
}

func (r retained) OffsetsSince(context.Context, dedup.Since) (map[sink.Partition]int64, error) {
	return map[sink.Partition]int64{{Topic: "t"}: r.first}, nil
}

func (r retained) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"t": r.topic}, nil
}

// TestNewestRowsOfADump: rows after the last known one are compared with Kafka only while it keeps records of their age.
func TestNewestRowsOfADump(t *testing.T) {
	t.Parallel()
	hourAgo := time.Now().Add(-time.Hour)
	for name, test := range map[string]struct {
		written time.Time
		kafka   retained
		asks    bool
	}{
		"within the retention": {hourAgo, retained{5, dedup.TopicInfo{Keeps: 24 * time.Hour}}, false},
		"nothing was deleted":  {hourAgo, retained{0, dedup.TopicInfo{Keeps: time.Minute}}, false},
		"older":                {hourAgo, retained{5, dedup.TopicInfo{Keeps: time.Minute}}, true},
		"of unknown age":       {time.Time{}, retained{5, dedup.TopicInfo{Keeps: 24 * time.Hour}}, true},
		"retention by size":    {hourAgo, retained{5, dedup.TopicInfo{Bounded: true}}, true},
		"unknown retention":    {hourAgo, retained{5, dedup.TopicInfo{Unknown: errors.New("denied")}}, true},
	} {
		rows := outbox()
		rows.anchors, rows.newer = nil, &test.written
		plan := Plan{Gaps: []checkpoint.Gap{{Reason: checkpoint.AnotherCluster}}}
		job, err := Prepare(t.Context(), plan, rows, Options{Kafka: test.kafka, Log: zap.NewNop(), Now: time.Now})
		must.OK(t, err)
		if asks := len(job.Failures) > 0; asks != test.asks || asks == job.HasTable(rows.defs[0]) {
			t.Errorf("%s: failures %v", name, job.Failures)
		}
	}
}
