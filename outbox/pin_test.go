package outbox

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// replaceTablesSQL gives a table a new file, as a restore does, and so changes the identity on a running server.
const replaceTablesSQL = `truncate consumer_starts`

func TestPinBreaksOnAnotherServer(t *testing.T) {
	t.Parallel()
	b := setup(t)
	applied := message("a", 1)
	b.give(variant{}, b.consumer(ConsumerOptions{}), applied, message("a", 3))
	h := effect("billing")
	errorOf := func(_ any, err error) error { return err }
	for name, call := range map[string]func(*Consumer) error{
		"event":     func(c *Consumer) error { return errorOf(c.Process(b.ctx, message("b", 1), h)) },
		"duplicate": func(c *Consumer) error { return errorOf(c.Process(b.ctx, applied, h)) },
		"batch": func(c *Consumer) error {
			return errorOf(c.ProcessBatch(b.ctx, []Message{message("b", 1), message("b", 2)}, h))
		},
		"parked": func(c *Consumer) error { return errorOf(c.Resume(b.ctx, h, ParkedFilter{})) },
		"retry":  func(c *Consumer) error { return errorOf(c.Retry(b.ctx, h)) },
		"open":   func(c *Consumer) error { return errorOf(c.OpenPartition(b.ctx, "orders", 0, 0)) },
		"save":   func(c *Consumer) error { return c.SaveBookmark(b.ctx, Bookmark{Topic: "orders"}) },
	} {
		c := b.consumer(ConsumerOptions{})
		breaks := 0
		unpin := must(c.PinServer(b.ctx, func(error) { breaks++ }))
		must(c.Process(b.ctx, applied, h))
		b.exec(replaceTablesSQL)
		for range 2 {
			if err := call(c); !errors.Is(err, errServerChanged) || breaks != 1 {
				t.Errorf("%s: %v, after %d notifications", name, err, breaks)
			}
		}
		unpin()
		must(c.Process(b.ctx, applied, h))
	}
	b.expect("1", `select count(*)::text from effects`)
}

// An event that is parked on the new server would precede the earlier events that the failover has lost.
func TestPinBreaksBeforeParking(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	must(c.PinServer(b.ctx, nil))
	_, err := c.Process(b.ctx, message("a", 1), func(context.Context, pgx.Tx, Message) error {
		b.exec(replaceTablesSQL)
		return Permanent(errors.New("invalid"))
	})
	if !errors.Is(err, errServerChanged) {
		t.Errorf("got %v", err)
	}
	b.expect("0", `select count(*)::text from parked_events`)
}

func TestPinnedBookmarkIsCompared(t *testing.T) {
	t.Parallel()
	b := setup(t)
	for stored, want := range map[int]error{5: errBookmarkChanged, 10: nil, 15: nil, 25: errBookmarkChanged} {
		c := b.consumer(ConsumerOptions{})
		must(c.PinServer(b.ctx, nil))
		must(c.OpenPartition(b.ctx, "orders", 0, 0))
		must(0, c.SaveBookmark(b.ctx, Bookmark{Topic: "orders", Next: 10}))
		b.exec(`update consumer_starts set next_offset = $1`, stored)
		if err := c.SaveBookmark(b.ctx, Bookmark{Topic: "orders", Next: 20}); !errors.Is(err, want) {
			t.Errorf("from 10 to 20, with %d stored: %v, want %v", stored, err, want)
		}
		if want != nil {
			b.expect(fmt.Sprint(stored), `select next_offset::text from consumer_starts`)
		}
	}
}

// pg_restore creates the tables long before it loads their rows, and a partition can be opened in between.
func TestPinnedBookmarkAppears(t *testing.T) {
	t.Parallel()
	b := setup(t)
	for stored, want := range map[int64]error{0: errBookmarkChanged, 10: errBookmarkChanged, 20: nil} {
		b.exec(`delete from consumer_starts`)
		c := b.consumer(ConsumerOptions{})
		must(c.PinServer(b.ctx, nil))
		must(c.OpenPartition(b.ctx, "orders", 0, 0))
		must(0, b.consumer(ConsumerOptions{}).SaveBookmark(b.ctx, Bookmark{Topic: "orders", Next: stored}))
		if err := c.SaveBookmark(b.ctx, Bookmark{Topic: "orders", Next: 20}); !errors.Is(err, want) {
			t.Errorf("from none to 20, with %d stored: %v, want %v", stored, err, want)
		}
		b.expect(fmt.Sprint(stored), `select next_offset::text from consumer_starts`)
	}
}

func TestPinWithoutIdentity(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`grant all on all tables in schema public to pg_monitor`) // any role that is no superuser
	restricted := testkit.Connect(t, b.dsn)
	must(restricted.Exec(b.ctx, `set role pg_monitor`))
	c := must(NewConsumer(restricted, ConsumerOptions{Name: "billing"}))
	must(c.PinServer(b.ctx, nil))
	b.exec(`revoke execute on function pg_postmaster_start_time from public`)
	if _, err := c.Retry(b.ctx, effect("billing")); !errors.Is(err, errServerChanged) {
		t.Errorf("after the identity became unreadable: %v", err)
	}
	must(c.PinServer(b.ctx, nil))
	must(c.Process(b.ctx, message("a", 1), effect("billing")))
	must(0, c.SaveBookmark(b.ctx, must(c.OpenPartition(b.ctx, "orders", 0, 0))))
	b.expect("1", `select count(*)::text from effects`)
}
