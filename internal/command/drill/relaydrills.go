package drill

import (
	"context"
	"fmt"
	"strings"

	"github.com/google/uuid"

	"github.com/walpost/walpost/outbox"
)

const rounds = 10

// stopService starts the relay only when the service is dead.
func stopService(ctx context.Context, a *arena, r *Report) error {
	service, err := a.runChild(ctx, RoleService, a.opt.Events)
	if err != nil {
		return err
	}
	undone := map[uuid.UUID]bool{}
	for id := range strings.FieldsSeq(service.out.String()) {
		parsed, err := uuid.Parse(id)
		if err != nil {
			return fmt.Errorf("unexpected service output %q: %w", id, err)
		}
		undone[parsed] = true
	}
	if len(undone) < a.opt.Events {
		return failure("the drill's service did not finish: "+lastLine(service.log.String()), service.err, "check the role's privileges")
	}
	committed, err := a.committed(ctx)
	if err != nil {
		return err
	}
	r.equal("the service committed before it was killed", a.opt.Events, len(committed))
	return a.relayed(ctx, r, undone)
}

// tampered makes the mistake of a test of the drills, if there is one.
func (a *arena) tampered(ctx context.Context) error {
	if a.opt.tamper.beforeRelay == nil {
		return nil
	}
	return a.opt.tamper.beforeRelay(ctx, a)
}

// relayed runs the relay until everything has arrived, and then the consumer.
func (a *arena) relayed(ctx context.Context, r *Report, undone map[uuid.UUID]bool) error {
	if err := a.tampered(ctx); err != nil {
		return err
	}
	if err := a.startRelay(); err != nil {
		return err
	}
	return a.consumed(ctx, r, undone)
}

// consumed checks what the relay delivers, ends it, and runs the consumer.
func (a *arena) consumed(ctx context.Context, r *Report, undone map[uuid.UUID]bool) error {
	if err := a.delivered(ctx, r, undone); err != nil {
		return err
	}
	a.kill()
	if _, err := a.consume(ctx, outbox.ConsumerOptions{}, "group"); err != nil {
		return err
	}
	return a.effects(ctx, r)
}

// killRelay kills it, again and again, while the brokers have a record and it
// does not know.
func killRelay(ctx context.Context, a *arena, r *Report) error {
	killed, n := 0, max(a.opt.Events/(2*rounds), 1)
	// The answer to the first events can be held, too, if it is late. Then the relay sends no
	// others, and the round is repeated.
	for tries := 0; killed < rounds && tries < 2*rounds; tries++ {
		// What is warm needs no answers before the next request is written.
		if err := a.warmUp(ctx, n); err != nil {
			return err
		}
		before, _, err := a.broker.ends(ctx)
		if err != nil {
			return err
		}
		a.proxy.hold()
		if err := write(ctx, a.conn, a.name, n, nil); err != nil {
			return err
		}
		stored, err := a.await(ctx, a.opt.patience/4, func() (bool, error) {
			now, _, err := a.broker.ends(ctx)
			return now > before, err
		})
		if err != nil {
			return err
		}
		if stored {
			killed++
		}
		a.kill()
		a.proxy.reset()
		if err := a.endLease(ctx); err != nil {
			return err
		}
	}
	r.equal("times the relay was killed before Kafka's acknowledgement arrived", rounds, killed)
	return a.relayed(ctx, r, nil)
}

// warmUp starts the relay, writes n events and waits until all committed events have arrived.
func (a *arena) warmUp(ctx context.Context, n int) error {
	if err := a.startRelay(); err != nil {
		return err
	}
	if err := write(ctx, a.conn, a.name, n, nil); err != nil {
		return err
	}
	want, err := a.committed(ctx)
	if err != nil {
		return err
	}
	return a.awaitEvents(ctx, len(want))
}

// stopBroker takes all brokers away from a relay that runs.
func stopBroker(ctx context.Context, a *arena, r *Report) error {
	if err := a.warmUp(ctx, a.opt.Events/2); err != nil {
		return err
	}
	a.proxy.cut()
	before, _, err := a.broker.ends(ctx)
	if err != nil {
		return err
	}
	if err := write(ctx, a.conn, a.name, a.opt.Events-a.opt.Events/2, nil); err != nil {
		return err
	}
	if err := a.tampered(ctx); err != nil {
		return err
	}
	// It has to stay, and to wait.
	now := before
	if _, err := a.await(ctx, a.opt.patience/8, func() (_ bool, err error) {
		now, _, err = a.broker.ends(ctx)
		return false, err
	}); err != nil {
		return err
	}
	r.equal("events that arrived while no broker could be reached", 0, now-before)
	a.proxy.reset()
	return a.consumed(ctx, r, nil)
}

// stopConnector stops the relay in the middle of its work, as an upgrade does, and starts it
// when more events wait.
func stopConnector(ctx context.Context, a *arena, r *Report) error {
	n := a.opt.Events / 4
	if err := a.warmUp(ctx, n); err != nil {
		return err
	}
	if err := write(ctx, a.conn, a.name, n, nil); err != nil {
		return err
	}
	r.equal("the relay exited on request", true, a.stop(ctx))
	if err := write(ctx, a.conn, a.name, a.opt.Events-2*n, nil); err != nil {
		return err
	}
	return a.relayed(ctx, r, nil)
}
