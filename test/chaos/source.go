package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
)

// What is different where the relay asks the table, and has no slot.

const (
	sourceSlot = "slot"
	sourcePoll = "poll"
)

// flags are those of all commands.
func (s *servers) flags() []string {
	flags := []string{"--slot", slotName, "--publication", slotName}
	if s.polls {
		flags = append(flags, "--source", sourcePoll)
	}
	if s.shares > 0 {
		flags = append(flags, "--mark-column", "published_at", "--shares", strconv.Itoa(s.shares))
	}
	return flags
}

// stores are the names under which walpost's tables have what is kept for the relay: one for each share.
func (s *servers) stores() []string {
	if s.polls {
		return checkpoint.Shares(slotName+".poll", s.shares)
	}
	return []string{slotName}
}

// target is what was committed at a moment: all below the end of the WAL, or all that is visible in a snapshot.
type target struct {
	lsn      uint64
	snapshot string
}

func (t target) String() string {
	if t.snapshot != "" {
		return "snapshot " + t.snapshot
	}
	return pglogrepl.LSN(t.lsn).String()
}

func (s *servers) committed(ctx context.Context) (t target, err error) {
	if !s.polls {
		t.lsn, err = s.walEnd(ctx)
		return t, err
	}
	err = s.query(ctx, func(db *pgx.Conn) error {
		return db.QueryRow(ctx, `select pg_current_snapshot()::text`).Scan(&t.snapshot)
	})
	return t, err
}

const publishedSQL = `
select done_snapshot::text, not exists (select from public.outbox_events
    where tx >= pg_snapshot_xmin(c.done_snapshot) and pg_visible_in_snapshot(tx, $1::text::pg_snapshot) and not pg_visible_in_snapshot(tx, c.done_snapshot))
  from walpost.poll_cursor c where source = any($2)`

// reached says whether the server knows that all of it is published, and where the relay is.
func (s *servers) reached(ctx context.Context, t target) (all bool, at target, err error) {
	if !s.polls {
		at.lsn, err = s.confirmed(ctx)
		return err == nil && at.lsn >= t.lsn, at, err
	}
	err = s.once(ctx, func(db *pgx.Conn) error {
		if s.shares > 0 {
			return db.QueryRow(ctx, allMarkedSQL, t.snapshot).Scan(&at.snapshot, &all)
		}
		return db.QueryRow(ctx, publishedSQL, t.snapshot, s.stores()).Scan(&at.snapshot, &all)
	})
	return err == nil && all, at, err
}

// streams says whether an instance has the slot, or the lease of the cursor.
func (b *bench) streams(ctx context.Context, i *instance) bool {
	if b.servers.polls {
		return i.ready(ctx).code == http.StatusOK
	}
	return b.recorder.streaming(i.name)
}

// snapshot is a pg_snapshot; nil: there is none.
type snapshot struct {
	xmax    uint64
	running []uint64
}

func parseSnapshot(text string) (*snapshot, error) {
	parts := strings.Split(text, ":")
	if len(parts) != 3 {
		return nil, fmt.Errorf("%q is no snapshot", text)
	}
	s := &snapshot{}
	var err error
	if s.xmax, err = strconv.ParseUint(parts[1], 10, 64); err != nil {
		return nil, err
	}
	for _, id := range strings.FieldsFunc(parts[2], func(r rune) bool { return r == ',' }) {
		n, err := strconv.ParseUint(id, 10, 64)
		if err != nil {
			return nil, err
		}
		s.running = append(s.running, n)
	}
	return s, nil
}

func (s *snapshot) has(xid uint64) bool { return xid < s.xmax && !slices.Contains(s.running, xid) }

// covers says whether an event was confirmed by then.
func (s *sample) covers(e *event) bool {
	switch {
	case s.published == nil:
		return !e.commit.reaches(s.confirmed)
	case s.confirmed.era != e.commit.era:
		return s.confirmed.era > e.commit.era
	}
	return s.published.has(uint64(e.xid)) // no round has so many transactions that the ids come again
}

// polled is what the cursor or the marks say is published.
func (s *servers) polled(ctx context.Context) (*snapshot, error) {
	if s.shares > 0 {
		return s.marked(ctx)
	}
	var text string
	err := s.once(ctx, func(db *pgx.Conn) error {
		return db.QueryRow(ctx, `select done_snapshot::text from walpost.poll_cursor where source = any($1)`, s.stores()).Scan(&text)
	})
	if err != nil {
		return nil, err
	}
	return parseSnapshot(text)
}
