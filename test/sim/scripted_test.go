package sim

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
)

// script is a plan with an event every 300 ms for 24 seconds, on two topics. One large event is added at each of the given times.
func script(steps []step, large ...time.Duration) *plan {
	p := &plan{Brokers: 1, Partitions: 1, Topics: []string{"t0", "t1"}, LimitBytes: 6 << 20, BatchBytes: 1_000_000, Quarantine: true, Incidents: true, Steps: steps}
	for i := range 80 {
		e := row{ID: fmt.Sprintf("e%04d", i), Topic: p.Topics[i%2], Aggregate: "k", Payload: 1}
		p.Transactions = append(p.Transactions, transaction{At: time.Duration(i) * 300 * time.Millisecond, Events: []row{e}})
	}
	for i, at := range large {
		e := row{ID: fmt.Sprint("large", i), Topic: "t0", Aggregate: fmt.Sprint("l", i), Payload: 400}
		p.Transactions = append(p.Transactions, transaction{At: at, Events: []row{e}})
	}
	slices.SortStableFunc(p.Transactions, func(a, b transaction) int { return cmp.Compare(a.At, b.At) })
	return p
}

// spreadKeys gives a script three partitions for each topic, and a key for each event.
func spreadKeys(p *plan) *plan {
	p.Partitions = 3
	for _, tx := range p.Transactions {
		tx.Events[0].Aggregate = tx.Events[0].ID
	}
	return p
}

// withLargeTable makes a script's backfills wait for an operator.
func withLargeTable(p *plan) *plan {
	p.LargeTable = true
	return p
}

// withoutFence denies a script's relays the transactional id.
func withoutFence(p *plan) *plan {
	p.NoFence = true
	return p
}

// TestScripted plays coincidences that the drawn plans of tier 1 do not reach.
func TestScripted(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	for name, p := range map[string]*plan{
		"slot advanced before the backfill of one topic": script([]step{
			{At: 10 * s, Kind: "topic-lost"},
			{At: 18 * s, For: 3 * s, Kind: "slot-advance", N: 2},
			{At: 19 * s, Kind: "recover"},
		}),
		"slot lost during a backfill": script([]step{
			{At: 10 * s, For: s, Kind: "slot-drop", N: 2},
			{At: 13 * s, For: 2 * s, Kind: "slot-drop", N: 2},
		}),
		"slot created by hand, and lost during the backfill": script([]step{
			{At: 10210 * ms, For: 280 * ms, Kind: "slot-drop", N: 0},
			{At: 13 * s, For: 2 * s, Kind: "slot-drop", N: 1},
		}),
		"restore loses a quarantine entry": script([]step{
			{At: 9 * s, For: 9 * s, Kind: "refuse"},
			{At: 10*s + 100*ms + latency/2, For: 50 * ms, Kind: "restore", N: diskSnapshot},
		}, 10*s+100*ms),
		"a failover loses a quarantine entry, and the row is deleted": script([]step{
			{At: 9 * s, For: 9 * s, Kind: "refuse"},
			{At: 10*s + 100*ms + latency/2, For: 2 * s, Kind: "restore", N: advancedSlot, Flag: true},
			{At: 12*s + 600*ms, Kind: "delete-rows", Flag: true},
		}, 10*s+100*ms),
		"a kill opens no gap although rows are deleted": script([]step{
			{At: 5 * s, Kind: "delete-rows", Flag: true},
			{At: 10*s + 500*ms, Kind: "kill"},
			{At: 10*s + 550*ms, Kind: "delete-rows", Flag: true},
		}),
		"killed during a release, then a backfill": script([]step{
			{At: 9 * s, For: 12 * s, Kind: "refuse"},
			{At: 11 * s, Kind: "trap", N: slices.Index(traps, trap{"release", answered})},
			{At: 12 * s, Kind: "retry"},
			{At: 12*s + 600*ms, For: 100 * ms, Kind: "slot-drop", N: 2},
		}, 11*s+600*ms),
		"the stream brings what a backfill has quarantined": script([]step{
			{At: 8 * s, Kind: "kill"},
			{At: 8*s + 50*ms, Kind: "topic-lost"},
			{At: 19 * s, For: 500 * ms, Kind: "slot-drop", N: 1},
		}),
		"rows deleted just before a crash, then a lost topic": script([]step{
			{At: 6 * s, Kind: "delete-rows"},
			{At: 6*s + 10*ms, For: s, Kind: "pg-crash"},
			{At: 23 * s, Kind: "topic-lost"},
		}),
		"another process notes a gap while the relay checks a topic for losses": spreadKeys(script([]step{
			{At: 10 * s, Kind: "topic-lost", N: 8},
			{At: 10 * s, For: 40 * s, Kind: "loss-noted"},
			{At: 40 * s, Kind: "recover"},
		})),
		"the rows of waiting events are deleted, and newer events wait behind them": withoutAvoiding(deletedWhileWaiting, script([]step{
			{At: 6 * s, Kind: "topic-lost"},
			{At: 18 * s, Kind: "delete-rows", Flag: true},
			{At: 20 * s, Kind: "recover"},
		})),
		"topics wait on another cluster": script([]step{
			{At: 10 * s, Kind: "kafka-moved"},
			{At: 20 * s, Kind: "recover"},
		}),
		"a request is on its way when the cluster is replaced": script([]step{
			{At: 9*s + latency/2, Kind: "kafka-moved", N: 1},
			{At: 20 * s, Kind: "recover"},
		}),
		"slot advanced just after an upgrade": withLargeTable(script([]step{
			{At: 4 * s, For: 3 * s, Kind: "upgrade", N: 1},
			{At: 8*s + 300*ms, For: 3 * s, Kind: "slot-advance", N: 1},
		})),
		"a restore while events are in flight without a fence": withoutFence(script([]step{
			{At: 9 * s, For: 6 * s, Kind: "code", N: codeNotEnough},
			{At: 11 * s, For: 50 * ms, Kind: "restore", N: diskSnapshot},
		})),
		"a relay without a fence learns of its successor before it reaches Kafka again": withoutFence(script([]step{
			{At: 9 * s, For: 40 * s, Kind: "kafka-hold"},
			{At: 12 * s, For: 25 * s, Kind: "pg-hold", Flag: true},
		})),
		"killed after the claim, then a restart of the server": script([]step{
			{At: 10 * s, Kind: "stop"},
			{At: 10*s + 315*ms, Kind: "kill"},
			{At: 10*s + 320*ms, For: s, Kind: "pg-restart"},
		}),
		"the slot is recreated past published events, and the relay is killed before it records the gap": drawIncidents(1319801222),
		"a standby finds a loss that its successor repairs":                                              drawIncidents(1319800102),
		"a relay whose slot is lost quarantines its buffer on another cluster":                           drawIncidents(1319804071),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := bubble(t, p)
			if len(w.failures) > 0 {
				t.Errorf("%v\n%s", w.failures[0], w.history(w.failures[0]))
			} else if *flagLog {
				t.Log(w.history(failure{}))
			}
		})
	}
}

// TestI9FailoverLosesAQuarantineEntry plays failovers to a standby that has a refused event's row and not its entry, and
// whose slot a tool has advanced past the event. Further faults remove the evidence, and a gap has to cover the event.
func TestI9FailoverLosesAQuarantineEntry(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	const committed = 19*s + 100*ms
	failover := func(after time.Duration, kill bool) step {
		return step{At: committed + latency/2, For: after, Kind: "restore", N: advancedSlot, Flag: kill}
	}
	for name, steps := range map[string][]step{
		"the row is deleted during the comparison, and the server crashes": {
			failover(2*s, true),
			{At: 23 * s, Kind: "delete-rows", Flag: true},
			{At: 23*s + 100*ms, For: s, Kind: "pg-crash"},
		},
		"the row is deleted, and a second failover comes before the next relay": {
			failover(2*s, false),
			{At: 21 * s, For: 6 * s, Kind: "outage"},
			{At: 23 * s, Kind: "delete-rows", Flag: true},
			{At: 24 * s, For: s, Kind: "restore", N: syncedSlot},
		},
		"the same relay repeats the backfill of another topic": {
			{At: 6 * s, Kind: "topic-lost", N: 1},
			{At: 18 * s, Kind: "recover"},
			failover(4*s, false),
		},
		"the standby also lacks the relay's claim after a backfill": {
			{At: 6 * s, Kind: "topic-lost", N: 1},
			failover(7*s, false),
			{At: 21 * s, Kind: "recover"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			steps = append(steps, step{At: 18 * s, For: 12 * s, Kind: "refuse"})
			slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.At, b.At) })
			w := bubble(t, script(steps, committed))
			switch {
			case len(w.failures) > 0:
				t.Errorf("%v\n%s", w.failures[0], w.history(w.failures[0]))
			case w.postgres.fate("large0").missed&slotAhead == 0:
				t.Errorf("the failover has lost no entry\n%s", w.history(failure{}))
			case *flagLog:
				t.Log(w.history(failure{}))
			}
		})
	}
}

// TestOneFailoverAsksNothing checks that a service which keeps its rows gets no gap, whether its relay goes on or is killed.
func TestOneFailoverAsksNothing(t *testing.T) {
	t.Parallel()
	for _, way := range []int{syncedSlot, advancedSlot} {
		for _, kill := range []bool{false, true} {
			w := bubble(t, script([]step{{At: 10100 * time.Millisecond, For: 2 * time.Second, Kind: "restore", N: way, Flag: kill}}))
			if len(w.failures) > 0 || len(w.postgres.gaps) > 0 {
				t.Errorf("way %d, kill %t: %d gaps, failures %v\n%s", way, kill, len(w.postgres.gaps), w.failures, w.history(failure{}))
			}
		}
	}
}

// TestI2SlotLostJustAfterAKafkaMove checks that the slot's gap has a beginning, without which it waits for an operator
// while newer events flow. The judge excuses that, because the gap of the move is open too.
func TestI2SlotLostJustAfterAKafkaMove(t *testing.T) {
	t.Parallel()
	p := script([]step{
		{At: 10 * time.Second, Kind: "kafka-moved"},
		{At: 11 * time.Second, For: 2 * time.Second, Kind: "slot-drop", N: 2},
	})
	p.Continue = true
	w := bubble(t, p)
	if len(w.failures) > 0 {
		t.Errorf("%v\n%s", w.failures[0], w.history(w.failures[0]))
	}
	if !slices.ContainsFunc(w.postgres.gaps, func(g *gapRow) bool { return g.Reason == checkpoint.SlotMissing && g.PublishedBefore != "" }) {
		t.Errorf("no gap of the slot has a beginning\n%s", w.history(failure{}))
	}
}
