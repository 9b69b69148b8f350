package backfill

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// reachSample is a database in which a gap's events may be out of a backfill's reach.
type reachSample struct {
	unusedRows
	Store

	gap       checkpoint.Gap
	gone      []checkpoint.GonePartition
	unread    []catalog.Table
	others    []checkpoint.OtherSlot
	unchecked bool // an unconfigured table cannot be checked for new rows
}

func (reachSample) Refused(Selection) *problem.Error                  { return nil }
func (reachSample) Beyond() string                                    { return "" }
func (reachSample) Emptied(Selection) *problem.Error                  { return nil }
func (reachSample) Above(context.Context, string) (string, error)     { return "", nil }
func (s reachSample) Unread(context.Context) ([]catalog.Table, error) { return s.unread, nil }

func (reachSample) Tables() []*catalog.Definition {
	return []*catalog.Definition{{Table: catalog.Table{Schema: "public", Name: "outbox"}, Partitioned: true}}
}

func (s reachSample) Written(context.Context, string, string, bool) (written, known bool, err error) {
	return true, !s.unchecked, nil
}

func (s reachSample) GonePartitions(context.Context, []uint32) ([]checkpoint.GonePartition, error) {
	return s.gone, nil
}

func (s reachSample) OtherSlots(context.Context, string) ([]checkpoint.OtherSlot, error) {
	return s.others, nil
}

// withReachDoubts adds the doubts about tables and partitions that a backfill has not read.
func withReachDoubts(doubts map[string]Verdict) map[string]Verdict {
	younger := checkpoint.Gap{Younger: []string{"public.outbox"}}
	unconfigured := checkpoint.Gap{Entries: []string{"17000 public.other"}}
	old := []string{"public.old"}
	for name, s := range map[string]reachSample{
		"dropped_before_dump":     {gap: checkpoint.Gap{Reason: checkpoint.AnotherCluster, Dropped: old}},
		"dropped_published":       {gap: checkpoint.Gap{Reason: checkpoint.KafkaLost, Dropped: old}},
		"dropped_unpublished":     {gap: checkpoint.Gap{Reason: checkpoint.PublicationChanged, Detail: "publication p was recreated", Dropped: old}},
		"swapped_while_streaming": {gap: checkpoint.Gap{Reason: checkpoint.PublicationChanged, Replaced: younger.Younger, Others: old}},
		"history_lost":            {gap: checkpoint.Gap{Reason: checkpoint.CheckpointMissing}},
		"table_younger":           {gap: younger},
		"table_namesake":          {gap: younger, unread: []catalog.Table{{Schema: "public", Name: "old"}}},
		"partition_detached":      {gone: []checkpoint.GonePartition{{Parent: "public.outbox", Name: "public.part", Detached: true}}},
		"partition_dropped":       {gone: []checkpoint.GonePartition{{Name: "public.part"}}},
		"partition_truncated":     {gone: []checkpoint.GonePartition{{Name: "public.part", Emptied: true}}},
		"partition_unknown":       {gone: []checkpoint.GonePartition{{}}},
		"partition_published":     {gap: checkpoint.Gap{Reason: checkpoint.KafkaLost, PartitionsDropped: true}},
		"unconfigured":            {gap: unconfigured},
		"unconfigured_moved":      {gap: unconfigured, others: []checkpoint.OtherSlot{{Slot: "b", Reads: true, Since: 1}}},
		"unconfigured_unchecked":  {gap: unconfigured, unchecked: true},
		"unconfigured_asked":      {gap: checkpoint.Gap{Entries: unconfigured.Entries, Asked: true}, unchecked: true},
	} {
		job := &Job{Plan: Plan{Gaps: []checkpoint.Gap{s.gap}}, rows: s, opt: Options{Store: s, Log: zap.NewNop()}}
		job.Since = "300"
		doubt, err := job.outOfReach(context.Background())
		if err != nil || doubt == nil {
			panic("the sample " + name + " yields no doubt")
		}
		doubts[name] = Verdict{Doubt: doubt}
	}
	return doubts
}

// withFromDoubts adds the doubts after "recover --from", whose summary also names that time.
func withFromDoubts(doubts map[string]Verdict) map[string]Verdict {
	job := &Job{rows: reachSample{}}
	job.Wanted.From = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)
	conclusion, err := job.Conclude(context.Background(), Result{Published: 5, Rows: 9}, false)
	if err != nil {
		panic(err)
	}
	for _, name := range []string{"deleted", "counter_reset"} {
		verdict := doubts[name]
		verdict.Summary = conclusion.summary
		doubts[name+"_from_time"] = verdict
	}
	return doubts
}
