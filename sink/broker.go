package sink

import (
	"sync"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
)

// broker has the lanes that it leads and that have something to send. Lanes
// whose replicas are in trouble keep to themselves: an answer comes when the
// slowest partition of its request is replicated.
type broker struct {
	id              int32
	responseTimeout *client.ResponseTimeout // to requests with records
	healthy         []*lane
	troubled        []*lane
	mayTake         *sync.Cond // for senders of healthy lanes
	mayTakeTroubled *sync.Cond
	underWay        int // senders that have healthy lanes
	resting         int // senders that wait for the pace
	delay           delay
	expiry          producerExpiry
	overdue         bool // the busy senders have not taken the waiting lanes for a connectionInterval
	overdueTimer    *time.Timer
	started         time.Time // when the newest request with healthy lanes began
	lastLarge       bool      // the newest request with healthy lanes is large, or has left some out
	throttled       time.Time // the broker reads nothing of ours until then, for a quota
	throttledSince  time.Time
	clock           clock
	closed          int  // repeated requests that it has ended with their connection; see hasRead
	closedBytes     int  // the size of the last of these
	closesLarge     bool // it answered small probes and not large ones, but showed no exact limit
	limit           int  // the size of the largest request that it reads; 0: not known
	doubtful        bool // a connection has ended, and another broker may have the address now
}

// open reports whether another sender may take healthy lanes. One is enough for a fast broker, and a second
// one under a full load. The mutex is held.
func (b *broker) open() bool {
	return b.underWay == 0 || b.lastLarge && b.underWay < 2 || b.overdue && b.underWay < maxConnections
}

// lacksConnection reports whether healthy lanes are overdue while all connections are in use. The mutex is held.
func (b *broker) lacksConnection() bool {
	return len(b.healthy) > 0 && b.overdue && b.underWay == maxConnections
}

// wakeSender starts a sender for the healthy lanes if one is needed. The mutex is held.
func (b *broker) wakeSender() {
	if len(b.healthy) > 0 && b.open() && b.resting == 0 {
		b.mayTake.Signal()
	}
}

// postponeConnection restarts the interval after which waiting lanes get another connection. The mutex is held.
func (b *broker) postponeConnection() {
	b.overdue = false
	if b.overdueTimer != nil {
		b.overdueTimer.Reset(b.delay.connectionInterval())
		return
	}
	b.overdueTimer = time.AfterFunc(b.delay.connectionInterval(), func() {
		b.mayTake.L.Lock()
		defer b.mayTake.L.Unlock()
		b.overdue = true
		b.wakeSender()
	})
}

// onSenderDone is called when a sender has settled all its healthy lanes. The mutex is held.
func (b *broker) onSenderDone() {
	if b.underWay--; b.underWay == 0 && b.overdueTimer != nil {
		b.overdueTimer.Stop()
	}
}

func (b *broker) wakeSenders() {
	b.mayTake.Broadcast()
	b.mayTakeTroubled.Broadcast()
}

// brokerMap holds the brokers that have senders, by id. The sink's mutex guards it.
type brokerMap map[int32]*broker

// wakeSenders makes the senders of all brokers check for work.
func (m brokerMap) wakeSenders() {
	for _, b := range m {
		b.wakeSenders()
	}
}
