package outboxkafka

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/walpost/walpost/outbox"
	"github.com/walpost/walpost/outbox/internal/testkit"
)

// lateGroup answers the question that a group gets when it begins above offset 0.
var lateGroup = Options{Consumer: outbox.ConsumerOptions{FirstVersion: outbox.FirstOne}}

// takeOver returns a rig whose group has passed from another client, which handled the first three
// of the records, to a runner that has read up to next. Each record has its own aggregate.
func takeOver(t *testing.T, next int) (*rig, []kafka.Message) {
	r := setup(t, 1)
	records := firstEvents("old", next)
	r.publish(records...)
	r.setOffsets(3)
	m := r.start(lateGroup)
	r.awaitBookmark(next)
	m.stop()
	return r, records
}

// firstEvents returns the first event of each of n aggregates.
func firstEvents(prefix string, n int) []kafka.Message {
	var records []kafka.Message
	for i := range n {
		records = append(records, event(0, fmt.Sprint(prefix, i), 1))
	}
	return records
}

// expireGroup deletes the group, as Kafka does after a week without members.
func (r *rig) expireGroup() {
	r.Helper()
	response, err := r.client.DeleteGroups(r.Context(), &kafka.DeleteGroupsRequest{GroupIDs: []string{r.group}})
	if err != nil || response.Errors[r.group] != nil {
		r.Fatal(response, err)
	}
}

func TestExpiredGroupContinuesAtBookmark(t *testing.T) {
	t.Parallel()
	for _, read := range []int{0, 2} {
		t.Run(fmt.Sprint(read, " records read"), func(t *testing.T) {
			t.Parallel()
			r, _ := takeOver(t, 3+read)
			r.expireGroup()
			r.exec("truncate processed_events, consumer_positions") // any rewind has effects
			r.publish(firstEvents("new", 2)...)
			r.consumeTo(int64(3+read+2), lateGroup)
			r.check(read + 2)
		})
	}
}

// TestCompactedSampleBlocksUntilReset gives a runner the same facts in a recreated topic and in its own, and follows the error's hint.
// The bookmark has no origin, as after an upgrade, so a rewind would repeat the effects of the earlier client.
func TestCompactedSampleBlocksUntilReset(t *testing.T) {
	t.Parallel()
	for name, recreated := range map[string]bool{"recreated topic": true, "expired group": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, _ := takeOver(t, 5)
			r.exec("update consumer_starts set first_offset = null, first_checksum = null")
			prefix, reset, unread := "old", int64(5), 1
			if recreated {
				prefix, reset, unread = "new", 0, 6
				r.recreateTopic()
				r.turnOnCompaction()
				r.publish(firstEvents(prefix, 5)...)
			} else {
				r.turnOnCompaction()
				r.expireGroup()
			}
			r.publish(event(0, prefix+"4", 1)) // replaces the record at offset 4
			last := event(0, "last", 1)
			last.Time = time.Now().Add(20 * time.Minute) // closes the segment
			r.publish(last)
			reader, _, _ := scripted(t, Options{}, nil)
			reader.client = r.client
			reader.topic = r.topic
			testkit.Await(t, "compaction", func() bool {
				found, err := (&fetcher{assignment: reader}).querySample(t.Context(), 4, 0, 7)
				return err == nil && found.offset == 5
			})

			m := r.start(lateGroup)
			m.awaitLog("#recreated-and-truncated-topics")
			m.stop()
			r.check(2)
			r.setOffsets(reset)
			r.consumeTo(7, lateGroup)
			r.check(2 + unread)
		})
	}
}

// turnOnCompaction compacts the topic, in segments of ten minutes.
func (r *rig) turnOnCompaction() {
	r.Helper()
	r.again("turn on compaction", func() error {
		response, err := r.client.AlterConfigs(r.Context(), &kafka.AlterConfigsRequest{Resources: []kafka.AlterConfigRequestResource{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: r.topic,
			Configs: []kafka.AlterConfigRequestConfig{{Name: "cleanup.policy", Value: "compact"}, {Name: "segment.ms", Value: "600000"}},
		}}})
		if err != nil {
			return err
		}
		return errors.Join(slices.Collect(maps.Values(response.Errors))...)
	})
}

// TestTruncationRewindsToOrigin imitates a truncation by a new topic that has the old one's first records.
func TestTruncationRewindsToOrigin(t *testing.T) {
	t.Parallel()
	for name, keepsOffset := range map[string]bool{"with the group's offset": true, "without it": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, old := takeOver(t, 6)
			r.recreateTopic()
			r.publish(append(old[:4], firstEvents("new", 4)...)...)
			if keepsOffset {
				r.setOffsetsWith("walpost:"+r.group, 6)
			}
			r.consumeTo(8, lateGroup)
			r.check(3 + 4)
		})
	}
}

// TestReplacedOriginBlocksUntilReset also restarts the blocked member, and then follows the error's hint.
func TestReplacedOriginBlocksUntilReset(t *testing.T) {
	t.Parallel()
	for _, read := range []int{0, 2} {
		t.Run(fmt.Sprint(read, " records read"), func(t *testing.T) {
			t.Parallel()
			r, old := takeOver(t, 3+read)
			m := r.start(lateGroup)
			testkit.Await(t, "the partition", func() bool { return m.owned() == 1 })
			r.recreateTopic()
			r.publish(append(old[:2], firstEvents("new", 5)...)...)
			m.awaitLog("#recreated-and-truncated-topics")
			m.stop()
			m = r.start(lateGroup)
			m.awaitLog("#recreated-and-truncated-topics")
			if m.progress().Blocked == 0 {
				t.Error("the partition does not count as blocked")
			}
			m.stop()
			r.check(read)

			r.setOffsets(2)
			r.consumeTo(7, lateGroup)
			r.check(read + 5)
		})
	}
}

func TestBookmarkWithoutOriginRewindsToStart(t *testing.T) {
	t.Parallel()
	r, _ := takeOver(t, 5)
	r.exec("update consumer_starts set first_offset = null, first_checksum = null")
	r.recreateTopic()
	r.publish(firstEvents("new", 7)...)
	r.consumeTo(7, lateGroup)
	r.check(2 + 7)
}

// TestRunnerOnVersion12 drops the newer columns but not their mark, so that Join does not add them.
func TestRunnerOnVersion12(t *testing.T) {
	t.Parallel()
	r := setup(t, 1)
	r.exec("alter table consumer_starts drop first_offset, drop first_checksum")
	r.publish(firstEvents("old", 5)...)
	r.setOffsets(3)
	r.consumeTo(5, lateGroup)
	r.expireGroup()
	r.publish(firstEvents("later", 1)...)
	r.consumeTo(6, lateGroup)
	r.check(3)

	r.recreateTopic()
	r.publish(firstEvents("new", 7)...)
	r.consumeTo(7, lateGroup)
	r.check(3 + 7)
}
