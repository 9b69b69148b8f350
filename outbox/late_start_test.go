package outbox

import (
	"errors"
	"testing"
)

// beginAt opens a partition at an offset, as a new group's Kafka loop does in either language.
func (b *bench) beginAt(v variant, c *Consumer, partition int32, offset int64) {
	b.Helper()
	const topic = "outbox.event.order"
	if v.name == byRecord.name {
		b.exec(`select open_partition($1, $1, $2, $3, null, null, $4)`, c.opt.Name, topic, partition, offset)
		return
	}
	bookmark := must(c.OpenPartition(b.ctx, topic, partition, offset))
	bookmark.Next = offset
	bookmark.Late = offset > 0
	must(0, c.SaveBookmark(b.ctx, bookmark))
}

func asksForFirstVersion(err error) bool { return errors.Is(err, ErrGap) || sqlState(err) == "WP002" }

func TestLateStartAsksForFirstVersion(t *testing.T) {
	t.Parallel()
	for _, v := range []variant{{name: "Go"}, inCallersTx, byRecord} {
		t.Run(v.name, func(t *testing.T) {
			b := setup(t)
			c := b.consumer(ConsumerOptions{})
			b.beginAt(v, c, 0, 100)
			restarted := b.consumer(ConsumerOptions{})
			must(restarted.OpenPartition(b.ctx, "outbox.event.order", 0, 100))
			for _, c := range []*Consumer{c, restarted} {
				for _, version := range []int64{1, 7} {
					if err := v.process(b, c, message("a", version), effect("billing")); !asksForFirstVersion(err) {
						t.Errorf("version %d: got %v, want the question", version, err)
					}
				}
			}
			b.expect("0", `select ((select count(*) from parked_events) + (select count(*) from consumer_positions))::text`)

			for policy, want := range map[FirstPolicy]string{FirstOne: "", FirstAny: "7"} {
				chosen := b.consumer(ConsumerOptions{FirstVersion: policy})
				must(chosen.OpenPartition(b.ctx, "outbox.event.order", 0, 100))
				if got := b.give(v, chosen, message("after "+want, 7)); got != want {
					t.Errorf("with policy %d: applied %q", policy, got)
				}
			}

			// A group that has positions is asked only about an event that would wait.
			if got := b.give(v, c, message("new", 1)); got != "1" {
				t.Errorf("with positions: applied %q", got)
			}
			if err := v.process(b, c, message("old", 7), effect("billing")); !asksForFirstVersion(err) {
				t.Errorf("with positions: got %v, want the question", err)
			}
		})
	}
}

// TestLateStartAsksNothingElse delivers what needs no choice. Any error fails the test.
func TestLateStartAsksNothingElse(t *testing.T) {
	languages(t, func(b *bench, v variant) {
		c := b.consumer(ConsumerOptions{})
		b.beginAt(v, c, 0, 100)
		b.beginAt(v, c, 1, 0)
		fromTheStart := message("other", 2)
		fromTheStart.Partition = 1
		b.give(v, c, message("plain", 0), fromTheStart, message("new", 1), message("new", 3))
		must(0, v.process(b, c, message("failed", 1), refuseEvent))
		b.give(v, c, message("failed", 2))
		b.expect("other2 new3 failed1 failed2", `select string_agg(aggregate_id || aggregate_version, ' ' order by seq) from parked_events`)
	})
}

func TestLateStartAsksInABatch(t *testing.T) {
	t.Parallel()
	b := setup(t)
	c := b.consumer(ConsumerOptions{})
	b.beginAt(variant{}, c, 0, 100)
	results, err := c.ProcessBatch(b.ctx, []Message{message("plain", 0), message("a", 1)}, effect("billing"))
	if len(results) != 1 || !asksForFirstVersion(err) {
		t.Errorf("got %d results and %v, want the question at the second message", len(results), err)
	}
}

func TestLateStartOnOlderTables(t *testing.T) {
	t.Parallel()
	b := setup(t)
	b.exec(`alter table consumer_starts drop began_late`)
	c := b.consumer(ConsumerOptions{})
	b.beginAt(variant{}, c, 0, 100)
	b.give(variant{}, c, message("a", 7))
	b.expect("100", nextOffsetSQL)
}
