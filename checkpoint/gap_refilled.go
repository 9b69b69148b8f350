package checkpoint

import (
	"context"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg/stored"
)

// refilled leaves a gap open to which a loss was added since the refill read it. That an operator has
// requested it again says nothing: the refill has chosen its topics before. Likewise a gap stays open
// if its slot was lost again, so that it has no end or ends after the rows that were read.
//
// A gap that was inherited from a dropped slot is closed there too, or it would keep cleanup from its rows for ever.
const refilled = `
with closed as (
update walpost.gap g set closed_at = now(), closed_by = session_user, closed_because = $2, to_lsn = $4::pg_lsn
  from unnest($3::bigint[], $5::integer[]) as read (id, losses)
 where slot = $1 and closed_at is null and requested_at is not null and g.id = read.id
   and (reason <> 'kafka_lost' or jsonb_array_length(coalesce(offsets, '[]')) = read.losses)
   and (reason not in ('slot_missing', 'slot_lost') or coalesce(to_lsn <= $4::pg_lsn, $4::pg_lsn = '0/0'))
returning g.noted_at, g.from_lsn, g.reason)
update walpost.gap g set closed_at = now(), closed_by = session_user, closed_because = 'filled by slot ' || $1
  from closed, walpost.checkpoint c
 where g.slot <> $1 and g.closed_at is null and (g.noted_at, g.from_lsn, g.reason) = (closed.noted_at, closed.from_lsn, closed.reason)
   and c.slot = g.slot and c.publication = ''`

// Refilled closes gaps: what was missing is published. They must have been requested. It fails on another
// server than that of the claim: a restored one can have other rows, and lack what the backfill has quarantined.
func (s *Store) Refilled(ctx context.Context, gaps []Gap, because string) error {
	var end pglogrepl.LSN
	for _, g := range gaps {
		end = max(end, g.To)
	}
	return s.do(ctx, "close the gaps", func(conn *pgx.Conn) error {
		if err := s.onClaimedServer(ctx, conn); err != nil {
			return err
		}
		_, err := run(ctx, conn, refilled, s.slot, because, idsOf(gaps), end.String(), column(gaps, func(g *Gap) int { return g.Losses }))
		return err
	})
}

// NoRows begins the part of Problem that names lost topics to which no row belongs any more.
const NoRows = stored.NoRows

// NeedsReplay says that another refill would publish nothing: the events belong to other topics now.
func (g Gap) NeedsReplay() bool { return stored.GapProblem(g.Problem).HasTopicsWithoutRows() }
