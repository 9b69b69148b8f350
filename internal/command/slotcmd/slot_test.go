package slotcmd

import (
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/source/readers"
)

// The slot passes no event unless the operator has said what becomes of it. The hint names a way that works.
func TestI9RefusesToPassEvents(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		run   slotRun
		flags Options
		hint  string // how it begins; empty if the command may go on
	}{
		"no event waits":         {run: slotRun{counted: true}},
		"events wait":            {run: slotRun{counted: true, events: 1}, hint: `"walpost drain"`},
		"--skip-undelivered":     {run: slotRun{counted: true, events: 1}, flags: Options{Skip: true}},
		"--leave-gap":            {run: slotRun{counted: true, events: 1}, flags: Options{Gap: true}},
		"--plan":                 {run: slotRun{counted: true, events: 1}, flags: Options{Plan: true}},
		"the slot was moved":     {run: slotRun{counted: true, passed: &checkpoint.Gap{From: 1, To: 2}}, hint: "add --leave-gap"},
		"no publication":         {run: slotRun{events: 1, noPublication: true}, hint: `"walpost init"`},
		"another tool's slot":    {run: slotRun{events: 1, noPublication: true, foreign: true}, hint: "pass the slot's publication"},
		"another slot took over": {run: slotRun{events: 1, next: &successor{Reader: &readers.Reader{Name: "new"}, lags: true}}, hint: `slot "new" also has`},
	} {
		c.run.flags = &c.flags
		err := c.run.refuse(c.run.givenUp(t.Context()))
		if refused := cli.ExitCode(err) == cli.Decision; refused != (c.hint != "") || !strings.HasPrefix(problem.Hint(err), c.hint) {
			t.Errorf("%s: %v; hint: %s", name, err, problem.Hint(err))
		}
	}
}
