package sink

import (
	"context"
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/kafka/client"
	"github.com/walpost/walpost/internal/kafka/codec"
)

// Producer is who wrote a record, as the broker names it: every batch carries it.
// Two instances never have the same id and epoch, not even when a copy of the
// database makes them use the same transactional id.
type Producer = codec.Producer

// others stands in a list for all whose ids are not known, and who wrote before those that are.
var others = Producer{ID: -2}

// Complete says that the list has every producer that ever published for this slot. Then a record of another
// producer is no event of ours, whatever it says.
func Complete(list []Producer) bool {
	return len(list) > 0 && !slices.ContainsFunc(list, func(p Producer) bool { return p.ID == others.ID })
}

// producers are those whose records a successor has to recognise. The sink's mutex
// guards them.
type producers struct {
	register func(context.Context, []Producer) error // nil: not wanted
	turn     chan struct{}                           // has a token in it while they are registered
	before   []Producer                              // predecessors
	own      []Producer                              // since Recover
	unknown  bool                                    // others may have written what comes again
	passed   bool                                    // Progress has given out the ends that were read
	outdated bool                                    // the others need not be recognised any more
}

// maxProducers bounds what is kept. A relay has one id for years, or another one at each start where it
// has no transactional id.
const maxProducers = 250

// list is what has to be durable; empty when not all of them are known.
func (p *producers) list() []Producer {
	if p.unknown {
		return nil
	}
	var all []Producer // the newest epoch of each
	for _, one := range slices.Concat(p.before, p.own) {
		all = append(slices.DeleteFunc(all, func(old Producer) bool { return old.ID == one.ID }), one)
	}
	if n := len(all); n > maxProducers {
		all = append([]Producer{others}, all[n-maxProducers+1:]...)
	}
	return all
}

// hasUnknownProducers reports whether others than Producers may have written events that come again.
func (r *Recovery) hasUnknownProducers() bool {
	return len(r.Producers) == 0 && len(r.Offsets) > 0 || len(r.Inherited) > 0
}

// begin forgets what was before Recover.
func (p *producers) begin(r *Recovery, own producer) {
	p.register = r.RegisterProducers
	p.before, p.own = r.Producers, []Producer{{ID: own.id, Epoch: own.epoch}}
	p.unknown = r.hasUnknownProducers()
	p.passed, p.outdated = false, false
}

// onEndsReported is called each time Progress runs once the scanned ends have been reported. The second call
// shows that the caller has stored them, so everything after them is this relay's. The mutex is held.
func (s *session) onEndsReported() {
	p := &s.producers
	if p.passed && p.unknown {
		p.before, p.unknown, p.outdated = []Producer{others}, false, true
		s.requestUpdate()
	}
	p.passed = true
}

// registerProducers stores the list of producers in the checkpoint. It retries until it succeeds or ctx ends.
func (s *session) registerProducers(ctx context.Context) error {
	select {
	case s.producers.turn <- struct{}{}:
		defer func() { <-s.producers.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	for attempt := 1; ; attempt++ {
		s.mu.Lock()
		register, list := s.producers.register, s.producers.list()
		s.mu.Unlock()
		if register == nil {
			return nil
		}
		err := register(ctx, list)
		if err == nil {
			s.mu.Lock()
			s.contact.producerHold = nil
			s.mu.Unlock()
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		s.contact.onFailure(&s.contact.producerHold, notRegisteredFor(err), fmt.Errorf("register the producer id: %w", err))
		if retry.Wait(ctx, s.timing.Backoff(client.Passing, attempt)) != nil {
			return context.Cause(ctx)
		}
	}
}
