package outbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/google/uuid"
)

// Discard resolves a parked event without applying it, so that the events after it can be resumed. Its row
// stays, with the reason, the role and the time. Only an aggregate's next event can be discarded.
// The SQL function skip_event does the same.
func (c *Consumer) Discard(ctx context.Context, id uuid.UUID, why string) error {
	return c.inTx(ctx, "discard event "+id.String(), func(tx transaction) error {
		p, err := c.lockParked(ctx, tx, id)
		if errors.Is(err, sql.ErrNoRows) {
			return notParkedError(c.opt.Name, nil)
		}
		if err == nil && p.Reason == Unhandled {
			return &Error{Text: "the event waits for an instance that has a handler for its type", HintText: parkedHints[Unhandled]}
		}
		if err == nil && p.Reason != Age {
			err = c.claimHead(ctx, tx, &p.Message)
		}
		if err != nil {
			return err
		}
		if err := c.wakeFollowers(ctx, tx, &p.Message); err != nil {
			return err
		}
		return tx.exec(ctx, c.sql.fill(resolveSQL), c.opt.Name, id.String(), "discarded: "+storable(why))
	})
}

// claimHead claims a parked event, or returns ErrNotHead if it is not its aggregate's next.
func (c *Consumer) claimHead(ctx context.Context, tx transaction, m *Message) error {
	head, err := scanParked(tx.queryRow(ctx, c.sql.fill(headSQL), c.opt.Name, m.AggregateType, m.AggregateID, false, false))
	if err != nil {
		return err
	}
	cl, err := c.claimIn(ctx, tx, m, true)
	if err == nil && cl.verdict == isReused {
		cl, err = c.claimReused(ctx, tx, m)
	}
	isFirst := head.Message.ID == m.ID || m.AggregateID == "" // events without a key do not wait for each other
	if err != nil || isFirst && cl.verdict != isGap {
		return err
	}
	return &Error{
		Text:     fmt.Sprintf("%s: the aggregate is at version %d, and its first parked event is %s", m, cl.previousVersion(), head.Message.ID),
		HintText: "resolve the earlier parked events first, and publish any missing version again (see ContinueAt for the last resort)",
		Kind:     ErrNotHead,
	}
}

// ContinueAt gives up the missing versions before a parked event for good, and discards the parked events with
// lower versions. Retry then applies the event and those after it. The SQL function continue_at does the same.
func (c *Consumer) ContinueAt(ctx context.Context, id uuid.UUID) error {
	return c.inTx(ctx, "continue at event "+id.String(), func(tx transaction) error {
		err := tx.exec(ctx, c.sql.fill(`select {schema}continue_at($1, $2::uuid)`), c.opt.Name, id.String())
		if sqlState(err) == "P0002" { // no_data_found
			return notParkedError(c.opt.Name+" with a version", err)
		}
		return err
	})
}

func notParkedError(scope string, cause error) error {
	return &Error{
		Text:     "no such parked event for consumer " + scope,
		HintText: "list the parked events with Consumer.Parked; an event is not parked while its handler returns outbox.Outage",
		Kind:     ErrNotParked,
		Err:      cause,
	}
}
