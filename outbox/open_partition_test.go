package outbox

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"
)

const (
	billingMark = "walpost:billing"

	openPartitionSQL = `select start_offset, mark, warning is not null from open_partition('billing', 'billing', 'orders', $1, $2, $3, $4)`
	receiveNextSQL   = `select from receive_next('billing', $1, 'orders', 0, $2, 'a', '{}', '{id}', array[gen_random_uuid()::text::bytea], now())`
	checkBookmarkSQL = `select check_bookmark('billing', 'orders', 0, $1)`
	nextOffsetSQL    = `select next_offset::text from consumer_starts`
)

// opening is a call of open_partition. A negative offset is none.
type opening struct {
	groupOffset int64
	metadata    string
	earliest    int64
}

// open returns the partition's start, followed by a warning or by the error's SQLSTATE.
func (b *bench) open(partition int, o opening) string {
	b.Helper()
	var start int64
	var mark string
	var warns bool
	err := b.in(func(tx pgx.Tx) error {
		return tx.QueryRow(b.ctx, openPartitionSQL, partition, o.groupOffset, o.metadata, o.earliest).Scan(&start, &mark, &warns)
	})
	switch {
	case err != nil:
		return sqlState(err)
	case mark != billingMark:
		b.Errorf("the mark is %q", mark)
	case warns:
		return fmt.Sprint(start, " warning")
	}
	return fmt.Sprint(start)
}

func (b *bench) expectState(want, sql string, args ...any) {
	b.Helper()
	if err := b.try(sql, args...); sqlState(err) != want {
		b.Errorf("%s %v: got %v, want SQLSTATE %q", sql, args, err, want)
	}
}

// TestOpenPartitionInSQL starts from the bookmarks of a Go consumer, which also reads the results.
func TestOpenPartitionInSQL(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	none := Bookmark{Next: -1, SampleOffset: -1}
	at50 := Bookmark{Next: 50, SampleOffset: 49, SampleChecksum: 7}
	from20 := Bookmark{Next: 50, SampleOffset: 49, SampleChecksum: 7, FirstOffset: 20, FirstChecksum: 9, Late: true}
	for partition, test := range []struct {
		name   string
		stored Bookmark
		opening
		want  string
		after Bookmark
	}{
		{"new group", none, opening{-1001, "", 0}, "0", Bookmark{SampleOffset: -1}},
		{"new group, expired records", none, opening{-1, "", 30}, "30", Bookmark{Next: 30, SampleOffset: -1, Late: true}},
		{"another client's offset", none, opening{40, "", 0}, "40", Bookmark{Next: 40, SampleOffset: -1, FirstOffset: 40, Late: true}},
		{"backup without the partition", none, opening{40, billingMark, 0}, "40 warning", Bookmark{Next: 40, SampleOffset: -1, FirstOffset: 40, Late: true}},
		{"clean restart", from20, opening{50, billingMark, 0}, "50", from20},
		{"crash before a commit", at50, opening{45, billingMark, 0}, "45", Bookmark{Next: 45, SampleOffset: 49, SampleChecksum: 7}},
		{"restore", from20, opening{80, billingMark, 0}, "50 warning", from20},
		{"long stop", at50, opening{50, billingMark, 60}, "60 warning", Bookmark{Next: 60, SampleOffset: 49, SampleChecksum: 7}},
		{"reset forwards", at50, opening{80, "", 0}, "80", Bookmark{Next: 80, SampleOffset: -1, FirstOffset: 80}},
		{"another consumer's mark", at50, opening{80, "walpost:other", 0}, "80", Bookmark{Next: 80, SampleOffset: -1, FirstOffset: 80}},
		{"reset backwards", from20, opening{30, "", 0}, "30", Bookmark{Next: 30, SampleOffset: -1, FirstOffset: 20, FirstChecksum: 9, Late: true}},
		{"reset to the earliest", from20, opening{0, "", 0}, "0", Bookmark{SampleOffset: -1}},
		{"no offset", at50, opening{-1, billingMark, 0}, "0 warning", Bookmark{SampleOffset: -1}},
		{"no offset, records of another client", from20, opening{-1, "", 0}, "WP002", from20},
		{"unknown earliest offset", at50, opening{50, billingMark, -1}, "22023", at50},
	} {
		test.stored.Topic = "orders"
		test.stored.Partition = int32(partition)
		must(c.OpenPartition(b.ctx, "orders", int32(partition), 100))
		if test.stored.Next >= 0 {
			if err := c.SaveBookmark(b.ctx, test.stored); err != nil {
				t.Fatal(err)
			}
		}
		if got := b.open(partition, test.opening); got != test.want {
			t.Errorf("%s: got %s, want %s", test.name, got, test.want)
		}
		test.after.Topic = "orders"
		test.after.Partition = int32(partition)
		if got := must(c.OpenPartition(b.ctx, "orders", int32(partition), 100)); got != test.after {
			t.Errorf("%s: the bookmark is %+v, want %+v", test.name, got, test.after)
		}
	}
	b.expectState("WP002", `select open_partition('billing', 'shipping', 'orders', 0, null, null, 0)`)
}

func TestReceiveNextMovesTheBookmark(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.expectState("WP001", receiveNextSQL, 0, 0) // the partition is not open
	b.open(0, opening{groupOffset: 10})
	b.exec(receiveNextSQL, 10, 12)
	b.expect("13", nextOffsetSQL)
	b.exec(`select from receive_next('billing', 13, 'orders', 0, 13, 'a', null, '{}', '{}', now())`) // a tombstone
	b.expect("14", nextOffsetSQL)
	b.exec(receiveNextSQL, 10, 12) // a former owner
	b.expect("14", nextOffsetSQL)
	b.expectState("22023", `select from receive_next('billing', 14, 'orders', 0, 14, 'a', '{}', '{}', '{}', now())`)
	b.expectState("22023", receiveNextSQL, nil, 14)
	b.expectState("WP002", receiveNextSQL, 14, 0) // a recreated topic
	b.expect("14", nextOffsetSQL)
	b.exec(receiveNextSQL, 14, 11) // a truncated one
	b.expect("12", nextOffsetSQL)
}

// TestRestoreBehindAPool loses effects without an error on the consumer's connection.
func TestRestoreBehindAPool(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.open(0, opening{groupOffset: -1})
	b.exec(receiveNextSQL, 0, 0)
	b.exec(receiveNextSQL, 1, 1)
	b.exec(checkBookmarkSQL, 2)
	b.exec(`update consumer_starts set next_offset = 1`)
	b.expectState("WP001", checkBookmarkSQL, 2)
	b.expectState("WP001", receiveNextSQL, 2, 2)
	if got := b.open(0, opening{2, billingMark, 0}); got != "1 warning" {
		t.Errorf("the partition starts at %s", got)
	}
	b.exec(receiveNextSQL, 1, 1)
}
