package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// TestFar plays faults while partitions have several batches in flight.
func TestFar(t *testing.T) {
	t.Parallel()
	schedules(t, "TestFar", 60, drawFar)
}

// TestRefusedRetries has a distant broker store several batches, lose their responses, and refuse their retries.
func TestRefusedRetries(t *testing.T) {
	t.Parallel()
	const s, ms = time.Second, time.Millisecond
	restart := step{At: 8 * s, For: s, Kind: "broker"}
	for name, tt := range map[string]struct {
		steps    []step
		noRead   bool
		inFlight int
		repeats  bool
	}{
		"restart":                             {steps: []step{restart}},
		"lowered limit, and the replicas lag": {steps: []step{{At: 8*s - 60*ms, For: 6 * s, Kind: "stall"}, restart, {At: 8*s + 500*ms, For: 10 * s, Kind: "refuse"}}},
		"restart, and reads fail at first":    {steps: []step{restart, {At: 9 * s, For: 10 * s, Kind: "list", N: codeNotLeader}}},
		"restart, and the limit is lowered":   {steps: []step{restart, {At: 8*s + 500*ms, For: 10 * s, Kind: "refuse"}}},
		"duplicate sequence":                  {steps: []step{restart, {At: 9 * s, For: 5 * s, Kind: "duplicate"}}},
		"restart without READ":                {steps: []step{restart}, noRead: true, repeats: true},
		"restart without READ, one batch":     {steps: []step{restart}, noRead: true, inFlight: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := &plan{Brokers: 1, Topics: []string{"t"}, Partitions: 1, RoundTrip: 100 * ms, NoTail: tt.noRead, InFlight: tt.inFlight, Steps: tt.steps}
			for at := 5 * s; at < 8*s; at += 10 * ms {
				e := row{ID: fmt.Sprint("e", len(p.Transactions)), Topic: "t", Aggregate: "k", Payload: 400}
				p.Transactions = append(p.Transactions, transaction{At: at, Events: []row{e}})
			}
			w := bubble(t, p)
			if len(w.failures) > 0 {
				t.Fatalf("%v\n%s", w.failures[0], w.history(w.failures[0]))
			}
			if stored := countCopies(w); stored > len(p.Transactions) != tt.repeats {
				t.Errorf("%d records for %d events; want repeats: %t", stored, len(p.Transactions), tt.repeats)
			}
		})
	}
}

// TestWaitForAcknowledgements measures, in virtual time, how long events wait in the relay when an
// acknowledgement takes 100 ms. With one batch in flight the median is half of that, and each request
// that is queued at the broker adds the broker's time.
func TestWaitForAcknowledgements(t *testing.T) {
	t.Parallel()
	const ms, ack = time.Millisecond, 100 * time.Millisecond
	for name, tt := range map[string]struct {
		network, broker, expiry time.Duration
		partitions, inFlight    int
		every                   time.Duration
		least, most             time.Duration // the median wait
	}{
		"slow network":                 {network: ack, partitions: 12, every: 3 * ms, most: ack / 5},
		"slow network, one partition":  {network: ack, partitions: 1, every: 3 * ms, most: ack / 5},
		"slow broker, many partitions": {broker: ack, partitions: 50, every: 13 * ms, most: ack / 4},
		// Requests must not queue up in the socket of a broker that takes them one by one.
		"slow broker, one partition": {network: 10 * ms, broker: ack - 10*ms, partitions: 1, every: 3 * ms, most: ack * 6 / 10},
		"one batch in flight":        {network: ack, inFlight: 1, partitions: 1, every: 3 * ms, least: ack * 4 / 10, most: ack * 6 / 10},
		"producers expire early":     {network: ack, expiry: time.Minute, partitions: 1, every: 3 * ms, least: ack * 4 / 10, most: ack * 6 / 10},
	} {
		p := &plan{Brokers: 1, Topics: []string{"t"}, Partitions: tt.partitions, RoundTrip: tt.network, Expiry: tt.expiry, InFlight: tt.inFlight}
		p.Steps = []step{{Kind: "delay", N: 3, For: 20 * time.Second, Delay: tt.broker}} // of Produce, at all brokers
		for at := 5 * time.Second; at < 15*time.Second; at += tt.every {
			id := fmt.Sprint("e", len(p.Transactions))
			p.Transactions = append(p.Transactions, transaction{At: at, Events: []row{{ID: id, Topic: "t", Aggregate: id, Payload: 1}}})
		}
		w := bubble(t, p)
		var waits []time.Duration
		stored := 0
		for _, partition := range w.cluster.all() {
			for i, b := range partition.log {
				stored += len(b.copies)
				if i < len(partition.log)/2 { // the sink is still measuring the broker
					continue
				}
				for _, e := range b.copies {
					waits = append(waits, time.Duration(b.at-e.millis)*ms-tt.network/2-tt.broker)
				}
			}
		}
		if len(w.failures) > 0 || stored != len(p.Transactions) {
			t.Fatalf("%s: %d of %d events are in Kafka; %v", name, stored, len(p.Transactions), w.failures)
		}
		slices.Sort(waits)
		if median := waits[len(waits)/2]; median < tt.least || median > tt.most {
			t.Errorf("%s: the median wait is %v, want %v to %v", name, median, tt.least, tt.most)
		}
	}
}

// TestNoPartitionStarves keeps all connections to a distant broker busy. A partition whose next
// batch does not fit beside those of the others must still get its turn.
func TestNoPartitionStarves(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	p := &plan{Brokers: 1, Topics: []string{"a", "b", "c", "d", "e", "f", "g"}, Partitions: 1, RoundTrip: 100 * ms}
	for at := 5 * time.Second; at < 15*time.Second; at += 20 * ms {
		tx := transaction{At: at}
		for i, topic := range p.Topics {
			size := 1
			if at == time.Duration(6+i)*time.Second {
				size = 600_000 // moves the partition to a connection of its own
			}
			tx.Events = append(tx.Events, row{ID: fmt.Sprint(topic, len(p.Transactions)), Topic: topic, Aggregate: topic, Payload: size})
		}
		p.Transactions = append(p.Transactions, tx)
	}
	w := bubble(t, p)
	if events := len(p.Transactions) * len(p.Topics); len(w.failures) > 0 || countCopies(w) != events {
		t.Fatalf("%d of %d events are in Kafka; %v", countCopies(w), events, w.failures)
	}
	var longest time.Duration
	for _, partition := range w.cluster.all() {
		for i := 1; i < len(partition.log); i++ {
			longest = max(longest, time.Duration(partition.log[i].at-partition.log[i-1].at)*ms)
		}
	}
	if longest > 7*p.RoundTrip {
		t.Errorf("a partition sent nothing for %v, want at most 7 round trips", longest)
	}
}

func countCopies(w *world) (n int) {
	for _, list := range w.cluster.copies {
		n += len(list)
	}
	return n
}
