package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
)

// The columns of the sheet that shows where the CPU time of a drain goes, in microseconds per event.
var (
	colBrokersCPU   = col("brokers_us", "brokers", 1)
	colCompilersCPU = col("brokers_jit_us", "… their JIT compilers", 1)
	colRelayCPU     = col("relay_us", "relay", 1)
	colWalsenderCPU = col("walsender_us", "walsender", 1)
	colProxyCPU     = col("proxy_us", "proxy and benchmark", 1)
	colIdleCPU      = col("idle_us", "idle", 1)
	// colCapacity is the time of all cores. What the other columns leave of it went to other processes.
	colCapacity = col("all_cores_us", "all cores", 1)

	cpuColumns = []column{colBrokersCPU, colCompilersCPU, colRelayCPU, colWalsenderCPU, colProxyCPU, colIdleCPU, colCapacity}
)

// sampleCPU returns the CPU seconds that each participant in the drain of a slot has used so far. For Debezium, w is nil.
func (f *farBench) sampleCPU(ctx context.Context, slot string, w *walpost) (values, error) {
	var walsender int
	if err := f.sql.QueryRow(ctx, walsenderSQL, slot).Scan(&walsender); err != nil {
		return nil, fmt.Errorf("find the walsender: %w", err)
	}
	relayPID := f.worker.PID
	if w != nil {
		relayPID = w.PID
	}
	machine := sampleMachine()
	used := values{
		colIdleCPU:  machine.idle,
		colCapacity: float64(machine.at.UnixMicro()) / 1e6 * float64(runtime.NumCPU()),
	}
	processes := map[int]column{relayPID(): colRelayCPU, walsender: colWalsenderCPU, os.Getpid(): colProxyCPU}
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
	return used, machine.err
}

// compilerCPU returns the CPU seconds of a JVM's running compiler threads.
func compilerCPU(pid int) (total float64) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, path := range threads {
		stat, _ := os.ReadFile(path) // the thread may have exited
		thread, err := parseStat(string(stat))
		if err == nil && strings.Contains(string(stat), " CompilerThre") { // Linux truncates the name
			total += thread.cpu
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
