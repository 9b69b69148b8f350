package main

import (
	"io"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestFlagsSelectScenarios(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"":                          "backlog single big latency crash",
		"-quick":                    "backlog single big",
		"-latency 0 -far=false":     "backlog single big crash",
		"-away 1s -shapes":          "away shapes",
		"-growth -only tenants":     "growth",
		"-application -only single": "single application insert require-event",
		"-far -only backlog":        "far",
		"-packages -only spring":    "packages",
		"-workers":                  "workers",
		"-page":                     "single effect handover trips application insert require-event far far far cleanup busy",
		"-page -quick":              "single effect handover trips application insert require-event far far far cleanup busy",
	} {
		opt, err := parse(strings.Fields(flags+" -binary /bin/sh"), io.Discard)
		must.OK(t, err)
		entries, err := plan(opt)
		must.OK(t, err)
		var names []string
		for _, e := range entries {
			names = append(names, e.name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%q selects %q, want %q", flags, got, want)
		}
	}
}

func TestHeadlineHasSeveralRoundsByDefault(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]int{"": pairedRounds, "-repeat 2": 2, "-runs 1": 1, "-quick": 1} {
		opt, err := parse(strings.Fields(flags), io.Discard)
		must.OK(t, err)
		if opt.pairedRuns != want {
			t.Errorf("%q: %d rounds, want %d", flags, opt.pairedRuns, want)
		}
	}
}

func TestFailedScenarioLosesNoResult(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "results.json")
	report := &Report{Format: reportFormat}
	must.OK(t, report.writeTo(path))
	var stored []int
	measure := func(entry) Result {
		file, err := readReport(path)
		must.OK(t, err)
		stored = append(stored, len(file.Results))
		return Result{Error: "the broker has exited"}
	}
	must.OK(t, report.collect(t.Context(), make([]entry, 3), measure, path, io.Discard))
	if !slices.Equal(stored, []int{0, 1, 2}) {
		t.Errorf("results in the file before each scenario: %v", stored)
	}
	if report.Results[0].failure(false) == nil {
		t.Error("the failure is not reported")
	}
}

func TestNoiseIsOtherProcessesAndSteal(t *testing.T) {
	t.Parallel()
	processes := map[int]processStat{
		1: {cpu: 1}, 2: {kernel: true, cpu: 100}, 5: {parent: 1, cpu: 2, childrenCPU: 4},
		10: {parent: 5, cpu: 100, childrenCPU: 100}, 11: {parent: 10, cpu: 100}, 12: {parent: 11, cpu: 100},
	}
	if got := foreignCPU(processes, 10); got != 7 {
		t.Errorf("other processes used %v s, want 7", got)
	}
	before, cpus := machineSample{at: time.Now()}, float64(runtime.NumCPU())
	for steal, noisy := range map[float64]bool{1: false, 3: true} {
		after := machineSample{at: before.at.Add(100 * time.Second), others: 3 * cpus, steal: steal * cpus}
		if load := after.since(before); load.Noisy != noisy {
			t.Errorf("%v: want noisy = %t", load, noisy)
		}
	}
}
