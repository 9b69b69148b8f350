package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
)

// Operation is what an operator has told walpost to do, as walpost.operator_log keeps it:
// one row before it, and one with the outcome after it. No role needs the right to change
// or delete such a row.
type Operation struct {
	Run       string // both rows have it
	Slot      string
	Operator  string // the user and the machine, as the command says; the server adds who it was
	Command   string
	Arguments []string
	Reason    string
	Plan      []string // what was said before it
}

const createOperatorLog = `create table if not exists walpost.operator_log (
  id        bigint generated always as identity primary key,
  run       text not null,
  at        timestamptz not null default now(),
  slot      text not null,
  role      text not null default session_user,
  operator  text not null,
  command   text not null,
  arguments text[] not null,
  reason    text not null,
  plan      text[] not null,
  outcome   text
)`

// signOperation: time and role of an entry are the server's own, whatever is inserted, and the
// address from which it came is added to the operator.
const signOperation = `create or replace function walpost.sign_operation() returns trigger language plpgsql set search_path = pg_catalog, pg_temp as $$
begin
  new.at := clock_timestamp();
  new.role := session_user;
  new.operator := new.operator || ' from ' || coalesce(host(inet_client_addr()), 'the server');
  return new;
end $$`

const signOperations = `create or replace trigger sign_operation before insert on walpost.operator_log for each row execute function walpost.sign_operation()`

// Signed is an SQL condition: the server signs what is logged. A relay does without.
const Signed = `exists (select from pg_trigger where tgrelid = to_regclass('walpost.operator_log') and tgname = 'sign_operation')`

const logOperation = `
insert into walpost.operator_log (run, slot, operator, command, arguments, reason, plan, outcome)
values ($1, $2, $3, $4, $5, $6, $7, nullif($8, ''))`

// Log writes one row. The outcome is empty before the operation.
func (o *Operation) Log(ctx context.Context, db Executor, outcome string) error {
	_, err := run(ctx, db, logOperation, o.Run, o.Slot, o.Operator, o.Command, append([]string{}, o.Arguments...), o.Reason, append([]string{}, o.Plan...), outcome)
	return err
}

// Maintenance is planned work that an operator has announced: until it ends, delays are no
// surprise.
type Maintenance struct {
	Since, Until time.Time // by PostgreSQL's clock
	// Left is how long it lasts, for those who have another clock.
	Left   time.Duration
	Reason string
	By     string
}

const createMaintenance = `create table if not exists walpost.maintenance (
  slot       text primary key,
  started_at timestamptz not null default now(),
  until      timestamptz not null,
  reason     text not null,
  started_by text not null
)`

const startMaintenance = `
insert into walpost.maintenance as m (slot, until, reason, started_by) values ($1, now() + $2 * interval '1 second', $3, $4)
on conflict (slot) do update set until = excluded.until, reason = excluded.reason, started_by = excluded.started_by,
  started_at = case when m.until > now() then m.started_at else now() end`

const readMaintenance = `
select started_at, until, extract(epoch from until - now())::float8, reason, started_by
  from walpost.maintenance where slot = $1 and until > now()`

// StartMaintenance announces it, or gives it another end.
func StartMaintenance(ctx context.Context, db Executor, slot string, last time.Duration, reason, by string) error {
	_, err := run(ctx, db, startMaintenance, slot, last.Seconds(), reason, by)
	return err
}

// StopMaintenance ends it. It is false when there was none.
func StopMaintenance(ctx context.Context, db Executor, slot string) (stopped bool, err error) {
	n, err := run(ctx, db, `update walpost.maintenance set until = now() where slot = $1 and until > now()`, slot)
	return n > 0, err
}

// ReadMaintenance gives what is announced now; nil: nothing.
func ReadMaintenance(ctx context.Context, db Executor, slot string) (*Maintenance, error) {
	rows, err := db.Query(ctx, readMaintenance, slot)
	if err != nil {
		return nil, noStore(err)
	}
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (m Maintenance, err error) {
		var left float64
		err = row.Scan(&m.Since, &m.Until, &left, &m.Reason, &m.By)
		m.Left = time.Duration(left * float64(time.Second))
		return m, err
	})
	if err != nil || len(list) == 0 {
		return nil, noStore(err)
	}
	return &list[0], nil
}

// Maintenance is ReadMaintenance for the relay.
func (s *Store) Maintenance(ctx context.Context) (m *Maintenance, err error) {
	err = s.do(ctx, "check for a maintenance window", func(conn *pgx.Conn) error {
		m, err = ReadMaintenance(ctx, conn, s.slot)
		return err
	})
	return m, err
}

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
