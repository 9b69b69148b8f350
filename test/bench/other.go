package main

import (
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
)

// byOther is the binary of -other.
const byOther = "other build, Kafka"

// otherBuild returns the rig with the binary of -other, which has no profiler, for one start.
func (r *rig) otherBuild() *rig {
	other := *r
	other.walpost, other.profiles = r.other, ""
	r.runs++
	return &other
}

// installBuilds makes the rig run fresh copies of the binaries. Resident memory includes a binary's mapped pages, and for
// the same bytes those differ by 5 MB between a file that was just linked, copied, or read from disk. The kernel
// evicts the pages of a binary that waits for its turn, so each drain needs new copies.
func (r *rig) installBuilds() error {
	for name, path := range map[string]*string{"walpost-this": &r.walpost, "walpost-other": &r.other} {
		if *path == "" {
			continue
		}
		binary, err := os.ReadFile(*path)
		if err != nil {
			return err
		}
		*path = filepath.Join(r.dir.Path, name)
		if err := os.RemoveAll(*path); err != nil {
			return err
		}
		if err := os.WriteFile(*path, binary, 0o700); err != nil {
			return err
		}
	}
	return nil
}

// Paired is this build against the other one in one phase, compared round by round.
type Paired struct {
	Phase  string `json:"phase"`
	Rounds int    `json:"rounds"`
	Rate   Factor `json:"rows_per_s_whole"`
	CPU    Factor `json:"cpu_per_event"`
}

// Factor is the geometric mean of ratios, with its standard error.
type Factor struct {
	Mean  float64 `json:"mean"`
	Error float64 `json:"standard_error"`
}

// compareBuilds compares the two builds in each phase that has at least two rounds of both.
func compareBuilds(drains []Drain) (list []Paired) {
	for _, phase := range phases {
		if paired := pairDrains(drains, phase, byKafka, byOther); paired.Rounds > 1 {
			list = append(list, paired)
		}
	}
	return list
}

// pairDrains compares the drains of two consumers in one phase, round by round.
func pairDrains(drains []Drain, phase, this, other string) Paired {
	own := make(map[int]*Drain)
	for i := range drains {
		if d := &drains[i]; d.Phase == phase && d.Consumer == this {
			own[d.Round] = d
		}
	}
	var rates, cpus []float64
	for i := range drains {
		if d := &drains[i]; d.Phase == phase && d.Consumer == other {
			rates, cpus = append(rates, own[d.Round].wholeRate()/d.wholeRate()), append(cpus, own[d.Round].CPU/d.CPU)
		}
	}
	return Paired{Phase: phase, Rounds: len(rates), Rate: factorOf(rates), CPU: factorOf(cpus)}
}

func factorOf(ratios []float64) Factor {
	n := float64(len(ratios))
	var mean, squares float64
	for _, r := range ratios {
		mean += math.Log(r) / n
	}
	for _, r := range ratios {
		off := math.Log(r) - mean
		squares += off * off
	}
	return Factor{Mean: math.Exp(mean), Error: math.Exp(mean) * math.Sqrt(squares/(n-1)/n)}
}

func (f Factor) String() string { return number(f.Mean, 3) + " ± " + number(f.Error, 3) }

func printPaired(w io.Writer, list []Paired) error {
	if _, err := fmt.Fprintln(w, "\nthis build against the other, round by round: geometric mean ± standard error"); err != nil {
		return err
	}
	t := table{left: 1}
	t.add("backlog", "rounds", "rows/s, whole", "CPU per event")
	for _, p := range list {
		t.add(p.Phase, number(float64(p.Rounds), 0), p.Rate.String(), p.CPU.String())
	}
	return t.print(w)
}
