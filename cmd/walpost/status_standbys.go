package main

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/cli"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// reportStandby says whether a failover to a standby keeps the slot.
type reportStandby struct {
	Address     string  `json:"address"`
	Usable      bool    `json:"slot_usable"`
	BehindBytes *int64  `json:"behind_bytes"` // of the primary's slot; null: there is none
	Problem     *string `json:"problem"`
}

func newReportStandby(s *slot.OnStandby) reportStandby {
	r := reportStandby{Address: s.Address, Usable: s.Usable, BehindBytes: s.Behind, Problem: known(s.Text)}
	if s.Err != nil && !s.Refuses {
		r.Problem = new("it does not answer: " + pg.Describe(s.Err).Text)
	}
	return r
}

// lookAtPrimary counts the lag of a slot on a standby from the end of the primary's WAL, where the DSN
// names both. It also looks whether the primary has its synchronous standbys, and for its oldest transaction.
func (s *statusView) lookAtPrimary(ctx context.Context, cfg *pgx.ConnConfig, name string) {
	if !s.info.InRecovery {
		return
	}
	conn, err := pg.Connect(ctx, pg.Primary(cfg), name)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	s.noStandby = pg.MissingStandbys(ctx, conn)
	_ = s.info.FindOpenTransaction(ctx, conn) // without it, status only names none
	if end, _, err := slot.Ended(ctx, conn); err == nil {
		s.info.Follow(end)
	}
}

func standbyRow(t *cli.Table, s *slot.OnStandby) {
	r := newReportStandby(s)
	switch {
	case r.Problem == nil:
		t.Row("standby", r.Address, "has the slot, "+size(r.BehindBytes)+" behind")
	case s.Usable || s.Err != nil:
		t.Row("standby", r.Address, *r.Problem)
	default:
		t.Row("standby", r.Address, *r.Problem+"; a failover to it would lose the slot (docs/high-availability.md)")
	}
}

// standbyProblems are those that an operator should mend. A failover that loses the slot is none where no operator has
// set up anything else.
func standbyProblems(standbys []slot.OnStandby) (list problems) {
	for i := range standbys {
		s := &standbys[i]
		if !s.Wrong() {
			continue
		}
		text := "standby " + s.Address + ": " + s.Text
		if !s.Usable && !s.Refuses {
			text += "; a failover to it would lose the slot"
		}
		list = append(list, &problem{text: text, hint: s.HintText, passes: !s.HoldsWAL && !s.Refuses})
	}
	return list
}
