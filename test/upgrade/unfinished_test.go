package upgrade

import (
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// TestFromBinariesDuringTableReads kills a relay during an initial snapshot or a backfill, and finishes the work with
// another version.
func TestFromBinariesDuringTableReads(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	for direction, binary := range versionChanges(t) {
		t.Run(direction+"/snapshot", func(t *testing.T) {
			s := newSite(t, false)
			s.must(binary.first, s.owner, "init", "--create-table")
			s.exec("select pg_drop_replication_slot('{name}'); delete from walpost.checkpoint")
			s.writeWithInvoice(1, written)
			flags := append(s.invoiceFlags(), "--snapshot", "initial")
			s.handOver(binary.first, binary.second, flags, "exists (select from walpost.checkpoint where snapshot = 'begun')")
		})
		t.Run(direction+"/backfill", func(t *testing.T) {
			s := newSite(t, false)
			s.must(binary.first, s.owner, "init", "--create-table")
			r := s.start(binary.first, s.invoiceFlags()...)
			s.write(1, checkpointed)
			s.awaitCheckpoint(r)
			r.End(syscall.SIGTERM)
			testkit.Await(t, "the slot is free", func() bool { return s.holds("not active from pg_replication_slots where slot_name = '{name}'") })
			s.exec("select pg_drop_replication_slot('{name}')")
			s.writeWithInvoice(checkpointed+1, written)
			s.requestBackfill(binary.first)
			s.handOver(binary.first, binary.second, s.invoiceFlags(), backfillRequested)
		})
	}
}

const backfillRequested = "exists (select from walpost.gap where requested_at is not null and closed_at is null)"

// requestBackfill runs "walpost recover" without a relay, so the command gives up waiting and leaves its request.
func (s *site) requestBackfill(binary string) {
	args := append([]string{"recover", "--wait", "5s"}, s.invoiceFlags()...)
	_, err := runner.Command(testkit.Context(s.t), binary, s.env(s.owner), args...)
	if !s.holds(backfillRequested) {
		s.t.Fatalf("recover has requested no backfill: %v", err)
	}
}

// invoiceTopic is created only for the second relay, so that the first cannot finish.
func (s *site) invoiceTopic() string { return s.name + ".invoices" }

func (s *site) invoiceFlags() []string {
	return []string{"--topic", "shop.<aggregate_type>", "--topics-map", "order=" + s.name, "--topics-map", "invoice=" + s.invoiceTopic()}
}

// writeWithInvoice writes the events from..to, and then one for invoiceTopic, whose payload counts the invoices.
func (s *site) writeWithInvoice(from, to int) {
	s.write(from, to)
	s.exec(`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		select gen_random_uuid(), 'invoice', 'invoice-1', 'Sent', to_json(count(*) + 1), now()
		from outbox_events where aggregate_type = 'invoice'`)
}

// handOver kills the first binary's relay when it has published all events but the invoice, and lets the second
// finish. The SQL condition unfinished must hold in between, and not afterwards.
func (s *site) handOver(first, second string, flags []string, unfinished string) {
	t := s.t
	r := s.start(first, flags...)
	r.Await("Kafka has the orders", func() bool { return topic.Has(t.Context(), s.brokers, s.name, written) })
	r.End(syscall.SIGKILL)
	if !s.holds(unfinished) {
		t.Fatal("the first relay has left no unfinished work")
	}

	s.write(written+1, total)
	testkit.CreateTopic(t, s.brokers, s.invoiceTopic(), 1)
	s.awaitStopped()
	r = s.start(second, flags...)
	r.Await("the work is finished, and no gap is open", func() bool {
		status, err := r.Status(t.Context())
		return err == nil && status.Ready && !s.holds(unfinished)
	})
	s.awaitCheckpoint(r)
	wantOnceInOrder(t, "Kafka", s.inKafka(), total)
	if got := len(testkit.ReadAll(t, s.brokers, s.invoiceTopic())); got != 1 {
		t.Errorf("Kafka has the invoice %d times, want once", got)
	}
}
