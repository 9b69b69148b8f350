package source

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/slot"
)

// Failover is what package topology needs to follow a source to a new primary.
type Failover interface {
	// WatchInterval is how often a relay checks that it still reads the newest primary.
	WatchInterval() time.Duration
	// CountStranded counts the events that an old primary has and the current one lacks, and sets the gap's range.
	// diverged says that the WAL of the two servers is known to differ.
	CountStranded(ctx context.Context, old OldPrimary, gap *checkpoint.Gap) (events int, diverged bool, err error)
	// TimelineEnd returns the source's position at which the server at left an earlier timeline, or 0 if it has none.
	TimelineEnd(ctx context.Context, at *pgx.ConnConfig, application string, timeline int32) pglogrepl.LSN
}

// OldPrimary is a server on which events may have been left behind.
type OldPrimary struct {
	Config *pgx.ConnConfig
	Conn   *pgx.Conn
	// Current is the primary to compare it with. It may be nil if AllPending is set.
	Current *pgx.ConnConfig
	// AllPending says that the point of divergence is unknown, so that every event pending in the old slot counts.
	AllPending  bool
	Application string
	Outbox      *tables.Outbox
}

func (s slotSource) WatchInterval() time.Duration { return s.cfg.Postgres.PollInterval }

// WatchInterval is longer, because each check takes several transactions and an idle polling relay should need few.
func (c cursorSource) WatchInterval() time.Duration { return 3 * c.cfg.Postgres.PollInterval }

func (s slotSource) CountStranded(ctx context.Context, old OldPrimary, gap *checkpoint.Gap) (events int, diverged bool, err error) {
	if !old.AllPending {
		var from pglogrepl.LSN
		if from, diverged, err = slot.Diverged(ctx, old.Current, old.Config, old.Application); !diverged {
			return 0, false, err
		}
		gap.From = max(gap.From, from)
	}
	events, err = s.countInSlot(ctx, old, gap)
	return events, diverged, err
}

// countInSlot reads a copy of the old primary's slot, and counts the unpublished events that were committed after
// the timelines diverged. Quarantined events count too, though the slot has passed them.
func (s slotSource) countInSlot(ctx context.Context, old OldPrimary, gap *checkpoint.Gap) (events int, err error) {
	cfg, conn := s.cfg, old.Conn
	aside, end, err := checkpoint.AsideSince(ctx, conn, cfg.Postgres.Slot, gap.From)
	if err != nil {
		return 0, err
	}
	gap.To = end
	from := gap.From
	if c, err := checkpoint.Read(ctx, conn, cfg.Postgres.Slot); err == nil && c != nil { // after a crash the slot is older
		from = max(from, c.LSN)
	}
	d := decoder.New()
	read, err := slot.Preview(ctx, slot.PreviewOptions{
		Config: old.Config, Application: old.Application, Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication, Messages: old.Outbox.Messages,
		LongMessage: 1 << 20, // no value is needed
	}, func(m *slot.Message) (bool, error) {
		c, err := rows.Decode(d, m)
		if err == nil && (c.Kind == decoder.KindInsert || c.Kind == decoder.KindMessage) && c.Transaction != nil && c.Transaction.CommitLSN >= from {
			events++
			gap.To = max(gap.To, c.Transaction.CommitLSN+1)
		}
		return err == nil, err
	})
	if err == nil && !read.All {
		err = errors.New("its slot was not read to the end in time")
	}
	if err == nil && end > 0 && len(aside) == 0 {
		err = errors.New("a gap is open there")
	}
	return max(events, len(aside)), err // the slot may have those in quarantine, too
}

// CountStranded compares the two tables. The gap's end is no WAL position here; it only grows with each event.
func (c cursorSource) CountStranded(ctx context.Context, old OldPrimary, gap *checkpoint.Gap) (events int, diverged bool, err error) {
	name, conn := c.name(), old.Conn
	var ours *pgx.Conn // nil: all that waits counts
	if old.Current != nil {
		if ours, err = pg.Connect(ctx, old.Current, old.Application); err != nil {
			return 0, false, err
		}
		defer func() { _ = ours.Close(context.WithoutCancel(ctx)) }()
	}
	aside, _, err := checkpoint.AsideSince(ctx, conn, name, 0)
	if err != nil {
		return 0, false, err
	}
	if len(aside) > 0 && ours != nil {
		here, _, err := old.Outbox.Known(ctx, ours, aside)
		if err != nil {
			return 0, false, err
		}
		aside = slices.DeleteFunc(aside, func(id string) bool { return here[id] })
	}
	rows, highest, err := poll.OnlyThere(ctx, conn, ours, name, tables.Polled(c.cfg), RolesOf(c.cfg))
	if n := rows + len(aside); n > 0 {
		gap.To = gap.From + pglogrepl.LSN(max(highest, 0)) + pglogrepl.LSN(n)
	}
	return max(rows, len(aside)), false, err
}

func (slotSource) TimelineEnd(ctx context.Context, at *pgx.ConnConfig, application string, timeline int32) pglogrepl.LSN {
	end, _ := slot.TimelineEnd(ctx, at, application, timeline) // without an answer, all events count
	return end
}

func (cursorSource) TimelineEnd(context.Context, *pgx.ConnConfig, string, int32) pglogrepl.LSN {
	return 0
}
