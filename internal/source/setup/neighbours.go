package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// neighbours are the other slots and cursors that have published these tables; none where walpost's tables are not there, or not for
// this role.
func neighbours(ctx context.Context, conn *pgx.Conn, name string, tables []slot.Table) ([]checkpoint.Neighbour, error) {
	oids, names, err := slot.Identify(ctx, conn, tables)
	if err != nil {
		return nil, err
	}
	list, err := checkpoint.Neighbours(ctx, conn, name, oids, names)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil
	}
	if err != nil {
		return nil, failed("check for other slots of these tables", err)
	}
	return list, nil
}

// existing are the names of all slots and cursors. A relay that decodes on a standby has its slot there.
func existing(ctx context.Context, servers ...*pgx.Conn) (all []string, err error) {
	for _, conn := range servers {
		var names []string
		if err := conn.QueryRow(ctx, `select coalesce(array_agg(slot_name::text), '{}') from pg_replication_slots`).Scan(&names); err != nil {
			return nil, failed("check for slots", err)
		}
		all = append(all, names...)
	}
	cursors, err := checkpoint.Cursors(ctx, servers[0])
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return nil, failed("check for cursors", err)
	}
	return append(all, cursors...), nil
}

// adopt gives a slot what others had in quarantine that an operator has dropped since. It says of the slots that
// exist how many events wait there: their relays may only be stopped, and no other relay publishes these events. A
// relay that runs reads the quarantine at its start.
func adopt(ctx context.Context, conn *pgx.Conn, opt Options, info *slot.Info, existing []string) (notes []string, err error) {
	if !opt.Checkpoint {
		return nil, nil
	}
	list, err := neighbours(ctx, conn, opt.Slot, opt.Tables)
	if err != nil {
		return nil, err
	}
	for _, other := range list {
		there := slices.Contains(existing, other.Slot)
		switch {
		case other.Dropped && !there && (other.Events == 0 || !info.Active):
			if notes, err = take(ctx, conn, opt.Slot, other, existing, notes); err != nil {
				return nil, err
			}
		case other.Events == 0:
		case there && other.Polls():
			e := left(opt.Slot, other)
			notes = append(notes, e.Text+"; "+e.Remedy().With(opt.RelayFlags).String())
		case there:
			e := superseded(opt.Slot, true, other)
			notes = append(notes, e.Text+"; "+e.Remedy().With(opt.RelayFlags).String())
		default:
			e := stranded(opt.Slot, other)
			notes = append(notes, e.Text+"; "+e.Remedy().With(opt.RelayFlags).String())
		}
	}
	return notes, nil
}

// take takes over what another slot or cursor had in quarantine. What an operator has decided on comes along, too: a replay would
// publish again what was discarded.
func take(ctx context.Context, conn *pgx.Conn, name string, other checkpoint.Neighbour, existing, notes []string) ([]string, error) {
	if err := checkpoint.TakeQuarantine(ctx, conn, name, []string{other.Slot}, existing); err != nil {
		return nil, failed("take over the quarantined events of a dropped slot", err)
	}
	if other.Events > 0 {
		notes = append(notes, fmt.Sprintf("quarantined events moved from dropped %s %q to this %s: %d", kind(other.Slot), other.Slot, kind(name), other.Events))
	}
	return notes, nil
}

// adoptByCursor is adopt for a cursor. "walpost status" tells of what stays with others.
func adoptByCursor(ctx context.Context, conn *pgx.Conn, opt Options) (note string, err error) {
	list, err := neighbours(ctx, conn, opt.Slot, opt.Tables)
	if err != nil || len(list) == 0 {
		return "", err
	}
	there, err := existing(ctx, conn)
	if err != nil {
		return "", err
	}
	cursor, err := checkpoint.ReadCursor(ctx, conn, opt.Slot)
	if err != nil {
		return "", failed("check for the cursor", err)
	}
	held := cursor != nil && cursor.Held // a relay reads the quarantine at its start
	var notes []string
	for _, other := range list {
		if other.Dropped && !slices.Contains(there, other.Slot) && (other.Events == 0 || !held) {
			if notes, err = take(ctx, conn, opt.Slot, other, there, notes); err != nil {
				return "", err
			}
		}
	}
	return strings.Join(notes, "; "), nil
}

// checkNothingToTake refuses shares while a slot or cursor that was dropped has events in quarantine. A share cannot take these over:
// it holds back only the events of its own aggregates.
func checkNothingToTake(ctx context.Context, conn *pgx.Conn, opt Options) error {
	list, err := neighbours(ctx, conn, opt.Slot, opt.Tables)
	if err != nil || len(list) == 0 {
		return err
	}
	there, err := existing(ctx, conn)
	for _, other := range list {
		if err == nil && other.Dropped && other.Events > 0 && !slices.Contains(there, other.Slot) {
			e := stranded(opt.Slot, other)
			e.Fix = problem.Do("shares cannot take over quarantined events: run %q and %q, and empty the quarantine before you change the number of shares",
				walpost.InitShares.With("1"), walpost.RunShares.With("1"))
			return e
		}
	}
	return err
}

func kind(name string) string {
	if n := (checkpoint.Neighbour{Slot: name}); n.Polls() {
		return "cursor"
	}
	return "slot"
}

func staying(events int64) string {
	if events == 1 {
		return "1 event remains"
	}
	return fmt.Sprintf("%d events remain", events)
}

// left says that only its own relay publishes what a cursor has in quarantine.
func left(name string, other checkpoint.Neighbour) *slot.Error {
	return &slot.Error{
		Kind: slot.ErrNotFound,
		Text: fmt.Sprintf("%s in the quarantine of cursor %q, which also published these tables: only a relay that polls with that cursor can publish them", staying(other.Events), other.Slot),
		Fix: problem.Do("if %s %q replaces that cursor, stop both relays, delete from walpost.poll_cursor where source = %s, run %q, "+
			"and start the relay of the new %s", kind(name), name, pg.QuoteLiteral(other.Slot), walpost.Init, kind(name)),
	}
}

// stranded says that no relay publishes what a slot had in quarantine which is gone. Unless an operator has dropped it,
// walpost cannot tell whether it is gone for good.
func stranded(name string, other checkpoint.Neighbour) *slot.Error {
	if other.Dropped {
		return &slot.Error{
			Kind: slot.ErrNotFound,
			Text: fmt.Sprintf("%s in the quarantine of %s %q, which was dropped: no relay publishes from that quarantine", staying(other.Events), kind(other.Slot), other.Slot),
			Fix:  problem.Do("stop the relay of %s %q, run %q, and start it again", kind(name), name, walpost.Init),
		}
	}
	return &slot.Error{
		Kind: slot.ErrNotFound,
		Text: fmt.Sprintf("%s in the quarantine of slot %q, which no longer exists: no relay publishes from that quarantine", staying(other.Events), other.Slot),
		Fix: problem.Do("if %s %q has replaced that slot, stop the relay, run %q and %q, and start it again",
			kind(name), name, walpost.SlotDropNamed.With(other.Slot), walpost.Init).
			Or("if that slot was lost, %q recreates it", walpost.RecoverSlot.With(other.Slot)),
	}
}

// Stranded names events in quarantine that no relay publishes: those of other slots of these tables that do not exist any more or
// have no relay, and those of a cursor from which no relay polls.
func Stranded(ctx context.Context, conn *pgx.Conn, name string, tables []slot.Table) (list []*slot.Error, err error) {
	others, err := neighbours(ctx, conn, name, tables)
	if err != nil || len(others) == 0 {
		return nil, err
	}
	there, err := existing(ctx, conn)
	if err != nil {
		return nil, err
	}
	idle, err := checkpoint.IdleCursors(ctx, conn)
	if err != nil {
		return nil, failed("check for cursors", err)
	}
	for _, other := range others {
		polled, exists := slices.Contains(idle, other.Slot), slices.Contains(there, other.Slot)
		if other.Events == 0 || exists && other.Polls() && !polled {
			continue
		}
		users, err := slot.Users(ctx, conn, other.Slot) // a relay that decodes on a standby has its slot there
		if err != nil {
			return nil, err
		}
		switch {
		case len(users) > 0:
		case polled:
			list = append(list, left(name, other))
		case exists:
			own, err := read(ctx, conn, name)
			if err != nil {
				return nil, err
			}
			topic, err := lastTopic(ctx, conn, name)
			if err != nil {
				return nil, err
			}
			if apart, err := otherTopics(ctx, conn, topic, other.Slot); err != nil {
				return nil, err
			} else if !apart {
				list = append(list, superseded(name, own != nil, other))
			}
		default:
			list = append(list, stranded(name, other))
		}
	}
	return list, nil
}

// CheckKnown refuses to make a slot that walpost has never known, while another one publishes the same tables: it
// is likely that the other one is meant. "walpost init" makes it all the same.
func CheckKnown(ctx context.Context, conn *pgx.Conn, name string, tables []slot.Table) error {
	left, err := read(ctx, conn, name)
	if err != nil || left != nil {
		return err
	}
	list, err := neighbours(ctx, conn, name, tables)
	if err != nil || len(list) == 0 {
		return err
	}
	others := make([]string, len(list))
	for i := range list {
		others[i] = fmt.Sprintf("%q", list[i].Slot)
	}
	return &slot.Error{
		Kind: slot.ErrNotFound, Text: fmt.Sprintf("slot %q never existed; walpost has published these tables from slot %s", name, strings.Join(others, ", ")),
		Fix: problem.Do("select the existing one with %s, or run %q to create a slot with the new name",
			checkpoint.RelayFlags(list[0].Slot), walpost.Init),
	}
}
