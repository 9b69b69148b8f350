package sink

import (
	"context"
	"slices"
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

// keepQuarantined makes durable what is set aside, and acks it.
func (k *Kafka) keepQuarantined(ctx context.Context) error {
	backoff := retry.Backoff{Min: k.timing.retryMin, Max: k.timing.retryMax}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-k.quarantine.work:
		}
		for {
			k.mu.Lock()
			list, keep, gather := k.quarantine.next(), k.quarantine.Keep, k.quarantine.Gather
			if len(list) < len(k.quarantine.list) {
				gather = 0
			}
			k.mu.Unlock()
			if len(list) == 0 {
				break
			}
			err := keep(ctx, unpacked(list))
			if err == nil {
				backoff.Reset()
				k.kept(list)
				failpoint.Hit("sink.after-kept")
				k.gather(ctx, gather)
				continue
			}
			if ctx.Err() != nil {
				return nil
			}
			k.unkept(err)
			select {
			case <-k.quarantine.room:
			case <-time.After(backoff.Next()):
			case <-ctx.Done():
				return nil
			}
		}
	}
}

// releases says whether a record comes out of quarantine now. That one is refused at once: its release
// waits for it, and all other releases wait for that.
func (q *quarantine) releases(tag Tag) bool { return q.tx != 0 && tag.Tx == q.tx }

// next gives what was to be released alone, and first: it needs no room where there is none, and its
// release waits for it.
func (q *quarantine) next() []unkept {
	released := func(r unkept) bool { return q.releases(r.Tag) }
	among := slices.ContainsFunc(q.list, released)
	if among {
		slices.SortStableFunc(q.list, func(a, b unkept) int {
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
	for n < min(len(q.list), keepAtOnce) && bytes < keepBytes && released(q.list[n]) == among {
		bytes += q.list[n].unpackedCost
		n++
	}
	return q.list[:n:n]
}

// NotKept is the Reason of the hold while the quarantine takes nothing.
const NotKept = "quarantine"

// unkept shows why nothing can be kept: everything after it waits.
func (k *Kafka) unkept(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	h := k.quarantine.hold
	if h == nil {
		h = &Hold{Partition: -1, Class: Permanent, Reason: NotKept, Since: time.Now()}
		k.quarantine.hold = h
		k.limiter.log("unkept", zapcore.ErrorLevel, "events that Kafka refuses cannot be set aside", zap.Error(err))
	}
	h.Attempts++
	h.Err = err
}

// kept acks what is durable.
func (k *Kafka) kept(list []unkept) {
	acks := make([]Ack, 0, len(list))
	k.mu.Lock()
	k.quarantine.hold = nil
	for i := range list {
		k.buffer.pool.used -= list[i].charged()
		k.buffer.pool.huge -= list[i].hugeCost()
		k.buffer.settledBytes += list[i].charged()
		acks = append(acks, Ack{Tx: list[i].Tag.Tx, N: 1, Topic: list[i].Topic, Quarantined: true})
	}
	k.quarantine.list = slices.Delete(k.quarantine.list, 0, len(list))
	k.buffer.records -= len(list)
	k.buffer.wakeCaller()
	k.mu.Unlock()
	k.opt.Acked(acks)
}

// gather waits for more records after a call of Keep. Each call is a transaction that waits for the database's disk.
// With one for each event of a held aggregate, the events of all others were slower, too.
func (k *Kafka) gather(ctx context.Context, d time.Duration) {
	if d == 0 {
		return
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-k.quarantine.hurry:
	case <-ctx.Done():
	}
}

// urgent says whether a record is to be kept without waiting for more: memory gets short, or the caller waits for it. The mutex is held.
func (k *Kafka) urgent(u *unkept) bool {
	q := &k.quarantine
	return k.buffer.pool.used > k.opt.LimitBytes/8 || len(q.list) >= keepAtOnce || q.releases(u.Tag) || q.stopping || q.blocking || q.settling
}
