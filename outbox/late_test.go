package outbox

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/outbox/internal/testkit"
)

// languages are a consumer in Go and one that calls receive_record.
func languages(t *testing.T, check func(b *bench, v variant)) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, byRecord} {
		t.Run(v.name, func(t *testing.T) {
			t.Parallel()
			check(setup(t), v)
		})
	}
}

// give delivers messages, and says what their aggregate's effects are then.
func (b *bench) give(v variant, c *Consumer, ms ...Message) string {
	b.Helper()
	for _, m := range ms {
		if err := v.process(b, c, m, effect("billing")); err != nil {
			b.Errorf("%s: %v", &m, err)
		}
	}
	return b.text(`select coalesce(string_agg(version::text, ' ' order by n), '') from effects where aggregate_id = $1`, ms[0].AggregateID)
}

// TestBeginningThatComesLate: after partitions were added, the newest events of an aggregate can
// come first.
func TestBeginningThatComesLate(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		late := []Message{message("a", 4), message("a", 1), message("a", 2), message("a", 3), message("a", 5)}
		if got := b.give(v, b.consumer(ConsumerOptions{}), late...); got != "1 2 3 4 5" {
			b.Errorf("from the beginning: applied %q", got)
		}
		// One that takes any version first passes over the beginning. It does not say of it that it was applied.
		b.exec(`truncate effects`)
		other := b.consumer(ConsumerOptions{FirstVersion: FirstAny, Name: "any"})
		if got := b.give(v, other, late...); got != "4 5" {
			b.Errorf("any first: applied %q", got)
		}
		b.expect("2", `select count(*)::text from processed_events where consumer = 'any'`)
		if got := b.give(variant{}, b.consumer(ConsumerOptions{Name: "any", Versions: IgnoreVersions}), late...); got != "4 5 1 2 3" {
			b.Errorf("published again, for a consumer that ignores versions: applied %q", got)
		}
	})
}

// TestSQLWaitsForVersion1ByDefault leaves from_beginning out of both functions.
func TestSQLWaitsForVersion1ByDefault(t *testing.T) {
	t.Parallel()
	b := setup(t)
	const record = `'orders', 0, 0, convert_to($2, 'UTF8'), '{}', '{id,aggregate_version}', array[$1::text, '2']::bytea[], now()`
	b.expect("gap", `select outcome from receive_record('billing', `+record+`)`, message("a", 2).ID.String(), "a")
	b.exec(`select park_record('billing', $1::text::uuid, 'a bug', `+record+`)`, message("b", 2).ID.String(), "b")
	b.expect("0 0", `select string_agg(version::text, ' ') from consumer_positions`)
}

// TestMissingFirstVersionIsLoggedOnce first parks events for other reasons, which the hint does not fit.
func TestMissingFirstVersionIsLoggedOnce(t *testing.T) {
	t.Parallel()
	b := setup(t)
	var log strings.Builder
	c := b.consumer(ConsumerOptions{Log: slog.New(slog.NewTextHandler(&log, nil))})
	must(c.Process(b.ctx, message("failed", 1), refuseEvent))
	b.give(variant{}, c, message("failed", 2), message("holed", 1), message("holed", 3))
	if strings.Contains(log.String(), "FirstAny") {
		t.Errorf("no first version is missing:\n%s", &log)
	}
	b.give(variant{}, c, message("a", 5), message("a", 6), message("b", 2))
	if strings.Count(log.String(), "FirstAny") != 1 || strings.Count(log.String(), "continue_at_first") != 1 {
		t.Errorf("want one hint:\n%s", &log)
	}
	b.expect("5", `select count(*)::text from parked_events where resolved_at is null and reason = 'gap'`)
}

// TestRescueWhileEventsCome: a consumer that ignores versions gives stale events their effect, and applies
// what comes meanwhile. The one that looks at versions goes on behind that.
func TestRescueWhileEventsCome(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{FirstVersion: FirstAny})
		late := message("a", 1)
		b.give(v, c, message("a", 4), late)
		b.give(variant{}, b.consumer(ConsumerOptions{Versions: IgnoreVersions}), late, message("a", 5), message("a", 6))
		if got := b.give(v, c, message("a", 7)); got != "4 1 5 6 7" {
			b.Errorf("applied %q", got)
		}
		b.expect("1", `select count(*)::text from consumer_positions`)
	})
}

// TestRescueBySQL: without Go, a stale event is given to receive_record once more, without its version.
func TestRescueBySQL(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{FirstVersion: FirstAny})
	late := message("a", 1)
	b.give(byRecord, c, message("a", 4), late)
	again := late
	again.Version = 0
	b.give(byRecord, c, late, again, late)
	if got := b.give(byRecord, c, message("a", 5)); got != "4 0 5" {
		t.Errorf("applied %q", got)
	}
}

// TestBeginningThatIsLost: an aggregate whose first events are nowhere any more needs one command.
func TestBeginningThatIsLost(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{FirstVersion: FirstOne})
		first := message("a", 7)
		if got := b.give(v, c, first, message("a", 8)); got != "" {
			b.Errorf("applied %q", got)
		}
		if err := c.ContinueAt(b.ctx, first.ID); err != nil {
			b.Fatal(err)
		}
		if got := b.goOn(v, c, message("a", 9)); got != "7 8 9" {
			b.Errorf("applied %q", got)
		}
		if err := c.ContinueAt(b.ctx, first.ID); err == nil || !strings.Contains(err.Error(), "no such parked event") {
			b.Errorf("once more: %v", err)
		}
	})
}

// TestBeginningsAreLost: the topic had lost its first records when the group began. One statement is
// enough for all aggregates. It leaves those alone that wait for something else.
func TestBeginningsAreLost(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{FirstVersion: FirstOne})
		again := message("b", 5)
		b.give(v, c, message("a", 8), message("a", 7), again, message("c", 1), message("c", 3))
		b.expect("2", `select continue_at_first('billing')::text`)
		b.expect("0", `select continue_at_first('billing')::text`)
		if got := b.give(v, c, again); got != "5" { // the group reads the topic again
			b.Errorf("b: applied %q", got)
		}
		if got := b.goOn(v, c, message("a", 9)); got != "7 8 9" {
			b.Errorf("a: applied %q", got)
		}
		if got := b.goOn(v, c, message("c", 4)); got != "1" {
			b.Errorf("c: applied %q", got)
		}
	})
}

// goOn is what happens by itself after a command: the next event comes, and Go's Retry runs.
func (b *bench) goOn(v variant, c *Consumer, next Message) string {
	b.Helper()
	b.give(v, c, next)
	if v.deliver == nil {
		must(c.Retry(b.ctx, effect("billing")))
	}
	return b.give(v, c, next)
}

// TestUsedID: a command was repeated after its row had been deleted from the outbox. Its id comes
// with another version.
func TestUsedID(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		for aggregate, want := range map[string]string{"applied": "1 2 3 4", "given up": "1 3 4"} {
			c := b.consumer(ConsumerOptions{})
			one, two, three := message(aggregate, 1), message(aggregate, 2), message(aggregate, 3)
			two.ID = one.ID
			if got := b.give(v, c, one, two, two, three, one); got != "1" {
				b.Errorf("applied %q", got)
			}
			b.expect("failed 2 another event had this id, and was applied; gap 3 ", `select string_agg(concat_ws(' ', reason, aggregate_version, error), '; ' order by seq)
				from parked_events where resolved_at is null and aggregate_id = $1`, aggregate)
			b.exec(`update parked_events set next_attempt_at = now() where next_attempt_at <> 'infinity'`)
			if r := must(c.Retry(b.ctx, effect("billing"))); r != (ResumeReport{}) {
				b.Errorf("without a decision: %+v", r)
			}
			at := two.ID
			if aggregate == "given up" {
				at = three.ID
			}
			if err := c.ContinueAt(b.ctx, at); err != nil {
				b.Fatal(err)
			}
			if got := b.goOn(v, c, message(aggregate, 4)); got != want {
				b.Errorf("%s: applied %q, want %q", aggregate, got, want)
			}
			if got := b.give(v, c, one, two, three); got != want {
				b.Errorf("%s, and all once more: applied %q", aggregate, got)
			}
		}
		b.expect("0", `select count(*)::text from parked_events where resolved_at is null`)
	})
}

// TestUsedIDOfANewAggregate: the repeated command made another aggregate, whose first event has the id.
func TestUsedIDOfANewAggregate(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{FirstVersion: FirstOne})
		seven, eight := message("7", 1), message("8", 1)
		eight.ID = seven.ID
		b.give(v, c, seven, seven, eight, eight, message("8", 2), seven)
		b.expect("8 failed 1; 8 gap 2", `select string_agg(concat_ws(' ', aggregate_id, reason, aggregate_version), '; ' order by seq) from parked_events`)
		if err := c.ContinueAt(b.ctx, eight.ID); err != nil {
			b.Fatal(err)
		}
		if got := b.goOn(v, c, message("8", 3)); got != "1 2 3" {
			b.Errorf("applied %q", got)
		}
	})
}

// TestRepeatAfterIgnoredVersions: what was applied without a look at versions is no new aggregate afterwards.
func TestRepeatAfterIgnoredVersions(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		one := message("a", 1)
		b.give(variant{}, b.consumer(ConsumerOptions{Versions: IgnoreVersions, FirstVersion: FirstOne}), one, message("a", 2))
		if got := b.give(v, b.consumer(ConsumerOptions{FirstVersion: FirstOne}), one, message("a", 3)); got != "1 2 3" {
			b.Errorf("applied %q", got)
		}
		b.expect("0", `select count(*)::text from parked_events`)
	})
}

// TestUsedIDInGo: Resume and Discard decide, too.
func TestUsedIDInGo(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	for _, aggregate := range []string{"resumed", "discarded"} {
		one, two, want := message(aggregate, 1), message(aggregate, 2), "1 2 3"
		two.ID = one.ID
		b.give(variant{}, c, one, two, message(aggregate, 3))
		if aggregate == "discarded" {
			want = "1 3"
			if err := c.Discard(b.ctx, two.ID, "repeated"); err != nil {
				t.Fatal(err)
			}
		}
		must(c.Resume(b.ctx, effect("billing"), ParkedFilter{AggregateID: aggregate}))
		if got := b.give(variant{}, c, one); got != want {
			t.Errorf("%s: applied %q, want %q", aggregate, got, want)
		}
	}
}

// TestEventWithoutVersionKeepsItsPlace: it waits for those that came before it, and for no others.
func TestEventWithoutVersionKeepsItsPlace(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		none := message("a", 0)
		b.give(v, c, message("a", 1), message("a", 3), none, message("a", 0), message("a", 5))
		b.exec(`update parked_events set next_attempt_at = now()`)
		if v.deliver == nil {
			must(c.Retry(b.ctx, effect("billing")))
		}
		if got := b.give(v, c, none); got != "1" {
			b.Errorf("before version 2 came: applied %q", got)
		}
		if got := b.give(v, c, message("a", 2), message("a", 0), message("a", 4)); got != "1 2 3 0 0 4 5 0" {
			b.Errorf("applied %q", got)
		}
		b.expect("0", `select count(*)::text from parked_events where resolved_at is null`)
	})
}

// TestVersionPassesEventWithout: a parked event without a version does not stop those that have one.
func TestVersionPassesEventWithout(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		b.give(v, c, message("a", 1))
		must(c.Process(b.ctx, message("a", 0), func(context.Context, pgx.Tx, Message) error { return Permanent(errors.New("unknown currency")) }))
		if got := b.give(v, c, message("a", 2), message("a", 3)); got != "1 2 3" {
			b.Errorf("applied %q", got)
		}
	})
}

// TestVersionPassesEventWithoutAfterAGap: nor does it stop those that have waited, whatever it is parked for.
func TestVersionPassesEventWithoutAfterAGap(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		refuse := func(context.Context, pgx.Tx, Message) error { return Permanent(errors.New("unknown currency")) }
		for _, reason := range []string{"failed", "crash"} {
			b.give(v, c, message(reason, 1))
			must(c.Process(b.ctx, message(reason, 0), refuse))
			b.exec(`update parked_events set reason = $1 where aggregate_id = $1`, reason)
			if got := b.give(v, c, message(reason, 3), message(reason, 4), message(reason, 2), message(reason, 5)); got != "1 2 3 4 5" {
				b.Errorf("%s: applied %q", reason, got)
			}
		}
	})
}

// TestRetryPassesEventWithoutVersion: it fails each time. An event with a version that failed once is applied.
func TestRetryPassesEventWithoutVersion(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	refuse := func(context.Context, pgx.Tx, Message) error { return Permanent(errors.New("unknown currency")) }
	for _, reason := range []string{"failed", "crash"} {
		b.give(variant{}, c, message(reason, 1))
		must(c.Process(b.ctx, message(reason, 0), refuse))
		b.exec(`update parked_events set reason = $1 where aggregate_id = $1`, reason)
		must(c.Process(b.ctx, message(reason, 2), refuse))
		b.give(variant{}, c, message(reason, 3))
		b.exec(`update parked_events set next_attempt_at = now()`)
		must(c.Retry(b.ctx, func(ctx context.Context, tx pgx.Tx, m Message) error {
			if m.Version == 0 {
				return refuse(ctx, tx, m)
			}
			return effect("billing")(ctx, tx, m)
		}))
		b.expect("1 2 3", `select string_agg(version::text, ' ' order by n) from effects where aggregate_id = '`+reason+`'`)
	}
}

// TestReleasedAndReceived: one instance applies version 2, behind which 3 waits, and another one
// receives 3 again. Neither waits for ever.
func TestReleasedAndReceived(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	two, three := message("a", 2), message("a", 3)
	b.give(byRecord, c, message("a", 1), three)
	errs := make(chan error, 2) // one value of each instance
	if err := b.in(func(tx pgx.Tx) error {
		_, err := tx.Exec(b.ctx, `select from consumer_positions for update`)
		for i, m := range []Message{two, three} {
			go func() { errs <- byRecord.process(b, c, m, effect("billing")) }()
			testkit.Await(t, "the instance to wait", func() bool { return b.countLockWaits() == []string{"1", "2"}[i] })
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := <-errs; err != nil {
			t.Error(err)
		}
	}
	b.expect("1 2 3", `select string_agg(version::text, ' ' order by n) from effects`)
}
