package sink

import (
	"errors"
	"fmt"
	"time"
)

// throttle notes that a broker answers for a quota, and reads nothing more on that
// connection for some time. A request that is sent all the same looks lost.
func (k *Kafka) throttle(b *broker, rest time.Duration) {
	if rest <= 0 {
		return
	}
	now := time.Now()
	if now.Sub(b.throttled) > time.Second {
		b.throttledSince = now
	}
	b.throttled = now.Add(rest)
	time.AfterFunc(rest, func() {
		k.mu.Lock()
		b.mayTake.Broadcast()
		b.mayTakeTroubled.Broadcast()
		k.mu.Unlock()
	})
}

// Throttled is the Reason of a Hold that is a quota's.
const Throttled = "THROTTLED"

// IsThrottled reports whether the hold is due to a quota or to a service's throttling.
func (h *Hold) IsThrottled() bool {
	return h.Reason == Throttled || h.Class == Passing && h.Reason == produceThrottled.reason
}

func (b *broker) quota() Hold {
	v := throttled
	return Hold{
		Partition: -1, Class: v.class, Reason: v.reason, Since: b.throttledSince,
		Err: failure("", -1, v, fmt.Sprintf("broker %d takes no more for %s, for a quota", b.id, time.Until(b.throttled).Round(time.Millisecond))),
	}
}

// quotaError is the answer to a fetch that a quota left empty. The broker reads nothing more
// on that connection for as long as it says.
type quotaError struct{ rest time.Duration }

func (e *quotaError) Error() string { return "a quota of Kafka lets walpost read too little" }

// pause before an attempt after err, which is as long as a quota demands.
func pause(err error, usual time.Duration) time.Duration {
	if quota, ok := errors.AsType[*quotaError](err); ok {
		return max(quota.rest, usual)
	}
	return usual
}
