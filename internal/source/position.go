package source

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot"
)

// Position is where a source stands, and which events it can no longer deliver.
type Position interface {
	// Inspect reads the state of the slot. For a cursor it returns a slot that does not exist and sends no query,
	// which a server without replication may refuse.
	Inspect(ctx context.Context, conn *pgx.Conn) (*slot.Info, error)
	// Published returns how far events are published. It gives a running relay up to wait to confirm the latest commits.
	Published(ctx context.Context, conn *pgx.Conn, wait time.Duration) (Published, error)
	// Lost returns why the slot must be recreated, or nil. It takes the result of Inspect and the open gaps.
	// A cursor is never lost in this sense: "walpost init" recreates it.
	Lost(info *slot.Info, database string, open []checkpoint.Gap) error
	// WithUnrecordedGap adds the gap of a lost or missing slot to the open ones, unless a relay has recorded it.
	WithUnrecordedGap(ctx context.Context, conn *pgx.Conn, open []checkpoint.Gap) ([]checkpoint.Gap, error)
	// DescribeGaps sets the fields of the gaps that depend on the source and that their hints need.
	DescribeGaps(gaps []checkpoint.Gap)
}

// Published is the point before which all events are published or quarantined.
type Published struct {
	Before string // in the form that pg.WrittenAfter takes; empty if unknown
	Behind bool   // the relay did not confirm the latest commits in time, or none runs
	// Recheck waits for the relay again and returns a later point. It is nil if Before is exact or the relay is behind.
	Recheck func(context.Context) (string, error)
}

func (s slotSource) Inspect(ctx context.Context, conn *pgx.Conn) (*slot.Info, error) {
	return slot.Inspect(ctx, conn, s.name())
}

func (c cursorSource) Inspect(context.Context, *pgx.Conn) (*slot.Info, error) {
	return &slot.Info{Name: c.name()}, nil
}

func (s slotSource) Published(ctx context.Context, conn *pgx.Conn, wait time.Duration) (Published, error) {
	// This finds no cursor, but it fails for a role that may not read walpost's tables. The read below ignores that.
	if _, err := checkpoint.ReadCursor(ctx, conn, s.name()); err != nil {
		return Published{}, pg.Describe(err)
	}
	confirmed := func(ctx context.Context, read func(context.Context, *pgx.Conn, string, time.Duration) (string, error)) (string, error) {
		info, err := s.Inspect(ctx, conn)
		if err != nil {
			return "", err
		}
		if !info.Active { // nobody would confirm
			return read(ctx, conn, s.name(), 0)
		}
		return read(ctx, conn, s.name(), wait)
	}
	point, err := confirmed(ctx, slot.ConfirmedBefore)
	if err != nil {
		return Published{}, err
	}
	if point != "" {
		p := Published{Before: point}
		if !strings.Contains(point, ":") { // a transaction id, which is less exact than a snapshot
			p.Recheck = func(ctx context.Context) (string, error) { return confirmed(ctx, slot.ConfirmedSeen) }
		}
		return p, nil
	}
	point, err = checkpoint.PublishedBefore(ctx, conn, s.name())
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		return Published{}, pg.Describe(err)
	}
	return Published{Before: point, Behind: true}, nil
}

func (c cursorSource) Published(ctx context.Context, conn *pgx.Conn, wait time.Duration) (Published, error) {
	for deadline := time.Now().Add(wait); ; {
		cursor, err := checkpoint.ReadCursor(ctx, conn, c.name())
		if err != nil {
			return Published{}, pg.Describe(err)
		}
		if cursor == nil {
			return Published{Behind: true}, nil
		}
		publishing := cursor.Held && cursor.Windows > 0
		if !publishing || time.Now().After(deadline) {
			return Published{Before: cursor.Published, Behind: publishing || !cursor.Held}, nil
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return Published{}, err
		}
	}
}

func (s slotSource) Lost(info *slot.Info, database string, open []checkpoint.Gap) error {
	err := slot.CheckSlot(info, database)
	if err != nil && s.cfg.Messages() {
		return slot.WithoutTable(err)
	}
	if err != nil || info.Active {
		return err
	}
	for _, g := range open {
		if g.Reason == checkpoint.SlotLost && g.To == 0 { // only the relay has seen it: the catalog shows a valid slot
			return &problem.Error{Kind: slot.ErrLost, Text: g.Detail}
		}
	}
	return nil
}

func (cursorSource) Lost(*slot.Info, string, []checkpoint.Gap) error { return nil }

func (s slotSource) WithUnrecordedGap(ctx context.Context, conn *pgx.Conn, open []checkpoint.Gap) ([]checkpoint.Gap, error) {
	recorded := slices.ContainsFunc(open, func(g checkpoint.Gap) bool {
		return g.To == 0 && (g.Reason == checkpoint.SlotLost || g.Reason == checkpoint.SlotMissing)
	})
	if recorded {
		return open, nil
	}
	info, err := s.Inspect(ctx, conn)
	if err != nil {
		return nil, err
	}
	stored, err := checkpoint.Read(ctx, conn, s.name())
	if err != nil {
		return nil, err
	}
	if gap := gapOfSlot(info, stored, conn.Config().Database); gap != nil {
		open = append(open, *gap)
	}
	return open, nil
}

// gapOfSlot returns nil if the slot is valid or not expected to exist: another tool may have written the topics, a
// standby has its own slots, and "walpost slot drop" leaves a checkpoint without a publication.
func gapOfSlot(info *slot.Info, stored *checkpoint.Checkpoint, database string) *checkpoint.Gap {
	broken := slot.CheckSlot(info, database)
	reason := continuity.SlotGoneReason(broken)
	expected := !info.InRecovery && stored.Known() && stored.Publication != ""
	if reason == "" || reason == checkpoint.SlotMissing && !expected {
		return nil
	}
	gap := continuity.SlotGone(cmp.Or(stored, &checkpoint.Checkpoint{}), reason, broken.Error())
	gap.NotedAt = time.Now()
	return &gap
}

func (cursorSource) WithUnrecordedGap(_ context.Context, _ *pgx.Conn, open []checkpoint.Gap) ([]checkpoint.Gap, error) {
	return open, nil
}

func (s slotSource) DescribeGaps(gaps []checkpoint.Gap) {
	if s.cfg.Messages() {
		checkpoint.OfMessages(gaps)
	}
}

func (c cursorSource) DescribeGaps(gaps []checkpoint.Gap) {
	for i := range gaps {
		gaps[i].Polled, gaps[i].Marks = true, MarksOf(c.cfg)
	}
}
