package recipes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/outbox"
)

// TestRestoringABackupFromBeforeTheTopic takes the backup while the consumer waits for its topic.
func TestRestoringABackupFromBeforeTheTopic(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/go-runner.md", "Partitions without a bookmark")
	listBookmarks := page.Step(1).Inline("select")
	s := newEmptyShop(t, options{})
	s.install()
	s.createOrders()
	s.consumer.start()
	s.awaitTrue(consumerRole, `select exists (select from consumer_groups)`)
	s.sh(consumerRole, `pg_dump --clean --file backup.sql "$WALPOST_DSN"`)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	s.open()
	s.app.stop()
	s.awaitEffects()
	s.consumer.stop()
	if s.psql(consumerRole, listBookmarks) == "" {
		t.Fatal("the query lists no bookmark before the restore")
	}

	s.psql(consumerRole, `\i backup.sql`)
	if listed := s.psql(consumerRole, listBookmarks); listed != "" {
		t.Fatalf("the backup has bookmarks: %s", listed)
	}
	s.sh(ownerRole, manual.Fill(t, page.Step(2).ResetCommand(), "TOPIC", "outbox.event.order", "PARTITIONS", "0,1"))
	s.consumer.start()
	s.app.start()
	s.finish(outcome{})
}

// TestRestoringABackupFromBeforeAPartition has older partitions with events that another client has handled.
func TestRestoringABackupFromBeforeAPartition(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/go-runner.md", "Partitions without a bookmark")
	s := newShopAfterAnotherClient(t)
	s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
	s.consumer.start()
	s.awaitTrue(consumerRole, `select count(next_offset) = $1 from consumer_starts`, topicPartitions)
	s.consumer.stop()
	s.sh(consumerRole, `pg_dump --clean --file backup.sql "$WALPOST_DSN"`)
	s.stopRelay()
	s.sh(relayRole, "walpost maintenance start --reason partitions")
	s.sh(adminRole, "kafka-topics --bootstrap-server kafka:9092 --alter --topic outbox.event.order --partitions 4")
	s.startRelay()
	s.consumer.start()
	for order := range 20 {
		s.app.write(fmt.Sprint("new", order), `{}`)
	}
	s.awaitEffects()
	s.consumer.stop()

	s.psql(consumerRole, `\i backup.sql`)
	if listed := s.psql(consumerRole, page.Step(1).Inline("select")); len(strings.Fields(listed)) != topicPartitions {
		t.Fatalf("the backup has these bookmarks: %s", listed)
	}
	s.sh(ownerRole, manual.Fill(t, page.Step(2).ResetCommand(), "TOPIC", "outbox.event.order", "PARTITIONS", "2,3"))
	s.consumer.start()
	s.awaitEffectOf(s.app.write("42", `{}`))
	s.awaitEffects()
	s.wantSingleEffects()
}

// TestMovingAConsumer moves while one event has failed and another waits for it.
func TestMovingAConsumer(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	page := manual.Read(t, "reference/go-runner.md", "Moving to another database")
	s := newShop(t, options{})
	s.app.stop()
	s.awaitEffects()
	const objectsSQL = `select (select count(*) from pg_proc where pronamespace = 'public'::regnamespace)
		+ (select count(*) from pg_class where relnamespace = 'public'::regnamespace)`
	objects := query[int64](s, consumerRole, objectsSQL)
	parkAndMove := func(order, dump string) (old string) {
		s.consumer.options.Handler = func(context.Context, pgx.Tx, outbox.Message) error { return outbox.Permanent(errors.New("a bug")) }
		s.consumer.start()
		s.app.write(order, `{}`)
		s.awaitParked(s.app.write(order, `{}`))
		s.consumer.stop()
		old = s.consumer.dsn
		s.consumer.dsn = testkit.Postgres(t, 0).NewDB(t)
		s.sh(consumerRole, "OLD="+shell.Quote(old)+"; NEW="+shell.Quote(s.consumer.dsn)+"; "+dump)
		s.consumer.options.Handler = recordEffect
		s.consumer.start()
		s.awaitTrue(consumerRole, objectsSQL+" = $1", objects)
		return old
	}

	t.Log("with the consumer's tables")
	parkAndMove("copied", manual.Fill(t, page.Step(2).Inline("pg_dump"), "invoices", "effects"))
	s.psql(consumerRole, `select retry_events('billing')`)
	s.awaitEffects()

	t.Log("without them")
	s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
	old := parkAndMove("forgotten", `pg_dump "$OLD" -t effects | psql "$NEW"`)
	lost := s.sh(consumerRole, "psql -XAt "+shell.Quote(old)+" -c "+shell.Quote(page.Inline("select event_id")))
	s.sh(relayRole, "walpost drain")
	for event := range strings.FieldsSeq(lost) {
		s.sh(relayRole, manual.Fill(t, page.Inline("walpost replay"), "ID", event))
	}
	s.awaitEffects()
	s.app.start()
	s.finish(outcome{repeats: true})
}

// TestResettingAfterRecreatedTopic recreates the topic of a consumer that began after another client.
func TestResettingAfterRecreatedTopic(t *testing.T) {
	tier.Long(t, tier.Recipes)
	t.Parallel()
	reset := manual.Read(t, "recipes.md", "Resetting a group's offsets").Block("--reset-offsets")
	s := newShopAfterAnotherClient(t)
	s.consumer.options.Consumer.FirstVersion = outbox.FirstAny
	s.consumer.start()
	s.awaitEffectOf(s.app.write("42", `{}`))
	s.consumer.stop()
	testkit.DeleteTopic(t, s.kafka.Addr(), s.topic)
	testkit.CreateTopic(t, s.kafka.Addr(), s.topic, topicPartitions)
	event := s.app.write("42", `{}`)
	s.awaitTrue(adminRole, `select exists (select from walpost.gap)`)
	s.sh(relayRole, "walpost recover --give-up 'the consumer has handled the lost events'")
	s.awaitRecordOf(s.topic, event)

	var blocked atomic.Bool
	s.consumer.options.Log = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{
		Level: slog.LevelWarn,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if strings.HasSuffix(a.Value.String(), "#recreated-and-truncated-topics") {
				blocked.Store(true)
			}
			return a
		},
	}))
	s.consumer.start()
	testkit.Await(t, "the hint of the blocked partition", blocked.Load)
	s.consumer.stop()
	s.sh(ownerRole, manual.Fill(t, reset, "OPTIONS", "--group billing --topic outbox.event.order --to-earliest"))
	s.consumer.start()
	s.awaitEffectOf(event)
	s.wantSingleEffects()
}
