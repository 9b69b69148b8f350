package backfill

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// expiredTopic is a Kafka whose only topic has deleted all its records.
type expiredTopic struct{}

func (expiredTopic) OffsetsSince(context.Context, dedup.Since) (map[sink.Partition]int64, error) {
	return map[sink.Partition]int64{{Topic: "orders"}: 70}, nil
}

func (expiredTopic) DescribeTopics(context.Context, []string) (map[string]dedup.TopicInfo, error) {
	return map[string]dedup.TopicInfo{"orders": {Keeps: time.Hour}}, nil
}

func (reachSample) Load(context.Context) (*checkpoint.Checkpoint, error) {
	return &checkpoint.Checkpoint{Tables: []string{"1 public.outbox"}}, nil
}

func (reachSample) Survey(context.Context, *catalog.Definition) (Survey, error) {
	return Survey{Topics: map[string]bool{"orders": true}}, nil
}

// sampleRefusals returns the doubts for which a backfill sends nothing from a table, by name.
func sampleRefusals(ctx context.Context) map[string]*problem.Error {
	var db reachSample
	outbox := db.Tables()[0]
	job := &Job{
		Plan: Plan{Gaps: []checkpoint.Gap{{Reason: checkpoint.PublicationChanged, Only: true, Dropped: []string{"public.old"}}}},
		Scan: Scan{Whole: &dedup.Since{}},
		opt:  Options{Store: db, Kafka: expiredTopic{}, Now: time.Now},
		rows: db, tables: []Table{{def: outbox}},
	}
	job.findUnreadable()
	if err := job.planSearch(ctx); err != nil {
		panic(err)
	}
	job.separateUnread()
	return map[string]*problem.Error{
		"rows_unknown":            doubtOf(job.refuseIfExpired(ctx, outbox)),
		"last_rows_unknown":       doubtOf(job.refuseIfNewerExpired(ctx, outbox, time.Time{})),
		"search_incomplete":       job.Unread[outbox.String()],
		"dropped_before_backfill": job.Failures[0].Why,
	}
}

func doubtOf(err error) *problem.Error {
	undecided, ok := errors.AsType[*UndecidedError](err)
	if !ok {
		panic("a sample yields no refusal")
	}
	return undecided.Doubt
}
