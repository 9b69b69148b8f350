package main

import (
	"encoding/xml"
	"errors"
	"io"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestPercentile(t *testing.T) {
	t.Parallel()
	hundred := make([]float64, 100)
	for i := range hundred {
		hundred[i] = float64(i + 1)
	}
	for _, tt := range []struct {
		values  []float64
		p, want float64
	}{
		{[]float64{7}, 50, 7},
		{[]float64{7}, 99, 7},
		{[]float64{1, 2}, 50, 1},
		{[]float64{1, 2}, 51, 2},
		{hundred, 0, 1},
		{hundred, 50, 50},
		{hundred, 95, 95},
		{hundred, 99, 99},
		{hundred, 99.5, 100},
		{hundred, 100, 100},
	} {
		if got := percentile(tt.values, tt.p); got != tt.want {
			t.Errorf("percentile %v of %d values: got %v, want %v", tt.p, len(tt.values), got, tt.want)
		}
	}
	if got := percentile(nil, 50); !math.IsNaN(got) {
		t.Errorf("percentile of nothing: got %v, want NaN", got)
	}
}

func TestStat(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		values []float64
		want   *Stat
	}{
		{nil, nil},
		{[]float64{nan()}, nil},
		{[]float64{3}, &Stat{3, 3, 3}},
		{[]float64{math.Inf(1), 3}, &Stat{3, 3, 3}},
		{[]float64{3, 1}, &Stat{1, 2, 3}},
		{[]float64{9, 1, 2}, &Stat{1, 2, 9}},
		{[]float64{9, nan(), 2}, &Stat{2, 5.5, 9}},
		{[]float64{6, 5, 4, 3, 2, 1}, &Stat{1, 3.5, 6}},
	} {
		if diff := cmp.Diff(tt.want, stat(tt.values)); diff != "" {
			t.Errorf("stat of %v:\n%s", tt.values, diff)
		}
	}
}

// drainOf is a drain of 1,000 rows that takes so many seconds, a tenth of them to start.
func drainOf(consumer string, seconds float64) Drain {
	start, took := time.Unix(1_700_000_000, 0), time.Duration(seconds*float64(time.Second))
	return Drain{
		Consumer: consumer, Rows: 1000, Start: start, First: start.Add(took / 10), Last: start.Add(took),
		CPU: 0.005, WalSender: 0.008, Peak: memory{40e6, 15e6}, Mallocs: 500, Requests: 10, Segments: nan(),
	}
}

func sheetOf(round ...Drain) *Sheet {
	sheet := newSheet("title", colWholeRate, colOfLimit, colCPU, colSegments)
	sheet.addDrains(round)
	return sheet
}

func reportOf(scenario string, round ...Drain) *Report {
	return &Report{Format: reportFormat, Results: []Result{{Scenario: scenario, Sheets: []*Sheet{sheetOf(round...)}}}}
}

func TestLimitIsTheFastestReaderOfEachRound(t *testing.T) {
	t.Parallel()
	sheet := newSheet("")
	for round := range allReaders {
		slowdown := float64(round + 1)
		drains := []Drain{drainOf(byKafka, 2*slowdown), drainOf(byText, slowdown/2)}
		for i, reader := range turns(round, allReaders) {
			drains = append(drains, drainOf(reader, float64(i+1)*slowdown))
		}
		sheet.addDrains(drains)
	}
	if got := sheet.stat("", byKafka, colOfLimit); *got != *once(0.5) {
		t.Errorf("ratios %v, want 0.5 in every round", *got)
	}
}

func TestPrintedResultHasRangesRoundsAndOnlyItsFloors(t *testing.T) {
	t.Parallel()
	sheet := sheetOf(drainOf(byReader, 1), drainOf(byKafka, 2))
	sheet.addDrains([]Drain{drainOf(byTuned, 10), drainOf(byKafka, 1), drainOf(byReader, 1)})
	floors := append(drainFloors(phase{name: phaseSingle, consumers: []string{byKafka}}, sheet), Floor{Name: "wait", Goal: 1, GoalOnly: true, Value: once(2)})
	var out strings.Builder
	must.OK(t, Result{Scenario: phaseSingle, Sheets: []*Sheet{sheet}, Floors: floors}.print(&out))
	const want = `## single

title

|                 | rows/s, start included | × fastest reader | CPU µs/event | rounds |
|-----------------|-----------------------:|-----------------:|-------------:|-------:|
| bulk reader     |                  1,000 |             1.00 |          5.0 |      2 |
| walpost, Kafka  |                    750 | 0.75 (0.50–1.00) |          5.0 |      2 |
| Debezium, tuned |                    100 |             0.10 |          5.0 |      1 |

| floors                           |            value |  limit |   goal |                  |
|----------------------------------|-----------------:|-------:|-------:|-----------------:|
| walpost, Kafka: × fastest reader | 0.75 (0.50–1.00) | ≥ 0.65 | ≥ 0.95 | ok, goal not met |
| walpost, Kafka: peak RSS MB      |            40.00 |   ≤ 70 |   ≤ 50 |               ok |

| goals | value | goal |         |
|-------|------:|-----:|--------:|
| wait  |  2.00 |  ≤ 1 | not met |

`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Errorf("result (-want +got):\n%s", diff)
	}
}

func TestCompareLooksAtRatiosAndCounts(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "baseline.json")
	must.OK(t, reportOf(phaseBacklog, drainOf(byReader, 1), drainOf(byKafka, 1)).writeTo(path))
	baseline, err := readReport(path)
	must.OK(t, err)
	for c, spoil := range map[column]func(*Drain){
		colOfLimit: func(d *Drain) { *d = drainOf(byKafka, 6) },
		colAllocs:  func(d *Drain) { d.Mallocs += 1000 },
		colCPU:     func(d *Drain) { d.CPU *= 2 },
		colMemory:  func(d *Drain) { d.Peak.resident += 10e6 },
	} {
		own := drainOf(byKafka, 3) // a slower machine alone is no regression
		spoil(&own)
		expectMissed(t, compare(baseline, reportOf(phaseBacklog, drainOf(byReader, 3), own)).Floors, "backlog, "+byKafka+": "+c.heading)
	}
	if compare(baseline, reportOf(phaseBig, drainOf(byKafka, 1))).failure(true) == nil {
		t.Error("a comparison of nothing passes")
	}
}

func TestLeadOverDebeziumLeavesOutBothStarts(t *testing.T) {
	t.Parallel()
	if got := sheetOf(drainOf(byKafka, 1), drainOf(byTuned, 10)).stat("", byTuned, colLead); math.Abs(got.Median-10) > 1e-9 {
		t.Errorf("got %v, want 10", got)
	}
}

func TestChartIsWellFormed(t *testing.T) {
	t.Parallel()
	report := reportOf(phaseSingle, drainOf(byReceiver, 1), drainOf(byKafka, 2.1))
	report.Machine.Model = "A & B <C>"
	picture := chart(report)
	d := xml.NewDecoder(strings.NewReader(picture))
	bars := 0
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatalf("%v in\n%s", err, picture)
		}
		if e, ok := token.(xml.StartElement); ok && e.Name.Local == "rect" {
			bars++
		}
	}
	if want := 6; bars != want { // two consumers, three panels
		t.Errorf("%d bars, want %d", bars, want)
	}
	if !strings.Contains(picture, "walpost, Kafka") || !strings.Contains(picture, ">476<") { // 1,000 in 2.1 s
		t.Errorf("the relay's bar is missing in\n%s", picture)
	}
}

func TestNumber(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		value  float64
		digits int
		want   string
	}{
		{0, 0, "0"}, {999, 0, "999"}, {1000, 0, "1,000"}, {1234567.891, 2, "1,234,567.89"},
		{-1234, 0, "-1,234"}, {999.6, 0, "1,000"}, {math.NaN(), 1, "–"}, {math.Inf(1), 1, "–"},
	} {
		if got := number(tt.value, tt.digits); got != tt.want {
			t.Errorf("number(%v, %d): got %q, want %q", tt.value, tt.digits, got, tt.want)
		}
	}
}

func TestProcFiles(t *testing.T) {
	t.Parallel()
	const stat = "123 (pg) recv) log) S 1 123 123 0 -1 4194560 1 0 0 0 150 50 7 8 20 0 1 0 99 1 1"
	if got, err := parseStat(stat); err != nil || got != (processStat{parent: 1, cpu: 2, childrenCPU: 0.15, started: 0.99}) {
		t.Errorf("CPU: got %v, %v", got, err)
	}
	for _, broken := range []string{"", "1 (x) S 1", strings.Replace(stat, "150", "a", 1)} {
		if _, err := parseStat(broken); err == nil {
			t.Errorf("CPU of %q: no error", broken)
		}
	}
	const status = "Name:\twalpost\nVmHWM:\t   40960 kB\nwchar: 77\n"
	if got, err := parseField(status, "VmHWM"); err != nil || got != 40960 {
		t.Errorf("VmHWM: got %v, %v", got, err)
	}
	if got, err := parseField(status, "wchar"); err != nil || got != 77 {
		t.Errorf("wchar: got %v, %v", got, err)
	}
	if _, err := parseField(status, "VmPeak"); err == nil {
		t.Error("a field that is not there: no error")
	}
}

func TestParseMetric(t *testing.T) {
	t.Parallel()
	const text = "# TYPE a_total counter\na_total_other 1\na_total 2.5e+06\nb_count{slot=\"x y\"} 7\n"
	for name, want := range map[string]float64{"a_total": 2.5e6, "b_count": 7} {
		if got, err := parseMetric(text, name); err != nil || got != want {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
	if _, err := parseMetric(text, "b"); err == nil {
		t.Error("a prefix was taken for the name")
	}
}

func TestOrderRotates(t *testing.T) {
	t.Parallel()
	var got []string
	for round := range 4 {
		got = append(got, strings.Join(turns(round, []string{"a", "b", "c"}), ""))
	}
	if want := []string{"abc", "bca", "cab", "abc"}; !slices.Equal(got, want) {
		t.Errorf("orders: got %v, want %v", got, want)
	}
}

func TestFlags(t *testing.T) {
	t.Parallel()
	opt, err := parse([]string{"-only", "single,latency", "-latency", "5s", "-rate", "500,20000"}, io.Discard)
	must.OK(t, err)
	if want := []string{phaseSingle, phaseLatency}; !slices.Equal(opt.only, want) || opt.latency != 5*time.Second || !slices.Equal(opt.rates, []int{500, 20000}) {
		t.Errorf("got %v", opt)
	}
	for _, wrong := range [][]string{{"-only", "all"}, {"-runs", "0"}, {"-events", "150"}, {"-latency", "-1s"}, {"-rate", "0"}, {"-rate", "1500"}, {"-page", "-far"}, {"-files"}, {"-binary", "/bin/sh", "-profile", "x"}, {"-rate", ""}, {"more"}, {"-x"}, {"-against", "nobody"}, {"-from", "x"}, {"-other", "no-such-file", "-repeat", "2"}, {"-other", "/bin/sh"}} {
		if _, err := parse(wrong, io.Discard); err == nil {
			t.Errorf("%v: no error", wrong)
		}
	}
}
