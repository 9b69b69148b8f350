package relay

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/progress"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// TestPrecedenceOfReasons combines the conditions of a relay, and checks what it reports.
func TestPrecedenceOfReasons(t *testing.T) {
	t.Parallel()
	const (
		ready   = "ready"
		rollout = "ready for a rollout"
		unready = "not ready"
	)
	for _, test := range []struct {
		conditions      string
		state           health.State
		reason, verdict string
		furtherFindings string
	}{
		{"", health.Streaming, "", ready, ""},

		// Each condition outranks the one in the following row.
		{"transaction poison", health.Holding, "open_transaction", unready, ""},
		{"poison denied", health.Holding, "poison", unready, ""},
		{"denied recurring", health.Holding, "kafka_refuses", unready, ""},
		{"recurring unanswered", health.Holding, "decode", unready, ""},
		{"unanswered scanning", health.Streaming, "kafka_connecting", unready, ""},
		{"scanning silent", health.Streaming, "recovering", unready, ""},
		{"silent unacknowledged", health.CatchingUp, "postgres_silent", unready, ""},
		{"unacknowledged publication", health.CatchingUp, "kafka_silent", unready, ""},
		{"publication standstill", health.Streaming, "publication", unready, ""},
		{"standstill moved", health.Streaming, "standby_behind", unready, ""},
		{"moved unpublished", health.Streaming, "kafka_moved", unready, ""},
		{"unpublished gap", health.Streaming, "table_unpublished", unready, ""},
		{"gap hidden", health.Streaming, "gap", unready, ""},
		{"hidden synchronous", health.Streaming, "checkpoint_denied", unready, ""},
		{"synchronous stall", health.Streaming, "synchronous_standby", unready, "stalled"},
		{"stall", health.Holding, "stalled", unready, ""},

		{"gap", health.Streaming, "gap", rollout, ""},
		{"gap stall", health.Streaming, "gap", unready, "stalled"},
		{"denied stall", health.Holding, "kafka_refuses", unready, ""},
		{"scanning locked", health.Streaming, "table_locked", unready, ""},
		{"scanning doubt recurring", health.CatchingUp, "recovering", unready, ""},
		{"disconnected gap publication", health.Holding, "postgres_unreachable", unready, ""},
		{"disconnected transaction", health.Holding, "open_transaction", unready, ""},
		{"standby", health.WaitingForSlot, "waiting_for_slot", rollout, ""},
		{"standby unanswered", health.WaitingForSlot, "waiting_for_slot", unready, "standby_relay"},

		// A standby server that holds back the stream outranks only the reasons under which events would flow.
		{"withheld", health.Streaming, "standby_missing", unready, ""},
		{"withheld gap", health.Streaming, "standby_missing", unready, ""},
		{"withheld gap stall", health.Streaming, "standby_missing", unready, "stalled"},
		{"withheld hidden", health.Streaming, "checkpoint_denied", unready, ""},
		{"withheld stall", health.Holding, "stalled", unready, ""},
		{"withheld disconnected", health.Holding, "postgres_unreachable", unready, ""},

		// A commit that waits for a standby server also explains the reasons that follow from it.
		{"commit gap", health.Streaming, "standby_missing", unready, ""},
		{"commit stall", health.Holding, "standby_missing", unready, ""},
		{"commit scanning", health.Streaming, "standby_missing", unready, ""},
		{"commit disconnected", health.Holding, "standby_missing", unready, ""},
		{"commit unkept", health.Holding, "standby_missing", unready, ""},
		{"commit poison", health.Holding, "poison", unready, ""},
		{"commit standby", health.WaitingForSlot, "waiting_for_slot", rollout, ""},

		// A new address explains only PostgreSQL's faults, and only without a stream.
		{"dsn", health.Streaming, "", ready, "dsn_changed"},
		{"dsn disconnected", health.Holding, "dsn_changed", unready, ""},
		{"dsn disconnected commit", health.Holding, "dsn_changed", unready, ""},
		{"dsn publication", health.Streaming, "publication", unready, "dsn_changed"},
		{"dsn denied", health.Holding, "kafka_refuses", unready, "dsn_changed"},

		{"primaries", health.Streaming, "two_primaries", unready, ""},
		{"primaries gap", health.Streaming, "two_primaries", unready, ""},
		{"primaries withheld", health.Streaming, "standby_missing", unready, ""},
		{"primaries hidden", health.Streaming, "checkpoint_denied", unready, ""},
	} {
		s := sceneWith(t, strings.Fields(test.conditions)...).relay.Snapshot()
		verdict := map[[2]bool]string{{true, true}: ready, {false, true}: rollout, {false, false}: unready}[[2]bool{s.Ready, s.StandbyReady}]
		var further []string
		for _, f := range s.Findings {
			further = append(further, f.Code.String())
		}
		got := []string{string(s.State), fmt.Sprint(s.Reason), verdict, strings.Join(further, " ")}
		if want := []string{string(test.state), test.reason, test.verdict, test.furtherFindings}; !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", test.conditions, got, want)
		}
	}
}

// scene is a relay that does not run, with a state that the test sets.
type scene struct {
	*bench
	now      time.Time
	stream   *sceneStream
	store    *sceneStore
	observed *slot.Observation
}

type sceneStream struct {
	Stream
	heard    time.Time
	heldBack error
}

func (s *sceneStream) Positions() (received, flushed pglogrepl.LSN, lastSeen time.Time) {
	return 0, 0, s.heard
}

func (s *sceneStream) HeldBack() error { return s.heldBack }

func (*sceneStream) History() slot.History { return slot.History{} }

type sceneStore struct {
	left
	heldBack error
}

func (s *sceneStore) HeldBack() error { return s.heldBack }

// sceneWith returns a relay that has been streaming for an hour, and is healthy apart from the conditions.
func sceneWith(t *testing.T, names ...string) *scene {
	t.Helper()
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	s := &scene{bench: setup(t), now: now, stream: &sceneStream{heard: now}, store: &sceneStore{}, observed: &slot.Observation{At: now, Info: &slot.Info{}}}
	s.relay.opt.Now = func() time.Time { return now }
	s.useKafka(leftKafka{&s.store.left})
	s.useStore(s.store)
	s.kafka.unanswered, s.kafka.status.LastContact = true, now
	s.monitor.seen.Store(s.observed)
	s.relay.confirmer.Attach(s.stream, progress.Session{Claim: s.relay.current().claim})
	s.relay.status.connected(now.Add(-time.Hour), slot.History{})
	s.relay.status.heard(now, now)
	s.relay.status.caughtUp(now)
	if !slices.Contains(names, "scanning") && !slices.Contains(names, "hidden") {
		s.relay.current().claim.Start()
	}
	s.relay.current().pump.wait.Store(forServer)
	for _, name := range names {
		conditions[name](s)
	}
	return s
}

func (s *scene) addHold(h sink.Hold) {
	h.Since, h.Err = s.now.Add(-time.Minute), &client.Error{Verdict: client.Verdict{Reason: h.Reason}}
	s.kafka.status.Holds = append(s.kafka.status.Holds, h)
}

// conditions are the changes that a scene can have.
var conditions = map[string]func(*scene){
	"transaction": func(s *scene) { s.relay.status.openTransaction = errors.New("an old transaction") },
	"poison":      func(s *scene) { s.relay.status.setPoison(poisonAt(s.now), errors.New("no topic")) },
	"denied":      func(s *scene) { s.addHold(sink.Hold{Topic: "t", Class: sink.Permanent, Reason: sink.TopicDenied}) },
	"unkept":      func(s *scene) { s.addHold(sink.Hold{Partition: -1, Class: sink.Permanent, Reason: sink.NotKept}) },
	"doubt":       func(s *scene) { s.addHold(sink.Hold{Class: sink.Passing, Reason: sink.TopicMissing}) },
	"recurring":   func(s *scene) { s.relay.status.ended(s.now, true, 0, health.Undecodable, errors.New("bad message")) },
	"locked":      func(s *scene) { s.relay.status.locked = errors.New("a lock") },
	"unanswered":  func(s *scene) { s.kafka.status.LastContact = time.Time{} },
	"scanning":    func(*scene) {}, // sceneWith does not start the term
	"silent":      func(s *scene) { s.stream.heard = s.now.Add(-time.Minute) },
	"unacknowledged": func(s *scene) {
		tracker := s.relay.current().tracker
		tracker.Add(tracker.Begin(1, s.now.Add(-time.Minute)))
	},
	"publication": func(s *scene) { s.observed.PublicationErr = catalog.ErrPublication },
	"standstill":  func(s *scene) { s.observed.Info.Standstill = &slot.Standstill{Since: s.now.Add(-time.Minute)} },
	"moved":       func(s *scene) { s.kafka.status.Moved = &client.Error{Verdict: client.Verdict{Reason: sink.Moved}} },
	"unpublished": func(s *scene) { s.observed.SelectionErr = errors.New("a table is not published") },
	"gap": func(s *scene) {
		s.store.gaps = []checkpoint.Gap{{ID: 1, Reason: checkpoint.SlotMoved}}
		must.OK(s.t, s.relay.gaps.Reload(s.t.Context()))
	},
	"hidden": func(s *scene) {
		s.store.contents.History = true
		s.store.unreadable = fmt.Errorf("%w: %w", checkpoint.ErrNoStore, &pgconn.PgError{Code: pgerrcode.InsufficientPrivilege})
		_, err := s.relay.checkpointer.Load(s.t.Context())
		must.OK(s.t, err)
		s.relay.current().claim.Start()
	},
	"synchronous": func(s *scene) { s.observed.Info.SyncStandby = true },
	"stall": func(s *scene) {
		s.relay.current().pump.wait.Store(forSink)
		s.relay.pumpWait(s.now.Add(-time.Minute))
	},
	"disconnected": func(s *scene) {
		s.relay.confirmer.Detach()
		s.relay.status.set(s.now, health.Holding, health.PostgresUnreachable, errors.New("refused"))
	},
	"standby": func(s *scene) {
		s.relay.confirmer.Detach()
		s.relay.status.set(s.now.Add(-time.Hour), health.WaitingForSlot, health.SlotInUse, catalog.ErrInUse)
	},
	"withheld": func(s *scene) { s.stream.heldBack = errors.New("the stream waits for a standby") },
	"commit":   func(s *scene) { s.store.heldBack = errors.New("a commit waits for a standby") },
	"dsn": func(s *scene) {
		changed := health.FindingOf(health.DSNChanged, problem.New("a new address", "restart"))
		s.relay.opt.Findings = func() []health.Finding { return []health.Finding{changed} }
	},
	"primaries": func(s *scene) { s.relay.opt.Source.CommitsElsewhere = func() error { return pg.ErrTwoPrimaries } },
}
