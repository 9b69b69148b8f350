package upgrade

import (
	"os"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// replayedBy are the commits that have left unfinished replays in the relay's formats 2 and 3, in testdata/COMMIT.replay-ORDER.json.
var replayedBy = []string{"2f246b02", "f5bddfb1"}

// replayOrder is one way in which a replay sorts rows. A stored place includes a digest of the order.
type replayOrder struct {
	name     string
	alter    string            // changes the outbox table so that walpost chooses this order
	flags    []string          // of the replay, and of its resumption
	settings map[string]string // of PostgreSQL; such an order needs its own server, and is left to tier 2
}

var replayOrders = []replayOrder{
	{name: "sequence"},
	{name: "configured", flags: []string{"--snapshot-order", "occurred_at"}},
	{name: "transaction", alter: cachedSequence},
	{name: "commit_time", alter: cachedSequence, settings: map[string]string{"track_commit_timestamp": "on"}},
}

// cachedSequence makes the column seq useless for sorting.
const cachedSequence = "alter table outbox_events alter seq set cache 10"

// replayEvents is the number of events that a replay selects.
const replayEvents = 300

// TestFromDumpsOfReplays checks that an earlier version's unfinished replay resumes where it stopped.
func TestFromDumpsOfReplays(t *testing.T) {
	t.Parallel()
	for _, commit := range replayedBy {
		for _, order := range replayOrders {
			if order.settings != nil {
				continue
			}
			t.Run(commit+"/"+order.name, func(t *testing.T) {
				s := newReplaySite(t, today(t), order)
				row, err := os.ReadFile(replayFile(commit, order))
				must.OK(t, err)
				testkit.ExecOn(t, s.db, "insert into walpost.replay select * from json_populate_record(null::walpost.replay, $1)", s.fill(string(row)))
				s.exec(relocateReplay)
				s.wantReplayResumed(order)
			})
		}
	}
}

// relocateReplay replaces the OID, the file and the transaction ids, which only hold on the server where the
// replay began. The row's address and the digest of the order stay.
const relocateReplay = `
update walpost.replay set
  selection = selection - 'asked_before' || jsonb_build_object('written_before', pg_current_xact_id()::text),
  at_place = (select concat_ws(' ', tableoid, pg_relation_filenode(tableoid), ctid, xmin, split_part(at_place, ' ', 5))
                from outbox_events where ctid = split_part(at_place, ' ', 3)::tid)`

// TestFromBinariesDuringReplays interrupts the baseline's replay, and resumes it with this version.
func TestFromBinariesDuringReplays(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	walpost := baselineWalpost(t)
	for _, order := range replayOrders {
		t.Run(order.name, func(t *testing.T) {
			s := newReplaySite(t, walpost, order)
			s.interruptReplay(walpost, order)
			if *update && order.settings == nil {
				s.dumpReplay(replayFile(testkit.BaselineCommit, order))
			}
			s.awaitStopped()
			s.must(today(t), s.admin, "init")
			s.wantReplayResumed(order)
		})
	}
}

func replayFile(commit string, order replayOrder) string {
	return "testdata/" + commit + ".replay-" + order.name + ".json"
}

// newReplaySite installs walpost as the superuser, and writes the events. The payload of an event is its number.
func newReplaySite(t *testing.T, walpost string, order replayOrder) *site {
	s := &site{t: t, name: testkit.Unique("replay")}
	if order.settings == nil {
		s.admin = testkit.Postgres(t, 0).NewDB(t)
	} else {
		s.admin = testkit.PrivatePostgres(t, pgserver.Options{Settings: order.settings}).DSN("postgres")
	}
	s.relay, s.db, s.brokers = s.admin, testkit.Connect(t, s.admin), testkit.Kafka(t).Addr()
	testkit.CreateTopic(t, s.brokers, s.replayTopic(), 1)
	s.must(walpost, s.admin, "init", "--create-table")
	if order.alter != "" {
		s.exec(order.alter)
	}
	testkit.ExecOn(t, s.db, `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'order', 'order-1', 'Changed', to_jsonb(n), now() + n * interval '1 ms' from generate_series(1, $1) n`, replayEvents)
	return s
}

func (s *site) replayTopic() string { return s.name + ".again" }

// interruptReplay publishes the events, begins to replay them slowly, and stops the replay and the relay.
func (s *site) interruptReplay(walpost string, order replayOrder) {
	testkit.CreateTopic(s.t, s.brokers, s.name, 1)
	r := s.start(walpost)
	s.awaitCheckpoint(r)
	replay := relaytest.Start(s.t, proc.Spec{
		Path: walpost, Env: s.env(s.admin),
		Args: append([]string{"replay", "--aggregate", "order", "--to-topic", s.replayTopic(), "--rate", "5", "--wait", "1m"}, order.flags...),
	})
	r.Await("the replay has begun", func() bool { return !replay.Running() || topic.Has(s.t.Context(), s.brokers, s.replayTopic(), 3) })
	replay.End(syscall.SIGINT)
	r.End(syscall.SIGTERM)
}

func (s *site) dumpReplay(file string) {
	var row string
	must.OK(s.t, s.db.QueryRow(s.t.Context(), "select jsonb_pretty(to_jsonb(r)) from walpost.replay r").Scan(&row))
	must.OK(s.t, os.WriteFile(file, []byte(strings.ReplaceAll(row, s.name, "{name}")+"\n"), 0o644))
}

// wantReplayResumed resumes the stored replay, and checks that it publishes exactly the remaining events, in order.
func (s *site) wantReplayResumed(order replayOrder) {
	t := s.t
	var run string
	var done int
	must.OK(t, s.db.QueryRow(t.Context(), "select run, events from walpost.replay").Scan(&run, &done))
	if done == 0 || done >= replayEvents {
		t.Fatalf("the replay stopped after %d of %d events", done, replayEvents)
	}
	before := len(testkit.ReadAll(t, s.brokers, s.replayTopic()))
	s.must(today(t), s.admin, append([]string{"replay", "--resume", run, "--rate", "0"}, order.flags...)...)

	var got, want []string
	for _, record := range testkit.ReadAll(t, s.brokers, s.replayTopic())[before:] {
		got = append(got, string(record.Value))
	}
	for n := done + 1; n <= replayEvents; n++ {
		want = append(want, strconv.Itoa(n))
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("events of the resumed replay (-want +got):\n%s", diff)
	}
	if !s.holds("finished_at is not null and events = " + strconv.Itoa(replayEvents) + " from walpost.replay") {
		t.Error("the replay is not stored as finished with all its events")
	}
}
