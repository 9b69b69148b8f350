package command

import (
	"context"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/guard"
	"github.com/walpost/walpost/slot"
)

// SentBefore returns the position at which a relay of the slot would resume. end is the end of the WAL.
func SentBefore(info *slot.Info, left *checkpoint.Checkpoint, end pglogrepl.LSN) (from pglogrepl.LSN) {
	if info.ConfirmedFlushLSN != nil {
		from = *info.ConfirmedFlushLSN
	}
	if left != nil && left.SystemID == info.SystemID && left.LSN <= end {
		from = max(from, left.LSN) // a crash of the server takes a slot back
	}
	return from
}

// ReplacedBy returns the slot that replaced this one and has published events that a relay of this one would
// repeat, or "".
func ReplacedBy(ctx context.Context, conn *pgx.Conn, info *slot.Info) (string, error) {
	if !info.Exists {
		return "", nil
	}
	left, err := checkpoint.Read(ctx, conn, info.Name)
	if err != nil {
		return "", OptionalStore(err)
	}
	from := SentBefore(info, left, info.CurrentLSN)
	next, err := checkpoint.SuccessorOf(ctx, conn, info.Name, from)
	if err != nil {
		return "", pg.Describe(err)
	}
	if next.LSN <= from { // back at the old name
		return "", nil
	}
	return next.Slot, nil
}

// WALAllowed describes a slot's limit of retained WAL, which is nil if there is none.
func WALAllowed(n *int64) string {
	if n == nil {
		return "unlimited"
	}
	return words.Size(n) + " allowed"
}

// GuardReport is the JSON of the WAL guard's verdict.
type GuardReport struct {
	Stage       string   `json:"stage"`
	Limit       *string  `json:"limit"`      // the nearer one: slot or budget; null: there is none
	Used        *float64 `json:"used_ratio"` // used share of the limit
	SecondsLeft *float64 `json:"seconds_left"`
	HeldBy      *string  `json:"held_by"` // slot, transaction, other_slot, archiver, wal_keep_size; null: nothing does
}

// NewGuardReport converts a verdict.
func NewGuardReport(v *guard.Verdict) GuardReport {
	r := GuardReport{Stage: v.Stage.String(), Limit: words.NilIfEmpty(v.Limit), HeldBy: words.NilIfEmpty(string(v.Fault))}
	if v.Limit != "" {
		r.Used = &v.Share
	}
	if v.Left >= 0 {
		r.SecondsLeft = new(v.Left.Seconds())
	}
	return r
}
