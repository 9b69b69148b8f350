package changes

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/runner"
)

var errDisturbed = errors.New("nobody has touched a relay or the slot")

// signUps is the number of tenants that a round with two replicas adds.
const signUps = 8

// hasReplicas reports whether a round runs two relays.
func hasReplicas(number int) bool { return number%5 == 3 }

// drawReplicas returns the plan of a round with two relays, in which each new tenant needs a backfill.
func drawReplicas(dice *rand.Rand, number int) plan {
	p := plan{number: number, layout: pick(dice, withTenants...), owner: pick(dice, true, false), declared: pick(dice, true, false), replicas: true}
	for range signUps {
		p.steps = append(p.steps, step{
			change:  change{name: "add", apply: (*round).addTenant},
			variant: "published-late",
			pause:   time.Duration(dice.IntN(1500)) * time.Millisecond,
		})
	}
	return p
}

// takeStepsWithReplicas takes the steps beside a second relay, and without an operator until that relay has stopped.
func (r *round) takeStepsWithReplicas(ctx context.Context) error {
	port, err := proc.ReservePort()
	if err != nil {
		return err
	}
	defer port.Release()
	second, err := r.newRelay("second.log", "--admin-listen", fmt.Sprintf("127.0.0.1:%d", port.Number))
	if err != nil {
		return err
	}
	defer second.End(syscall.SIGKILL)
	for _, s := range r.plan.steps {
		if err := r.takeStep(ctx, s, true); err != nil {
			return fmt.Errorf("%s: %w", s, err)
		}
		added := r.tenants[len(r.tenants)-1]
		flows := await(ctx, r.opt.Patience, func() bool { return r.hasFlowed(added.name, added.created) || !r.relay.Running() || !second.Running() })
		if err := r.checkUndisturbed(ctx, second); err != nil {
			return err
		}
		if !flows {
			return fmt.Errorf("%w, but no event of %s has arrived", errDisturbed, added.schema)
		}
	}
	pause(ctx, 2*checkInterval) // a false gap follows the backfill
	if err := r.checkUndisturbed(ctx, second); err != nil {
		return err
	}
	if err := second.Stop(ctx, r.opt.Patience); err != nil {
		return fmt.Errorf("stop the second relay: %w", err)
	}
	r.interrupt(time.Now())
	return r.restoreFlow(ctx)
}

// checkUndisturbed fails if a relay has exited, or if there was ever a gap that no new table explains.
func (r *round) checkUndisturbed(ctx context.Context, second *runner.Relay) error {
	if !r.relay.Running() || !second.Running() {
		return fmt.Errorf("%w, but a relay has exited", errDisturbed)
	}
	var reason string
	err := r.db.QueryRow(ctx, `select reason from walpost.gap where reason <> 'publication_changed' limit 1`).Scan(&reason)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return nil
	case err != nil:
		return err
	}
	return fmt.Errorf("%w, but there is a gap %s", errDisturbed, reason)
}
