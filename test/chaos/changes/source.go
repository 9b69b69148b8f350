package changes

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"syscall"
	"time"
)

// beginOutage notes that a change stops all tables until somebody acts.
func (r *round) beginOutage() {
	if r.outage.IsZero() {
		r.outage = time.Now()
	}
}

func (r *round) dropPublication(ctx context.Context, _ step) error {
	r.beginOutage()
	return r.exec(ctx, `drop publication if exists walpost`)
}

// loseSlot drops the slot, also from under a running relay.
func (r *round) loseSlot(ctx context.Context, _ step) (err error) {
	r.beginOutage()
	await(ctx, r.opt.Patience, func() bool { // the relay may reconnect between the two calls
		_, err = r.db.Exec(ctx, `select pg_terminate_backend(active_pid, 1000), pg_drop_replication_slot(slot_name)
			from pg_replication_slots where slot_name = $1`, r.slot)
		return err == nil
	})
	return err
}

// lacksSlot reports whether the relay's slot is missing, or its creation is still waiting for transactions.
func (r *round) lacksSlot(ctx context.Context) bool {
	var lacks bool
	err := r.db.QueryRow(ctx, `select not exists (select from pg_replication_slots
		where slot_name = $1 and confirmed_flush_lsn is not null)`, r.slot).Scan(&lacks)
	if err != nil {
		r.abort(err)
	}
	return lacks && r.source == "slot"
}

// renameSlot deploys another slot name. A "mistyped" name is left to the operator. Otherwise somebody creates the
// slot, and the deployment is either "kept" or, once it has published events, "rolled-back".
func (r *round) renameSlot(ctx context.Context, s step) error {
	r.beginOutage()
	r.stopRelay(s.signal())
	r.formerSlot = r.slot
	r.slot = fmt.Sprintf("%s_%d", r.topic, r.inserts.Load())
	if s.variant != "mistyped" {
		if err := r.followManual(ctx, "init"); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := r.startRelay(); err != nil || s.variant != "rolled-back" {
		return err
	}
	await(ctx, r.mayWait(), func() bool { return r.hasFlowed(untouched, began) || !r.relay.Running() })
	pause(ctx, s.pause)
	r.stopRelay(s.signal())
	return r.rollBackSlot()
}

// rollBackSlot deploys the former slot name again.
func (r *round) rollBackSlot() error {
	r.stopRelay(syscall.SIGTERM)
	r.slot = r.formerSlot
	return r.startRelay()
}

// switchSource follows the manual's steps from a slot to polling, or back.
func (r *round) switchSource(ctx context.Context, s step) error {
	r.beginOutage()
	old := r.source
	next := map[string]string{"slot": "poll", "poll": "slot"}[old]
	if err := r.followManual(ctx, "init", "--source", next); err != nil {
		return err
	}
	if err := r.followManual(ctx, "drain", "--source", old); err != nil {
		return err
	}
	r.stopRelay(s.signal())
	r.source = next
	began := time.Now()
	if err := r.startRelay(); err != nil {
		return err
	}
	await(ctx, r.mayWait()+cursorLease, func() bool { return r.hasFlowed(untouched, began) || !r.relay.Running() })
	if old == "poll" && s.signal() == syscall.SIGKILL {
		pause(ctx, cursorLease-time.Since(began))
	}
	return r.followManual(ctx, "slot", "drop", "--source", old, "--reason", "switched")
}

// tidyPattern matches the statement that init asks for before it gives a new slot a publication with a closed tenant's table.
var tidyPattern = regexp.MustCompile(`alter publication \S+ drop table "closed_\w+"\."outbox"`)

// followManual runs a command of a documented procedure, which must succeed.
func (r *round) followManual(ctx context.Context, args ...string) error {
	result, err := r.walpost(ctx, args...)
	if sql := tidyPattern.FindString(result.Stderr); err != nil && sql != "" {
		if err = r.exec(ctx, sql); err == nil {
			return r.followManual(ctx, args...)
		}
	}
	if err != nil {
		return errors.Join(errStuck, err)
	}
	return nil
}
