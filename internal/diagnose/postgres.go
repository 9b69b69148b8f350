package diagnose

import (
	"fmt"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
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

// unreachable reports the caller's own failure to query PostgreSQL. Only the relay can say that events have stopped.
func (f *Facts) unreachable() health.Finding {
	found := health.PostgresFinding(f.Unreachable)
	if f.Relay != nil {
		found.SetImpact(health.Attention)
		if f.Relay.Reason == nil {
			if f.besideActive() && found.Code == health.PostgresUnreachable && pg.SQLState(f.Unreachable) == "" {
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
	if i := slices.IndexFunc(*l, func(found health.Finding) bool { return found.Code == health.TooManyConnections }); i >= 0 {
		(*l)[i].Text += "; " + f.FullLimit
		(*l)[i].Advise(problem.Plain(hint))
	} else if !f.active() {
		*l = slices.Insert(*l, 0, health.NewFinding(health.TooManyConnections, f.FullLimit, hint)) // the cause of "no relay"
	}
}

// addFailedQueries adds a finding for each failed query. A lock is named once.
func (f *Facts) addFailedQueries(l *list) {
	for _, q := range f.Failed {
		found := health.PostgresFinding(q.Err)
		if found.Code == health.TableLocked && l.has(health.TableLocked) {
			continue
		}
		if found.Text = "cannot check " + q.Subject + ": " + found.Text; found.Hint == nil {
			found.Advise(problem.Do("check the PostgreSQL log"))
		}
		found.SetImpact(health.Attention)
		l.add(found)
	}
}

// UnseenStandbys is the note for a primary with more followers than the DSN lists standbys, or nil.
func UnseenStandbys(slot string, followers []string, listed int) *health.Finding {
	if len(followers) <= listed {
		return nil
	}
	unseen := words.Plural(len(followers)-listed, "standby")
	found := health.NewFinding(health.StandbyUnseen,
		fmt.Sprintf("cannot check slot %q on %s that the DSN does not list, so a failover may lose the slot; the primary replicates to %s", slot, unseen, words.FirstNames(followers)),
		problem.Do("run %q with every server's own address in --dsn, or check on each standby that pg_replication_slots has the slot and "+
			"that it is not temporary", walpost.Status))
	found.Cause = "the slot cannot be checked on " + unseen
	return &found
}
