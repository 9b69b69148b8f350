package backfill

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Load returns a checkpoint that knows an earlier table named restored.
func (*store) Load(context.Context) (*checkpoint.Checkpoint, error) {
	return &checkpoint.Checkpoint{Tables: []string{"1 public.restored"}}, nil
}

func (*tables) Survey(context.Context, *catalog.Definition) (Survey, error) { return Survey{}, nil }

// surveyed is a snapshot whose rows belong to the topic t.
type surveyed struct {
	*tables
	written map[string]time.Time
}

func (surveyed) Above(context.Context, string) (string, error) { return "", nil }

func (s surveyed) Survey(_ context.Context, def *catalog.Definition) (Survey, error) {
	return Survey{Topics: map[string]bool{"t": true}, Written: s.written[def.Name], Stamped: time.Now(), LacksZone: def.Name == "local"}, nil
}

// steady is a partition that has received one record a second.
type steady struct {
	retained
	end int64
}

func (k steady) OffsetsSince(_ context.Context, s dedup.Since) (map[sink.Partition]int64, error) {
	records := min(max(int64(time.Since(s.Time).Seconds()), s.Records), dedup.DefaultMaxEvents)
	return map[sink.Partition]int64{{Topic: "t"}: max(k.first, k.end-records)}, nil
}

// TestSearchBeforeSending checks when an added table is left to the operator. A sign-up in the same backfill never is.
func TestSearchBeforeSending(t *testing.T) {
	t.Parallel()
	const day, end, untimed = 24 * time.Hour, 5_000_000, 0
	oneDay := steady{retained{end - 86400, dedup.TopicInfo{Keeps: day}}, end}
	idle := steady{retained{end, dedup.TopicInfo{Keeps: day}}, end}
	for name, tt := range map[string]struct {
		table       string
		age         time.Duration
		kafka       steady
		asked, sent bool
	}{
		"new, without times":              {"new", untimed, oneDay, false, true},
		"new, beside an idle partition":   {"new", 5 * time.Hour, idle, false, true},
		"new, with expired history":       {"new", 2 * day, oneDay, false, false},
		"reset, beside an idle partition": {"restored", time.Second, idle, false, true},
		"restored within the retention":   {"restored", time.Hour, oneDay, false, true},
		"restored, records deleted":       {"restored", time.Hour, idle, false, false},
		"restored, expired":               {"restored", 2 * day, oneDay, false, false},
		"restored, expired and requested": {"restored", 2 * day, oneDay, true, true},
		"restored without times":          {"restored", untimed, oneDay, false, false},
		"without times, nothing expired":  {"restored", untimed, steady{end: 500}, false, true},
		"restored into a compacted topic": {"restored", day, steady{retained{0, dedup.TopicInfo{Compacted: true}}, 500}, false, false},
		"in an unknown zone":              {"local", time.Hour, steady{retained{end - 7200, dedup.TopicInfo{Keeps: 2 * time.Hour}}, end}, false, true},
		"too many records":                {"new", 30 * day, steady{end: end}, false, false},
	} {
		rows := surveyed{&tables{defs: []*catalog.Definition{definition(2, tt.table), definition(3, "signup")}}, map[string]time.Time{"signup": time.Now()}}
		if tt.age != untimed {
			rows.written[tt.table] = time.Now().Add(-tt.age)
		}
		var gaps []checkpoint.Gap
		for _, entry := range []string{"2 public." + tt.table, "3 public.signup"} {
			gaps = append(gaps, checkpoint.Gap{
				Reason: checkpoint.PublicationChanged, Only: true, NewTables: true, Asked: tt.asked, NotedAt: time.Now(),
				Entries: []string{entry}, Tables: []string{entry[2:]}, Offsets: map[checkpoint.Partition]int64{{Topic: "t"}: tt.kafka.end},
			})
		}
		plan, _ := Next(gaps)
		job, err := Prepare(t.Context(), plan, rows, Options{Store: &store{}, Kafka: tt.kafka, Log: zap.NewNop(), Now: time.Now})
		must.OK(t, err)
		if job.HasTable(rows.defs[0]) != tt.sent || slices.ContainsFunc(job.Gaps, gaps[0].Same) != tt.sent || !slices.ContainsFunc(job.Gaps, gaps[1].Same) {
			t.Errorf("%s: unread %v, failures %v", name, job.Unread, job.Failures)
		}
		if s := job.Scan; !s.AnyProducer || !s.Whole.Topics("t") || s.Whole.Topics("other") || tt.sent && time.Since(s.Whole.Time) < tt.age {
			t.Errorf("%s: scan %+v", name, s.Whole)
		}
		if since := time.Since(job.Scan.Whole.Time); tt.table == "local" && since < tt.age+14*time.Hour {
			t.Errorf("%s: the scan reaches back only %s", name, since)
		}
	}
}

func TestWasStreamed(t *testing.T) {
	t.Parallel()
	table := stored.Table{OID: 2, Name: "public.a"}
	own := []string{table.String()}
	for name, tt := range map[string]struct {
		entries []string
		open    []checkpoint.Gap
		want    bool
	}{
		"known":                   {own, nil, true},
		"created during the gap":  {nil, nil, false},
		"replaced during the gap": {[]string{"1 public.a", "2 public.a"}, nil, false},
		"left to the operator":    {own, []checkpoint.Gap{{Only: true, Entries: own, Backfill: checkpoint.Backfill{Outcome: checkpoint.NeedsFrom}}}, false},
	} {
		plan, _ := Next([]checkpoint.Gap{{Reason: checkpoint.SlotLost, PublishedBefore: "700", Entries: tt.entries}})
		if got := (&Job{Plan: plan}).wasStreamed(table, tt.open); got != tt.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
