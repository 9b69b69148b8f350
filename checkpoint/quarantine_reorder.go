package checkpoint

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// reorderSQL gives new ids to the events of a key, from the first one that is not in the order of the positions. An event
// without a position stays behind the newest one that was before it.
const reorderSQL = withMine + `
events as (
  select id, topic, key, row_number() over by_id as is_at,
         case when commit_lsn <> '0/0' then place else max(place) over by_id end as place
    from walpost.quarantine, lateral (select (commit_lsn - '0/0') * 4294967296 + ordinal as place) p
   where slot = $1 and topic <> '' and ` + openStates + ` and not ` + releasing + `
  window by_id as (partition by topic, key order by id)),
ordered as (select id, topic, key, is_at, row_number() over (partition by topic, key order by place, id) as n from events),
moves as (select id, n, bool_or(n <> is_at) over (partition by topic, key order by n) as moved from ordered),
was as (delete from walpost.quarantine q using mine, moves where q.id = moves.id and moves.moved returning q.*, moves.n),
kept as (
  insert into walpost.quarantine (slot, ` + givenColumns + `, number, noted_at, attempts, resolved_by, resolved_because)
  select slot, ` + givenColumns + `, coalesce(number, id), noted_at, attempts, resolved_by, resolved_because from was order by n, id)
select count(*) from mine`

// Reorder brings the events of each key into the order of their positions. An event that was kept as Unplaced gets its position
// when it comes again, and older events of its key may have been kept since.
func (s *Store) Reorder(ctx context.Context) error {
	return s.doJoins(ctx, "order the events in quarantine", func(conn *pgx.Conn) error { return s.guarded(ctx, conn, reorderSQL) })
}
