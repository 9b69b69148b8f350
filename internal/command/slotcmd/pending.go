package slotcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// What the commands on a slot share: the connections, and a count of the events that the slot has not sent.

// Options are the options of advance and drop.
type Options struct {
	To     string
	Skip   bool
	Gap    bool
	Reason string
	Plan   bool
	Wait   time.Duration
}

// slotRun is one command on the slot.
type slotRun struct {
	*command.Session
	flags *Options

	info    *slot.Info
	from    pglogrepl.LSN // everything before it is published
	to      pglogrepl.LSN
	skipped checkpoint.SkippedWAL

	events        int64
	counted       bool
	noPublication bool // there is no publication, so that the server cannot tell what are events
	// altered says that the publication is not what the last relay has left: PostgreSQL may leave out events.
	altered error
	// passed is what the slot has passed before this command, and no relay has published or noted; nil: nothing is known.
	passed  *checkpoint.Gap
	foreign bool     // walpost does not know the slot
	bare    bool     // there are no tables of walpost
	tables  []string // with events, each with their number

	sentByOther int64      // events that this slot has not sent, and another one has
	next        *successor // that other one, or nil
}

// onSlot calls do in a session on the slot.
func onSlot(ctx context.Context, a *command.App, f *Options, do func(*slotRun, context.Context) error) error {
	cfg, err := a.Load(config.NeedPostgres)
	if err != nil {
		return err
	}
	return a.Run(ctx, cfg, command.Spec{Purpose: "slot", Server: command.SlotAndPrimary}, func(s *command.Session) error {
		return do(&slotRun{Session: s, flags: f, info: s.SlotInfo}, ctx)
	})
}

// idle refuses while a relay is there.
func (r *slotRun) idle(ctx context.Context) (err error) {
	if r.info, err = slot.Inspect(ctx, r.SlotConn, r.info.Name); err != nil {
		return err
	}
	users, err := slot.KnownUsers(ctx, r.SlotConn, r.info.Name)
	if err != nil {
		return err
	}
	if len(users) == 0 && !r.info.Active {
		return nil
	}
	who := diagnose.Holder(r.info)
	if len(users) > 0 {
		list := make([]string, len(users))
		for i, u := range users {
			list[i] = fmt.Sprintf("%s (PID %d", u.Application, u.PID)
			if u.Address != "" {
				list[i] += " from " + u.Address
			}
			list[i] += ")"
		}
		who = strings.Join(list, ", ")
	}
	return &problem.Error{
		Code: cli.Failure, Err: fmt.Errorf("slot %q is in use: %s", r.info.Name, who),
		Fix: problem.Plain("stop every relay of this slot and run this again; a running relay advances the slot automatically"),
	}
}

// look finds out what would be skipped.
func (r *slotRun) look(ctx context.Context) (err error) {
	if err := r.idle(ctx); err != nil {
		return err
	}
	end, before, err := slot.Ended(ctx, r.SlotConn)
	if err != nil {
		return err
	}
	if r.to = end; r.flags.To != "" {
		if r.to, err = pglogrepl.ParseLSN(r.flags.To); err != nil {
			return cli.UsageError(fmt.Sprintf("--to: %q is not a valid LSN", r.flags.To), "use PostgreSQL's format, such as 0/5A3F2B8")
		}
		if before = ""; r.to > end {
			return cli.UsageError(fmt.Sprintf("--to: the WAL ends at %s", end), "pass an earlier LSN, or omit --to")
		}
	}
	left, err := checkpoint.Read(ctx, r.Conn, r.info.Name)
	if err := command.OptionalStore(err); err != nil {
		return err
	}
	r.bare, r.foreign = err != nil, !left.Known()
	r.from = command.SentBefore(r.info, left, end)
	r.skipped = checkpoint.SkippedWAL{To: r.to, Before: before, Because: r.flags.Reason}
	if err := r.lookBehind(ctx, left); err != nil {
		return err
	}
	if err := r.count(ctx, left); err != nil || r.counted || left == nil {
		return err
	}
	r.counted, err = r.successorHasAll(ctx, left)
	return err
}

// lookBehind finds out whether the slot was advanced or made anew since the last relay. Where only a comparison with Kafka can
// tell, as after a kill, --leave-gap leaves that to the refill.
func (r *slotRun) lookBehind(ctx context.Context, left *checkpoint.Checkpoint) error {
	if r.passed = nil; left == nil || left.SystemID != r.info.SystemID { // the next relay notes another cluster in any case
		return nil
	}
	found := slot.FoundOn(ctx, r.SlotConn, r.info, left.Timeline)
	gap, maybe, err := continuity.PassedOver(left, found)
	if err != nil {
		return err
	}
	switch {
	case gap != nil:
		r.passed = gap
	case left.Advanced != nil:
		r.passed = &checkpoint.Gap{From: left.Advanced.From, To: left.Advanced.To, Detail: fmt.Sprintf("no relay has found out yet whether the slot was advanced past events; %q does that", walpost.Drain)}
	case maybe && r.flags.Gap:
		r.passed = &checkpoint.Gap{From: max(left.LSN, left.Began), To: found.Slot, Detail: "it is not known whether a relay has moved the slot there"}
	}
	return nil
}

// muchWAL takes the server some time to read.
const muchWAL = 64 << 20

// count finds out how many events would be given up.
func (r *slotRun) count(ctx context.Context, left *checkpoint.Checkpoint) error {
	if err := r.RefuseForeignSlot(ctx); err != nil {
		return err
	}
	publication, err := catalog.FindPublication(ctx, r.SlotConn, r.Config.Postgres.Publication)
	if err != nil {
		return err
	}
	if publication == nil {
		r.noPublication = true
		return nil
	}
	if left != nil {
		if r.altered, err = r.publicationSince(ctx, publication, left.Publication); err != nil || r.altered != nil {
			return err
		}
	}
	if lag := int64(r.to - r.from); r.to > r.from && lag > muchWAL {
		r.Note(fmt.Sprintf("counting the events in %s of WAL, for %s at most", words.Size(&lag), r.flags.Wait))
	}
	changes, counted, err := r.peek(ctx, r.from)
	if err != nil {
		return err
	}
	r.counted = counted
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err != nil {
		return err
	}
	var published map[uint32]int64
	if left != nil {
		if published, err = r.publishedBySuccessor(ctx, selected.Tables, changes); err != nil {
			return err
		}
	}
	for _, c := range changes {
		name, is, err := r.outbox(ctx, c.OID, selected.Tables, left)
		if err != nil {
			return err
		}
		if !is {
			continue
		}
		r.sentByOther += published[c.OID]
		c.Events -= published[c.OID]
		if c.Events > 0 {
			r.events += c.Events
			r.tables = append(r.tables, fmt.Sprintf("%d of %s", c.Events, name))
		}
	}
	return nil
}

// publicationSince says how the publication differs from the one that the last relay has left.
func (r *slotRun) publicationSince(ctx context.Context, publication *catalog.Publication, mark string) (altered, err error) {
	if was := catalog.MarkedName(mark); was != "" && was != publication.Name {
		return fmt.Errorf("the last relay had publication %q, and not %q", was, publication.Name), nil
	}
	selected, err := r.Outbox.Select(ctx, r.Conn)
	if err != nil {
		return nil, err
	}
	now, err := catalog.CheckPublication(ctx, r.SlotConn, publication.Name, selected.Tables)
	switch {
	case err == nil:
		return now.ChangedSince(mark), nil
	case errors.Is(err, catalog.ErrPublication) && r.Connector == nil: // a connector's may have a row filter
		return err, nil
	case errors.Is(err, catalog.ErrPublication), errors.Is(err, catalog.ErrTable): // the WAL still has events of a table that was dropped
		return nil, nil
	}
	return nil, err
}

// peek counts what the slot would send of the commits from a position on.
func (r *slotRun) peek(ctx context.Context, from pglogrepl.LSN) (list []slot.Changes, counted bool, err error) {
	return slot.PeekChanges(ctx, r.SlotConn, slot.ChangesOptions{
		Slot: r.info.Name, Publication: r.Config.Postgres.Publication, From: from, To: r.to, Wait: r.flags.Wait,
		Updates: r.Outbox.Updates, Messages: r.Outbox.Messages,
	})
}
