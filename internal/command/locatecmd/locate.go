// Package locatecmd implements "walpost locate", which follows events from the outbox to a consumer.
//
// A search reads the places in the order in which events pass them: the relay's position, the outbox, the quarantine,
// Kafka and the consumer. An event that moves meanwhile is therefore found in a later place, and is not reported as
// missing. The readers only collect facts. The functions in verdict.go and next.go judge them, and are pure.
package locatecmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/sink"
)

// maxEvents bounds the memory of a search.
const maxEvents = 10_000

var errTooMany = cli.UsageError(fmt.Sprintf("more than %d events match", maxEvents), "select fewer with a later --from, or with --event")

// Options select the events, by either Aggregate or Event, and the consumer.
type Options struct {
	Aggregate  command.Aggregate
	Event      string
	Topics     []string // searched in addition to the derived ones
	From       time.Time
	TimeColumn string
	Consumer   Consumer
}

// Consumer describes a consumer's tables. Without a name, they are not read.
type Consumer struct {
	Name, Schema     string
	Database         *pgx.ConnConfig
	ByVersion, AnyID bool
}

// search collects the facts of one run.
type search struct {
	facts
	app        *command.App
	translator route.Translator
	byID       map[string][]*event
	topics     map[string]bool // in which the events are expected
	keys       map[string]bool // that their records are expected to have
	routed     bool            // topics is complete
	relayLags  bool            // no relay has confirmed the latest commits
}

// Locate finds the selected events. A place that cannot be read is part of the report, and is not an error.
func Locate(ctx context.Context, a *command.App, cfg *config.Config, opt Options) (*Report, error) {
	if a.Connector != nil {
		a.Connector = debezium.ForLookup(a.Connector)
	}
	offline := &command.Session{App: a, Config: cfg, Outbox: a.NewOutbox(cfg, &pgx.ConnConfig{})}
	translator, err := offline.Outbox.NewTranslator()
	if err != nil {
		return nil, command.StartExit(err)
	}
	s := &search{
		facts: facts{Options: opt}, app: a, translator: translator,
		byID: map[string][]*event{}, topics: map[string]bool{}, keys: map[string]bool{},
	}
	for _, topic := range opt.Topics {
		s.topics[topic] = true
		s.routed = true
	}
	spec := command.Spec{Purpose: "locate", Server: command.Newest}
	s.noteFailure("the outbox's database", a.Run(ctx, cfg, spec, func(db *command.Session) error {
		pending, err := s.readRelay(ctx, db)
		s.noteFailure(relayState, err)
		s.noteFailure("the outbox", s.readOutbox(ctx, db, pending))
		s.noteFailure(relayState, s.readQuarantine(ctx, db))
		return nil
	}))
	if len(s.events) <= maxEvents {
		s.noteFailure(kafkaTopics, s.readKafka(ctx, offline))
	}
	if opt.Consumer.Name != "" {
		s.noteFailure(consumerTables, s.readConsumer(ctx, offline))
	}
	if slices.ContainsFunc(s.failures, func(f failure) bool { return errors.Is(f.err, errTooMany) }) {
		return nil, errTooMany
	}
	if s.relayLags && slices.ContainsFunc(s.events, func(e *event) bool { return e.inKafka && e.table == "" }) {
		a.Warn("the relay is lagging or not running, and unpublished events without a row are not listed",
			problem.Do("%q shows whether events are waiting", walpost.Status))
	}
	sortEvents(s.events)
	return s.report(), ctx.Err()
}

// noteFailure records and prints why a place could not be read, unless err is nil.
func (s *search) noteFailure(place string, err error) {
	if err == nil {
		return
	}
	s.failures = append(s.failures, failure{place, err})
	if !errors.Is(err, errTooMany) && !errors.Is(err, context.Canceled) {
		s.app.Warn("cannot check "+place+": "+err.Error(), problem.RemedyOf(err))
	}
}

// newEvent reads a record as a consumer does. It keeps neither the value nor the headers.
func (s *search) newEvent(id string, rec *sink.Record) *event {
	record := outbox.Record{Topic: rec.Topic, Partition: rec.Partition, Key: bytes.Clone(rec.Key), Time: rec.Time}
	// A row that yields no record has no headers, so the id is appended.
	headers := codec.HeaderPairs(append(slices.Clip(rec.Headers), sink.Header{Name: "id", Value: []byte(id)}))
	m, _ := outbox.ParseWith(record, headers, outbox.ParseOptions{AnyID: s.Consumer.AnyID}) // an invalid id leaves ID empty
	m.Headers = nil
	withoutTopic, _ := outbox.Parse(outbox.Record{}, headers)
	return &event{Message: m, id: id, written: rec.Time, hasTypeHeader: withoutTopic.AggregateType != ""}
}

// add appends an event.
func (s *search) add(e *event) error {
	s.events = append(s.events, e)
	if e.id != "" {
		s.byID[e.id] = append(s.byID[e.id], e)
	}
	if len(s.events) > maxEvents {
		return errTooMany
	}
	return nil
}

// expect adds a topic and a key to those that are searched in Kafka, unless the topic is unknown.
func (s *search) expect(topic string, key []byte) {
	if topic != "" {
		s.topics[topic] = true
		s.keys[string(key)] = true
		s.routed = s.routed || s.Event != ""
	}
}

// known returns the collected events of which seen is a copy. Ids that are not UUIDs repeat between tables, so the
// key must match too, unless the quarantine may have replaced it.
func (s *search) known(seen *event) (same []*event) {
	for _, e := range s.byID[seen.id] {
		sameVersion := e.Version == seen.Version || e.Version == 0 || seen.Version == 0
		sameKey := e.Key == nil || bytes.Equal(e.Key, seen.Key) || e.entry != nil
		if sameVersion && (sameKey || uuid.Validate(e.id) == nil) {
			same = append(same, e)
		}
	}
	return same
}

// selects reports whether an event without a row is one of those asked for.
func (s *search) selects(e *event) bool {
	if s.Event != "" {
		return e.id == s.Event || uuid.Validate(e.id) == nil && strings.EqualFold(e.id, s.Event)
	}
	hasKey := e.AggregateID == s.Aggregate.ID || len(e.Key) > 0 && s.keys[string(e.Key)]
	hasType := e.AggregateType == s.Aggregate.Type || !e.hasTypeHeader && s.topics[e.Topic]
	return hasKey && hasType
}

// sortEvents orders events by version if all have one, and otherwise by time. Undated events come last.
func sortEvents(events []*event) {
	versioned := !slices.ContainsFunc(events, func(e *event) bool { return e.Version == 0 })
	slices.SortStableFunc(events, func(a, b *event) int {
		switch {
		case versioned:
			return cmp.Compare(a.Version, b.Version)
		case a.written.IsZero() || b.written.IsZero():
			return b.written.Compare(a.written)
		}
		return a.written.Compare(b.written)
	})
}
