package setup

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// neighbour is another slot or cursor that has published the same tables.
type neighbour struct {
	checkpoint.Neighbour
	exists bool
	topic  string // its last topic template, if it has quarantined events and the template is known
}

// isOrphan reports whether an operator has dropped the neighbour, so that its quarantine needs a new owner.
func (n neighbour) isOrphan() bool { return n.Dropped && !n.exists }

// blocks reports whether a relay with this topic template could overtake the neighbour's quarantined events.
func (n neighbour) blocks(topic string) bool {
	return n.Events > 0 && (topic == "" || n.topic == "" || n.topic == topic)
}

// neighbours returns the neighbours of a slot or cursor. There are none if walpost's tables are missing or unreadable.
func (c *Conn) neighbours(ctx context.Context, name string, tables []catalog.Table) ([]neighbour, error) {
	oids, names, err := catalog.Identify(ctx, c.primary, tables)
	if err != nil {
		return nil, err
	}
	found, err := checkpoint.Neighbours(ctx, c.primary, name, oids, names)
	if err != nil || len(found) == 0 {
		return nil, failed("check for other slots of these tables", checkpoint.IgnoreNoStore(err))
	}
	sources, err := c.sources(ctx)
	list := make([]neighbour, len(found))
	for i, other := range found {
		list[i] = neighbour{Neighbour: other, exists: slices.Contains(sources, other.Slot)}
		if err == nil && other.Events > 0 {
			list[i].topic, err = lastTopic(ctx, c.primary, other.Slot)
		}
	}
	return list, err
}

func (o *observer) readNeighbours(ctx context.Context) (err error) {
	o.others, err = o.neighbours(ctx, o.names()[0], o.Tables)
	return err
}

// lastTopic returns the topic template with which a slot or cursor has published last, or "".
func lastTopic(ctx context.Context, conn *pgx.Conn, name string) (topic string, err error) {
	err = pg.Savepoint(ctx, conn, func() error {
		topic, err = checkpoint.LastTopic(ctx, conn, name)
		return err
	})
	topic, _ = stored.ParseRouting(topic) // with another map, the unlisted values still share their topics
	return topic, failed("read the topic template", checkpoint.IgnoreNoStore(err))
}

// sources returns the names of all slots and cursors.
func (c *Conn) sources(ctx context.Context) (all []string, err error) {
	for _, conn := range slices.Compact([]*pgx.Conn{c.primary, c.slotHost}) {
		var names []string
		if err := conn.QueryRow(ctx, `select array(select slot_name::text from pg_replication_slots)`).Scan(&names); err != nil {
			return nil, failed("check for slots", err)
		}
		all = append(all, names...)
	}
	cursors, err := checkpoint.Cursors(ctx, c.primary)
	return append(all, cursors...), failed("check for cursors", checkpoint.IgnoreNoStore(err))
}

// adoptQuarantines takes over the quarantines of dropped neighbours, and amends the note of the slot or cursor. A
// running relay has already read its quarantine, so it gets no open events. Resolved ones move too, or a replay would
// publish what was discarded.
func (a *applier) adoptQuarantines(ctx context.Context, running bool) error {
	others, err := a.neighbours(ctx, a.Slot, a.Tables)
	if err != nil || len(others) == 0 {
		return err
	}
	sources, err := a.sources(ctx)
	if err != nil {
		return err
	}
	var notes []string
	for _, other := range others {
		adopts := other.isOrphan() && (other.Events == 0 || !running)
		if adopts {
			err = checkpoint.TakeQuarantine(ctx, a.primary, a.Slot, []string{other.Slot}, sources)
		}
		switch {
		case err != nil:
			return failed("take over the quarantined events of a dropped slot", err)
		case other.Events > 0 && adopts:
			const moved = "quarantined events moved from dropped %s %q to this %s: %d"
			notes = append(notes, fmt.Sprintf(moved, kind(other.Slot), other.Slot, kind(a.Slot), other.Events))
		case other.Events > 0 && !a.polls():
			e := other.describe(a.Slot, true)
			notes = append(notes, e.Text, e.Remedy().With(a.RelayFlags).String())
		}
	}
	item := &a.report.Items[len(a.report.Items)-1]
	item.Note = strings.TrimSuffix(strings.Join(append(notes, item.Note), "; "), "; ")
	return nil
}

// inheritCheckpoint gives a slot that was created by hand the checkpoint and the gap of a dropped one, whose
// quarantine it is about to adopt.
func (a *applier) inheritCheckpoint(ctx context.Context, info slot.Info) error {
	own, err := readCheckpoint(ctx, a.primary, a.Slot)
	if err != nil || own != nil || info.Active || info.ConfirmedFlushLSN == nil {
		return err
	}
	others, err := a.neighbours(ctx, a.Slot, a.Tables)
	if err != nil || !slices.ContainsFunc(others, func(n neighbour) bool { return n.blocks(a.Topic) && !n.exists }) {
		return err
	}
	hasGap, err := a.recordSlotGap(ctx, info.SystemID)
	if err != nil || !hasGap {
		return err
	}
	copied, err := readCheckpoint(ctx, a.primary, a.Slot)
	if err != nil {
		return err
	}
	if err := a.recordPublication(ctx); err != nil {
		return err
	}
	start := *info.ConfirmedFlushLSN
	if copied.SystemID == info.SystemID {
		start = max(start, copied.LSN) // where the two slots overlap, events are published or in the gap
	}
	return a.endGaps(ctx, info.SystemID, start)
}

func kind(name string) string {
	if checkpoint.IsCursor(name) {
		return "cursor"
	}
	return "slot"
}

// describe explains to the operator of the slot or cursor name who can publish the neighbour's quarantined events.
// begun says that name has a position of its own, and so needs nothing that the neighbour has not sent.
func (n neighbour) describe(name string, begun bool) *problem.Error {
	events := fmt.Sprintf("%d events remain", n.Events)
	if n.Events == 1 {
		events = "1 event remains"
	}
	own := fmt.Sprintf("%s %q", kind(name), name)
	e := &problem.Error{Kind: slot.ErrNotFound, Text: fmt.Sprintf("%s in the quarantine of %s %q, which ", events, kind(n.Slot), n.Slot)}
	switch {
	case n.isOrphan():
		e.Text += "was dropped: no relay publishes from that quarantine"
		e.Fix = problem.Do("stop the relay of %s, run %q, and start it again", own, walpost.Init)
	case !n.exists: // it may not be gone for good
		e.Text += "no longer exists: no relay publishes from that quarantine"
		e.Fix = problem.Do("if %s has replaced that slot, stop the relay, run %q and %q, and start it again",
			own, walpost.SlotDropNamed.With(n.Slot), walpost.Init).
			Or("if that slot was lost, %q recreates it", walpost.RecoverSlot.With(n.Slot))
	case n.Polls():
		e.Text += "also published these tables: only a relay that polls with that cursor can publish them"
		e.Fix = problem.Do("if %s replaces that cursor, stop both relays, delete from walpost.poll_cursor where source = %s, "+
			"run %q, and start the relay of the new %s", own, pg.QuoteLiteral(n.Slot), walpost.Init, kind(name))
	default:
		move := problem.Do("stop the relays, and run %q and %q, which moves the quarantine",
			walpost.SlotDropNamedLeaveGap.With(n.Slot), walpost.Init)
		if begun {
			move = problem.Do("move the quarantine as described in docs/reference/switching.md#renaming-a-slot")
		}
		e.Text += "also published these tables: only a relay of that slot can publish them"
		e.Fix = problem.Do("if %s replaces that slot, %s", own, move).
			Else("otherwise empty it: %q", walpost.QuarantineListSlot.With(n.Slot))
	}
	return e
}

// refusal keeps a new slot or cursor from starting. A relay blocks only the aggregates in its own quarantine, so it
// would publish the successors of the neighbour's events first (I2).
func (n neighbour) refusal(name string, begun bool) error {
	e := n.describe(name, begun)
	e.Kind = catalog.ErrUnfit
	e.Text += "; newer events of the same aggregates would overtake them"
	return e
}

// CheckPredecessors returns that refusal, of the kind catalog.ErrUnfit, until a relay of this name has run. topic is the
// topic template, or empty if there is none.
func CheckPredecessors(ctx context.Context, conn *pgx.Conn, name, topic string, tables []catalog.Table) error {
	own, err := readCheckpoint(ctx, conn, name)
	if err != nil || own != nil && own.Epoch > 0 {
		return err
	}
	others, err := borrow(conn).neighbours(ctx, name, tables)
	first := slices.IndexFunc(others, func(n neighbour) bool { return n.blocks(topic) })
	if err != nil || first < 0 {
		return err
	}
	return others[first].refusal(name, own != nil)
}

// Stranded describes the quarantined events of the neighbours that no longer exist or have no relay.
func Stranded(ctx context.Context, conn *pgx.Conn, name string, tables []catalog.Table) (list []*problem.Error, err error) {
	others, err := borrow(conn).neighbours(ctx, name, tables)
	others = slices.DeleteFunc(others, func(n neighbour) bool { return n.Events == 0 })
	if err != nil || len(others) == 0 {
		return nil, err
	}
	idle, err := checkpoint.IdleCursors(ctx, conn)
	if err != nil {
		return nil, failed("check for cursors", err)
	}
	own, err := readCheckpoint(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	topic, err := lastTopic(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	for _, other := range others {
		relays, err := slot.Users(ctx, conn, other.Slot) // a relay that decodes on a standby has its slot there
		if err != nil {
			return nil, err
		}
		matters := !other.exists || slices.Contains(idle, other.Slot) || !other.Polls() && other.blocks(topic)
		if matters && len(relays) == 0 {
			list = append(list, other.describe(name, own != nil))
		}
	}
	return list, nil
}

// CheckKnown refuses to make a slot that walpost has never known, while another one publishes the same tables: it
// is likely that the other one is meant. "walpost init" makes it all the same.
func CheckKnown(ctx context.Context, conn *pgx.Conn, name string, tables []catalog.Table) error {
	own, err := readCheckpoint(ctx, conn, name)
	if err != nil || own != nil {
		return err
	}
	list, err := borrow(conn).neighbours(ctx, name, tables)
	if err != nil || len(list) == 0 {
		return err
	}
	others := make([]string, len(list))
	for i := range list {
		others[i] = fmt.Sprintf("%q", list[i].Slot)
	}
	return &problem.Error{
		Kind: slot.ErrNotFound, Text: fmt.Sprintf("slot %q never existed; walpost has published these tables from slot %s", name, strings.Join(others, ", ")),
		Fix: problem.Do("select the existing one with %s, or run %q to create a slot with the new name",
			checkpoint.RelayFlags(list[0].Slot), walpost.Init),
	}
}
