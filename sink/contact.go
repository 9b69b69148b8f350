package sink

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/dedup"
)

// contact tracks whether the cluster responds, and the failures that stop delivery to all partitions.
// The sink's mutex guards it.
type contact struct {
	mu     *sync.Mutex // the sink's
	client *client.Client
	dedup  *dedup.Reader // for hints
	log    *zap.Logger
	timing *timing

	lastAnswer   time.Time // of any broker
	answersSince time.Time // the end of the last outage

	outage       *Hold // no broker responds, or none accepts the login
	sessionHold  *Hold // the cluster gives no producer id, or the deduplication scan fails
	registerHold *Hold // new partitions cannot be stored in the checkpoint
	producerHold *Hold // the producer id cannot be stored in the checkpoint
}

// hold returns the most fundamental failure, or nil. The mutex is held.
func (c *contact) hold() *Hold {
	return cmp.Or(c.outage, c.sessionHold, c.registerHold, c.producerHold)
}

// onResponse records that a broker has responded, which ends an outage. The mutex is held.
func (c *contact) onResponse() {
	// A connection that the broker has closed for its age is no outage: see quietFailures.
	away := c.outage != nil && (c.outage.loggedReason != "" || time.Since(c.lastAnswer) > 2*c.timing.metadata)
	c.lastAnswer = time.Now()
	if away || c.answersSince.IsZero() {
		c.answersSince = c.lastAnswer
	}
	if c.outage != nil && c.outage.loggedReason != "" {
		c.log.Info("Kafka is available again", zap.Duration("after", time.Since(c.outage.Since)))
	}
	c.outage = nil
}

// onFailure records a failure that stops all delivery in hold, which is one of the fields of c. It takes the mutex.
func (c *contact) onFailure(hold **Hold, v client.Verdict, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := *hold
	if h == nil {
		h = &Hold{Partition: -1, Since: time.Now()}
		*hold = h
	}
	if hold != &c.outage {
		if v = c.withAddresses(v); v.Reason == client.ReasonConnection && client.ClosedByBroker(err) {
			v = v.AsRoutineDisconnect()
		}
	}
	if hold == &c.sessionHold {
		v = c.dedup.WithWaitHint(v, err)
	}
	h.Attempts++
	// A broker closes an old connection now and then. That does not explain what has failed before.
	h.closedOnce = !h.closedOnce && v.Reason == client.ReasonConnection && client.ClosedByBroker(err) && (client.IsDialFailure(h.Reason) || hold != &c.outage && client.IsCode(h.Reason))
	if h.closedOnce {
		return
	}
	// One cause, such as a wrong password, fails several kinds of request.
	repeated := slices.ContainsFunc([]*Hold{c.outage, c.sessionHold}, func(other *Hold) bool {
		return other != nil && other != h && other.loggedReason == v.Reason && client.IsLoginFailure(v.Reason)
	})
	if h.noteLogged(v, h.Attempts) && !repeated {
		c.log.Warn("Kafka request failed", zap.String("reason", v.Reason), zap.String("error", client.ErrorText(err)), zap.Stringer("hint", v.Hint))
	}
	h.Class, h.Reason = v.Class, v.Reason
	h.Err = failure("", -1, v, client.ErrorText(err))
}

// withAddresses adds the advertised addresses to the hint while the cluster responds. The mutex is held.
func (c *contact) withAddresses(v client.Verdict) client.Verdict {
	if c.outage != nil {
		return v
	}
	return v.WithAdvertised(c.client.Advertised())
}
