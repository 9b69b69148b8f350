package verifycmd

import (
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/observe/verify"
)

// mendFinding says what to do about one. refill and pending are RecoverFirst and PendingHint of the result.
func mendFinding(f *verify.Finding, refill bool, pending *problem.Remedy) *problem.Remedy {
	const restoreOrder = "Consumers restore the order only if they check versions, and already know the aggregate or start at version 1"
	stays := problem.Do("no fix is possible: the record cannot be moved").Then(restoreOrder)
	again := replayEvents([]string{f.ID}, f.Last)
	switch f.Kind {
	case verify.Missing:
		if refill {
			return problem.Run(walpost.Recover)
		}
		return again
	case verify.Pending:
		return pending
	case verify.Changed, verify.WrongKey, verify.WrongTopic:
		return again
	case verify.WrongPartition:
		return stays
	case verify.OutOfOrder:
		return stays.Then("Possible causes: two transactions wrote this aggregate concurrently without locking it, " +
			"so commit order (Kafka) differs from insert order (the table); an operator moved the quarantined event").
			Or("or it was in quarantine during a backfill")
	case verify.Late:
		return problem.Do("do not replay it again: the event was missing or wrong and has been republished").Then(restoreOrder)
	case verify.Doubled:
		return problem.Do("check that the consumers deduplicate by id, because the duplicate cannot be removed from Kafka").
			Then("%q shows whether a protection is off, and docs/guarantees.md lists the other causes of duplicates", walpost.Status)
	case verify.UnknownReplay:
		return problem.Do("find out who writes to the topic").
			Or("only if you ran this replay, for example before a database restore: %s", walpost.VerifyTrustReplay.With(f.Run))
	case verify.SharedID:
		return problem.Do("give each event a unique id, and rewrite the events that consumers dropped as duplicates")
	case verify.Unproven:
		switch f.Why {
		case verify.WhyGone:
			return problem.Do("%s again; only walpost's own cleanup pauses while verify runs", walpost.Verify)
		case verify.WhyUntimed:
			return problem.Do("start the relay if it has never run; otherwise fill in the rows' timestamps, or set retention.time_column to another column")
		case verify.WhyIDs:
			return problem.Run(verifyFrom(f.Time))
		case verify.WhyRemoved:
			return problem.Do("these events can no longer be verified; to skip them: %s", verifyFrom(f.Until.Add(time.Second)))
		}
		return problem.Do("%s without --shared, if no other producer has written to the topics", walpost.Verify)
	case verify.Unbalanced:
		return problem.Do("%s with a window that ends earlier, if events were in flight; otherwise compare with the consumers", walpost.Verify)
	}
	if !f.Wider.IsZero() {
		return problem.Do("%s, which counts the rows that cleanup has deleted; otherwise find out who writes to the topic", verifyFrom(f.Wider))
	}
	return problem.Do("check whether another producer writes to the topic, the row was deleted or the database was restored; " +
		"--shared ignores other producers' records")
}

func verifyFrom(t time.Time) walpost.Command {
	return walpost.VerifyFrom.With(t.UTC().Format("2006-01-02T15:04:05"))
}

// replayFound is the command that publishes what is missing or wrong; nil: nothing is, or
// "walpost recover" comes first.
func replayFound(r *verify.Report, refill bool) *problem.Remedy {
	if refill || len(r.Replay) == 0 {
		return nil
	}
	return replayEvents(r.Replay, r.Overwrite)
}

func replayEvents(ids []string, overwrite bool) *problem.Remedy {
	replay := walpost.Replay
	for _, id := range ids {
		replay = replay.And(walpost.ReplayEvent.With(id))
	}
	if overwrite {
		replay = replay.And(walpost.ReplayOverwrite)
	}
	return problem.Run(replay)
}
