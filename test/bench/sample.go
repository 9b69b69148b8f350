package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// userHZ is the unit of times in /proc/<pid>/stat on every Linux. The kernel
// scales them to the exact run time, so they are as precise as a tick allows.
const userHZ = 100

// processStat is the content of /proc/<pid>/stat. Times are in seconds.
type processStat struct {
	parent           int
	kernel           bool
	cpu, childrenCPU float64
	started          float64 // since the boot
}

// parseStat parses /proc/<pid>/stat. The name of the program, in parentheses, may contain anything.
func parseStat(stat string) (p processStat, err error) {
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return p, errors.New("process status: too few fields")
	}
	field := func(number int) float64 { // as numbered in proc(5)
		v, fault := strconv.ParseFloat(fields[number-3], 64)
		err = cmp.Or(err, fault)
		return v
	}
	const kernelThread = 0x200000 // PF_KTHREAD
	p = processStat{
		parent: int(field(4)), kernel: int64(field(9))&kernelThread != 0, started: field(22) / userHZ,
		cpu: (field(14) + field(15)) / userHZ, childrenCPU: (field(16) + field(17)) / userHZ,
	}
	return p, err
}

func statOf(pid int) (processStat, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return processStat{}, err
	}
	return parseStat(string(data))
}

// launchTime returns when a running process was started.
func launchTime(pid int) (time.Time, error) {
	var uptime float64
	data, err := os.ReadFile("/proc/uptime")
	if err == nil {
		_, err = fmt.Sscan(string(data), &uptime)
	}
	p, statErr := statOf(pid)
	return time.Now().Add(time.Duration((p.started - uptime) * float64(time.Second))), errors.Join(err, statErr)
}

// cpuOf returns the CPU seconds of a running process.
func cpuOf(pid int) (float64, error) {
	p, err := statOf(pid)
	return p.cpu, err
}

// parseField finds "name: value" in a file of /proc.
func parseField(content, name string) (uint64, error) {
	for line := range strings.Lines(content) {
		if rest, ok := strings.CutPrefix(line, name+":"); ok {
			value, _, _ := strings.Cut(strings.TrimSpace(rest), " ") // a unit may follow
			return strconv.ParseUint(value, 10, 64)
		}
	}
	return 0, fmt.Errorf("no field %s", name)
}

// written returns the bytes that a process has written to files; what it sends
// to a socket by send(2) does not count.
func written(pid int) (uint64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, err
	}
	return parseField(string(data), "wchar")
}

// sender samples the walsender of a slot, because its last numbers are gone
// when it ends with its client.
type sender struct {
	stop context.CancelFunc
	done sync.WaitGroup
	cpu  float64 // NaN when it was never seen
}

const walsenderSQL = `select active_pid from pg_replication_slots where slot_name = $1 and active_pid is not null`

// watchSender starts to look for the slot's walsender.
func (r *rig) watchSender(ctx context.Context, slotName string) *sender {
	ctx, stop := context.WithCancel(ctx)
	s := &sender{stop: stop, cpu: nan()}
	s.done.Go(func() {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		pid := 0
		for {
			if pid == 0 {
				_ = r.sql.QueryRow(context.WithoutCancel(ctx), walsenderSQL, slotName).Scan(&pid) // not there yet
			}
			if pid != 0 {
				if cpu, err := cpuOf(pid); err == nil {
					s.cpu = cpu
				} else {
					pid = 0 // with a connector's file, a second walsender follows the one that found the topics
				}
			}
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
		}
	})
	return s
}

// seconds ends the watch and returns the CPU time of the walsender.
func (s *sender) seconds() float64 {
	s.stop()
	s.done.Wait()
	return s.cpu
}
