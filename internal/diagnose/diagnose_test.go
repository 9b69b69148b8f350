package diagnose

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestRightCause checks incidents in which another cause looks plausible.
func TestRightCause(t *testing.T) {
	t.Parallel()
	refusal := func(state string) error { return pg.Describe(&pgconn.PgError{Code: state}) }
	timedOut := &client.Error{Verdict: client.Verdict{Class: client.Passing, Reason: client.ReasonConnection}, Pending: true}
	passing := func(reason string) *client.Error {
		return &client.Error{Partition: -1, Verdict: client.Verdict{Class: sink.Passing, Reason: reason}}
	}
	throttled := func(f *Facts) {
		f.stalls(health.KafkaThrottled, passing(sink.Throttled), holdOf(passing(sink.Throttled)))
		f.Kafka.Err = timedOut
	}
	lags := func(seconds float64, sender Sender, change func(*Status)) func(*Facts) {
		return func(f *Facts) {
			r := f.Relay
			r.State, r.LagSeconds, r.Published.LastAck, r.InFlight.LimitBytes, r.InFlight.RoundTrip = "catching_up", &seconds, &noon, 8<<20, 0.07
			if f.Slot.LagBytes, f.Sender = new(int64(3<<30)), sender; change != nil {
				change(r)
			}
		}
	}
	busy, blocked := Sender{Samples: 7}, Sender{Samples: 7, Blocked: 6}
	full := func(r *Status) { r.InFlight.Events, r.InFlight.Bytes = 900, r.InFlight.LimitBytes }
	limited := func(r *Status) { full(r); r.InFlight.BufferLimited = true }
	const limit = "relay.in_flight_bytes limits the throughput at a round-trip time of 70ms"
	dropped := func(f *Facts) { f.exits(); f.losesSlot(); f.Dropped = &Operation{At: earlier, Reason: "retired"} }
	for _, c := range []struct {
		name        string
		code        health.Code
		want, wrong string
		change      func(*Facts)
	}{
		{"locked outbox", health.TableLocked, "Missing: none detected", "no connection", func(f *Facts) { f.Failed = []FailedQuery{{OfPublication, refusal("55P03")}} }},
		{"slow query", health.PostgresRefuses, "Missing: unknown", "unreachable", func(f *Facts) { f.Failed = []FailedQuery{{OfGaps, refusal("57014")}} }},
		{"a failed query hides no gap", health.Gap, "gap 3", "no connection", func(f *Facts) {
			f.Failed, f.Gaps = []FailedQuery{{OfPublication, refusal("55P03")}}, []checkpoint.Gap{{ID: 3, Reason: checkpoint.SlotMoved}}
		}},
		{"full server", health.TooManyConnections, "connection limit", "unreachable", func(f *Facts) { f.Unreachable = refusal("53300") }},
		{"starting server", health.PostgresUnreachable, "is starting", "unreachable", func(f *Facts) { f.Relay, f.Unreachable = nil, refusal("57P03") }},

		{"quota", health.KafkaThrottled, "quota", "unreachable", throttled},
		{"quota, from another machine", health.KafkaThrottled, "quota", "unreachable", func(f *Facts) { throttled(f); f.OfActive, f.Relay = f.Relay.Faults(), nil }},
		{"slow PostgreSQL", health.PostgresUnreachable, "relay is connected", "unreachable", func(f *Facts) { f.Unreachable = context.DeadlineExceeded }},
		{"slow probe", OK, "responds to the relay", "not checked", func(f *Facts) { f.Kafka.Err, f.Relay.LastKafkaContact = timedOut, new(noon.Add(-time.Second)) }},
		{"slow probe, from another machine", health.KafkaUnreachable, "reports no fault", "Not publishing", func(f *Facts) { f.Kafka.Err, f.Relay = timedOut, nil }},

		{"during a retry", health.MappingMismatch, "(4m 12s)", "(0s)", func(f *Facts) {
			r := health.Snapshot{At: noon, State: health.CatchingUp, Since: noon, Sink: sink.Status{LastContact: noon}}
			r.Conditions.Recurring = &health.Failure{Reason: health.MappingMismatch, Since: earlier}
			r.Judge()
			f.Relay.State, f.Relay.Since, f.Relay.Reason = string(r.State), r.Since, new(r.Reason.String())
		}},
		{"between retries, from another machine", health.MappingMismatch, "(4m 12s)", "(0s)", func(f *Facts) {
			f.exits()
			f.LastActive, f.Announced = noon, []health.Finding{announced(health.MappingMismatch, health.Stops, earlier)}
		}},

		{"login rate", health.KafkaUnreachable, "rate of new connections", "password", func(f *Facts) {
			f.stalls(health.KafkaUnreachable, passing(client.ReasonLoginRate), holdOf(passing(client.ReasonLoginRate)))
		}},

		{"standby behind one address", OK, "cannot be checked on 1 standby", "Next: none", func(f *Facts) { f.Followers = []string{"db2"} }},
		{"standby in the DSN", OK, "Next: none", "standby", func(f *Facts) { f.Followers, f.Standbys = []string{"db2"}, []slot.OnStandby{{Usable: true}} }},

		{"standby relay with another template", health.RoutingDiffers, "routes events differently", "Not publishing", func(f *Facts) {
			f.Announced = []health.Finding{announced(health.RoutingDiffers, health.Attention, time.Time{})}
		}},
		{"overtaken gap that has just been closed", OK, "Next: none", "order", func(f *Facts) {
			f.Announced = []health.Finding{announced(health.BackfillLate, health.Attention, time.Time{})}
		}},
		{"standby relay without Kafka", health.KafkaUnreachable, "standby", "Not publishing", func(f *Facts) { f.standsBy(); f.Kafka.Err = kafkaDown }},
		{"standby relay with another publication", health.Publication, "standby", "Not publishing", func(f *Facts) { f.standsBy(); f.PublicationErr = noPub }},
		{"compaction, from a machine without Kafka", health.TopicCompacted, "compaction", "Not publishing", func(f *Facts) {
			f.Relay, f.OfActive = nil, []health.Finding{health.NewFinding(health.TopicCompacted, "", "")}
			f.RecallFindings()
		}},
		{"compaction that was reverted since the survey", OK, "Publishing", "compaction", func(f *Facts) {
			f.Relay, f.OfActive, f.Topics = nil, []health.Finding{health.NewFinding(health.TopicCompacted, "", "")}, map[string]client.TopicSettings{"orders": {}}
			f.RecallFindings()
		}},
		{"added partitions", health.RoutingChanged, "partition count of orders", "announced", func(f *Facts) {
			f.Maintenance, f.RoutingChanges = &checkpoint.Maintenance{}, []checkpoint.RoutingChange{{At: earlier, Text: "partition count of orders"}}
		}},

		{"bulk update", OK, "decoding 3.0 GB", "spills", lags(60, busy, nil)},
		{"large transaction", health.Lagging, "spills to disk", "brokers", lags(600, Sender{Samples: 7, Spills: true}, nil)},
		{"streamed transaction", health.Lagging, "is streamed", "spills", lags(600, Sender{Samples: 7, Streams: true}, nil)},
		{"publication of all tables", health.Lagging, "work_mem", "narrowing-a-publication", func(f *Facts) {
			lags(600, Sender{Samples: 7, Spills: true}, nil)(f)
			f.Published = &catalog.Published{Publication: catalog.Publication{Name: "dbz", AllTables: true}}
		}},
		{"publication of all tables, with streaming", health.Lagging, "narrowing-a-publication", "work_mem", func(f *Facts) {
			f.StreamsLarge = true
			lags(600, Sender{Samples: 7, Spills: true}, nil)(f)
			f.Published = &catalog.Published{Publication: catalog.Publication{Name: "dbz", AllTables: true}}
		}},
		{"idle WAL sender", OK, "catching up", "decoding", lags(60, Sender{Samples: 7, Idle: 7}, nil)},
		{"slow relay", OK, "walpost reads", "decoding", lags(60, blocked, nil)},
		{"slow Kafka", OK, "Kafka acknowledges slowly", "walpost reads", lags(60, blocked, full)},
		{"distant Kafka", OK, limit, "slowly", lags(60, blocked, limited)},
		{"distant Kafka, long lag", health.Lagging, limit, "slowly", lags(600, blocked, limited)},
		{"distant Kafka, short lag", OK, limit, "up to date", lags(3, blocked, func(r *Status) { limited(r); r.State = "streaming" })},

		{"retired slot", health.SlotMissing, `"retired"`, "recover", func(f *Facts) { dropped(f); f.Gaps = nil }},
		{"slot dropped with a gap", health.SlotMissing, "Next: walpost recover", "is missing", dropped},
	} {
		f := healthyFacts()
		c.change(f)
		r, next := Diagnose(f), "none"
		if first := r.First(); first != nil {
			next = first.Next.String()
		}
		shown := fmt.Sprintf("%s\nMissing: %s\nNext: %s\n%v", r.Verdict.Text, r.Missing, next, r.Parts)
		if r.Verdict.Code != c.code || !strings.Contains(shown, c.want) || strings.Contains(shown, c.wrong) {
			t.Errorf("%s: want %s with %q and without %q, got %s:\n%s", c.name, c.code, c.want, c.wrong, r.Verdict.Code, shown)
		}
	}
}

func TestKafkaStateNamesMissingTopic(t *testing.T) {
	t.Parallel()
	missing := &client.Error{Topic: "orders", Partition: -1, Verdict: client.Verdict{Class: sink.Permanent, Reason: sink.TopicMissing}}
	f := healthyFacts()
	f.stalls(health.TopicMissing, missing, holdOf(missing))
	if s := f.kafkaState(Diagnose(f).Findings); s.Severity != health.Fail || !strings.Contains(s.Detail, missing.Topic) {
		t.Errorf("got %+v, want a failure that names the topic", s)
	}
}

// announced returns a finding as a role sees it that may not read the relay's texts.
func announced(code health.Code, impact health.Impact, since time.Time) health.Finding {
	f := health.NewFinding(code, "another instance reports "+code.String(), "read its log")
	f.Since = since
	f.SetImpact(impact)
	return f
}
