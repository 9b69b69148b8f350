package recipes

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// newShopWithOwnConsumer returns a shop whose consumer has its tables beside the outbox. The writers' role owns them.
func newShopWithOwnConsumer(t *testing.T) *shop {
	t.Helper()
	s := newEmptyShop(t, options{})
	s.install()
	s.createOrders()
	s.psql(adminRole, "grant create on schema public to shop_app")
	s.psql(writerRole, s.sh(writerRole, "walpost init --print --consumer-only")+createEffectsSQL)
	s.consumer.dsn = s.dsn(writerRole)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	return s
}

// restoreBackup restores a backup, and follows the manual until the relay is ready.
func (s *shop) restoreBackup(backup *pgserver.Snapshot) {
	s.t.Helper()
	restore := manual.Read(s.t, availabilityPage, "Restore")
	must.OK(s.t, s.server.Restore(s.t.Context(), backup, pgserver.Restoration{WithoutSlots: true}))
	s.awaitRelayExit(4)
	s.sh(relayRole, restore.Step(2).Inline("walpost"))
	s.startRelay()
	s.awaitReady()
}

// TestRestoringAnOutboxWithItsConsumer takes the backup while the consumer lags, so that some events must be applied again.
func TestRestoringAnOutboxWithItsConsumer(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "high-availability.md", "Consumers in the restored database")
	repair := manual.Read(t, availabilityPage, "Events that only Kafka has")
	s := newShopWithOwnConsumer(t)
	s.app.stop()
	s.consumer.stop()
	s.app.write("1", `{}`)
	s.app.write("2", `{}`)
	backup, err := s.server.Snapshot(t.Context())
	must.OK(t, err)
	s.consumer.start()
	lost := []string{s.app.write("1", `{}`), s.app.write("1", `{}`), s.app.write("2", `{}`), s.app.write("new", `{}`)}
	s.awaitEffects()
	s.consumer.stop()
	s.restoreBackup(backup)
	s.awaitFinding("kafka_only")
	s.app.forget(lost...)

	s.env["DATABASE_URL"] = s.consumer.dsn
	s.sh(relayRole, page.Block("walpost kafka-only"))
	wantInThisFile(t, page.Block("func skipLost"))
	s.consumer.options.Handler = skipLost(recordEffect)
	var report struct {
		Versions []struct {
			Key  string
			Next json.Number `json:"next_version"`
		}
	}
	must.OK(t, json.Unmarshal([]byte(s.try(relayRole, repair.Step(1).Inline("walpost kafka-only")+" -o json").Stdout), &report))
	for _, order := range report.Versions {
		s.psql(ownerRole, manual.Fill(t, repair.Step(3).Block("update orders"), "NEXT_VERSION", order.Next.String(), "KEY", order.Key))
	}
	s.sh(relayRole, repair.Step(5).Inline("walpost"))
	s.consumer.start()
	s.app.write("1", `{}`)
	s.app.write("2", `{}`)
	s.app.start()
	s.finish(outcome{})
	s.awaitTrue(consumerRole, `select count(*) = 4 from processed_events where event_id::text = any ($1)`, lost)
	if n := query[int](s, consumerRole, `select count(*) from effects where event_id = any ($1)`, lost); n != 0 {
		t.Errorf("%d lost events have had an effect", n)
	}
}

func skipLost(next outbox.Handler) outbox.Handler {
	return func(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
		var lost bool
		err := tx.QueryRow(ctx, `select exists (select from lost_events where event_id = $1)`, m.ID).Scan(&lost)
		if err != nil || lost {
			return err
		}
		return next(ctx, tx, m)
	}
}

// TestRestoringAHandlerThatWritesEvents rewinds a consumer whose events the next service has already applied.
func TestRestoringAHandlerThatWritesEvents(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	wantInThisFile(t, manual.Read(t, "reference/go-runner.md", "Handlers that write events").Block("func writeInvoice"))
	s := newShopWithOwnConsumer(t)
	s.app.stop()
	s.awaitEffects()
	s.consumer.stop()
	s.consumer.options.Handler = writeInvoice
	s.options.consumerDSN = testkit.Postgres(t, 0).NewDB(t)
	next := newConsumer(s)
	next.options.Topics = []string{s.prefix + "invoice"}
	testkit.CreateTopic(t, s.kafka.Addr(), next.options.Topics[0], 1)
	next.start()
	conn := testkit.Connect(t, next.dsn)
	effects := func(order string) (n int) {
		must.OK(t, conn.QueryRow(t.Context(), `select count(*) from effects where order_id = $1`, order).Scan(&n))
		return n
	}

	s.app.write("repeated", `{}`)
	backup, err := s.server.Snapshot(t.Context())
	must.OK(t, err)
	s.consumer.start()
	testkit.Await(t, "the first invoice", func() bool { return effects("repeated") > 0 })
	s.consumer.stop()
	s.restoreBackup(backup)
	s.consumer.start()
	s.awaitTrue(ownerRole, `select exists (select from outbox_events where aggregate_type = 'invoice')`)
	s.app.write("last", `{}`)
	testkit.Await(t, "the last invoice", func() bool { return effects("last") > 0 })
	if n := effects("repeated"); n != 1 {
		t.Errorf("the next service has applied the invoice %d times", n)
	}
}

func writeInvoice(ctx context.Context, tx pgx.Tx, m outbox.Message) error {
	return outbox.Write(ctx, tx, &outbox.Event{
		ID:            outbox.DeriveID(m.OccurredAt, "billing/InvoiceCreated/"+m.ID.String()),
		AggregateType: "invoice", AggregateID: m.AggregateID, Type: "InvoiceCreated", Payload: m.Value,
	})
}

// wantInThisFile checks that the manual's Go code is the code that these tests run.
func wantInThisFile(t *testing.T, code string) {
	t.Helper()
	source, err := os.ReadFile("high_availability_consumers_test.go")
	must.OK(t, err)
	if !strings.Contains(string(source), code) {
		t.Errorf("the manual's code is not tested:\n%s", code)
	}
}
