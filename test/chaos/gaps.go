package main

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// gap is a range of the WAL of which walpost says that events may be missing.
type gap struct {
	id       int64
	from, to uint64
	reason   string
}

func (g gap) String() string {
	return fmt.Sprintf("%s to %s (%s)", pglogrepl.LSN(g.from), pglogrepl.LSN(g.to), g.reason)
}

// openGaps are those that are not closed yet.
func (s *servers) openGaps(ctx context.Context) ([]gap, error) {
	return s.readGaps(ctx, "closed_at is null")
}

func (s *servers) readGaps(ctx context.Context, which string) (list []gap, err error) {
	err = s.query(ctx, func(db *pgx.Conn) error {
		rows, err := db.Query(ctx, `select id, (from_lsn - '0/0')::int8, (coalesce(to_lsn, '7FFFFFFF/0') - '0/0')::int8, reason
			from walpost.gap where slot = any($1) and `+which, s.stores())
		if err != nil {
			return err
		}
		list, err = pgx.CollectRows(rows, func(row pgx.CollectableRow) (g gap, err error) {
			err = row.Scan(&g.id, &g.from, &g.to, &g.reason)
			if s.polls { // its positions are none of the WAL, so that it covers no event here
				g.from, g.to = math.MaxUint64, 0
			}
			return g, err
		})
		return err
	})
	return list, err
}

// gaps is I9: what is missing is covered by a gap, and nothing is green over one.
// A gap that was shown is closed, in one of the two ways that there are, so that the
// next round begins without.
func (b *bench) gaps(ctx context.Context) error {
	open, err := b.servers.openGaps(ctx)
	missing := len(b.judge.lost) + len(b.judge.stale)
	if err != nil || len(open)+missing == 0 {
		return err
	}
	ready, status := b.first.ready(ctx), b.status(ctx)
	said := fmt.Sprintf("/readyz says %s, status ends with code %d", ready, status)
	b.note("%d events are missing; gaps: %v; %s", missing, open, said)
	b.judge.lost = b.judge.excuse(b.judge.lost, open)
	b.judge.stale = b.judge.excuse(b.judge.stale, open)
	if n := len(b.judge.lost) + len(b.judge.stale); n > 0 {
		b.complain("%d events are missing and no gap covers them; %s", n, said)
	}
	if len(open) == 0 {
		return nil
	}
	if ready.code == http.StatusOK || status == 0 {
		b.complain("green over a gap: %v; %s", open, said)
		return nil
	}
	return b.operator.closeGaps(ctx, open)
}

func covered(gaps []gap, e *event) bool {
	return slices.ContainsFunc(gaps, func(g gap) bool { return g.from <= e.commit.lsn && e.commit.lsn <= g.to })
}

// excuse returns which of these missing events no gap covers.
func (j *judge) excuse(missing []int, gaps []gap) (left []int) {
	for _, i := range missing {
		if e := &j.truth.events[i]; covered(gaps, e) {
			e.shown = true
			j.shown++
			j.excused = append(j.excused, i)
		} else {
			left = append(left, i)
		}
	}
	return left
}
