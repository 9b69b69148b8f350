package main

import (
	"encoding/json"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestFarFloorsUseWalpostsMedians(t *testing.T) {
	t.Parallel()
	opt, err := parse([]string{"-far", "-only", "backlog,latency", "-rtt", "20,100"}, io.Discard)
	must.OK(t, err)
	f := farBench{rig: &rig{opt: opt}, drains: newSheet(""), latencies: newSheet(""), starts: newSheet("")}
	for _, factor := range []float64{0.5, 1, 3} {
		f.drains.add("100 ms", byKafka, values{colOfLimit: 0.4 * factor, colOfDebezium: nan(), colMemory: 45 * factor})
		f.drains.add("100 ms", byTuned, values{colMemory: 1000})
		f.latencies.add("20 ms", byKafka, values{colP50: 7 * factor})
		f.latencies.add("100 ms", byKafka, values{colP50: 21 * factor})
	}
	sheets := []*Sheet{f.drains, f.latencies, f.starts}
	report := Result{Sheets: sheets, Floors: append(f.floors(), peakMemoryFloor(sheets))}
	var missed []string
	for _, floor := range report.Floors {
		if floor.missed() {
			missed = append(missed, floor.Name)
		}
	}
	if want := []string{"backlog at 100 ms against fastest reader"}; !slices.Equal(missed, want) {
		t.Errorf("missed %q, want %q", missed, want)
	}
	if wait := report.Floors[1]; wait.Value.Median != 7 || wait.goal() != 6 {
		t.Errorf("%s is %v with the goal %v, want 7 and 6", wait.Name, wait.Value.Median, wait.goal())
	}
	_, err = json.Marshal(report) // fails on NaN
	must.OK(t, err)
}

func TestFlagsOfFarAndBusy(t *testing.T) {
	t.Parallel()
	opt, err := parse([]string{"-far", "-only", "hot", "-rtt", "5,50", "-latency", "30s"}, io.Discard)
	must.OK(t, err)
	if !opt.wants(partHot) || opt.wants(partStart) || !slices.Equal(opt.rtts, []int{5, 50}) || opt.latency != 30*time.Second {
		t.Errorf("got %+v", opt)
	}
	for _, wrong := range [][]string{
		{"-far", "-busy"}, {"-far", "-only", "crash"}, {"-far", "-rtt", "20ms"}, {"-far", "-against", "converters"},
		{"-only", "hot"}, {"-busy", "-against", "converters"}, {"-busy", "-latency", "0"},
	} {
		if _, err := parse(wrong, io.Discard); err == nil {
			t.Errorf("%v: no error", wrong)
		}
	}
}

func TestFlagsOfSize(t *testing.T) {
	t.Parallel()
	opt, err := parse([]string{"-size", "-only", "jobs", "-rows", "5000,1000,5000"}, io.Discard)
	must.OK(t, err)
	if !opt.wants(partJobs) || opt.wants(partSteady) || !slices.Equal(opt.sizes, []int{1000, 5000}) {
		t.Errorf("got %+v", opt)
	}
	for _, wrong := range [][]string{{"-size", "-busy"}, {"-size", "-rows", "1500"}, {"-size", "-repeat", "3"}, {"-rows", "1000"}, {"-backlogs", "1000"}, {"-binary", "walpost"}} {
		if _, err := parse(wrong, io.Discard); err == nil {
			t.Errorf("%v: no error", wrong)
		}
	}
}
