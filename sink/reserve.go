package sink

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// A huge record is in memory several times until Kafka has answered. The pool lets one such record in at a time, but
// it cannot count what the relay is still reading from quarantine. So a release and huge records take turns.

// reserveTime is how long a release waits for its turn. After that the record counts as stuck, and both are in
// memory at once. So it must exceed what slow servers take to refuse and store a record, retries included.
const reserveTime = time.Minute

// Reserve keeps memory free for records that the caller is about to read from quarantine. Submit takes no huge record until
// Release or Unreserve. Reserve waits for the huge records that are under way. It does not wait for those that
// are stuck: the release may be what makes room for them.
func (k *Kafka) Reserve(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	q := &k.quarantine
	q.reserved = true
	for began := time.Now(); k.buffer.pool.huge > 0 && !q.inVain && q.writer.hold == nil && k.contact.outage == nil; {
		k.mu.Unlock()
		err := retry.Wait(ctx, 5*time.Millisecond)
		k.mu.Lock()
		if err != nil {
			return
		}
		q.inVain = time.Since(began) > reserveTime
	}
}

// Unreserve ends what Reserve began, if Release has not.
func (k *Kafka) Unreserve() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.quarantine.unreserve()
}

// unreserve lets Submit take huge records again.
func (q *quarantine) unreserve() {
	q.reserved = false
	q.buffer.wakeCaller()
}

// admitsHuge says whether it is the turn of a huge record.
func (q *quarantine) admitsHuge() bool {
	q.inVain = q.inVain && q.reserved
	return !q.reserved
}
