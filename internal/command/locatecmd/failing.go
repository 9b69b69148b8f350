package locatecmd

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
)

// failingSQL returns the events of a partition that have failed in a Go consumer, and are neither processed nor parked.
// It reads the row as JSON, because older tables lack these columns.
const failingSQL = `
select f.*, coalesce((j ->> 'next_offset')::bigint, s.start_offset) as bookmark
  from {schema}consumer_starts s, to_jsonb(s) j, lateral (
         select (j ->> 'failing')::uuid as id, (j ->> 'failing_since')::timestamptz as since, false as only_key
         union all
         select key::uuid, (value ->> 'failing_since')::timestamptz, true from jsonb_each(j -> 'workers' -> 'events')) f
 where s.consumer = $1 and s.topic = $2 and s.partition = $3 and f.since is not null
   and not exists (select from {schema}processed_events where consumer = $1 and event_id = f.id offset 0)
   and not exists (select from {schema}parked_events where consumer = $1 and event_id = f.id offset 0)`

// failingEvent is an event that the consumer retries without having parked it.
type failingEvent struct {
	ID       uuid.UUID
	Since    time.Time
	OnlyKey  bool  // the consumer has workers, so the partition's other keys continue
	Bookmark int64 // the consumer has finished the partition's records below it

	offset int64
}

// readFailing finds the blockers of the events that are published but not consumed.
func (s *search) readFailing(ctx context.Context, conn *pgx.Conn, session *command.Session) error {
	byPartition := map[dedup.Partition][]*event{}
	for _, e := range s.events {
		if e.inKafka && s.consumerStatus(e).State == unconsumed {
			p := dedup.Partition{Topic: e.Topic, Number: e.Partition}
			byPartition[p] = append(byPartition[p], e)
		}
	}
	for p, events := range byPartition {
		rows, _ := conn.Query(ctx, s.Consumer.fill(failingSQL), s.Consumer.Name, p.Topic, p.Number) // rows has the error
		failed, err := pgx.CollectRows(rows, pgx.RowToStructByName[failingEvent])
		if err != nil {
			return problem.New(pg.Describe(err).Error(), problem.Plain("the role needs SELECT on consumer_starts"))
		}
		if len(failed) == 0 {
			continue
		}
		if err := s.findBlockers(ctx, session, p, failed, events); err != nil {
			return err
		}
	}
	return nil
}

// findBlockers reads a partition from the consumer's bookmark, until it has seen the failed events. Their records are
// needed because consumer_starts has no keys, and still names an event after the consumer has passed it.
func (s *search) findBlockers(ctx context.Context, session *command.Session, p dedup.Partition, failed []failingEvent, events []*event) error {
	kafka, err := session.TopicReader("locate")
	if err != nil {
		return err
	}
	defer kafka.CloseIdle()
	opt := dedup.ScanOptions{
		Topics:  func(name string) bool { return name == p.Topic },
		Skip:    func(other dedup.Partition, _ int) bool { return other != p },
		Offsets: map[dedup.Partition]int64{p: failed[0].Bookmark},
	}
	errAllSeen := errors.New("all failed events were seen")
	_, err = s.scan(ctx, kafka, opt, func(r *dedup.Record) error {
		headers := r.Headers
		seen := s.newEvent(route.EventID(s.translator, headers), &sink.Record{Topic: r.Topic, Key: r.Key, Headers: headers})
		i := slices.IndexFunc(failed, func(f failingEvent) bool { return f.ID == seen.ID })
		if i < 0 {
			return nil
		}
		blocker := failed[i]
		blocker.offset = r.Offset
		for _, e := range events {
			follows := e.Offset > r.Offset && (!blocker.OnlyKey || bytes.Equal(e.Key, r.Key))
			if e.blocker == nil && (follows || e.ID == blocker.ID) {
				e.blocker = &blocker
			}
		}
		if failed = slices.Delete(failed, i, i+1); len(failed) == 0 {
			return errAllSeen
		}
		return nil
	})
	if errors.Is(err, errAllSeen) {
		return nil
	}
	return err
}
