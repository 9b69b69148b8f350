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
	underWay        int       // requests with healthy lanes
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

// open says whether another request with healthy lanes may start. One is under way at a
// time, and a second one when the first was large. Batches grow while a sender waits for the
// answer. The mutex is held.
func (b *broker) open() bool { return b.underWay == 0 || b.lastLarge && b.underWay < 2 }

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
