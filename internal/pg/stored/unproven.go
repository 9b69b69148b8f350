package stored

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
)

// Unproven is the problem of a gap whose rows are all backfilled, and that lacks only the proof that none was deleted.
type Unproven struct {
	Summary string // begins with a BackfillSummary
	UpTo    uint64 // the WAL position up to which the backfill covers the gap
	Because string // why the delete counter proves nothing; it contains no "; "
}

const (
	unprovenUpTo    = "unproven up to WAL byte "
	unprovenBecause = ", because "

	// Unreported ends Unproven.Because if the proof only waits for the end of a transaction.
	Unreported = " is in a long transaction and has not reported its deletions yet"
	// OnDeclaration ends closed_because if the operator's declaration has replaced the delete counter.
	OnDeclaration = "closed on the declaration that only walpost deletes outbox rows (retention.only_walpost_deletes)"
	// VoidDeclaration is part of the problem of a gap that stays open because a deletion contradicts that declaration.
	VoidDeclaration = ", which voids retention.only_walpost_deletes"
)

// Problem returns the stored form.
func (u Unproven) Problem(hint string) string {
	return string(Explain(fmt.Sprintf("%s%s%s%d%s%s", u.Summary, hintSeparator, unprovenUpTo, u.UpTo, unprovenBecause, u.Because), hint))
}

// AwaitsTransaction reports whether the doubt passes when a transaction ends.
func (u Unproven) AwaitsTransaction() bool { return strings.HasSuffix(u.Because, Unreported) }

// Unproven decodes a result of Unproven.Problem. ok is false for any other problem.
func (p GapProblem) Unproven() (u Unproven, hint *problem.Remedy, ok bool) {
	rest := Explanation(Explanation(p).Hint())
	doubt, found := strings.CutPrefix(rest.Cause(), unprovenUpTo)
	position, because, _ := strings.Cut(doubt, unprovenBecause)
	upTo, err := strconv.ParseUint(position, 10, 64)
	if !p.Published() || !found || err != nil {
		return Unproven{}, nil, false
	}
	return Unproven{Summary: Explanation(p).Cause(), UpTo: upTo, Because: because}, rest.Remedy(), true
}
