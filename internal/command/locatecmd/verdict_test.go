package locatecmd

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

var noon = time.Date(2026, 12, 2, 12, 0, 0, 0, time.UTC)

// factsOf numbers the events as versions 1, 2 and so on, whose ids begin with 01, 02 and so on.
func factsOf(events []event) *facts {
	f := &facts{publish: problem.Plain("drain"), hasPosition: true, hasRepairs: true, consumerKnown: true}
	f.Consumer = Consumer{Name: "billing", Schema: "public"}
	for i, e := range events {
		e.Version = int64(i + 1)
		e.ID = uuid.UUID{byte(i + 1)}
		e.id = e.ID.String()
		e.written = noon
		e.republish = problem.Plain("replay " + e.id)
		f.events = append(f.events, &e)
	}
	return f
}

func TestVerdict(t *testing.T) {
	t.Parallel()
	received := func(r receipt) event { return event{inKafka: true, receipt: r} }
	withheld := func(state checkpoint.State) event { return event{entry: &entry{number: 7, state: state}} }
	fail := func(place string) func(*facts) {
		return func(f *facts) { f.failures = []failure{{place, problem.WithHint(errors.New("refused"), "log in")}} }
	}
	noConsumer := func(f *facts) { f.Consumer.Name = "" }
	done := received(receipt{Processed: true})
	failed := received(receipt{Parked: "failed"})
	gap := received(receipt{Parked: "gap"})
	dropped := withheld(checkpoint.StateDiscarded)
	floor := new(noon.Add(time.Hour))
	for _, c := range []struct {
		name   string
		events []event
		change func(*facts)
		states string // of the first event
		next   string // part of the steps; empty if there is none
	}{
		{"nothing", nil, nil, "", "--from"},
		{"applied", []event{done}, nil, "published/applied", ""},
		{"no consumer", []event{{inKafka: true}}, noConsumer, "published/", ""},
		{"not yet confirmed", []event{{inKafka: true, pending: true}}, noConsumer, "published/", ""},
		{"filtered", []event{{filtered: true}}, nil, "filtered/unconsumed", ""},
		{"pending", []event{{pending: true, doubt: "compacted"}}, nil, "pending/unconsumed", "drain"},
		{"no position", []event{{pending: true, doubt: "expired"}}, func(f *facts) { f.hasPosition = false }, "unknown/unconsumed", "billing"},
		{"missing", []event{{}, gap}, nil, "missing/unconsumed", "replay 01"},
		{"open gap", []event{{}}, func(f *facts) { f.backfill = problem.Plain("recover") }, "missing/unconsumed", "recover"},
		{"expired", []event{{doubt: "expired"}}, noConsumer, "unknown/", "event 01"},
		{"expired but applied", []event{{doubt: "expired", receipt: done.receipt}}, nil, "unknown/applied", ""},
		{"Kafka refuses", []event{{receipt: done.receipt}}, fail(kafkaTopics), "unknown/applied", "log in"},
		{"relay unknown", []event{{}}, fail(relayState), "unknown/unconsumed", "log in"},
		{"consumer refuses", []event{{inKafka: true}}, fail(consumerTables), "published/unknown", "log in"},
		{"quarantined", []event{withheld(checkpoint.StateRefused)}, nil, "quarantined/unconsumed", "quarantine show 7"},
		{"blocked", []event{withheld(checkpoint.StateBehind)}, nil, "blocked/unconsumed", "drain"},
		{"discarded", []event{dropped, dropped, gap}, nil, "discarded/unconsumed", "continue_at('billing', '03"},
		{"discarded, then missing", []event{dropped, {}, gap}, nil, "discarded/unconsumed", "quarantine retry 7"},
		{"discarded and passed", []event{{entry: dropped.entry, receipt: receipt{Position: 2}}}, nil, "discarded/skipped", ""},
		{"failing", []event{{inKafka: true, blocker: &failingEvent{ID: uuid.UUID{1}, offset: 7}}}, nil, "published/failing", "offset 7"},
		{"behind", []event{{inKafka: true, blocker: &failingEvent{ID: uuid.UUID{9}, offset: 7}}}, nil, "published/behind", "offset 7"},
		{"first stuck", []event{done, failed, gap, {pending: true}}, nil, "published/applied", "retry_events('billing', '02"},
		{"cause after waiter", []event{received(receipt{Parked: "held"}), failed}, nil, "published/waiting", "retry_events('billing', '02"},
		{"older tables", []event{failed}, func(f *facts) { f.hasRepairs = false }, "published/parked", "update parked_events"},
		{
			"quoted names", []event{failed}, func(f *facts) { f.Consumer = Consumer{Name: "o'b", Schema: `A"b`} },
			"published/parked", `search_path = "A""b"; select retry_events('o''b', `,
		},
		{"waits for a handler", []event{received(receipt{Parked: "unhandled"})}, nil, "published/parked", "start an instance"},
		{"ignored", []event{received(receipt{Resolution: "ignored", Processed: true})}, nil, "published/skipped", ""},
		{"reused id", []event{received(receipt{Parked: "failed", Processed: true, NeverRetried: true})}, nil, "published/parked", "continue_at"},
		{"version not found", []event{gap}, func(f *facts) { f.events[0].Version = 5 }, "published/waiting", "--from"},
		{"one waiting event", []event{gap}, func(f *facts) { f.Event = "01" }, "published/waiting", "--aggregate"},
		{"skipped", []event{received(receipt{Processed: true, Resolution: "discarded: by hand"})}, nil, "published/skipped", ""},
		{"stale", []event{received(receipt{Position: 1})}, nil, "published/stale", "replay 01"},
		{"stale, then applied", []event{received(receipt{Processed: true, Resolution: "stale"})}, nil, "published/applied", ""},
		{"by version", []event{received(receipt{Position: 1})}, func(f *facts) { f.Consumer.ByVersion = true }, "published/applied", ""},
		{"swept", []event{received(receipt{Position: 1, Floor: floor})}, nil, "published/unknown", "event 01"},
		{"not a UUID", []event{{inKafka: true}}, func(f *facts) { f.events[0].ID = uuid.Nil }, "published/unknown", "event 01"},
	} {
		f := factsOf(c.events)
		if c.change != nil {
			c.change(f)
		}
		r := f.report()
		var states, next string
		if len(r.Events) > 0 {
			states = string(r.Events[0].Kafka.State + "/" + r.Events[0].Consumer.State)
		}
		if r.Next != nil {
			next = (&problem.Remedy{Steps: r.Next.Steps}).String()
		}
		if states != c.states || !strings.Contains(next, c.next) || c.next == "" && r.Next != nil {
			t.Errorf("%s: got %s and %q, want %s and %q", c.name, states, next, c.states, c.next)
		}
	}
}

func TestReplayFollowsAWarningOfEarlierEffects(t *testing.T) {
	t.Parallel()
	for state, r := range map[State]receipt{unconsumed: {}, stale: {Position: 3}} {
		steps := factsOf([]event{{inKafka: true, receipt: r}}).report().Next.String()
		before, _, replays := strings.Cut(steps, "replay 01")
		if !replays || !strings.Contains(before, command.EarlierEffect) || strings.Contains(before, "continue_at_first('billing')") != (state == unconsumed) {
			t.Errorf("%s: %s", state, steps)
		}
	}
}

func TestAbsenceIsProvenOnlyWithinTheScan(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name    string
		span    dedup.Span
		topic   dedup.TopicInfo
		written time.Time
		proven  bool
	}{
		{name: "within --from", written: noon, proven: true},
		{name: "before --from", written: noon.Add(-2 * time.Hour)},
		{name: "undated"},
		{name: "undated, all read", span: dedup.Span{Whole: true}, proven: true},
		{name: "all expired", span: dedup.Span{Cut: true}, written: noon},
		{name: "newer ones remain", span: dedup.Span{Cut: true, First: noon.Add(time.Minute)}, written: noon},
		{name: "older ones remain", span: dedup.Span{Cut: true, First: noon.Add(-time.Minute)}, written: noon, proven: true},
		{name: "unread records", span: dedup.Span{Larger: 1}, written: noon},
		{name: "compacted", topic: dedup.TopicInfo{Compacted: true}, written: noon},
		{name: "policy unknown", topic: dedup.TopicInfo{Unknown: errors.New("no ACL")}, written: noon},
	} {
		c.span.Count = 1
		read := coverage{from: noon.Add(-time.Hour), timed: true, spans: map[dedup.Partition]*dedup.Span{{}: &c.span}}
		e := &event{written: c.written}
		e.Time = c.written
		if doubt := read.doubt(e, c.topic, noon); (doubt == "") != c.proven {
			t.Errorf("%s: got the doubt %q", c.name, doubt)
		}
	}
}
