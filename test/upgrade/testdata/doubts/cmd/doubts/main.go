// Command doubts stores an open gap for each kind of doubt. A gap's detail is the name of its doubt.
//
//	doubts DSN
package main

import (
	"cmp"
	"context"
	"log"
	"maps"
	"os"
	"slices"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay/backfill"
	"github.com/walpost/walpost/internal/relay/snapshot"
)

const (
	slot   = "orders_slot"
	gapEnd = 0x9000
)

func main() {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, os.Args[1]))
	must(conn.Exec(ctx, "create schema walpost"))
	for _, sql := range checkpoint.Statements() {
		must(conn.Exec(ctx, sql))
	}
	store := checkpoint.NewStore(conn.Config(), slot, "walpost/doubts")
	must(store.Claim(ctx, checkpoint.Checkpoint{SystemID: "7000000000000000001", Timeline: 1, LSN: gapEnd}, "instance-1"))

	texts := problems()
	for i, name := range slices.Sorted(maps.Keys(texts)) {
		check(store.NoteGap(ctx, checkpoint.Gap{From: pglogrepl.LSN(0x100 + i), To: gapEnd, Reason: checkpoint.SlotLost, Detail: name, PublishedBefore: "300"}))
		gap := must(store.Gaps(ctx))[i:]
		must(checkpoint.RequestRefill(ctx, conn, slot, gap, checkpoint.Wanted{}))
		check(store.RefillFailed(ctx, gap, texts[name]))
	}
}

// problems returns each doubt in the form in which the relay stores it.
func problems() map[string]string {
	texts := map[string]string{}
	for name, refusal := range backfill.SampleRefusals(context.Background()) {
		texts[name] = string(stored.Explain(refusal.Text, refusal.HintText))
	}
	verdicts := backfill.SampleDoubts()
	for name, doubt := range snapshot.SampleDoubts() {
		verdicts[name] = backfill.Verdict{Doubt: doubt}
	}
	for name, v := range verdicts {
		summary := cmp.Or(v.Summary, stored.BackfillSummary(5, 9))
		if v.Unproven {
			texts[name] = stored.Unproven{Summary: summary, UpTo: gapEnd, Because: v.Doubt.Text}.Problem(v.Doubt.HintText)
		} else {
			texts[name] = string(stored.Explain(summary+"; "+v.Doubt.Text, v.Doubt.HintText))
		}
	}
	return texts
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
