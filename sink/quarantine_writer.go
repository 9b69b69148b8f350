package sink

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/retry"
)

// keepAtOnce and keepBytes bound what one call of Keep gets. Its last record may exceed the bytes. Memory is free again only after a call.
// With calls of 4 MB, a burst of large refused events made all others wait twice as long.
const (
	keepAtOnce = 500
	keepBytes  = 1 << 20
)

// quarantineWriter stores quarantined records in the background, in order, and acknowledges them once
// they are durable (I1). Until then they stay charged to the buffer. run takes the sink's mutex; all
// other methods need it held unless they say otherwise.
type quarantineWriter struct {
	mu      *sync.Mutex // the sink's
	buffer  *buffer
	caller  *callerWait
	limiter *logLimiter
	acked   func([]Ack)

	store    func(context.Context, []Quarantined) error // Quarantine.Keep
	interval time.Duration                              // Quarantine.Gather

	pending   []unkept
	releaseTx uint32 // the Tag.Tx of the records that are being released; 0: none
	hold      *Hold  // why store fails

	work  chan struct{} // pending has records
	hurry chan struct{} // ends the pause between two calls of store
	room  chan struct{} // a release may have made room in a full quarantine
}

func newQuarantineWriter(mu *sync.Mutex, b *buffer, caller *callerWait, limiter *logLimiter, acked func([]Ack)) quarantineWriter {
	return quarantineWriter{
		mu: mu, buffer: b, caller: caller, limiter: limiter, acked: acked,
		work: make(chan struct{}, 1), hurry: make(chan struct{}, 1), room: make(chan struct{}, 1),
	}
}

// run stores pending records until ctx ends, and retries failures for ever.
func (w *quarantineWriter) run(ctx context.Context, backoff retry.Backoff) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.work:
		}
		for {
			w.mu.Lock()
			list, store, interval := w.nextBatch(), w.store, w.interval
			if len(list) < len(w.pending) {
				interval = 0
			}
			w.mu.Unlock()
			if len(list) == 0 {
				break
			}
			err := store(ctx, unpacked(list))
			if err == nil {
				backoff.Reset()
				w.onStored(list)
				failpoint.Hit("sink.after-kept")
				w.pause(ctx, interval)
				continue
			}
			if ctx.Err() != nil {
				return nil
			}
			w.onFailed(err)
			select {
			case <-w.room:
			case <-time.After(backoff.Next()):
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// isReleased reports whether a record is being released from the quarantine. If Kafka refuses it, it goes
// back at once: its release waits for it, and all other releases wait for that one.
func (w *quarantineWriter) isReleased(tag Tag) bool { return w.releaseTx != 0 && tag.Tx == w.releaseTx }

// nextBatch returns the records for one call of store. Released records go first and alone: they need no
// room in a full quarantine, and their release waits for them.
func (w *quarantineWriter) nextBatch() []unkept {
	released := func(r unkept) bool { return w.isReleased(r.Tag) }
	among := slices.ContainsFunc(w.pending, released)
	if among {
		slices.SortStableFunc(w.pending, func(a, b unkept) int {
			switch {
			case released(a) == released(b):
				return 0
			case released(a):
				return -1
			}
			return 1
		})
	}
	n, bytes := 0, int64(0)
	for n < min(len(w.pending), keepAtOnce) && bytes < keepBytes && released(w.pending[n]) == among {
		bytes += w.pending[n].unpackedCost
		n++
	}
	return w.pending[:n:n]
}

// NotKept is the Reason of the hold while the quarantine takes nothing.
const NotKept = "quarantine"

// onFailed records a hold for Status, because everything else waits behind these records. It takes the mutex.
func (w *quarantineWriter) onFailed(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.hold == nil {
		w.hold = &Hold{Partition: -1, Class: Permanent, Reason: NotKept, Since: time.Now()}
		w.limiter.log("unkept", zapcore.ErrorLevel, "cannot quarantine events that Kafka refused", zap.Error(err))
	}
	w.hold.Attempts++
	w.hold.Err = err
}

// onStored frees and acknowledges the first records of pending. It takes the mutex.
func (w *quarantineWriter) onStored(list []unkept) {
	acks := make([]Ack, 0, len(list))
	w.mu.Lock()
	w.hold = nil
	for i := range list {
		w.buffer.pool.used -= list[i].charged()
		w.buffer.pool.huge -= list[i].hugeCost()
		w.buffer.settledBytes += list[i].charged()
		acks = append(acks, Ack{Tx: list[i].Tag.Tx, N: 1, Topic: list[i].Topic, Quarantined: true})
	}
	w.pending = slices.Delete(w.pending, 0, len(list))
	w.buffer.records -= len(list)
	w.buffer.wakeCaller()
	w.mu.Unlock()
	w.acked(acks)
}

// pause lets records accumulate, without the mutex. Each call of store is a transaction that waits for the
// database's disk, and one for each event of a quarantined key would slow down all other keys.
func (w *quarantineWriter) pause(ctx context.Context, d time.Duration) {
	if d == 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-w.hurry:
	case <-ctx.Done():
	}
}

// urgent reports whether a record must be stored without a pause: memory is short, a batch is full, or
// the caller waits for it.
func (w *quarantineWriter) urgent(u *unkept) bool {
	callerWaits := w.isReleased(u.Tag) || w.caller.stopping || w.caller.blocking || w.caller.settling
	return w.buffer.pool.used > w.buffer.limit/8 || len(w.pending) >= keepAtOnce || callerWaits
}

// add queues a record to be stored. Its memory is charged already.
func (w *quarantineWriter) add(r Quarantined) {
	u := pack(r)
	w.pending = append(w.pending, u)
	w.buffer.pool.used += u.charged() - u.unpackedCost
	w.buffer.pool.huge += u.hugeCost()
	signal(w.work)
	if w.urgent(&u) {
		signal(w.hurry)
	}
}

// flushGroup reports whether records of a group are still to be stored. If so, it hurries them, because
// the caller will wait.
func (w *quarantineWriter) flushGroup(g Group) (pending bool) {
	pending = slices.ContainsFunc(w.pending, func(r unkept) bool {
		return r.Topic == g.Topic && (g.All || string(r.Key) == string(g.Key))
	})
	if pending {
		signal(w.hurry)
	}
	return pending
}
