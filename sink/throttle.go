package sink

import (
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/kafka/client"
)

// throttle notes that a broker answers for a quota, and reads nothing more on that
// connection for some time. A request that is sent all the same looks lost.
func (b *broker) throttle(rest time.Duration) {
	if rest <= 0 {
		return
	}
	now := time.Now()
	if now.Sub(b.throttled) > time.Second {
		b.throttledSince = now
	}
	b.throttled = now.Add(rest)
	time.AfterFunc(rest, func() {
		b.mayTake.L.Lock()
		b.wakeSenders()
		b.mayTake.L.Unlock()
	})
}

// recentlyThrottled reports whether a quota is likely to delay the next request too. The mutex is held.
func (b *broker) recentlyThrottled() bool { return time.Since(b.throttled) < 10*time.Second }

// Throttled is the Reason of a Hold that is a quota's.
const Throttled = client.ReasonThrottled

// IsThrottled reports whether the hold is due to a quota or to a service's throttling.
func (h *Hold) IsThrottled() bool {
	return h.Reason == Throttled || h.Class == Passing && h.Reason == produceThrottled.Reason
}

func (b *broker) quota() Hold {
	v := throttled
	return Hold{
		Partition: -1, Class: v.Class, Reason: v.Reason, Since: b.throttledSince,
		Err: failure("", -1, v, fmt.Sprintf("broker %d throttles walpost for %s because of a quota", b.id, time.Until(b.throttled).Round(time.Millisecond))),
	}
}
