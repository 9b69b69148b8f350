package checkpoint

import (
	"context"
	"encoding/json"
	"errors"

	"github.com/jackc/pgx/v5"
)

// Replay is a run that publishes events again, as far as it has come.
type Replay struct {
	Run  string // names it, here and in its records
	Slot string
	// Selection is what it publishes, as its caller wrote it down.
	Selection json.RawMessage
	Events    int64  // published
	Table     string // table that is read; Place is its last row that is done with
	Place     string
	Finished  bool
}

const createReplay = `create table if not exists walpost.replay (
  run         text primary key,
  slot        text not null,
  selection   jsonb not null,
  events      bigint not null,
  at_table    text not null,
  at_place    text not null,
  started_at  timestamptz not null default now(),
  updated_at  timestamptz not null default now(),
  finished_at timestamptz
)`

const saveReplay = `
insert into walpost.replay as r (run, slot, selection, events, at_table, at_place, finished_at) values ($1, $2, $3::jsonb, $4, $5, $6, case when $7::boolean then now() end)
on conflict (run) do update set events = excluded.events, at_table = excluded.at_table, at_place = excluded.at_place, updated_at = now(), finished_at = excluded.finished_at`

// Save notes how far it is.
func (r *Replay) Save(ctx context.Context, db Executor) error {
	_, err := run(ctx, db, saveReplay, r.Run, r.Slot, string(r.Selection), r.Events, r.Table, r.Place, r.Finished)
	return err
}

// LoadReplay gives a run; nil: there is none of that name.
func LoadReplay(ctx context.Context, db Executor, slot, name string) (*Replay, error) {
	rows, err := db.Query(ctx, `select run, slot, selection, events, at_table, at_place, finished_at is not null from walpost.replay where slot = $1 and run = $2`, slot, name)
	if err != nil {
		return nil, noStore(err)
	}
	r, err := pgx.CollectExactlyOneRow(rows, pgx.RowToAddrOfStructByPos[Replay])
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	return r, noStore(err)
}

// ReplayRuns gives the names of the replays of all slots. The operator log also has those that could not be saved.
// A table that is missing, or that the role may not read, has none.
func ReplayRuns(ctx context.Context, db Executor) (map[string]bool, error) {
	runs := make(map[string]bool)
	for _, sql := range []string{`select run from walpost.replay`, `select run from walpost.operator_log where command = 'walpost replay'`} {
		rows, err := db.Query(ctx, sql)
		if err == nil {
			var name string
			_, err = pgx.ForEachRow(rows, []any{&name}, func() error {
				runs[name] = true
				return nil
			})
		}
		if err != nil && !errors.Is(noStore(err), ErrNoStore) {
			return nil, err
		}
	}
	return runs, nil
}

// Withheld is what must not be published from the table, because it is in quarantine, or
// was resolved there in another way.
type Withheld struct {
	Groups []Group // groups that have events in quarantine
	Events map[EventName]string
}

// EventName is an event as the quarantine names it.
type EventName struct{ Table, ID string }

// ReadWithheld reads that. The events come with their state: a published one was replaced,
// and one that is open makes no record, so that it cannot be known by its group.
func ReadWithheld(ctx context.Context, db Executor, slot string) (*Withheld, error) {
	w := &Withheld{Events: map[EventName]string{}}
	rows, err := db.Query(ctx, groupsSQL, slot)
	if err != nil {
		return nil, noStore(err)
	}
	if w.Groups, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Group]); err != nil {
		return nil, noStore(err)
	}
	rows, err = db.Query(ctx, `select source_table, event_id, state from walpost.quarantine where slot = $1
    and (state = 'discarded' or state = 'published' and resolved_by is not null or (is_row or topic = '') and `+openStates+`) order by id`, slot)
	if err != nil {
		return nil, noStore(err)
	}
	var e EventName
	var state string
	_, err = pgx.ForEachRow(rows, []any{&e.Table, &e.ID, &state}, func() error {
		w.Events[e] = state
		return nil
	})
	return w, noStore(err)
}

// PublishedBefore gives the transaction id below which everything is known to be
// published; empty: nothing is.
func PublishedBefore(ctx context.Context, db Executor, slot string) (xid string, err error) {
	rows, err := db.Query(ctx, `select coalesce(case when age(xmin) <= age(published_before::xid) then published_before::text end, '') from walpost.checkpoint where slot = $1`, slot)
	if err != nil {
		return "", noStore(err)
	}
	xid, err = pgx.CollectExactlyOneRow(rows, pgx.RowTo[string])
	if errors.Is(err, pgx.ErrNoRows) {
		return "", nil
	}
	return xid, noStore(err)
}
