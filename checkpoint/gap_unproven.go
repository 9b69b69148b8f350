package checkpoint

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Unproven reports whether all rows of the gap are backfilled, and only the proof that none was deleted before is missing.
func (g Gap) Unproven() bool {
	p := stored.ParseGapProblem(g.Problem)
	// The end of these gaps also moves when nothing more is missing. NoteGap clears their problem when something is.
	covered := g.Reason == PublicationChanged || stored.KindOf(g.Reason).WasPublished || uint64(g.To) <= p.UpTo
	return p.Unproven && !g.Requested && g.To > 0 && covered && len(g.Replaced) == 0
}

// describeUnproven returns what is known about an unproven gap and what is not.
func (g Gap) describeUnproven() string {
	return fmt.Sprintf("no event of gap %d is missing unless its row was deleted before the backfill. "+
		"walpost cannot rule that out, because %s", g.ID, stored.ParseGapProblem(g.Problem).Cause)
}

// ConfirmGap closes an unproven gap on an operator's word that none of its rows was deleted. It returns false for any
// other gap, and for one that has changed since it was read.
func ConfirmGap(ctx context.Context, db Executor, g Gap, reason string) (closed bool, err error) {
	if !g.Unproven() {
		return false, nil
	}
	ids, err := closeBackfilled(ctx, db, g.Slot, []Gap{g}, stored.ParseGapProblem(g.Problem).Summary.With("confirmed: "+reason))
	return len(ids) > 0, err
}

// unprovenProblem returns the problem of an unproven gap, and "" for any other.
func unprovenProblem(g *Gap) string {
	if g.Unproven() {
		return g.Problem
	}
	return ""
}

// checkBackfilledServer is checkClaimedServer, unless the gaps' own rows show that the server has their backfill.
func (s *Store) checkBackfilledServer(ctx context.Context, conn *pgx.Conn, gaps []Gap) error {
	if len(gaps) > 0 && !slices.ContainsFunc(gaps, func(g Gap) bool { return !g.Unproven() }) {
		return nil
	}
	return s.checkClaimedServer(ctx, conn)
}

// closeOnDeclaration closes gaps between two entries of the operator log, as a command would. If the role cannot write
// that log, only closed_because records the declaration.
func (s *Store) closeOnDeclaration(ctx context.Context, conn *pgx.Conn, gaps []Gap, because string) error {
	entry := Operation{
		Run: strings.ToLower(rand.Text()[:12]), Slot: s.slot, Operator: "the relay", Command: "walpost run (backfill)",
		Reason: "gap " + stored.OnDeclaration, Plan: column(gaps, func(g *Gap) string { return fmt.Sprintf("close gap %d", g.ID) }),
	}
	log := func(outcome string) error {
		return ignoreNoStore(pg.Savepoint(ctx, conn, func() error { return entry.Log(ctx, conn, outcome) }))
	}
	if err := log(""); err != nil {
		return err
	}
	ids, err := closeBackfilled(ctx, conn, s.slot, gaps, because)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return log(stored.OperationFailed + "the gaps have changed since the backfill")
	}
	return log(fmt.Sprintf("gaps %v: %s", ids, because))
}
