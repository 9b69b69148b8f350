package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
)

const (
	// noisyPercent is the share of all cores above which other work makes a result noisy.
	noisyPercent  = 5
	quietWindow   = 5 * time.Second
	quietPatience = 2 * time.Minute
)

// Load is the CPU time that was not available to a scenario, in percent of all cores.
type Load struct {
	Seconds float64 `json:"seconds"`
	Others  float64 `json:"other_processes_percent"`
	Steal   float64 `json:"steal_percent"`
	Noisy   bool    `json:"noisy"`
}

func (l Load) String() string {
	text := fmt.Sprintf("in %.0f s, other processes took %.1f%% of the CPUs and the hypervisor %.1f%%", l.Seconds, l.Others, l.Steal)
	if l.Noisy {
		text += ": NOISY"
	}
	return text
}

// machineSample is a reading of the machine's CPU counters, in seconds. Idle time includes waiting for the disk.
type machineSample struct {
	at                        time.Time
	idle, steal, self, others float64
	err                       error
}

func sampleMachine() machineSample {
	var skip, idle, ioWait, steal float64
	text, err := os.ReadFile("/proc/stat")
	if err == nil {
		_, err = fmt.Sscanf(string(text), "cpu %f %f %f %f %f %f %f %f", &skip, &skip, &skip, &idle, &ioWait, &skip, &skip, &steal)
	}
	processes := readProcesses()
	return machineSample{time.Now(), (idle + ioWait) / userHZ, steal / userHZ, processes[os.Getpid()].cpu, foreignCPU(processes, os.Getpid()), err}
}

// readProcesses returns all visible processes by their ids.
func readProcesses() map[int]processStat {
	processes := map[int]processStat{}
	folders, _ := filepath.Glob("/proc/[0-9]*")
	for _, folder := range folders {
		pid, _ := strconv.Atoi(filepath.Base(folder))
		processes[pid], _ = statOf(pid) // it may have exited
	}
	return processes
}

// foreignCPU sums the CPU seconds of all processes and their exited children, except for self and its
// descendants, and for kernel threads, which do their I/O.
func foreignCPU(processes map[int]processStat, self int) (seconds float64) {
	for pid, p := range processes {
		for pid != 0 && pid != self {
			pid = processes[pid].parent
		}
		if pid != self && !p.kernel {
			seconds += p.cpu + p.childrenCPU
		}
	}
	return seconds
}

func (s machineSample) since(before machineSample) Load {
	seconds := s.at.Sub(before.at).Seconds()
	percent := 100 / seconds / float64(runtime.NumCPU())
	others, steal := max(s.others-before.others, 0)*percent, (s.steal-before.steal)*percent
	return Load{seconds, others, steal, others+steal > noisyPercent}
}

// awaitQuiet waits for one window without noise, or until its patience ends.
func awaitQuiet(ctx context.Context, say func(string, ...any)) error {
	for range quietPatience / quietWindow {
		before := sampleMachine()
		if err := retry.Wait(ctx, quietWindow); err != nil {
			return err
		}
		load := sampleMachine().since(before)
		if !load.Noisy {
			break
		}
		say("waiting for a quiet machine: %v", load)
	}
	return nil
}
