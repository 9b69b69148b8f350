package checkpoint

import (
	"context"
	"encoding/json"
	"time"

	"github.com/jackc/pgx/v5"
)

// Operation is an operator's command, as walpost.operator_log has it: one row before it acts, and one with its outcome.
type Operation struct {
	Run       string // the id that both rows share
	Slot      string
	Operator  string // the user and host as the command reports them; the server adds the address
	Command   string
	Arguments []string
	Reason    string
	Plan      []string // what the command announced
}

// Log appends one row. The outcome is empty before the command acts.
func (o *Operation) Log(ctx context.Context, db Executor, outcome string) error {
	return bind("logOperation", args{
		"run": o.Run, "slot": o.Slot, "operator": o.Operator, "command": o.Command, "arguments": notNull(o.Arguments),
		"reason": o.Reason, "plan": notNull(o.Plan), "outcome": outcome,
	}).exec(ctx, db)
}

// LogOperation is Operation.Log on the Store's connection.
func (s *Store) LogOperation(ctx context.Context, op *Operation, outcome string) error {
	return s.do(ctx, "write the operator log", func(ctx context.Context, conn *pgx.Conn) error { return op.Log(ctx, conn, outcome) })
}

// Maintenance is a window of planned work, during which delays are expected.
type Maintenance struct {
	Since, Until time.Time     // by PostgreSQL's clock
	Left         time.Duration // the time until Until, for callers with another clock
	Reason       string
	By           string
}

// StartMaintenance opens a window that lasts for a time, or gives the open one that end.
func StartMaintenance(ctx context.Context, db Executor, slot string, last time.Duration, reason, by string) error {
	return bind("startMaintenance", args{"slot": slot, "seconds": last.Seconds(), "reason": reason, "by": by}).exec(ctx, db)
}

// StopMaintenance ends the open window. It returns false if there is none.
func StopMaintenance(ctx context.Context, db Executor, slot string) (stopped bool, err error) {
	n, err := bind("stopMaintenance", args{"slot": slot}).affected(ctx, db)
	return n > 0, err
}

// ReadMaintenance returns the open window, or nil.
func ReadMaintenance(ctx context.Context, db Executor, slot string) (*Maintenance, error) {
	type row struct {
		Maintenance
		SecondsLeft float64
	}
	return first(allAs(ctx, db, bind("readMaintenance", args{"slot": slot}), func(r *row) (Maintenance, error) {
		r.Left = time.Duration(r.SecondsLeft * float64(time.Second))
		return r.Maintenance, nil
	}))
}

// Maintenance is ReadMaintenance for the Store's slot.
func (s *Store) Maintenance(ctx context.Context) (m *Maintenance, err error) {
	return fetch(ctx, s, "check for a maintenance window", func(ctx context.Context, conn *pgx.Conn) (*Maintenance, error) {
		return ReadMaintenance(ctx, conn, s.slot)
	})
}

// Replay is the progress of a run of "walpost replay".
type Replay struct {
	Run       string // its name, which its records carry too
	Slot      string
	Selection json.RawMessage // the command's filters
	Events    int64           // how many it has published
	Table     string          // the table that it is reading
	Place     string          // the last row of that table that it has finished
	Finished  bool
}

// Save stores the progress.
func (r *Replay) Save(ctx context.Context, db Executor) error {
	return bind("saveReplay", args{
		"run": r.Run, "slot": r.Slot, "selection": string(r.Selection), "events": r.Events, "table": r.Table, "place": r.Place, "finished": r.Finished,
	}).exec(ctx, db)
}

// LoadReplay returns the run with a name, or nil.
func LoadReplay(ctx context.Context, db Executor, slot, name string) (*Replay, error) {
	return first(all[Replay](ctx, db, bind("loadReplay", args{"slot": slot, "run": name})))
}

// ReplayRuns returns the names of all slots' replays, including those that are only in the operator log. It skips a
// table that is missing or forbidden.
func ReplayRuns(ctx context.Context, db Executor) (map[string]bool, error) {
	runs := make(map[string]bool)
	for _, q := range []query{bind("listSavedReplays", nil), bind("listLoggedReplays", nil)} {
		names, err := all[string](ctx, db, q)
		if IgnoreNoStore(err) != nil {
			return nil, err
		}
		for _, name := range names {
			runs[name] = true
		}
	}
	return runs, nil
}
