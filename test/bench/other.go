package main

import (
	"math"
	"os"
	"path/filepath"
)

// byOther is the binary of -other, or else the baseline commit in a scenario with needBaseline.
const byOther = "other build, Kafka"

// otherBuild returns the rig with the binary of -other, which has no profiler, for one start.
func (r *rig) otherBuild() *rig {
	other := *r
	other.walpost, other.opt.profiles = r.other, ""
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

// builds returns the builds that take turns.
func (r *rig) builds() []string {
	if r.other == "" {
		return []string{byKafka}
	}
	return []string{byKafka, byOther}
}

var (
	colCPUOfOther = rangedCol("cpu_against_other_build", "CPU × other build")
	colRateMean   = col("rate_mean", "rate", 3)
	colRateError  = col("rate_standard_error", "±", 3)
	colCPUMean    = col("cpu_mean", "CPU per event", 3)
	colCPUError   = col("cpu_standard_error", "±", 3)
)

func newMeansSheet() *Sheet {
	return newSheet("this build against the other: geometric mean of the rounds ± standard error", colRateMean, colRateError, colCPUMean, colCPUError)
}

// compareBuilds adds the ratios of two consumers to drains, and their means to means.
func compareBuilds(drains, means *Sheet, name, this, other string) {
	drains.relate("", this, other, colWholeRate, colOfOther)
	drains.relate("", this, other, colCPU, colCPUOfOther)
	row, v := drains.row("", this), values{}
	v[colRateMean], v[colRateError] = geometricMean(row.rounds[colOfOther])
	v[colCPUMean], v[colCPUError] = geometricMean(row.rounds[colCPUOfOther])
	means.add(name, this, v)
	means.row(name, this).Rounds = row.Rounds
}

func geometricMean(ratios []float64) (value, standardError float64) {
	n := float64(len(ratios))
	var mean, squares float64
	for _, r := range ratios {
		mean += math.Log(r) / n
	}
	for _, r := range ratios {
		off := math.Log(r) - mean
		squares += off * off
	}
	return math.Exp(mean), math.Exp(mean) * math.Sqrt(squares/(n-1)/n)
}
