package sink

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/kafka/client"
)

// registrar stores each new partition and its end offset in the checkpoint before the first record is
// sent to it. Otherwise the next relay would not scan it. Its methods take the sink's mutex.
type registrar struct {
	mu       *sync.Mutex // the sink's
	client   *client.Client
	contact  *contact
	topics   topicMap
	progress *progress
	readACLs *readACLProbe
	// onRegistered gets the stored offsets, and the partitions whose ends are unknown.
	onRegistered func(offsets map[Partition]int64, unknown map[Partition]error)
	onRefused    func(topic string, why error)

	early chan chan struct{} // requests of begin, each closed after the attempt
	turn  chan struct{}      // held during registerNew, so that an end is queried only once, before the first record
	holds func() bool        // Recovery.Holds, or nil while the tables are read
	admit Admit              // Recovery.Admit
}

// begin takes over the checkpoint's partitions, and has run register the new ones while Recover fences the
// predecessors. Their present ends are below anything that this relay will write, because nothing is sent
// without a producer id. The channel is closed after the attempt.
func (r *registrar) begin(recovery *Recovery) (tried <-chan struct{}) {
	r.mu.Lock()
	r.progress.register = recovery.Register
	r.holds = recovery.Holds
	r.admit = recovery.Admit
	if recovery.Rows {
		r.holds = nil
	}
	r.progress.registered = make(map[Partition]int64, len(recovery.Offsets))
	maps.Copy(r.progress.registered, recovery.Admitted(recovery.Offsets))
	maps.DeleteFunc(r.progress.registered, func(_ Partition, at int64) bool { return at == gone })
	r.mu.Unlock()
	done := make(chan struct{})
	select {
	case r.early <- done:
	default:
		close(done)
	}
	return done
}

// registerPatience is how long Recover waits until the partitions are registered. Without the
// wait, the relay would read the backlog meanwhile: it could not send it yet, and would take
// processor time from the registration. But when PostgreSQL does not answer, the partitions
// that are registered already must not wait.
const registerPatience = 250 * time.Millisecond

func awaitRegistered(ctx context.Context, tried <-chan struct{}) {
	select {
	case <-tried:
	case <-time.After(registerPatience):
	case <-ctx.Done():
	}
}

// run serves the requests of begin. The metadata loop registers later partitions, and those that fail here.
func (r *registrar) run(ctx context.Context, refreshMetadata func()) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case done := <-r.early:
			if r.registerNew(ctx) {
				refreshMetadata()
			}
			close(done)
		}
	}
}

// registerNew stores all known partitions that are not in the checkpoint yet. It reports whether some
// are left. Without the slot, it leaves those that have no record to send: the checkpoint may be a successor's.
func (r *registrar) registerNew(ctx context.Context) (left bool) {
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return true
	}
	r.mu.Lock()
	holds := r.holds
	r.mu.Unlock()
	onlyNeeded := holds != nil && !holds()
	r.mu.Lock()
	register := r.progress.register
	var fresh []Partition
	if register != nil {
		for _, t := range r.topics {
			if r.progress.isRefused(t) {
				continue
			}
			for _, l := range t.lanes {
				p := Partition{Topic: t.name, Number: l.partition}
				switch _, known := r.progress.registered[p]; {
				case known:
				case onlyNeeded && l.queue.count == 0:
					left = true
				default:
					fresh = append(fresh, p)
				}
			}
		}
	}
	if len(fresh) == 0 {
		r.contact.registerHold = nil // another relay may have registered them
		r.mu.Unlock()
		return left
	}
	r.mu.Unlock()
	// kafka-go decodes a response into many times its size, so keep each one small.
	done := 0
	for piece := range slices.Chunk(fresh, client.PartitionsPerRequest) {
		n, ok := r.registerChunk(ctx, register, piece)
		if !ok {
			return true
		}
		done += n
	}
	return left || done < len(fresh)
}

// registerChunk returns how many partitions it has stored, and whether the next chunk is worth trying.
func (r *registrar) registerChunk(ctx context.Context, register func(context.Context, map[Partition]int64) error, fresh []Partition) (done int, ok bool) {
	offsets, unknown, err := endOffsets(ctx, r.client, fresh)
	r.dropRefused(ctx, offsets)
	if err == nil && len(offsets) == 0 {
		r.onRegistered(nil, unknown)
		return 0, true
	}
	var v client.Verdict
	if err == nil {
		err = failpoint.Fail("sink.before-register")
	}
	if err != nil {
		v = client.Classify(err)
	} else if err = register(ctx, offsets); err != nil {
		v = notRegisteredFor(err)
	} else if err = failpoint.Fail("sink.after-register"); err != nil {
		v = client.Classify(err)
	}
	if err != nil {
		if ctx.Err() == nil {
			r.contact.onFailure(&r.contact.registerHold, v, fmt.Errorf("register partitions: %w", err))
		}
		return 0, false
	}
	r.readACLs.probe(ctx, offsets)
	r.onRegistered(offsets, unknown)
	return len(offsets), true
}

// onRegistered lets the lanes of registered partitions send, and blocks those whose end is unknown.
func (k *Kafka) onRegistered(offsets map[Partition]int64, unknown map[Partition]error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.contact.registerHold = nil
	for p, end := range offsets {
		k.progress.registered[p] = end
		if l := k.topics.lane(p); l != nil {
			if l.aside {
				l.aside, l.topic.partitionsBack = false, true
			}
			k.offer(l)
		}
	}
	for p, why := range unknown {
		if l := k.topics.lane(p); l != nil && l.queue.count > 0 && l.leader >= 0 { // offer holds those without a leader
			k.cannotBegin(l, client.Classify(why), "cannot determine its end offset: "+client.ErrorText(why))
		}
	}
}

// endOffsets returns the ends that the leaders report, and an error for each other partition.
func endOffsets(ctx context.Context, c *client.Client, partitions []Partition) (ends map[Partition]int64, unknown map[Partition]error, err error) {
	var answers map[client.Partition]client.Offset
	err = c.Timeout.AskSeveral(ctx, func(call context.Context) (err error) {
		answers, err = c.ListOffsets(call, partitions, client.Latest)
		return err
	})
	ends, unknown = make(map[Partition]int64), make(map[Partition]error)
	for p, o := range answers {
		if o.Err == nil {
			ends[p] = o.At
		} else {
			unknown[p] = o.Err
		}
	}
	return ends, unknown, err
}
