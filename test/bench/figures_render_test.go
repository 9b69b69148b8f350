package main

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"text/template"
)

// renderFigures fills a template with a result file. A figure that the file lacks is an error.
func renderFigures(source, resultFile string) (string, error) {
	report, err := readReport(resultFile)
	if err != nil {
		return "", err
	}
	var seconds float64
	for _, result := range report.Results {
		if result.Error != "" {
			return "", fmt.Errorf("%s: %w", resultFile, result.failure(false))
		}
		seconds += result.Load.Seconds
	}
	debeziums := figureRows(report, phaseSingle, func(row *SheetRow) bool { return row.Consumer == byTuned || row.Consumer == bySmallHeap })
	page, err := template.New(filepath.Base(source)).Funcs(template.FuncMap{
		"row": func(scenario, name, consumer string) (figureRow, error) {
			return mergeRows(figureRows(report, scenario, func(row *SheetRow) bool { return row.Case == name && row.Consumer == consumer }))
		},
		"rowOf": func(scenario, consumer string) (figureRow, error) {
			return mergeRows(figureRows(report, scenario, func(row *SheetRow) bool { return row.Consumer == consumer }))
		},
		"hasFlag": func(name string) bool { return slices.Contains(strings.Fields(report.Results[0].Flags), name) },
		"rows": func(scenario string) []figureRow {
			return figureRows(report, scenario, func(*SheetRow) bool { return true })
		},
		"missedLimits":    func() []string { return missedLimits(report) },
		"missedGoal":      func(row figureRow) string { return missedGoal(report, row) },
		"highest":         func(scenario, key string) string { return highestValue(report, scenario, key) },
		"debeziums":       func() []figureRow { return debeziums },
		"debeziumVersion": func() string { return strings.TrimSuffix(report.Machine.Debezium, ".Final") },
		"product":         func(server string) string { return strings.Split(server, " from ")[0] },
		"file":            func() string { return filepath.Base(resultFile) },
		"minutes":         func() string { return number(seconds/60, 0) },
		"noisy":           func() bool { return slices.ContainsFunc(report.Results, func(r Result) bool { return r.Load.Noisy }) },
	}).ParseFiles(source)
	if err != nil {
		return "", err
	}
	var text strings.Builder
	err = page.Execute(&text, report)
	return text.String(), err
}

// missedLimits returns a clause for each limit that a run has missed.
func missedLimits(report *Report) (clauses []string) {
	for _, result := range report.Results {
		for _, f := range result.Floors {
			if f.GoalOnly || !f.missed() {
				continue
			}
			name, unit := f.Name, f.Unit
			if strings.Contains(name, "peak RSS") {
				name, unit = "the peak memory", " MB"
			}
			where := "in the scenario `" + result.Scenario + "`"
			if result.Scenario == "far" {
				where = "with a distant server"
			}
			value := "not measured"
			if f.Value != nil {
				value = significant(f.Value.Median, 3) + unit
			}
			clauses = append(clauses, fmt.Sprintf("%s, %s is %s, against a limit of %g%s", where, name, value, f.Limit, unit))
		}
	}
	return clauses
}

// missedGoal returns the goal that a job of -growth has missed, or a dash.
func missedGoal(report *Report, job figureRow) string {
	_, size, _ := strings.Cut(job.Case, " ")
	for _, result := range report.Results {
		for _, f := range result.Floors {
			if f.GoalOnly && f.Name == size+", "+job.Consumer && f.Value != nil && !f.meets(f.Value.Median, f.Goal) {
				return fmt.Sprintf("%g%s", f.Goal, f.Unit)
			}
		}
	}
	return "–"
}

// highestValue returns the highest value in a scenario's column.
func highestValue(report *Report, scenario, key string) string {
	var most float64
	for _, row := range figureRows(report, scenario, func(*SheetRow) bool { return true }) {
		most = max(most, row.Values[key].Median)
	}
	return number(most, 1)
}

// figureRow formats the values of a row, by the keys of their columns. An absent key fails the template.
type figureRow struct{ SheetRow }

func figureRows(report *Report, scenario string, wanted func(*SheetRow) bool) (rows []figureRow) {
	for _, result := range report.Results {
		for _, sheet := range result.Sheets {
			for _, row := range sheet.Rows {
				if result.Scenario == scenario && wanted(row) {
					rows = append(rows, figureRow{*row})
				}
			}
		}
	}
	return rows
}

// mergeRows joins the rows that several sheets have for one case. The first sheet with a column wins.
func mergeRows(rows []figureRow) (figureRow, error) {
	if len(rows) == 0 {
		return figureRow{}, errors.New("the result has no such row")
	}
	merged := rows[0]
	merged.Values = map[string]*Stat{}
	for _, row := range slices.Backward(rows) {
		maps.Copy(merged.Values, row.Values)
	}
	return merged, nil
}

// significant formats a value with so many significant digits.
func significant(v float64, digits int) string {
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(v, 'g', digits, 64), 64)
	if rounded == 0 {
		return "0"
	}
	return number(rounded, max(digits-1-int(math.Floor(math.Log10(math.Abs(rounded)))), 0))
}

func (r figureRow) withRange(key string, format func(float64) string) string {
	s := r.Values[key]
	if format(s.Min) == format(s.Max) {
		return format(s.Median)
	}
	return fmt.Sprintf("%s (%s–%s)", format(s.Median), format(s.Min), format(s.Max))
}

func (r figureRow) Median(key string, digits int) string {
	return significant(r.Values[key].Median, digits)
}

func (r figureRow) Whole(key string) string { return number(r.Values[key].Median, 0) }

func (r figureRow) Fixed(key string, digits int) string { return number(r.Values[key].Median, digits) }

func (r figureRow) Exceeds(key string, bound float64) bool { return r.Values[key].Median > bound }

// Seconds formats a column of milliseconds.
func (r figureRow) Seconds(key string) string { return significant(r.Values[key].Median/1000, 2) }

func (r figureRow) Ranged(key string, digits int) string {
	return r.withRange(key, func(v float64) string { return significant(v, digits) })
}

func (r figureRow) Ratio(key string) string {
	return r.withRange(key, func(v float64) string { return number(v, 2) })
}

// Delays formats the median and the 99th percentile.
func (r figureRow) Delays() string { return r.Median(colP50.key, 2) + " / " + r.Median(colP99.key, 2) }

// Mapped returns the megabytes of mapped files in the peak memory.
func (r figureRow) Mapped() string {
	return number(r.Values[colMemory.key].Median-r.Values[colAnonymous.key].Median, 0)
}

// Heap returns the heap of a Debezium.
func (r figureRow) Heap() string {
	return map[string]string{byTuned: "2 GB", bySmallHeap: "256 MB"}[r.Consumer]
}
