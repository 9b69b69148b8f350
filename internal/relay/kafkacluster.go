package relay

import (
	"context"
	"errors"

	"github.com/walpost/walpost/sink"
)

// errAnotherKafka ends a term: offsets and producers mean nothing in another cluster. The old one may have
// lost its disks, a name may lead elsewhere, or an operator may have moved.
var errAnotherKafka = errors.New("connected to another Kafka cluster")

// watchKafka is the chore that notices another cluster, and records that Kafka has lost records.
func (c *chores) watchKafka(ctx context.Context) {
	switch t := c.current(); {
	case c.kafka == nil || !t.claim.Started():
	case c.checkpointer.ClusterChanged():
		c.restartSession(errAnotherKafka)
	default:
		c.checkpointer.FindLost(ctx, t.tracker.Mark())
	}
}

// cleanupWaits says why the database may not show yet that Kafka lacks records, or is empty. Until it does,
// the table may have the last copy of published events. See lossUnwritten for kafka.
func (t *term) cleanupWaits(kafka *sink.Status) string {
	switch {
	case t.kafka == nil:
	case t.starting():
		return "the relay has not yet checked whether Kafka still has the published events"
	case t.checkpointer.LossUnwritten(kafka):
		return "the relay has found a gap but has not yet recorded it"
	case !t.replayed.Load(), kafka.HoldCount == 0 && t.replaying():
		// Only an event shows that its topic is missing.
		return "the relay has not yet checked whether the topics exist for the events that were pending at startup"
	}
	return ""
}
