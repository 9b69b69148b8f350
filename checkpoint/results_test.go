package checkpoint_test

import (
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

var filledResult = checkpoint.Backfill{Outcome: checkpoint.Proven, Published: true, Events: 1, Rows: 2, Proof: "proof"}

func failureWith(text string) *stored.Failure { return &stored.Failure{Text: text} }

func failedResult(why string) checkpoint.Backfill {
	return checkpoint.Backfill{Outcome: checkpoint.Failed, Error: failureWith(why)}
}

func doubtfulResult(why string) checkpoint.Backfill {
	return checkpoint.Backfill{Outcome: checkpoint.Doubtful, Published: true, Events: 3, Rows: 3, Error: failureWith(why)}
}

func unprovenResult(upTo pglogrepl.LSN) checkpoint.Backfill {
	return checkpoint.Backfill{Outcome: checkpoint.Unproven, Published: true, Events: 5, Rows: 5, UnprovenTo: upTo, Error: failureWith("of a crash")}
}
