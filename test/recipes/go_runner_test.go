package recipes

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/tier"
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
	s.sh(ownerRole, manual.Fill(t, page.Step(2).ResetCommand(), "TOPIC", "outbox.event.order"))
	s.consumer.start()
	s.app.start()
	s.finish(outcome{})
}
