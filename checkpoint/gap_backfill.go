package checkpoint

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Backfill is how the last backfill of a gap ended. The zero value means that none has, or that the gap has grown since.
type Backfill struct {
	Outcome BackfillOutcome
	At      time.Time // set by the server; it identifies the backfill
	// Published reports that the backfill has published what it could, rather than failing. Events and Rows are its counts.
	Published    bool
	Events, Rows int64
	From         time.Time // it skipped older rows
	// UnprovenTo is the position up to which an Unproven or AwaitsTransaction backfill covers the gap.
	UnprovenTo pglogrepl.LSN
	Error      *stored.Failure // why the gap stays open
	Proof      string          // why it closes, for people
}

// BackfillOutcome is the code in gap.backfill_outcome.
type BackfillOutcome string

// The outcomes. The first two close a gap.
const (
	Proven            BackfillOutcome = "proven"             // PostgreSQL has counted no deleted row
	Declared          BackfillOutcome = "declared"           // retention.only_walpost_deletes has replaced that count
	Unproven          BackfillOutcome = "unproven"           // all rows are published, but the count proves nothing
	AwaitsTransaction BackfillOutcome = "awaits_transaction" // likewise, until a transaction ends
	Doubtful          BackfillOutcome = "doubtful"           // events may be missing that are in no table
	DeclarationVoid   BackfillOutcome = "declaration_void"   // a counted deletion contradicts retention.only_walpost_deletes
	NeedsReplay       BackfillOutcome = "needs_replay"       // no row belongs to some lost topics
	NeedsFrom         BackfillOutcome = "needs_from"         // the operator must choose the rows
	Failed            BackfillOutcome = "failed"
)

// Closing is the code in gap.closed_as. A backfill closes a gap with its outcome.
type Closing string

// The closings by an operator.
const (
	ClosedConfirmed Closing = "confirmed"
	ClosedGivenUp   Closing = "given_up"
	ClosedOtherSlot Closing = "other_slot"
)

// FilledSQL is the condition that a gap was closed after a backfill. It is null for an open gap.
const FilledSQL = `closed_as in ('proven', 'declared', 'confirmed')`

// OnDeclaration is the proof of a Declared backfill.
const OnDeclaration = "closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)"

// backfillColumns are always written together.
const backfillColumns = "backfill_outcome, backfill_events, backfill_rows, backfill_from, backfill_error, unproven_to"

// Ended reports whether there is a result.
func (b Backfill) Ended() bool { return b.Outcome != "" }

// LacksOnlyProof reports whether all rows are published, and nothing shows that one was deleted.
func (b Backfill) LacksOnlyProof() bool {
	return b.Outcome == Unproven || b.Outcome == AwaitsTransaction
}

// encode returns the values of backfillColumns as JSON.
func (b Backfill) encode(conn *pgx.Conn) string {
	values := map[string]any{"backfill_outcome": b.Outcome, "backfill_from": nullIfZero(b.From), "backfill_error": nil, "unproven_to": nil}
	if b.Published {
		values["backfill_events"], values["backfill_rows"] = b.Events, b.Rows
	}
	if b.Error != nil {
		values["backfill_error"] = json.RawMessage(*storableFailure(conn, b.Error))
	}
	if b.LacksOnlyProof() {
		values["unproven_to"] = b.UnprovenTo.String()
	}
	return jsonObject(values)
}

// Unproven reports whether all rows of the gap are backfilled, and only the proof that none was deleted before is missing.
func (g Gap) Unproven() bool {
	// The end of these gaps also moves when nothing more is missing. NoteGap clears their backfill when something is.
	covered := g.Reason == PublicationChanged || stored.KindOf(g.Reason).WasPublished || g.To <= g.Backfill.UnprovenTo
	return g.Backfill.LacksOnlyProof() && !g.Requested && g.To > 0 && covered && len(g.Replaced) == 0
}

// ConfirmGap closes an unproven gap on an operator's word that none of its rows was deleted. It returns false for any
// other gap, and for one that has changed since it was read.
func ConfirmGap(ctx context.Context, db Executor, g Gap, reason string) (closed bool, err error) {
	if !g.Unproven() {
		return false, nil
	}
	ids, err := closeBackfilled(ctx, db, g.Slot, []Gap{g}, "{}", ClosedConfirmed, reason)
	return len(ids) > 0, err
}

// unprovenAt identifies the backfill of an unproven gap. It is nil for any other gap.
func unprovenAt(g *Gap) *time.Time {
	if g.Unproven() {
		return &g.Backfill.At
	}
	return nil
}

// checkBackfilledServer is checkClaimedServer, unless the gaps' own rows show that the server has their backfill.
func (s *Store) checkBackfilledServer(ctx context.Context, conn *pgx.Conn, gaps []Gap) error {
	if len(gaps) > 0 && !slices.ContainsFunc(gaps, func(g Gap) bool { return !g.Unproven() }) {
		return nil
	}
	return s.checkClaimedServer(ctx, conn)
}

// closeOnDeclaration closes gaps between two entries of the operator log, as a command would. If the role cannot write
// that log, only the gap records the declaration.
func (s *Store) closeOnDeclaration(ctx context.Context, conn *pgx.Conn, gaps []Gap, b Backfill) error {
	entry := Operation{
		Run: strings.ToLower(rand.Text()[:12]), Slot: s.slot, Operator: "the relay", Command: "walpost run (backfill)",
		Reason: "gap " + OnDeclaration, Plan: column(gaps, func(g *Gap) string { return fmt.Sprintf("close gap %d", g.ID) }),
	}
	log := func(outcome string) error {
		return IgnoreNoStore(pg.Savepoint(ctx, conn, func() error { return entry.Log(ctx, conn, outcome) }))
	}
	if err := log(""); err != nil {
		return err
	}
	ids, err := closeBackfilled(ctx, conn, s.slot, gaps, b.encode(conn), Closing(b.Outcome), b.Proof)
	if err != nil {
		return err
	}
	if len(ids) == 0 {
		return log(stored.OperationFailed + "the gaps have changed since the backfill")
	}
	return log(fmt.Sprintf("gaps %v: the backfill published %d events; %s", ids, b.Events, b.Proof))
}
