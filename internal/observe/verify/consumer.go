package verify

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/outbox"
)

// The findings of a consumer, beside Unproven.
const (
	Unprocessed Kind = "unprocessed" // the consumer's tables know nothing of the event
	Parked      Kind = "parked"      // it waits in parked_events
	Stale       Kind = "stale"       // its aggregate has passed its version, and it had no effect
)

// ConsumerOptions select which topics are compared with the tables of which consumer.
type ConsumerOptions struct {
	Conn      *pgx.Conn // to the consumer's database
	Schema    string    // of its tables
	Name      string
	ByVersion bool // the consumer keeps no ids of events that have versions
	AnyID     bool // the consumer accepts ids that are not UUIDs
	Kafka     Kafka
	Topics    []string
	From, To  time.Time // of the records; To is left out. Zero: no bound
	Limit     int       // of the findings of a kind that are named
	Show      func(done, of int64)
}

// notProcessedSQL selects the events that were not applied: their index in the arrays, and what else is known of them.
// A discarded one has a row in processed_events, too.
const notProcessedSQL = `
select e.n, p.event_id is not null and p.resolved_at is null, coalesce(p.resolution, ''), coalesce(p.resolved_by, ''),
       coalesce(e.version > 0 and a.version >= e.version, false),
       coalesce(e.at < (select greatest(floor, positions) from {schema}consumer_floors where consumer = $1), false)
  from unnest($2::uuid[], $3::text[], $4::text[], $5::bigint[], $6::timestamptz[]) with ordinality e (id, type, aggregate, version, at, n)
  left join {schema}parked_events p on p.consumer = $1 and p.event_id = e.id
  left join {schema}consumer_positions a on a.consumer = $1 and a.aggregate_type = e.type and a.aggregate_id = e.aggregate
 where p.event_id is not null and (p.resolved_at is null or p.resolution like 'discarded%')
    or not exists (select from {schema}processed_events d where d.consumer = $1 and d.event_id = e.id offset 0)
 order by e.n`

// Consumer reads topics once, and looks up each event in the tables of a consumer. It keeps one Kafka response in memory.
// In the report, Records are all that were read, and Events those of them that are events.
func Consumer(ctx context.Context, opt ConsumerOptions) (*Report, error) {
	if err := pg.MayReadConsumer(ctx, opt.Conn, opt.Schema); err != nil {
		return nil, err
	}
	report := &tally{Report: Report{From: opt.From, To: opt.To}, limit: opt.Limit}
	if err := opt.lookUp(ctx, nil, report); err != nil { // the tables must exist even if the topics are empty
		return nil, err
	}
	var mu sync.Mutex // of the connection and the report
	// The reading does not end at To: an older record can follow a newer one.
	scan := dedup.ScanOptions{Topics: func(name string) bool { return slices.Contains(opt.Topics, name) }, From: opt.From, Show: opt.Show}
	spans, err := opt.Kafka.Scan(ctx, scan, func(list []dedup.Record) error {
		mu.Lock()
		defer mu.Unlock()
		var events []outbox.Message
		for i := range list {
			if at := list[i].Time; at.Before(opt.From) || !opt.To.IsZero() && !at.Before(opt.To) {
				continue
			}
			report.Records++
			if m, err := opt.messageOf(&list[i]); err == nil {
				events = append(events, m)
			}
		}
		report.Events += int64(len(events))
		return opt.lookUp(ctx, events, report)
	})
	if err != nil {
		return nil, err
	}
	for _, name := range opt.Topics {
		if spans[dedup.Partition{Topic: name}] == nil {
			return nil, &problem.Error{Code: cli.Usage, Text: "topic " + name + " does not exist, or this principal has no ACL to describe it", Fix: problem.Plain("correct --in-topic, or grant DESCRIBE and READ on the topic")}
		}
	}
	for p, span := range spans {
		report.Cut = report.Cut || span.Cut
		if span.Larger > 0 {
			return nil, &problem.Error{Code: cli.Usage, Text: "topic " + p.Topic + " has records that are too large when decompressed", Fix: problem.Plain("compare a later time with --from")}
		}
	}
	return &report.Report, nil
}

// messageOf reads a record as the consumer does.
func (opt *ConsumerOptions) messageOf(s *dedup.Record) (outbox.Message, error) {
	record := outbox.Record{Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Time: s.Time, Key: s.Key}
	return outbox.ParseWith(record, codec.HeaderPairs(s.Headers), outbox.ParseOptions{AnyID: opt.AnyID})
}

// consumerEvidence is what the consumer's tables hold about an event that they do not list as applied.
type consumerEvidence struct {
	parked         bool
	resolution, by string
	versionPassed  bool // its aggregate has reached its version
	belowFloor     bool // the consumer has deleted the ids of events this old
}

func judgeConsumed(e consumerEvidence, byVersion bool) verdict {
	switch reason, discarded := strings.CutPrefix(e.resolution, "discarded"); {
	case e.parked:
		return fault(Parked)
	case discarded:
		return settled("discarded", e.by, strings.TrimPrefix(reason, ": "))
	case e.versionPassed && byVersion:
		return verdict{action: accept}
	case e.belowFloor:
		return fault(Unproven)
	case e.versionPassed:
		return fault(Stale)
	}
	return fault(Unprocessed)
}

// lookUp reports the events that the consumer has not processed.
func (opt *ConsumerOptions) lookUp(ctx context.Context, events []outbox.Message, report *tally) error {
	var ids, types, aggregates []string
	var versions []int64
	var times []time.Time
	var byID int64 // events with a version whose ids the consumer keeps
	for i := range events {
		m := &events[i]
		ids, types, aggregates = append(ids, m.ID.String()), append(types, m.AggregateType), append(aggregates, m.AggregateID)
		versions, times = append(versions, m.Version), append(times, m.Time)
		byID += min(m.Version, 1)
	}
	schema := pg.QuoteIdent(opt.Schema) + "."
	var n int
	var e consumerEvidence
	rows, _ := opt.Conn.Query(ctx, strings.ReplaceAll(notProcessedSQL, "{schema}", schema), opt.Name, ids, types, aggregates, versions, times) // rows has the error
	_, err := pgx.ForEachRow(rows, []any{&n, &e.parked, &e.resolution, &e.by, &e.versionPassed, &e.belowFloor}, func() error {
		m := &events[n-1]
		byID -= min(m.Version, 1)
		f := Finding{ID: m.ID.String(), Topic: m.Topic, Partition: m.Partition, Offset: m.Offset, Key: m.AggregateID, Time: m.Time}
		report.apply(judgeConsumed(e, opt.ByVersion), f)
		return nil
	})
	if err == nil && opt.ByVersion && byID > 0 {
		return &problem.Error{Code: cli.Usage, Text: "consumer " + opt.Name + " deduplicates by id: --by-version would hide the events that it has skipped", Fix: problem.Plain("omit --by-version")}
	}
	if err == nil {
		return nil
	}
	if !strings.HasPrefix(pg.SQLState(err), "42") {
		return pg.Describe(err)
	}
	return &problem.Error{
		Code: cli.Usage,
		Text: "read the consumer's tables: " + pg.Describe(err).Error(),
		Fix:  problem.Plain("point --dsn at the consumer's database, and name the schema of its tables with --schema; the role needs SELECT on processed_events, parked_events, consumer_positions and consumer_floors"),
	}
}
