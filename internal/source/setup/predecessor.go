package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
)

// A relay blocks only the aggregates in its own quarantine. So a new slot or cursor may not start while another
// one of the same tables has events there: it would publish their successors first (I2).

// CheckPredecessors is that check for a relay. It passes once a relay of this name has run. topic is the topic
// template, or empty if there is none. A refusal is a *slot.Error of the kind slot.ErrUnfit.
func CheckPredecessors(ctx context.Context, conn *pgx.Conn, name, topic string, tables []slot.Table) error {
	own, err := read(ctx, conn, name)
	if err != nil || own != nil && own.Epoch > 0 {
		return err
	}
	others, err := blocking(ctx, conn, name, topic, tables)
	if err != nil || len(others) == 0 {
		return err
	}
	there, err := existing(ctx, conn)
	if err != nil {
		return err
	}
	switch other := others[0]; {
	case !slices.Contains(there, other.Slot):
		return refusal(stranded(name, other))
	case other.Polls():
		return refusal(left(name, other))
	default:
		return refusal(superseded(name, own != nil, other))
	}
}

// checkOldSlots is the check for init, which takes over the quarantine of a slot that is gone. server has the slots.
func checkOldSlots(ctx context.Context, conn, server *pgx.Conn, opt Options, info *slot.Info, own *checkpoint.Checkpoint) error {
	dropped := own != nil && !info.Exists && own.Publication == ""
	if opt.Copy || own != nil && own.Epoch > 0 && !dropped {
		return nil
	}
	others, err := blocking(ctx, conn, opt.Slot, opt.Topic, opt.Tables)
	if err != nil || len(others) == 0 {
		return err
	}
	there, err := existing(ctx, conn, server)
	if err != nil {
		return err
	}
	for _, other := range others {
		if !other.Polls() && slices.Contains(there, other.Slot) { // a cursor is deleted after the slot was created
			return refusal(superseded(opt.Slot, own != nil && !dropped, other))
		}
	}
	return nil
}

// blocking returns the other slots and cursors whose quarantined events this one could overtake.
func blocking(ctx context.Context, conn *pgx.Conn, name, topic string, tables []slot.Table) (list []checkpoint.Neighbour, err error) {
	others, err := neighbours(ctx, conn, name, tables)
	if err != nil {
		return nil, err
	}
	for _, other := range others {
		if other.Events == 0 {
			continue
		}
		if apart, err := otherTopics(ctx, conn, topic, other.Slot); err != nil {
			return nil, err
		} else if !apart {
			list = append(list, other)
		}
	}
	return list, nil
}

// otherTopics reports whether a slot is known to publish with another topic template.
func otherTopics(ctx context.Context, conn *pgx.Conn, topic, other string) (bool, error) {
	theirs, err := lastTopic(ctx, conn, other)
	return topic != "" && theirs != "" && theirs != topic, err
}

func lastTopic(ctx context.Context, conn *pgx.Conn, name string) (string, error) {
	var topic string
	err := pg.Savepoint(ctx, conn, func() (err error) {
		topic, err = checkpoint.LastTopic(ctx, conn, name)
		return err
	})
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return "", failed("read the topic template", err)
	}
	topic, _ = stored.ParseRouting(topic) // with another map, the unlisted values still share their topics
	return topic, nil
}

func refusal(e *slot.Error) *slot.Error {
	e.Kind, e.Text = slot.ErrUnfit, e.Text+"; newer events of the same aggregates would overtake them"
	return e
}

// superseded describes the quarantine of another slot that exists. begun says that this slot has a position of its
// own, and so needs nothing that the other one has not sent.
func superseded(name string, begun bool, other checkpoint.Neighbour) *slot.Error {
	move := problem.Do("stop the relays, and run %q and %q, which moves the quarantine", walpost.SlotDropNamedLeaveGap.With(other.Slot), walpost.Init)
	if begun {
		move = problem.Do("move the quarantine as described in docs/operator-commands.md#renaming-a-slot")
	}
	return &slot.Error{
		Kind: slot.ErrNotFound,
		Text: fmt.Sprintf("%s in the quarantine of slot %q, which also published these tables: only a relay of that slot can publish them", staying(other.Events), other.Slot),
		Fix: problem.Do("if %s %q replaces that slot, %s", kind(name), name, move).
			Else("otherwise empty it: %q", walpost.QuarantineListSlot.With(other.Slot)),
	}
}

// inherit gives a slot that was created by hand the checkpoint and the gaps of a dropped one whose quarantine it is
// about to adopt, as a slot gets them that init creates.
func inherit(ctx context.Context, conn *pgx.Conn, opt Options, info *slot.Info, existing []string) ([]checkpoint.Gap, error) {
	if own, err := read(ctx, conn, opt.Slot); err != nil || own != nil || info.Active || info.ConfirmedFlushLSN == nil {
		return nil, err
	}
	others, err := blocking(ctx, conn, opt.Slot, opt.Topic, opt.Tables)
	if err != nil || !slices.ContainsFunc(others, func(n checkpoint.Neighbour) bool { return !slices.Contains(existing, n.Slot) }) {
		return nil, err
	}
	if found, err := noteGap(ctx, conn, opt, info, existing); err != nil || !found {
		return nil, err
	}
	copied, err := read(ctx, conn, opt.Slot)
	if err == nil {
		err = notePublication(ctx, conn, opt)
	}
	if err != nil {
		return nil, err
	}
	start := *info.ConfirmedFlushLSN
	if copied.SystemID == info.SystemID {
		start = max(start, copied.LSN) // what the two slots overlap is published, or in the gap
	}
	if err := checkpoint.NewSlot(ctx, conn, opt.Slot, info.SystemID, start); err != nil {
		return nil, failed("record where the new slot begins", err)
	}
	gaps, err := checkpoint.OpenGaps(ctx, conn, opt.Slot)
	if err != nil {
		return nil, failed("read the gaps", err)
	}
	return gaps, nil
}
