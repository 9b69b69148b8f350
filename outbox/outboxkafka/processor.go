package outboxkafka

import (
	"context"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
)

// processor is a consumer that is bound to its handler.
type processor interface {
	// process returns the results of the leading messages that it finished.
	process(context.Context, []outbox.Message) ([]outbox.Result, error)
	retry(context.Context) (outbox.ResumeReport, error)
}

type pgxProcessor struct {
	consumer *outbox.Consumer
	handler  outbox.Handler
}

func (p pgxProcessor) process(ctx context.Context, ms []outbox.Message) ([]outbox.Result, error) {
	return p.consumer.ProcessBatch(ctx, ms, p.handler)
}

func (p pgxProcessor) retry(ctx context.Context) (outbox.ResumeReport, error) {
	return p.consumer.Retry(ctx, p.handler)
}

type sqlProcessor struct {
	consumer *outbox.Consumer
	handler  outbox.SQLHandler
}

func (p sqlProcessor) process(ctx context.Context, ms []outbox.Message) ([]outbox.Result, error) {
	return p.consumer.ProcessBatchSQL(ctx, ms, p.handler)
}

func (p sqlProcessor) retry(ctx context.Context) (outbox.ResumeReport, error) {
	return p.consumer.RetrySQL(ctx, p.handler)
}

// processRecords processes up to Batch of the records, or a run of ignored ones, and returns how many leading ones it finished.
func (a *assignment) processRecords(ctx context.Context, records []kafka.Message) (int, error) {
	r := a.runner
	var ms []outbox.Message
	ignored := true
	for i := range min(len(records), max(r.opt.Batch, longestIgnoredRun)) {
		m, err := parse(&records[i], outbox.ParseOptions{AnyID: r.opt.AnyID})
		if err != nil && i == 0 {
			return r.skipNonEvent(ctx, records[0], err)
		}
		if err != nil {
			break // the events before it come first
		}
		if ignored = ignored && r.ignored.has(&m); i >= r.opt.Batch && !ignored {
			break
		}
		ms = append(ms, m)
	}
	results, err := r.processor.process(ctx, ms)
	r.ignored.add(results)
	a.reportLostEffects(ctx, results)
	return len(results), err
}

// skipNonEvent returns 1 if the application lets the record be skipped. By default only a tombstone is.
func (r *Runner) skipNonEvent(ctx context.Context, record kafka.Message, why error) (int, error) {
	if r.opt.NotAnEvent == nil {
		if isTombstone(&record) {
			return 1, nil
		}
		return 0, why
	}
	if err := r.opt.NotAnEvent(ctx, record, why); err != nil {
		return 0, err
	}
	return 1, nil
}

// isTombstone reports whether the record has a key, a null value and no id. AnyID refuses only a missing id.
func isTombstone(record *kafka.Message) bool {
	_, err := parse(record, outbox.ParseOptions{AnyID: true})
	return record.Key != nil && record.Value == nil && err != nil
}

func parse(record *kafka.Message, o outbox.ParseOptions) (outbox.Message, error) {
	headers := func(yield func(string, []byte) bool) {
		for _, h := range record.Headers {
			if !yield(h.Key, h.Value) {
				return
			}
		}
	}
	return outbox.ParseWith(outbox.Record{
		Topic: record.Topic, Partition: int32(record.Partition), Offset: record.Offset,
		Key: record.Key, Value: record.Value, Time: record.Time,
	}, headers, o)
}
