package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// Another Kafka cluster can be where the relay publishes: the old one lost its disks, a name
// leads elsewhere, or an operator has moved. Offsets and producers of the old one mean nothing
// there, and what was published may be missing.

// errAnotherKafka ends a session: the next one begins as after a restart.
var errAnotherKafka = errors.New("another Kafka cluster answers")

// anotherKafka compares two ids. A cluster that gives none is never another one.
func anotherKafka(before, now string) bool { return before != "" && now != "" && before != now }

// kafkaChanged says whether another cluster answers than the one in which the session began, or that one had no id
// then, and has one now: the checkpoint needs it.
func (r *recovery) kafkaChanged() bool {
	if r.sink == nil || !r.recovered.Load() {
		return false
	}
	r.writeLock.Lock()
	defer r.writeLock.Unlock()
	now := r.sinkStatus().Cluster
	return now != "" && now != r.cluster
}

// noteKafkaMoved says whether the cluster is another one than that of the checkpoint, or of this
// process's last session. Then it notes a gap for what was published to that one. An operator decides
// about it: after a planned move, consumers must not get years of rows again.
func (r *recovery) noteKafkaMoved(c *checkpoint.Checkpoint, cluster string, to pglogrepl.LSN) bool {
	before := r.cluster // written by this goroutine alone
	if c != nil {
		for p := range c.Offsets {
			r.noteTopic(p.Topic)
		}
		if c.KafkaCluster != "" {
			before = c.KafkaCluster
		}
	}
	if !anotherKafka(before, cluster) {
		return false
	}
	r.mu.Lock()
	published := len(r.topics) > 0 || r.status.published.Load() > 0 // without a checkpoint no topic is known
	r.mu.Unlock()
	if published {
		detail := fmt.Sprintf("what was published until then is in the Kafka cluster %s, and this one is %s", before, cluster)
		r.gaps.note(checkpoint.Gap{
			To: to, Reason: checkpoint.AnotherKafka, Detail: detail,
			// One between other clusters may be closed by now, as by a relay that has published
			// everything to its own.
			Lengthened: slices.ContainsFunc(r.gaps.all(), func(g checkpoint.Gap) bool { return g.Reason == checkpoint.AnotherKafka && g.Detail == detail }),
		})
	}
	return true
}

// kafkaLost makes a gap of what Kafka had acknowledged and does not have any more. An operator decides
// about it: a topic can be created again on purpose, and the table has rows that were too old for it.
func (r *recovery) kafkaLost(ctx context.Context, to pglogrepl.LSN) {
	if r.sink.FindLost(ctx) {
		r.writeLock.Lock()
		r.noteLost(to)
		r.writeLock.Unlock()
	}
}

// noteLost notes what is known to be missing, and asks Kafka nothing. writeLock is held: no checkpoint is written
// between the sink's answer and the gap.
func (r *recovery) noteLost(to pglogrepl.LSN) {
	if cluster := r.sinkStatus().Cluster; r.recovered.Load() && anotherKafka(r.cluster, cluster) {
		r.noteKafkaMoved(nil, cluster, to)
	}
	r.noting.Store(true)
	defer r.noting.Store(false)
	lost := r.sink.Lost()
	if len(lost) == 0 {
		return
	}
	gap := checkpoint.Gap{To: to, Reason: checkpoint.KafkaLost, Lost: make(map[checkpoint.Partition]int64, len(lost))}
	topics := make(map[string]bool)
	for p, offset := range lost {
		gap.Lost[checkpoint.Partition(p)] = offset
		delete(r.unsaved, checkpoint.Partition(p)) // it counts what is gone
		topics[p.Topic] = true
	}
	for _, open := range r.gaps.all() {
		if open.Reason != checkpoint.KafkaLost {
			continue
		}
		for _, of := range []map[checkpoint.Partition]int64{open.Offsets, open.Lost} {
			for p := range of {
				topics[p.Topic] = true
			}
		}
	}
	names := slices.Sorted(maps.Keys(topics))
	if more := len(names) - topicsNamed; more > 0 {
		names = append(names[:topicsNamed], fmt.Sprintf("%d more topics", more))
	}
	gap.Detail = fmt.Sprintf("Kafka has lost records that it had acknowledged, of %s: the topic was deleted and made again, a broker that lacks them leads a partition, or another cluster had answered at its address", strings.Join(names, ", "))
	r.gaps.note(gap)
}

// lossUnwritten says that the relay knows of a loss or a gap, and the database does not yet.
//
// A loss goes from the sink through noteLost to the gaps, and from there to the database. It is looked for in that
// order, so it cannot pass unseen: the caller reads kafka before the call, and the database after it.
func (r *recovery) lossUnwritten(kafka *sink.Status) bool {
	return kafka.Lost || r.noting.Load() || r.gaps.unwritten()
}

// cleanupWaits says why the database may not tell yet of records that Kafka lacks; empty: it tells all that the relay
// can know. Until then the table may have the last copy of published events. See lossUnwritten for kafka.
func (r *recovery) cleanupWaits(kafka *sink.Status) string {
	if r.sink == nil {
		return ""
	}
	switch {
	case r.mustRecover():
		return "the relay has yet to look whether Kafka still has what was published"
	case r.lossUnwritten(kafka):
		return "the relay has found a gap, and has yet to note it"
	case !r.quarantine.replayed.Load(), kafka.HoldCount == 0 && r.quarantine.replayInFlight():
		// Only an event shows that its topic is missing.
		return "the relay has yet to look whether Kafka has the topics of the events that waited at its start"
	}
	return ""
}

// topicsNamed bounds the names in the text of a gap.
const topicsNamed = 10
