package upgrade

import (
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// TestStoredBookmarks checks that bookmarks in the library's format 10 are read whole, and can be moved.
func TestStoredBookmarks(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	consumer, err := outbox.NewConsumer(migrateGuarded(t), outbox.ConsumerOptions{Name: "billing"})
	must.OK(t, err)
	must.OK(t, consumer.Join(ctx, "billing"))
	wantBookmark := func(want outbox.Bookmark) {
		t.Helper()
		got, err := consumer.OpenPartition(ctx, want.Topic, want.Partition, 1000)
		must.OK(t, err)
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	for _, bookmark := range []outbox.Bookmark{
		{Topic: "orders", Partition: 0, Next: 301, SampleOffset: 299, SampleChecksum: -77},
		{Topic: "orders", Partition: 1, Next: 0, SampleOffset: -1},
	} {
		wantBookmark(bookmark)
		bookmark.Next += 10
		must.OK(t, consumer.ClosePartition(ctx, bookmark))
		wantBookmark(bookmark)
	}
}
