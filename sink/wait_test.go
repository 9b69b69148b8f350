package sink

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/testkit/must"
)

// waitingOnLoss returns a sink that holds topics after a loss. Both partitions of topic t have a record.
func waitingOnLoss(t *testing.T, q *kept, change func(*rig)) *rig {
	t.Helper()
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(2, "t", "other"))
	r := newRig(t, c, func(o *Options) { o.AwaitRecovery = true })
	if change != nil {
		change(r)
	}
	must.OK(t, r.start(t).Recover(r.ctx, Recovery{
		Register:   func(context.Context, map[Partition]int64) error { return nil },
		Quarantine: given(Quarantine{Keep: q.keep, TopicAfter: time.Hour, InARow: 1, WaitOnLoss: true}),
	}))
	r.send(t, "t", 0, "a")
	r.send(t, "t", 1, "b")
	r.drained(t)
	return r
}

func (r *rig) countIn(t *testing.T, topic string) int {
	t.Helper()
	return len(slices.Concat(readTopic(t, r.cluster, topic)...))
}

// TestRecreatedTopicGetsNothing: however the sink can tell that a topic may be another one, its records go
// to quarantine before any has reached the new topic, and other topics flow.
func TestRecreatedTopicGetsNothing(t *testing.T) {
	t.Parallel()
	missing := func(t *testing.T, r *rig) {
		r.send(t, "t", ByKey, "a")
		r.holdOf(t, "t", -1, TopicMissing)
	}
	recreate := func(partitions int32, between func(*testing.T, *rig)) func(*testing.T, *rig) {
		return func(t *testing.T, r *rig) {
			must.OK(t, r.cluster.DeleteTopic("t"))
			between(t, r)
			must.OK(t, r.cluster.CreateTopic("t", partitions, nil))
		}
	}
	for name, c := range map[string]struct {
		change func(*rig)
		lose   func(*testing.T, *rig)
	}{
		"missing for a while":   {lose: recreate(2, missing)},
		"with more partitions":  {lose: recreate(5, missing)},
		"with fewer partitions": {lose: recreate(1, missing)},
		"unseen while idle": {
			change: func(r *rig) { r.timing.metadata = time.Hour },
			lose:   recreate(2, func(*testing.T, *rig) { time.Sleep(2 * precheckIdle) }),
		},
		"created by the sink": {
			change: func(r *rig) { r.opt.Topics = TopicPolicy{Create: true, Partitions: 2} },
			lose:   func(t *testing.T, r *rig) { must.OK(t, r.cluster.DeleteTopic("t")) },
		},
		"told by its id": {lose: func(t *testing.T, r *rig) {
			recreate(2, func(*testing.T, *rig) {})(t, r)
			r.MadeAnew("t")
		}},
	} {
		runVirtual(t, name, func(t *testing.T) {
			var q kept
			r := waitingOnLoss(t, &q, c.change)
			c.lose(t, r)
			for _, key := range []string{"a", "b", "c", "d"} {
				r.send(t, "t", ByKey, key)
			}
			r.send(t, "other", ByKey, "a")
			r.until(t, "everything settled", func() bool { return r.ackedTotal() == r.sent })
			if inTopic, inOther := r.countIn(t, "t"), r.countIn(t, "other"); inTopic != 0 || inOther != 1 {
				t.Errorf("%d records in the recreated topic and %d in the other, want 0 and 1", inTopic, inOther)
			}
			if last := q.list[len(q.list)-1]; last.Scope != Topic || last.Reason != RecordsLost {
				t.Errorf("quarantined as %s for %q", last.Scope, last.Reason)
			}
			if len(r.Lost(r.ctx)) == 0 {
				t.Error("no loss is reported")
			}
		})
	}
}

// TestWaitEndsOnlyAfterTheLossIsTold: Wait cannot end the hold for a loss that its caller does not know yet.
func TestWaitEndsOnlyAfterTheLossIsTold(t *testing.T) { virtual(t, testWaitEndsOnlyAfterTheLossIsTold) }
func testWaitEndsOnlyAfterTheLossIsTold(t *testing.T) {
	var q kept
	r := waitingOnLoss(t, &q, nil)
	r.MadeAnew("t")
	r.send(t, "t", 0, "a")
	r.until(t, "the record in quarantine", func() bool { return len(q.values()) == 1 })
	waiting := q.records()
	held := func(when string) {
		t.Helper()
		if !r.TopicWaits("t") || r.TopicUsable("t") || r.Release(waiting) == nil {
			t.Fatalf("%s: the topic does not wait", when)
		}
	}
	r.Wait(Waiting{})
	held("before Lost")
	r.Kafka.Lost()
	r.Wait(Waiting{Topics: map[string]bool{"t": true}})
	held("by name")
	r.Wait(Waiting{All: true})
	held("with all others")
	r.Wait(Waiting{})
	must.OK(t, r.Release(waiting))
	r.until(t, "the released record", func() bool { return r.Status().Records == 3 })
}

// TestPrecheckStopsNothing: records flow to an intact topic, also if its ends cannot be read (I10).
func TestPrecheckStopsNothing(t *testing.T) { virtual(t, testPrecheckStopsNothing) }
func testPrecheckStopsNothing(t *testing.T) {
	var q kept
	r := waitingOnLoss(t, &q, nil)
	afterIdle := func() time.Duration {
		time.Sleep(2 * precheckIdle)
		began := time.Now()
		r.send(t, "t", 0, "a")
		r.drained(t)
		return time.Since(began)
	}
	if took := afterIdle(); took >= precheckRetry/2 {
		t.Errorf("a record for an intact topic took %s of virtual time", took)
	}
	r.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Err: kerr.OffsetNotAvailable, Count: -1})
	if took := afterIdle(); took < dedup.MetadataGrace {
		t.Errorf("the check was given up after %s", took)
	}
	r.check(t, "t")
}
