package locatecmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
)

// State is the code for what has become of an event in one place.
type State string

// The states on the way to Kafka, and then those at a consumer. Both can be unknown.
const (
	published   State = "published"
	pending     State = "pending"
	quarantined State = "quarantined"
	blocked     State = "blocked"
	discarded   State = "discarded"
	filtered    State = "filtered"
	missing     State = "missing"

	applied    State = "applied"
	skipped    State = "skipped"
	unconsumed State = "unconsumed"
	failing    State = "failing"
	behind     State = "behind"
	parked     State = "parked"
	waiting    State = "waiting"
	stale      State = "stale"

	unknown State = "unknown"
)

// Status is a State with its description.
type Status struct {
	State State  `json:"state"`
	Text  string `json:"text"`
}

// Event is one line of a Report. Fields that are unknown are left out.
type Event struct {
	ID            string    `json:"event_id"`
	AggregateType string    `json:"aggregate_type,omitempty"`
	AggregateID   string    `json:"aggregate_id,omitempty"`
	Version       int64     `json:"version,omitempty"`
	Type          string    `json:"event_type,omitempty"`
	Written       time.Time `json:"written,omitzero"`
	Table         string    `json:"table,omitempty"`
	Topic         string    `json:"topic,omitempty"`
	Partition     *int32    `json:"partition,omitempty"`
	Offset        *int64    `json:"offset,omitempty"`
	Kafka         Status    `json:"kafka"`
	Consumer      Status    `json:"consumer,omitzero"`
}

// Report is the result of Locate.
type Report struct {
	From      time.Time       `json:"from"`
	Searched  []string        `json:"searched"`
	Unchecked []string        `json:"unchecked"` // the places that could not be read, with the reasons
	Events    []Event         `json:"events"`
	Next      *problem.Remedy `json:"-"` // nil if events were found, and all have arrived
}

// report judges the facts.
func (f *facts) report() *Report {
	r := &Report{From: f.From.UTC(), Searched: append([]string{}, f.searched...), Unchecked: []string{}, Events: []Event{}, Next: f.nextStep()}
	for _, failure := range f.failures {
		r.Unchecked = append(r.Unchecked, failure.place+": "+failure.err.Error())
	}
	for _, e := range f.events {
		line := Event{
			ID: e.id, AggregateType: e.AggregateType, AggregateID: e.AggregateID, Version: e.Version, Type: e.Type,
			Written: e.written.UTC(), Table: e.table, Topic: e.Topic, Kafka: f.kafkaStatus(e), Consumer: f.consumerStatus(e),
		}
		if e.inKafka {
			line.Partition = &e.Partition
			line.Offset = &e.Offset
		}
		r.Events = append(r.Events, line)
	}
	return r
}

func unknownBecause(reason string) Status { return Status{unknown, "unknown: " + reason} }

// kafkaStatus returns how far an event has come on its way to Kafka.
func (f *facts) kafkaStatus(e *event) Status {
	switch {
	case e.inKafka:
		return Status{published, fmt.Sprintf("%s %d/%d", e.Topic, e.Partition, e.Offset)}
	case e.withheld() && e.entry.state == checkpoint.StateDiscarded:
		return Status{discarded, fmt.Sprintf("discarded from quarantine (ID %d)", e.entry.number)}
	case e.withheld() && e.entry.state == checkpoint.StateBehind:
		return Status{blocked, fmt.Sprintf("quarantined (ID %d): blocked by an earlier event", e.entry.number)}
	case e.withheld():
		return Status{quarantined, fmt.Sprintf("quarantined (ID %d): %s", e.entry.number, e.entry.reason)}
	case e.filtered:
		return Status{filtered, "dropped by the configuration"}
	case f.failed(kafkaTopics):
		return unknownBecause("cannot check " + kafkaTopics)
	case f.failed(relayState):
		return unknownBecause("cannot check " + relayState)
	case e.pending && !e.receipt.Processed && e.receipt.Parked == "" && (f.hasPosition || e.doubt == ""):
		return Status{pending, "not yet published"}
	case e.doubt != "":
		return unknownBecause(e.doubt)
	case e.pending:
		return unknownBecause("it reached the consumer during the search")
	case e.entry != nil:
		return unknownBecause("it was published from quarantine, possibly in another form")
	}
	return Status{missing, "missing"}
}

// consumerStatus returns what the consumer has done with an event. It is empty if no consumer is named.
func (f *facts) consumerStatus(e *event) Status {
	r := e.receipt
	passed := e.Version > 0 && r.Position >= e.Version
	ahead := r.Position > 0 && r.Position < e.Version
	undelivered := !e.inKafka && (e.withheld() || e.filtered || e.pending && f.hasPosition)
	switch {
	case f.Consumer.Name == "":
		return Status{}
	case f.failed(consumerTables):
		return unknownBecause("cannot check " + consumerTables)
	case e.ID == uuid.Nil:
		return unknownBecause("the id is not a UUID; see --any-id")
	case r.Parked == "gap" && r.Position+1 < e.Version:
		return Status{waiting, fmt.Sprintf("waits for version %d", r.Position+1)}
	case r.Parked == "gap" || r.Parked == "held":
		return Status{waiting, "waits for its turn"}
	case r.Parked == "unhandled":
		return Status{parked, "unhandled: waits for an instance with its handler"}
	case r.Parked != "":
		return Status{parked, strings.TrimSuffix(r.Parked+": "+r.Error, ": ")}
	case strings.HasPrefix(r.Resolution, "discarded"):
		return Status{skipped, "skipped" + strings.TrimPrefix(r.Resolution, "discarded")}
	case r.Resolution == "ignored":
		return Status{skipped, "ignored: no instance had a handler for its type"}
	case r.Processed:
		return Status{applied, "applied"}
	case r.Resolution == "stale":
		return Status{stale, "stale: not applied"}
	case passed && undelivered:
		return Status{skipped, fmt.Sprintf("skipped: the aggregate is at version %d", r.Position)}
	case passed && f.Consumer.ByVersion:
		return Status{applied, "applied"}
	case r.Floor != nil && e.mayPrecede(*r.Floor) && !ahead && !undelivered:
		return unknownBecause("its id may have been swept")
	case passed:
		return Status{stale, fmt.Sprintf("stale: the aggregate is at version %d", r.Position)}
	case e.blocker != nil && e.blocker.ID == e.ID:
		return Status{failing, "failing since " + e.blocker.Since.UTC().Format(time.RFC3339)}
	case e.blocker != nil:
		return Status{behind, fmt.Sprintf("behind event %s, which is failing", e.blocker.ID)}
	}
	return Status{unconsumed, "not yet consumed"}
}
