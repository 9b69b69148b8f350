package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
)

// The ways to write an event.
const (
	byEmit   = "emit"
	byInsert = "insert"
)

// emitSizes are the numbers of events in a transaction.
var emitSizes = []int{1, 10_000}

var turnSeconds = regexp.MustCompile(`(?m)^seconds (\S+)$`)

// writeTurn is an argument WAY,TRANSACTIONS,EVENTS of a framework's writer, which prints "seconds" and their number for each.
type writeTurn struct {
	way                  string
	transactions, events int
}

func writerName(way string, events int) string {
	return fmt.Sprintf("%s, %d in a transaction", way, events)
}

// timeEmit lets emit and a plain insert take turns in one process, after a round that warms up.
func (r *rig) timeEmit(ctx context.Context, f framework, sheet *Sheet) error {
	var all []writeTurn
	var args []string
	for round := range 1 + r.opt.runs {
		for _, events := range emitSizes {
			for _, way := range turns(round, []string{byEmit, byInsert}) {
				turn := writeTurn{way, max(r.opt.events/events/2, 1), events}
				all = append(all, turn)
				args = append(args, fmt.Sprintf("%s,%d,%d", turn.way, turn.transactions, turn.events))
			}
		}
	}
	writer := exec.CommandContext(ctx, f.writer.command[0], slices.Concat(f.writer.command[1:], args)...)
	writer.Env = slices.Concat(os.Environ(), f.writer.env, r.exampleEnv(r.pg.DSN(database), "unused", "unused"))
	out, err := writer.CombinedOutput()
	printed := turnSeconds.FindAllSubmatch(out, -1)
	if err != nil || len(printed) != len(all) {
		return fmt.Errorf("the writer has finished %d of %d turns: %w\n%s", len(printed), len(all), err, out)
	}
	for i := 2 * len(emitSizes); i < len(all); i++ {
		seconds, err := strconv.ParseFloat(string(printed[i][1]), 64)
		if err != nil {
			return err
		}
		sheet.add(f.name, writerName(all[i].way, all[i].events), values{colEventRate: float64(all[i].transactions*all[i].events) / seconds})
	}
	for _, events := range emitSizes {
		sheet.relate(f.name, writerName(byEmit, events), writerName(byInsert, events), colEventRate, colOfPeer)
	}
	return nil
}
