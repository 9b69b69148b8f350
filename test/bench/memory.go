package main

import (
	"errors"
	"fmt"
	"os"
)

// memory is a process's peak memory use, in bytes.
type memory struct {
	resident float64
	// anonymous leaves out mapped files, chiefly the binary. Linux keeps no peak of it, so this is the
	// resident peak minus the file pages that are resident at the time of reading.
	anonymous float64
}

// peakMemory returns the peak of a running process. The maximum in its rusage would include ours, from before its exec.
func peakMemory(pid int) (memory, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return memory{}, err
	}
	return parseMemory(string(status))
}

func parseMemory(status string) (memory, error) {
	peak, peakErr := parseField(status, "VmHWM")
	files, filesErr := parseField(status, "RssFile")
	if err := errors.Join(peakErr, filesErr); err != nil {
		return memory{}, fmt.Errorf("process status: %w", err)
	}
	return memory{resident: float64(peak) * 1024, anonymous: float64(peak-files) * 1024}, nil
}

// include raises the peak to that of another process.
func (m *memory) include(other memory) {
	m.resident = max(m.resident, other.resident)
	m.anonymous = max(m.anonymous, other.anonymous)
}

// withMemory sets the memory columns, and returns v.
func (v values) withMemory(m memory) values {
	v[colMemory] = m.resident / 1e6
	v[colAnonymous] = m.anonymous / 1e6
	return v
}

// addMemory sets the memory columns to the peak of a running process.
func (v values) addMemory(pid int) error {
	peak, err := peakMemory(pid)
	v.withMemory(peak)
	return err
}
