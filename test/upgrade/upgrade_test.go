// Package upgrade tests that this version continues from what earlier versions have stored.
//
// Tier 2 builds [testkit.BaselineCommit] from Git, and tests the upgrade from it. The programs in
// testdata are compiled against both trees, so they import only the library.
//
// Tier 1 starts from the dumps in testdata, which are named after the commit that wrote them and never change. If a new
// baseline has a new stored format, write its dumps with this command, and add them to the tests' lists:
//
//	WALPOST_TEST_LONG=1 go test ./test/upgrade -run 'TestFromBinaries(DuringReplays)?$' -update
package upgrade

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/relaytest"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// storedFormat is a dump of an installation: testdata/COMMIT.sql has its database, and COMMIT.jsonl its topic.
type storedFormat struct {
	commit string
	// current is set if the relay's tables have this version's format.
	current bool
}

// storedFormats has a dump for each format of the relay's tables and of the library's.
var storedFormats = []storedFormat{
	{commit: "aa63580"},  // relay 1, library 1
	{commit: "855be634"}, // relay 2, library 8
	{commit: "9ad92851"}, // relay 3, library 10
	{commit: "e6d78eb4"}, // relay 3, library 11
	{commit: "443e8586"}, // relay 3, library 12
	{commit: "7e85a114"}, // relay 3, library 13
	{commit: "49fb9bb5"}, // relay 4, library 14
	baselineFormat,
}

// baselineFormat has the relay's format 5 and the library's format 15.
var baselineFormat = storedFormat{commit: "d9273a200", current: true}

// When the old relay is killed, the events up to these numbers are:
const (
	checkpointed = 10 // covered by its checkpoint
	consumed     = 15 // applied by the old consumer
	published    = 20 // in Kafka
	written      = 30 // in the outbox
)

// total is the number of events when carryOn returns.
const total = written + 10

func TestFromDumps(t *testing.T) {
	t.Parallel()
	for _, old := range storedFormats {
		t.Run(old.commit, func(t *testing.T) {
			t.Parallel()
			fromDump := func(t *testing.T, least bool) {
				s := newSite(t, least)
				s.restore(old)
				s.carryOn(old, least)
			}
			t.Run("least_privileges", func(t *testing.T) { fromDump(t, true) })
			if old == storedFormats[0] || old.commit == "49fb9bb5" { // the role decides who upgrades the tables
				t.Run("superuser", func(t *testing.T) { fromDump(t, false) })
			}
		})
	}
}

func TestFromBinaries(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	walpost := baselineWalpost(t)
	app := baselineProgram(t, "app")
	for name, least := range map[string]bool{"superuser": false, "least_privileges": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, least)
			s.runBaseline(walpost, app)
			if *update && least {
				s.dump()
			}
			s.awaitStopped()
			s.carryOn(baselineFormat, least)
		})
	}
}

func (s *site) wantOutdated() {
	s.t.Helper()
	if got := s.status(); got.Code != 3 || !strings.Contains(got.Stderr, "are outdated") || !strings.Contains(got.Stdout+got.Stderr, `run "walpost init`) {
		s.t.Errorf("status on outdated tables: %+v", got)
	} else if strings.Contains(got.Stdout, "none detected") {
		s.t.Errorf("status knows of no gap, although it cannot read them: %+v", got)
	}
}

func (s *site) awaitHealthy(r *relaytest.Relay) {
	s.t.Helper()
	s.awaitCheckpoint(r)
	r.Await("the relay is ready with its checkpoint", func() bool {
		status, err := r.Status(s.t.Context())
		if len(status.Gaps) > 0 {
			s.t.Fatalf("gaps: %+v", status.Gaps)
		}
		return err == nil && status.Ready && status.Protection.Checkpoint == nil
	})
	if got := s.status(); got.Code != 0 {
		s.t.Errorf("status: %+v", got)
	}
}

// carryOn continues with the relay and the library of this checkout. Only a relay that may not
// alter outdated tables needs a step by hand.
func (s *site) carryOn(old storedFormat, least bool) {
	t, ctx := s.t, s.t.Context()
	if !old.current {
		s.wantOutdated()
		if least {
			s.must(today(t), s.owner, "init")
		}
	}
	_, err := outbox.Migrate(ctx, testkit.Connect(t, s.owner), outbox.MigrateOptions{})
	must.OK(t, err)
	r := s.start(today(t))
	s.awaitHealthy(r)

	s.killInFlight(r, written+1, total, s.write)
	r = s.start(today(t))
	s.awaitHealthy(r)
	numbers := s.inKafka()
	wantOnceInOrder(t, "Kafka", numbers, total)

	// The consumer reads the topic from its start, so it gets what the old one has applied again.
	consumer, err := outbox.NewConsumer(testkit.Connect(t, s.app), outbox.ConsumerOptions{Name: "billing"})
	must.OK(t, err)
	must.OK(t, consumer.Join(ctx, "billing"))
	for _, n := range numbers {
		_, err := consumer.Process(ctx, event(n), func(ctx context.Context, tx pgx.Tx, _ outbox.Message) error {
			_, err := tx.Exec(ctx, "insert into effects (n) values ($1)", n)
			return err
		})
		must.OK(t, err)
	}
	must.OK(t, s.db.QueryRow(ctx, "select array(select n from public.effects order by id)").Scan(&numbers))
	wantOnceInOrder(t, "the consumer's effects", numbers, total)
}

func (s *site) inKafka() (numbers []int) {
	for _, record := range testkit.ReadAll(s.t, s.brokers, s.name) {
		n, err := strconv.Atoi(string(record.Value))
		must.OK(s.t, err)
		numbers = append(numbers, n)
	}
	return numbers
}

func wantOnceInOrder(t *testing.T, where string, numbers []int, total int) {
	t.Helper()
	got, want := map[string][]int{}, map[string][]int{}
	for _, n := range numbers {
		got[event(n).AggregateID] = append(got[event(n).AggregateID], n)
	}
	for n := 1; n <= total; n++ {
		want[event(n).AggregateID] = append(want[event(n).AggregateID], n)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("%s (-want +got):\n%s", where, diff)
	}
}
