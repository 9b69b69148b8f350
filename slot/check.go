package slot

import (
	"fmt"
	"regexp"
	"strconv"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/slot/catalog"
)

var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// CheckName refuses what PostgreSQL would refuse as the name of a slot.
func CheckName(name string) error {
	if slotName.MatchString(name) {
		return nil
	}
	return &problem.Error{
		Kind: catalog.ErrUnfit,
		Text: strconv.Quote(name) + " is not a valid slot name",
		Fix:  problem.Plain("use at most 63 lowercase letters, digits and underscores"),
	}
}

// CheckSlot says why the relay cannot stream from the slot in this database,
// whatever else may be wrong. A slot that is in use is found by starting.
func CheckSlot(info *Info, database string) error {
	if !info.Exists {
		return notFound(info.Name, nil)
	}
	unfit := func(text string, hint *problem.Remedy) error {
		return &problem.Error{Kind: catalog.ErrUnfit, Text: "slot " + strconv.Quote(info.Name) + " " + text, Fix: hint}
	}
	const another = "choose another name with --slot; to remove an unused slot, see docs/operator-commands.md#drain-and-drop"
	switch {
	case info.SlotType != "logical":
		return unfit("is a "+info.SlotType+" slot: a standby or a backup tool may own it", problem.Do("choose another name with --slot"))
	case info.Temporary:
		return unfit("is temporary: PostgreSQL drops it when the session that created it ends", problem.Do("choose another name with --slot"))
	case info.Plugin != "pgoutput":
		return unfit(fmt.Sprintf("uses plugin %q, not pgoutput: another program may own it", info.Plugin), problem.Plain(another))
	case info.Database != database:
		return unfit(fmt.Sprintf("belongs to database %q, not to %q", info.Database, database),
			problem.Do("name database %q in --dsn, or choose another name with --slot: slot names are unique across a server's databases",
				info.Database).
				Or("If this database has replaced %q (restore or rename), run %q against %q, run %q here and give the relay that --slot, "+
					"then run %q against %q to release its retained WAL",
					info.Database, walpost.Drain, info.Database, walpost.InitSlot, walpost.SlotDropWhy, info.Database))
	case info.TwoPhase:
		return unfit("decodes prepared transactions (two_phase), so events would be published before they are committed", problem.Plain(another))
	case info.InRecovery && info.Synced != nil && *info.Synced:
		return unfit("is a synchronized copy on a standby", problem.Do("connect to the primary: list all hosts of the cluster in --dsn"))
	case info.WALStatus == "lost" || info.InvalidationCause != "":
		return lostSlot(info)
	case info.BeyondWAL:
		return &problem.Error{
			Kind: ErrLost,
			Text: fmt.Sprintf("slot %q is lost: it is at %s, and the WAL of this server ends at %s. The server was restored or promoted with a slot that is newer than its data, "+
				"and events committed up to the slot's position will not come from it", info.Name, info.position(), info.CurrentLSN),
			Fix: recoverHint,
		}
	}
	return nil
}

// lostSlot names cause, range and hint of an invalidated slot.
func lostSlot(info *Info) *problem.Error {
	cause, hint := info.InvalidationCause, recoverHint
	switch cause {
	case "", "wal_removed":
		// Before 17 the server does not tell; this is the usual one.
		cause = "it held back more WAL than max_slot_wal_keep_size allows"
	case "idle_timeout":
		cause = "it was idle for longer than idle_replication_slot_timeout"
	case "rows_removed":
		cause = "a conflict with recovery removed catalog rows that it needed"
		hint = problem.Do("to prevent a recurrence, set hot_standby_feedback = on and primary_slot_name on the standby, and keep that physical slot on the primary").
			Then("Then %s", hint)
	case "wal_level_insufficient":
		cause = "wal_level was lowered"
	}
	from := "an unknown position"
	if info.ConfirmedFlushLSN != nil {
		from = info.ConfirmedFlushLSN.String()
	}
	return &problem.Error{
		Kind: ErrLost,
		Text: fmt.Sprintf("slot %q is lost, because %s: events committed after %s (the WAL is at %s now) will not come from it",
			info.Name, cause, from, info.CurrentLSN),
		Fix: hint,
	}
}

var recoverHint = problem.Describe("%q recreates the slot and backfills those events from the table; preview it with --plan", walpost.Recover)
