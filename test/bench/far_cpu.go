package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

// The columns of the sheet that shows where the CPU time of a drain goes, in microseconds per event.
var (
	colBrokersCPU   = column{"brokers_us", "brokers", 1}
	colCompilersCPU = column{"brokers_jit_us", "… their JIT compilers", 1}
	colRelayCPU     = column{"relay_us", "relay", 1}
	colWalsenderCPU = column{"walsender_us", "walsender", 1}
	colProxyCPU     = column{"proxy_us", "proxy and benchmark", 1}
	colIdleCPU      = column{"idle_us", "idle", 1}
	// colCapacity is the time of all cores. What the other columns leave of it went to other processes.
	colCapacity = column{"all_cores_us", "all cores", 1}

	cpuColumns = []column{colBrokersCPU, colCompilersCPU, colRelayCPU, colWalsenderCPU, colProxyCPU, colIdleCPU, colCapacity}
)

// sampleCPU returns the CPU seconds that each participant in the drain of a slot has used so far.
func (f *farBench) sampleCPU(ctx context.Context, slot string, w *walpost) (values, error) {
	var walsender int
	if err := f.sql.QueryRow(ctx, walsenderSQL, slot).Scan(&walsender); err != nil {
		return nil, errors.Join(fmt.Errorf("find the walsender: %w", err), w.ended())
	}
	idle := sampleIdle()
	used := values{
		colIdleCPU:  idle.seconds,
		colCapacity: time.Since(w.start).Seconds() * float64(runtime.NumCPU()),
	}
	processes := map[int]column{w.PID(): colRelayCPU, walsender: colWalsenderCPU, os.Getpid(): colProxyCPU}
	for _, broker := range f.cluster.PIDs() {
		processes[broker] = colBrokersCPU
		used[colCompilersCPU] += compilerCPU(broker)
	}
	for pid, c := range processes {
		seconds, err := cpuOf(pid)
		if err != nil {
			return nil, err
		}
		used[c] += seconds
	}
	return used, idle.err
}

// compilerCPU returns the CPU seconds of a JVM's running compiler threads.
func compilerCPU(pid int) (total float64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range threads {
		stat, _ := os.ReadFile(path) // the thread may have exited
		seconds, err := parseCPU(string(stat))
		if err == nil && strings.Contains(string(stat), " CompilerThre") { // Linux truncates the name
			total += seconds
		}
	}
	return total
}

// extract removes some columns from v and returns them.
func (v values) extract(columns []column) values {
	part := values{}
	for _, c := range columns {
		part[c] = v[c]
		delete(v, c)
	}
	return part
}
