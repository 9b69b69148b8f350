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
}

// TestFromBinariesWhilePolling kills a polling relay that has quarantined events, and continues with another version.
func TestFromBinariesWhilePolling(t *testing.T) {
	tier.Long(t, tier.Upgrade)
	t.Parallel()
	for direction, binary := range versionChanges(t, lastRelease) {
		for _, kind := range pollingKinds {
			t.Run(direction+"/"+kind.name, func(t *testing.T) { newSite(t, false).handOverPolling(binary, kind) })
		}
	}
}

func (s *site) handOverPolling(binary versionChange, kind pollingKind) {
	t := s.t
	_, err := outbox.Migrate(t.Context(), s.db, outbox.MigrateOptions{})
	must.OK(t, err)
	s.exec(kind.alter)
	s.must(binary.first, s.owner, append([]string{"init"}, kind.flags...)...)
	flags := slices.Concat(kind.flags, s.invoiceFlags(), []string{"--quarantine-topic-missing-after", "1s"})

	r := s.start(binary.first, flags...)
	s.write(1, checkpointed)
	s.await(r, "Kafka has the first orders", func() bool { return topic.Has(t.Context(), s.brokers, s.name, checkpointed) })
	s.writeWithInvoice(checkpointed+1, consumed)
	s.writeWithInvoice(consumed+1, published)
	s.await(r, "both invoices are quarantined", func() bool { return s.holds("count(*) = 2 from walpost.quarantine") })
	s.write(published+1, written)
	r.End(syscall.SIGKILL)

	s.writeWithInvoice(written+1, total)
	testkit.CreateTopic(t, s.brokers, s.invoiceTopic(), 1)
	r = s.start(binary.second, flags...)
	s.await(r, "the relay is ready, and Kafka has all events", func() bool {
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
