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

// TestStoredBookmarksInSQL rewinds to a bookmark in the library's format 10. The group is not asked for a first version.
func TestStoredBookmarksInSQL(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	conn := migrateGuarded(t)
	var start int64
	err := conn.QueryRow(ctx, `select start_offset from open_partition('billing', 'billing', 'orders', 0, 400, 'walpost:billing', 100)`).Scan(&start)
	must.OK(t, err)
	var outcome string
	err = conn.QueryRow(ctx, `select outcome from receive_next('billing', $1, 'orders', 0, $1, 'unknown', '{}', '{id,aggregate_version}',
		array[gen_random_uuid()::text, '7']::bytea[], now(), from_beginning => null)`, start).Scan(&outcome)
	if start != 301 || outcome != "gap" || err != nil {
		t.Errorf("start at %d, outcome %q, %v; want 301 and gap", start, outcome, err)
	}
}
