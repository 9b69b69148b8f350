package diagnose

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

var updateReports = flag.Bool("update", false, "rewrite the golden files")

var (
	noon       = time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	earlier    = noon.Add(-252 * time.Second)
	kafkaDown  = &client.Error{Partition: -1, Verdict: client.Verdict{Class: sink.Passing, Reason: "connection_refused", Hint: problem.Plain("check that the broker runs")}}
	wrongLogin = &client.Error{Partition: -1, Verdict: client.Verdict{Class: sink.Permanent, Reason: "SASL_AUTHENTICATION_FAILED", Hint: problem.Plain("check the password")}}
	slotGone   = slot.CheckSlot(&slot.Info{Name: "s"}, "")
	noPub      = &problem.Error{Kind: catalog.ErrPublication, Text: `publication "p" does not exist`, Fix: problem.Plain(`run "walpost init", which creates it`)}
)

// healthyFacts are seen beside a relay that is publishing.
func healthyFacts() *Facts {
	return &Facts{
		Source: SlotSource{},
		At:     noon, Name: "s", Listen: ":8642", HadSlot: true, WAL: guard.Verdict{Left: -1}, LastActive: earlier,
		Slot:  &slot.Info{Name: "s", Exists: true, Active: true, ActivePID: new(int32(7)), HolderApplication: "walpost/s/abc", RetainedBytes: new(int64(1 << 20))},
		Relay: &Status{Instance: "abc", State: "streaming", At: noon, Since: noon.Add(-time.Hour), Slot: OwnSlot{Streaming: true}, Published: Published{PerSecond: 120}, KafkaCluster: new("k"), LastKafkaContact: &earlier},
		Kafka: Probe{At: noon, Brokers: []string{"kafka:9092"}, Cluster: "k"},
	}
}

func (f *Facts) stalls(reason health.Code, err error, holds ...Hold) {
	r := f.Relay
	r.State, r.Since, r.Reason, r.Detail, r.Holds = "holding", earlier, new(reason.String()), new(err.Error()), holds
	r.Hint, r.HintSteps = render(problem.RemedyOf(err), nil)
}

func (f *Facts) standsBy() {
	f.Relay = &Status{Instance: "def", State: "waiting_for_slot", Reason: new("waiting_for_slot"), LastKafkaContact: &earlier}
}

func (f *Facts) exits() { f.Relay, f.Slot.Active = nil, false }

func (f *Facts) snapshots() {
	f.Snapshot, f.Slot.Active = SnapshotRunning, false
	f.Relay.State, f.Relay.Slot.Streaming, f.Relay.SnapshotRows = "catching_up", false, new(uint64(1200))
}

func (f *Facts) losesSlot() {
	f.Slot, f.SlotErr = &slot.Info{Name: "s"}, slotGone
	f.Gaps = []checkpoint.Gap{{ID: 3, From: 0x100, Reason: checkpoint.SlotMissing, Detail: slotGone.Error(), NotedAt: earlier}}
	f.Exposed = map[int64]Exposure{3: {40, earlier.Add(-time.Hour), noon}}
}

func (f *Facts) replacesKafka() {
	f.Gaps = []checkpoint.Gap{{ID: 3, To: 0x100, Reason: checkpoint.AnotherKafka, Detail: "the cluster has changed", NotedAt: earlier}}
}

func holdOf(err *client.Error) Hold {
	return Hold{Topic: ClippedText(err.Topic), Reason: err.Verdict.Reason, Detail: new(err.Error()), Hint: ClippedText(problem.Hint(err)), Class: err.Verdict.Class.String(), Since: earlier}
}

// TestDeletedRowsHaveNoUpperBound checks that the rows written after a TRUNCATE do not pass for the size of its loss.
func TestDeletedRowsHaveNoUpperBound(t *testing.T) {
	t.Parallel()
	f := &Facts{Exposed: map[int64]Exposure{1: {Rows: 5}}}
	for reason, wantCount := range map[string]bool{checkpoint.SlotMissing: true, checkpoint.RowsDeleted: false} {
		if got := f.GapExtent(checkpoint.Gap{ID: 1, Reason: reason}); strings.Contains(got, "5") != wantCount {
			t.Errorf("%s: got %q, want the count of rows: %t", reason, got, wantCount)
		}
	}
}

func TestDiagnose(t *testing.T) {
	t.Parallel()
	missing := &client.Error{Topic: "orders", Partition: -1, Verdict: client.Verdict{Class: sink.Permanent, Reason: sink.TopicMissing, Hint: problem.Plain("create topic orders; or set topics.create")}}
	large := &client.Error{Topic: "files", Verdict: client.Verdict{Class: sink.Poison, Reason: sink.MessageTooLarge, Hint: problem.Plain("raise max.message.bytes")}}
	marked := func(version string) *catalog.Published {
		return &catalog.Published{Publication: catalog.Publication{Version: version}, Tables: []catalog.PublishedTable{{Table: catalog.Table{Schema: "public", Name: "o"}}}}
	}
	var golden strings.Builder
	for _, c := range []struct {
		name, codes string
		change      func(*Facts)
	}{
		{"publishing", "", func(*Facts) {}},
		{"idle", "", func(f *Facts) { f.Relay.Published.PerSecond = 0 }},
		{"standby", "", (*Facts).standsBy},
		{"from another machine", "", func(f *Facts) { f.Relay = nil }},
		{"no relay", "no_relay", (*Facts).exits},
		{"starting", "starting", func(f *Facts) { f.Slot.Active, f.Relay = false, &Status{State: "starting"} }},
		{"broker down", "kafka_unreachable", func(f *Facts) {
			f.stalls(health.KafkaUnreachable, kafkaDown, holdOf(kafkaDown))
			f.Kafka.Err = kafkaDown
		}},
		{"broker down, beside the standby", "kafka_unreachable", func(f *Facts) {
			f.stalls(health.KafkaUnreachable, kafkaDown, holdOf(kafkaDown))
			f.OfActive, f.Kafka.Err = f.Relay.Faults(), kafkaDown
			f.standsBy()
		}},
		{"only this shell cannot reach Kafka", "", func(f *Facts) { f.Kafka.Err, f.Relay.LastKafkaContact = kafkaDown, new(noon.Add(time.Second)) }},
		{"only this shell has a wrong password", "", func(f *Facts) { f.Kafka.Err = wrongLogin }},
		{"wrong Kafka password", "kafka_refuses", func(f *Facts) { f.stalls(health.KafkaRefuses, wrongLogin, holdOf(wrongLogin)); f.Slot.Active = false }},
		{"wrong Kafka password, from another machine", "kafka_refuses no_relay", func(f *Facts) { f.exits(); f.Instances, f.Kafka.Err = []slot.User{{}}, wrongLogin }},
		{"wrong PostgreSQL password", "not_permitted", func(f *Facts) {
			f.Relay, f.Unreachable = nil, &pg.Error{Text: "password authentication failed", Fix: problem.Plain("check the password"), Err: &pgconn.PgError{Code: "28P01"}}
		}},
		{"PostgreSQL down, with a gap", "postgres_unreachable gap", func(f *Facts) {
			f.Unreachable, f.Gaps = syscall.ECONNREFUSED, []checkpoint.Gap{{ID: 3, Reason: checkpoint.SlotMoved, Detail: "the slot was moved"}}
			f.stalls(health.PostgresUnreachable, &pg.Error{Text: "the connection was lost"})
		}},
		{"slot dropped", "slot_missing gap", func(f *Facts) { f.exits(); f.losesSlot() }},
		{"slot dropped, the relay stays alive", "slot_missing gap", func(f *Facts) { f.losesSlot(); f.stalls(health.SlotMissing, slotGone) }},
		{"clone without the slot", "copy slot_missing gap", func(f *Facts) {
			f.exits()
			f.losesSlot()
			f.Clone = &pg.Error{Text: "another relay of this database streams from db:5432", Fix: problem.Plain(`if this database is the copy: "walpost init --copy"`)}
		}},
		{"publication dropped", "publication", func(f *Facts) { f.stalls(health.Publication, noPub); f.PublicationErr, f.Slot.Active = noPub, false }},
		{"publication altered", "publication_changed", func(f *Facts) { f.Published, f.Relay.Publication = marked("2"), new(marked("1").Mark()) }},
		{"topic missing", "topic_missing", func(f *Facts) { f.stalls(health.TopicMissing, missing, holdOf(missing)) }},
		{"topic missing, beside the standby", "topic_missing", func(f *Facts) {
			f.stalls(health.TopicMissing, missing, holdOf(missing))
			f.OfActive = f.Relay.Faults()
			f.standsBy()
		}},
		{"two kinds of blocked events", "topic_missing blocked", func(f *Facts) {
			f.stalls(health.TopicMissing, missing, holdOf(missing), holdOf(missing), holdOf(large), holdOf(large))
		}},
		{"oversized event", "quarantined", func(f *Facts) {
			f.Quarantine = &checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Reason: sink.MessageTooLarge, Topic: "files", Events: 1, Oldest: earlier, Largest: 2e6}}}
		}},
		{"WAL near its limit", "wal_near_limit", func(f *Facts) {
			f.WAL = guard.Verdict{Stage: guard.Critical, Limit: "slot", Share: .8, Left: 20 * time.Minute, Fault: guard.Ours}
		}},
		{"no relay, hardly any WAL", "no_relay", func(f *Facts) {
			f.exits()
			f.WAL = guard.Verdict{Limit: "slot", Share: .001, Left: 26 * time.Hour}
		}},
		{"no relay, unreadable tables", "no_relay checkpoint_denied", func(f *Facts) {
			f.exits()
			f.GapsDenied = &pg.Error{Text: "permission denied", Fix: problem.Plain("grant usage on schema walpost to monitor")}
		}},
		{"a gap that is not written yet", "gap", func(f *Facts) {
			f.Relay.Reason, f.Relay.Detail, f.Relay.Hint, f.Relay.Gaps = new(health.Gap.String()), new("events may be missing"), new(`"walpost recover" publishes them`), []Gap{{}}
		}},
		{"a gap that was just closed", "", func(f *Facts) { f.Relay.Reason = new(health.Gap.String()) }},
		{"a minute behind", "", func(f *Facts) { f.Relay.State, f.Relay.LagSeconds = "catching_up", new(60.0) }},
		{"an hour behind", "lagging", func(f *Facts) { f.Relay.State, f.Relay.LagSeconds = "catching_up", new(3600.0) }},
		{"late, from another machine", "lagging", func(f *Facts) { f.Relay, f.WaitingSince = nil, noon.Add(-time.Hour) }},
		{"another program", "another_program", func(f *Facts) { f.Relay, f.Slot.HolderApplication = nil, "pg_recvlogical" }},
		{"another Kafka", "other_kafka", func(f *Facts) { f.Kafka.Cluster = "other" }},
		{"Kafka was replaced", "gap", func(f *Facts) { f.replacesKafka(); f.WaitsOnLoss = true }},
		{"Kafka was replaced, and topics continue", "gap", (*Facts).replacesKafka},
		{"Kafka was replaced, seen without the relay's settings", "gap quarantined", func(f *Facts) {
			f.replacesKafka()
			f.Quarantine = &checkpoint.QuarantineSummary{Events: 1, Reasons: []checkpoint.QuarantineReason{{Reason: sink.RecordsLost, Topic: "orders", Events: 1, Oldest: earlier, WholeTopic: true}}}
		}},
		{"Kafka has moved", "kafka_moved", func(f *Facts) {
			f.Kafka.Cluster, f.Relay.Reason, f.Relay.Detail, f.Relay.Hint = "other", new(health.KafkaMoved.String()), new("kafka.brokers leads elsewhere"), new("restart the relay")
		}},
		{"maintenance", "no_relay gap", func(f *Facts) {
			f.exits()
			f.Maintenance, f.Gaps = &checkpoint.Maintenance{}, []checkpoint.Gap{{ID: 3, Reason: checkpoint.SlotMoved, Detail: "the slot was moved"}}
		}},
		{"snapshot", "snapshot", func(f *Facts) { f.snapshots() }},
		{"snapshot, from another machine", "snapshot", func(f *Facts) { f.snapshots(); f.Relay = nil }},
		{"snapshot, broker down", "kafka_unreachable snapshot", func(f *Facts) { f.snapshots(); f.stalls(health.KafkaUnreachable, kafkaDown, holdOf(kafkaDown)) }},
		{"snapshot owed, no slot yet", "no_relay", func(f *Facts) { f.exits(); f.Slot, f.Snapshot = &slot.Info{Name: "s"}, SnapshotOwed }},
		{"polling, late", "lagging", func(f *Facts) {
			f.Source, f.Slot, f.Relay, f.Cursor, f.WaitingSince = CursorSource{}, nil, nil, &checkpoint.Cursor{Held: true, Owner: "abc"}, noon.Add(-time.Hour)
			f.Owner.Instance = "abc"
		}},
		{"polling, no lease", "no_relay", func(f *Facts) { f.Source, f.Slot, f.Relay, f.Cursor = CursorSource{}, nil, nil, &checkpoint.Cursor{} }},
	} {
		f := healthyFacts()
		c.change(f)
		r := Diagnose(f)
		fmt.Fprintf(&golden, "== %s\n[%s] %s\nMissing: %s\nWAL limit: %s\n", c.name, r.Verdict.Severity, r.Verdict.Text, r.Missing, r.WAL)
		var codes []string
		for _, found := range r.Findings {
			codes = append(codes, found.Code.String())
			fmt.Fprintf(&golden, "- %s\n  next: %s (%s)\n", found.Text, found.Next, found.Role)
			wantOneStep(t, found)
		}
		if got := strings.Join(codes, " "); got != c.codes || r.Verdict.Code.String() != append(codes, OK.String())[0] {
			t.Errorf("%s: verdict %s, codes %q, want %q", c.name, r.Verdict.Code, got, c.codes)
		}
	}
	const file = "testdata/reports.golden"
	if *updateReports {
		must.OK(t, os.WriteFile(file, []byte(golden.String()), 0o644))
	}
	want, err := os.ReadFile(file)
	must.OK(t, err)
	if golden.String() != string(want) {
		t.Errorf("%s differs; run with -update and review the diff", file)
	}
}
