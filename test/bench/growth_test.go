package main

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestGrowthFloors(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		factor, seconds float64
		missed          bool
	}{{15, 20, false}, {15.1, 1, true}, {90, 0.9, false}} {
		floors := growthFloors("job", test.factor, jobCost{growthJob{goal: commandGoal}, cpuTime{server: test.seconds}})
		if missed := slices.ContainsFunc(floors, func(f Floor) bool { return f.missed() }); missed != test.missed {
			t.Errorf("%+v: missed is %t", test, missed)
		}
	}
}

// TestCPUMeterCountsExitedChildren: a backend that has exited by the end of a job still counts.
func TestCPUMeterCountsExitedChildren(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "i=0; while [ $i -lt 100000 ]; do i=$((i+1)); done")
	cost, err := newCPUMeter(os.Getpid()).measure(t.Context(), func(context.Context) error { return cmd.Run() })
	must.OK(t, err)
	if used := (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(); cost.server == 0 || cost.server < used-2.0/userHZ {
		t.Errorf("counted %.2f s of %.2f s", cost.server, used)
	}
}
