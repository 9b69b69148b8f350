package relay

import (
	"context"
	"maps"
	"testing"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// newestRecords is a Kafka whose newest records begin at offset 7 of the selected topics.
type newestRecords struct{ Kafka }

func (newestRecords) OffsetsSince(_ context.Context, since dedup.Since) (map[sink.Partition]int64, error) {
	found := map[sink.Partition]int64{}
	for _, topic := range []string{"ours", "other"} {
		if since.Topics(topic) {
			found[sink.Partition{Topic: topic}] = 7
		}
	}
	return found, nil
}

// TestOverlapOffsets: the scan after a snapshot skips the oldest records only if it cannot remember them all.
func TestOverlapOffsets(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.useKafka(newestRecords{})
	const end = 2 * dedup.DefaultMaxEvents
	twoTables := []stored.SnapshotRange{{To: 3}, {From: 3, To: 5, Overlap: true}, {From: 5, To: end}}
	for name, test := range map[string]struct {
		ranges  []stored.SnapshotRange
		unsaved bool
		want    int64
	}{
		"a small overlap at the end":      {[]stored.SnapshotRange{{To: end - 2}, {From: end - 2, To: end, Overlap: true}}, true, end - 2},
		"an overlap before another table": {twoTables, false, 3},
		"the same without stored ranges":  {twoTables, true, 7},
		"an overlap beyond the limit":     {[]stored.SnapshotRange{{To: end, Overlap: true}}, false, 7},
	} {
		c := chunks{t: b.relay.current(), unsaved: test.unsaved}
		c.progress.Partitions = []stored.SnapshotPartition{{Topic: "ours", End: end, Ranges: test.ranges}}
		if got := c.overlapOffsets(t.Context(), &checkpoint.Checkpoint{}); !maps.Equal(got, map[sink.Partition]int64{{Topic: "ours"}: test.want}) {
			t.Errorf("%s: %v, want %d", name, got, test.want)
		}
	}
}

func (newestRecords) ClusterID(context.Context) (string, error) { return "k", nil }

// seeker is a snapshot at position 100 that resumes at any bookmark.
type seeker struct{ Initial }

func (seeker) History() slot.History { return slot.History{SystemID: "s", LSN: 200} }
func (seeker) Start() pglogrepl.LSN  { return 100 }
func (seeker) Remaining() uint64     { return 1 }

func (seeker) Seek(_ context.Context, bookmark string) (bool, error) { return bookmark != "", nil }

// TestSnapshotResumesOnlyWithItsSlotAndRecords: after any of these changes, a resumed snapshot would lose events.
func TestSnapshotResumesOnlyWithItsSlotAndRecords(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.useKafka(newestRecords{})
	for name, change := range map[string]func(*stored.SnapshotProgress){
		"nothing":           func(*stored.SnapshotProgress) {},
		"slot":              func(p *stored.SnapshotProgress) { p.Start-- },
		"server":            func(p *stored.SnapshotProgress) { p.SystemID = "other" },
		"Kafka cluster":     func(p *stored.SnapshotProgress) { p.KafkaCluster = "other" },
		"shorter partition": func(p *stored.SnapshotProgress) { p.Partitions[0].End++ },
		"deleted topic":     func(p *stored.SnapshotProgress) { p.Partitions[0].Topic = "gone" },
	} {
		p := &stored.SnapshotProgress{SystemID: "s", KafkaCluster: "k", Start: 100, Bookmark: "b", Partitions: []stored.SnapshotPartition{{Topic: "ours", End: 7}}}
		change(p)
		c, err := b.relay.current().openChunks(t.Context(), seeker{}, &checkpoint.Checkpoint{SnapshotProgress: p.String()})
		must.OK(t, err)
		if c.resumed != (name == "nothing") {
			t.Errorf("%s: resumed is %v", name, c.resumed)
		}
	}
}

// TestSnapshotStartsOverAfterLostRecords has a partition that has grown to its former length, so only the gap shows the loss.
func TestSnapshotStartsOverAfterLostRecords(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.useKafka(newestRecords{})
	progress := &stored.SnapshotProgress{SystemID: "s", KafkaCluster: "k", Start: 100, Bookmark: "b"}
	progress.Partitions = []stored.SnapshotPartition{{Topic: "ours", End: 7}}
	for reason, want := range map[string]bool{
		checkpoint.KafkaLost:          false,
		checkpoint.AnotherKafka:       false,
		checkpoint.PublicationChanged: true,
	} {
		left := &checkpoint.Checkpoint{SnapshotProgress: progress.String(), Gaps: []checkpoint.Gap{{Reason: reason}}}
		c, err := b.relay.current().openChunks(t.Context(), seeker{}, left)
		must.OK(t, err)
		if c.resumed != want {
			t.Errorf("%s: resumed is %t, want %t", reason, c.resumed, want)
		}
	}
}

// TestResumedSnapshotScansEarlierStream: unread rows that a stream has published lie before the checkpoint's offsets.
func TestResumedSnapshotScansEarlierStream(t *testing.T) {
	t.Parallel()
	term := setup(t).relay.current()
	term.opt.Predecessor = func() *dedup.Since { return &dedup.Since{All: true} }
	term.resumed = &stored.SnapshotProgress{}
	if got := term.afterOtherTool(t.Context(), &scanPlan{}, &checkpoint.Checkpoint{LSN: 100}); len(got) != 1 || !got[0].lower {
		t.Errorf("after a stream, the scan is widened by %+v, want lower offsets", got)
	}
	if got := term.afterOtherTool(t.Context(), &scanPlan{}, &checkpoint.Checkpoint{}); len(got) != 0 {
		t.Errorf("without a stream, the scan is widened by %+v, want the first attempt's offsets", got)
	}
}
