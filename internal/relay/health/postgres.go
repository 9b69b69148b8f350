package health

import (
	"fmt"
	"slices"

	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
)

// FailedQuery is a fact that PostgreSQL refused to supply.
type FailedQuery struct {
	Subject string
	Err     error
}

// Subjects of queries whose failure changes how other facts are shown.
const (
	OfPublication = "the publication and its tables"
	OfWaitingRows = "the waiting rows"
	OfGaps        = "the gaps"
)

// Unknown reports whether the query about a subject has failed.
func (f *Facts) Unknown(subject string) bool {
	return f.Unreachable != nil || slices.ContainsFunc(f.Failed, func(q FailedQuery) bool { return q.Subject == subject })
}

// postgresFinding names the cause of a failed connection or query. It says "unreachable" only if nothing answered.
func postgresFinding(err error) Finding {
	code, cause := RefusalCode(err), ""
	switch state := pg.SQLState(err); {
	case pg.IsLocked(err):
		code = TableLocked
	case state == pgerrcode.TooManyConnections:
		code = TooManyConnections
	case state == pgerrcode.InvalidPassword:
		code, cause = NotPermitted, "PostgreSQL refuses the password"
	case state == pgerrcode.InsufficientPrivilege:
		code, cause = NotPermitted, "the role lacks a privilege"
	case pgerrcode.IsInvalidAuthorizationSpecification(state):
		code = NotPermitted
	case state == pgerrcode.QueryCanceled:
		cause = "a query timed out or was cancelled"
	case state == pgerrcode.CannotConnectNow:
		code, cause = PostgresUnreachable, "PostgreSQL is starting or shutting down"
	case pgerrcode.IsOperatorIntervention(state):
		code, cause = PostgresUnreachable, "PostgreSQL closed the connection"
	case pg.IsPassing(err) && (state == "" || pgerrcode.IsConnectionException(state)): // the latter is a pooler's answer
		code = PostgresUnreachable
	}
	found := FindingOf(code, err)
	if cause != "" {
		found.Cause = cause
	}
	return found
}

// unreachable reports the caller's own failure to query PostgreSQL. Only the relay can say that events have stopped.
func (f *Facts) unreachable() Finding {
	found := postgresFinding(f.Unreachable)
	if f.Relay != nil {
		found.rate(Attention)
		if f.Relay.Reason == nil {
			if f.besideActive() && found.Code == PostgresUnreachable && pg.SQLState(f.Unreachable) == "" {
				found.Cause = "PostgreSQL did not respond, though the relay is connected"
			}
			found.Cause = "this check failed: " + found.Cause
		}
	}
	return found
}

// explainFullLimit adds whose connections fill a limit. If nobody has reported a refusal, the limit is a finding
// only while no relay is active.
func (f *Facts) explainFullLimit(l *list) {
	const hint = "raise the limit, or end the sessions that are not needed with pg_terminate_backend(pid); pg_stat_activity has their PIDs"
	if f.FullLimit == "" {
		return
	}
	if i := slices.IndexFunc(*l, func(found Finding) bool { return found.Code == TooManyConnections }); i >= 0 {
		(*l)[i].Text += "; " + f.FullLimit
		(*l)[i].advise(problem.Plain(hint))
	} else if !f.active() {
		*l = slices.Insert(*l, 0, finding(TooManyConnections, f.FullLimit, hint)) // the cause of "no relay"
	}
}

// addFailedQueries adds a finding for each failed query. A lock is named once.
func (f *Facts) addFailedQueries(l *list) {
	for _, q := range f.Failed {
		found := postgresFinding(q.Err)
		if found.Code == TableLocked && l.has(TableLocked) {
			continue
		}
		if found.Text = "cannot check " + q.Subject + ": " + found.Text; found.Hint == nil {
			found.advise(problem.Do("check the PostgreSQL log"))
		}
		found.rate(Attention)
		l.add(found)
	}
}

// UnseenStandbys is the note for a primary with more followers than the DSN lists standbys, or nil.
func UnseenStandbys(slot string, followers []string, listed int) *Finding {
	if len(followers) <= listed {
		return nil
	}
	unseen := words.Plural(len(followers)-listed, "standby")
	found := finding(StandbyUnseen,
		fmt.Sprintf("cannot check slot %q on %s that the DSN does not list, so a failover may lose the slot; the primary replicates to %s", slot, unseen, words.FirstNames(followers)),
		problem.Do("run %q with every server's own address in --dsn, or check on each standby that pg_replication_slots has the slot and "+
			"that it is not temporary", walpost.Status))
	found.Cause = "the slot cannot be checked on " + unseen
	return &found
}
