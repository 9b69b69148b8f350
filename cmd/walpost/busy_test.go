package main

import "testing"

// TestWatchersShowNoRunningTime: a command that waits until it is stopped does not look like slow work.
func TestWatchersShowNoRunningTime(t *testing.T) {
	t.Parallel()
	for name, watches := range map[string]bool{"run": true, "guard": true, "peek": true, "status": true, "init": false, "cleanup": false} {
		if got := runsUntilStopped("walpost " + name); got != watches {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
