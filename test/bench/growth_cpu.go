package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

// maxJobSeconds is the CPU time after which a job is stopped. A limit of the wall time would fail on a busy machine.
const maxJobSeconds = 60

// cpuTime is CPU seconds of walpost's processes, and of their PostgreSQL backends.
type cpuTime struct{ walpost, server float64 }

func (c cpuTime) total() float64 { return c.walpost + c.server }

// cpuMeter counts the CPU time of the children that this process and the postmaster start after its creation.
type cpuMeter struct {
	postmaster int
	older      map[int]processStat // such as the servers, their background workers, and the benchmark's own sessions
}

func newCPUMeter(postmaster int) *cpuMeter { return &cpuMeter{postmaster, readProcesses()} }

func (m *cpuMeter) read() cpuTime {
	return cpuTime{walpost: m.readChildren(os.Getpid()), server: m.readChildren(m.postmaster)}
}

// readChildren returns the CPU time of a process's running and exited children. A child that is reaped during the
// reading could count twice or not at all, so the reading is repeated then.
func (m *cpuMeter) readChildren(parent int) float64 {
	for {
		before, _ := statOf(parent) // a job fails by itself if the server has exited
		seconds := before.childrenCPU
		for pid, p := range readProcesses() {
			if older, known := m.older[pid]; p.parent == parent && (!known || older.started != p.started) {
				seconds += p.cpu
			}
		}
		if after, _ := statOf(parent); after.childrenCPU == before.childrenCPU {
			return seconds
		}
	}
}

// measure returns the CPU time that passes while run runs, and cancels run at maxJobSeconds.
func (m *cpuMeter) measure(ctx context.Context, run step) (cpuTime, error) {
	before := m.read()
	used := func() cpuTime {
		now := m.read()
		return cpuTime{walpost: now.walpost - before.walpost, server: now.server - before.server}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		for retry.Wait(ctx, 2*time.Second) == nil {
			if c := used(); c.total() > maxJobSeconds {
				cancel(fmt.Errorf("stopped after %.0f s of CPU time in walpost, and %.0f s in PostgreSQL", c.walpost, c.server))
			}
		}
	}()
	err := run(ctx)
	return used(), cmp.Or(context.Cause(ctx), err)
}
