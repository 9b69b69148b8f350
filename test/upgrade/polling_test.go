package upgrade

import (
	"slices"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/outbox"
)

// pollingKind is one kind of polling cursor.
type pollingKind struct {
	name  string
	alter string // prepares the default outbox table
	flags []string
}

const addMarkColumn = `
drop trigger walpost_append_only on outbox_events;
alter table outbox_events add published_at timestamptz, add unique (seq);
create index on outbox_events (seq) where published_at is null`

var pollingKinds = []pollingKind{
	{name: "window", flags: []string{"--source", "poll"}},
	{name: "marks", alter: addMarkColumn, flags: []string{"--source", "poll", "--mark-column", "published_at"}},
	{name: "shares", alter: addMarkColumn, flags: []string{"--source", "poll", "--mark-column", "published_at", "--shares", "2"}},
}

// TestFromBinariesWhilePolling kills a polling relay that has quarantined events or a backlog, and continues with another version.
func TestFromBinariesWhilePolling(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	for direction, binary := range versionChanges(t) {
		for _, kind := range pollingKinds {
			t.Run(direction+"/"+kind.name+"/quarantine", func(t *testing.T) {
				t.Parallel()
				newSite(t, false).handOverPolling(binary, kind)
			})
			t.Run(direction+"/"+kind.name+"/backlog", func(t *testing.T) {
				t.Parallel()
				newSite(t, false).handOverBacklog(binary, kind)
			})
		}
	}
}

func (s *site) handOverPolling(binary versionChange, kind pollingKind) {
	t := s.t
	s.installPolling(binary.first, kind)
	flags := slices.Concat(kind.flags, s.invoiceFlags(), []string{"--quarantine-topic-missing-after", "1s"})

	r := s.start(binary.first, flags...)
	s.write(1, checkpointed)
	r.Await("Kafka has the first orders", func() bool { return topic.Has(t.Context(), s.brokers, s.name, checkpointed) })
	s.writeWithInvoice(checkpointed+1, consumed)
	s.writeWithInvoice(consumed+1, published)
	r.Await("both invoices are quarantined", func() bool { return s.holds("count(*) = 2 from walpost.quarantine") })
	s.write(published+1, written)
	r.End(syscall.SIGKILL)

	s.writeWithInvoice(written+1, total)
	testkit.CreateTopic(t, s.brokers, s.invoiceTopic(), 1)
	s.awaitStopped()
	r = s.start(binary.second, flags...)
	r.Await("the relay is ready, and Kafka has all events", func() bool {
		status, err := r.Status(t.Context())
		return err == nil && status.Ready && s.holds("bool_and(state = 'published') from walpost.quarantine") &&
			topic.Has(t.Context(), s.brokers, s.name, total) && topic.Has(t.Context(), s.brokers, s.invoiceTopic(), 3)
	})
	r.End(syscall.SIGTERM)

	wantOnceInOrder(t, "Kafka", s.inKafka(), total)
	var invoices []string
	for _, record := range testkit.ReadAll(t, s.brokers, s.invoiceTopic()) {
		invoices = append(invoices, string(record.Value))
	}
	if want := []string{"1", "2", "3"}; !slices.Equal(invoices, want) {
		t.Errorf("Kafka has the invoices %v, want %v", invoices, want)
	}
}

// installPolling creates the outbox and its cursors.
func (s *site) installPolling(binary string, kind pollingKind) {
	_, err := outbox.Migrate(s.t.Context(), s.db, outbox.MigrateOptions{})
	must.OK(s.t, err)
	s.exec(kind.alter)
	s.must(binary, s.owner, append([]string{"init"}, kind.flags...)...)
}

// addGate adds a column that stops the relay at a row until this connection releases its advisory lock.
// Polling casts such a column to text, to measure the row.
const addGate = `
create type gate as (closed boolean);
create function pass(g gate) returns text language plpgsql as $$ begin
  if g.closed then perform pg_advisory_xact_lock_shared(1); end if;
  return '';
end $$;
create cast (gate as text) with function pass(gate);
alter table outbox_events add gate gate;
select pg_advisory_lock(1)`

// insertGated writes the events 1..$1, with a closed gate after $2.
const insertGated = `
insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at, gate)
select gen_random_uuid(), 'order', 'order-' || n % 3, 'Changed', to_json(n), now(), row(n > $2)::gate
  from generate_series(1, $1::int) n`

// handOverBacklog kills the first binary's relay in the middle of a backlog, and lets the second finish.
func (s *site) handOverBacklog(binary versionChange, kind pollingKind) {
	const events, beforeGate, beforeKill = 12_000, 9000, 4000
	t := s.t
	s.installPolling(binary.first, kind)
	s.exec(addGate)
	testkit.ExecOn(t, s.db, insertGated, events, beforeGate)

	r := s.start(binary.first, kind.flags...)
	r.Await("Kafka has a part of the backlog", func() bool { return topic.Has(t.Context(), s.brokers, s.name, beforeKill) })
	r.End(syscall.SIGKILL)
	if got := len(s.inKafka()); got > beforeGate {
		t.Fatalf("the relay passed the gate, and published %d events", got)
	}
	s.exec("select pg_advisory_unlock(1)")

	s.awaitStopped()
	r = s.start(binary.second, kind.flags...)
	r.Await("Kafka has the backlog", func() bool { return topic.Has(t.Context(), s.brokers, s.name, events) })
	r.End(syscall.SIGTERM)
	wantOnceInOrder(t, "Kafka", s.inKafka(), events)
}
