package routine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/topic"
	"github.com/walpost/walpost/slot/catalog"
)

// patience is how long walpost may take for anything. A failed operation costs this much time.
const patience = 90 * time.Second

// allowedRepeats describes the events that an operation publishes twice.
type allowedRepeats struct {
	rows  string      // a condition for the rows that must be repeated
	after map[int]int // if not nil, later versions of each order may be repeated
}

// judge fails the test unless the installation works without an operator. It stops the load.
func (in *installation) judge(t *testing.T, load *load, repeats allowedRepeats) {
	in.awaitTwoChecks(t)
	in.awaitComparisons(t)
	in.awaitCleanup(t)

	load.stop()
	in.awaitEvents(t)
	if _, err := in.runCommand(t, "status"); err != nil {
		t.Error(err)
	}
	if _, err := in.readyStatus(t.Context()); err != nil {
		t.Errorf("the relay is not ready: %v", err)
	}

	var wantRepeated []event
	if repeats.rows != "" {
		wantRepeated = queryValue[[]event](t, in, `select json_agg(payload) from outbox_events where `+repeats.rows)
	}
	must.OK(t, in.receive(t.Context()))
	if repeats.after != nil {
		in.received.repeated = slices.DeleteFunc(in.received.repeated, func(e event) bool {
			return e.Version > repeats.after[e.Order] && !slices.Contains(wantRepeated, e)
		})
	}
	for _, fault := range in.received.verdict(wantRepeated) {
		t.Error(fault)
	}
	if committed := in.committedVersions(t); !maps.Equal(in.received.versions, committed) {
		t.Errorf("Kafka has the versions %v, and the application has committed %v", in.received.versions, committed)
	}
}

// awaitTwoChecks waits until the relay is ready after two further checks of the database. The second began after the call.
func (in *installation) awaitTwoChecks(t *testing.T) {
	t.Helper()
	last := time.Now()
	checks := 0
	await(t, "the relay to be ready after two checks", func(ctx context.Context) error {
		if !in.relay.Running() {
			t.Fatalf("the relay has exited: %v", in.relay.State())
		}
		status, err := in.readyStatus(ctx)
		if err != nil {
			return err
		}
		if status.PollError == nil && status.PolledAt != nil && status.PolledAt.After(last) {
			last = *status.PolledAt
			checks++
		}
		if checks < 2 {
			return fmt.Errorf("it has finished %d", checks)
		}
		return nil
	})
}

// awaitComparisons waits until the checkpoint knows every partition, and none is yet to be compared with Kafka.
// "walpost status" exits with 0 during a comparison, so an earlier verdict would miss the gap that follows it.
func (in *installation) awaitComparisons(t *testing.T) {
	if !in.setup.partitioned {
		return
	}
	partitions := queryValue[[]uint32](t, in, `select array_agg(inhrelid order by inhrelid) from pg_inherits where inhparent = 'outbox_events'::regclass`)
	await(t, "the comparison of attached partitions", func(context.Context) error {
		attached := queryValue[catalog.Published](t, in, `select publication::json from walpost.checkpoint`).Tables[0].Attached
		if known := slices.Sorted(maps.Keys(attached.Links)); !slices.Equal(known, partitions) || len(attached.Unchecked) > 0 {
			return fmt.Errorf("of the partitions %v, the checkpoint has %v, and %v are pending", partitions, known, attached.Unchecked)
		}
		return nil
	})
}

// readyStatus returns the relay's status, and an error unless the relay is ready.
func (in *installation) readyStatus(ctx context.Context) (admin.Status, error) {
	status, err := in.relay.Status(ctx)
	if err == nil && !status.Ready {
		err = errors.New(describe(status))
	}
	return status, err
}

// awaitCleanup writes expired rows, and waits until cleanup has deleted those and all earlier expired rows. It then checks
// that cleanup has deleted no others.
func (in *installation) awaitCleanup(t *testing.T) {
	if !in.setup.retention {
		return
	}
	sql(`select emit(`+expiredTime+`)`)(t, in)
	newest := queryValue[int64](t, in, `select last_value from outbox_events_seq_seq`)
	leftSQL := fmt.Sprintf(`select array(select distinct tableoid::regclass::text from outbox_events
		where created_at < now() - interval '30 days' and seq <= %d)`, newest)
	await(t, "cleanup", func(context.Context) error {
		if tables := queryValue[[]string](t, in, leftSQL); len(tables) > 0 {
			return fmt.Errorf("expired rows are left in %v", tables)
		}
		return nil
	})
	const lostSQL = `select (select sum(kept) from orders) - count(*) from outbox_events where created_at > now() - ` + keptAge
	if lost := queryValue[int](t, in, lostSQL); lost != 0 {
		t.Errorf("%d rows were deleted before they expired", lost)
	}
}

// awaitEvents waits until the topic has the newest event that each order had at the time of the call.
func (in *installation) awaitEvents(t *testing.T) {
	t.Helper()
	committed := in.committedVersions(t)
	await(t, "the committed events", func(ctx context.Context) error {
		if err := in.receive(ctx); err != nil {
			return err
		}
		for order, version := range committed {
			if got := in.received.versions[order]; got < version {
				return fmt.Errorf("order %d has version %d, and its newest event %d", order, version, got)
			}
		}
		return nil
	})
}

// committedVersions returns the version of each order that has events.
func (in *installation) committedVersions(t *testing.T) map[int]int {
	return queryValue[map[int]int](t, in, `select coalesce(json_object_agg(id, version), '{}') from orders where version > 0`)
}

// receive passes the topic's new records to the receiver.
func (in *installation) receive(ctx context.Context) error {
	records, err := topic.ReadFrom(ctx, in.kafka.Addr(), in.topic(), in.received.offsets)
	for _, record := range records {
		in.received.add(record)
	}
	return err
}

// answerQuestion waits until "walpost status" reports a gap, and answers that no event is missing.
func (in *installation) answerQuestion(t *testing.T, reason string) {
	in.awaitComparisons(t) // PostgreSQL 14 first has a gap that the relay backfills by itself
	await(t, "a recorded gap, because "+reason, func(ctx context.Context) error {
		status, err := in.relay.Status(ctx)
		if err == nil && (len(status.Gaps) == 0 || status.Gaps[0].ID == 0) {
			return errors.New(describe(status))
		}
		return err
	})
	if result, err := in.runCommand(t, "status"); result.Code != 3 {
		t.Fatalf("status exits with %d, want 3: %v", result.Code, err)
	}
	_, err := in.runCommand(t, "recover", "--give-up", reason)
	must.OK(t, err)
}

// describe summarizes a status for a failure's message.
func describe(status admin.Status) string {
	text := "the relay is " + status.State
	for _, part := range []*string{status.Reason, status.Detail} {
		if part != nil {
			text += ": " + *part
		}
	}
	return text
}

// await waits until a check returns nil, and otherwise fails the test with the check's last error.
func await(t *testing.T, what string, check func(context.Context) error) {
	t.Helper()
	var last error
	err := testkit.AwaitFor(t.Context(), patience, 250*time.Millisecond, what, func() (bool, error) {
		last = check(t.Context())
		return last == nil, nil
	})
	if err != nil {
		t.Fatalf("%v: %v", err, last)
	}
}
