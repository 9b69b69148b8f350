// Command decide prints a release's decisions on each open gap, by the gap's detail.
//
//	decide DSN SLOT
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
)

func main() {
	ctx := context.Background()
	conn := must(pgx.Connect(ctx, os.Args[1]))
	decisions := map[string]map[string]bool{}
	for _, gap := range must(checkpoint.OpenGaps(ctx, conn, os.Args[2])) {
		problem := stored.GapProblem(gap.Problem)
		unproven, _, _ := problem.Unproven()
		decisions[gap.Detail] = map[string]bool{
			"Backfilled":        problem.Published(),
			"Confirmable":       must(checkpoint.ConfirmGap(ctx, conn, gap, "nobody deletes rows")),
			"AwaitsTransaction": unproven.AwaitsTransaction(),
			"VoidsDeclaration":  strings.Contains(gap.Problem, stored.VoidDeclaration),
			"NeedsReplay":       gap.NeedsReplay(),
			"NeedsFrom":         problem.NeedsFrom(),
			"LacksGapFlag":      !strings.Contains(gap.Hint(), fmt.Sprintf(" --gap %d", gap.ID)),
		}
	}
	must(os.Stdout.Write(must(json.Marshal(decisions))))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}
