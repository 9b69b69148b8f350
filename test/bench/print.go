package main

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// markdown formats a table whose first row is the heading. It leaves out empty columns, and aligns all but the first few to the right.
func markdown(left int, rows [][]string) string {
	lines := make([]string, len(rows))
	rule := ""
	for i := range rows[0] {
		if !slices.ContainsFunc(rows[1:], func(row []string) bool { return row[i] != "" }) {
			continue
		}
		width := 1
		for _, row := range rows {
			width = max(width, utf8.RuneCountInString(row[i]))
		}
		layout, end := "| %*s ", ":"
		if i < left {
			layout, end = "| %-*s ", "-"
		}
		rule += "|" + strings.Repeat("-", width+1) + end
		for n, row := range rows {
			lines[n] += fmt.Sprintf(layout, width, row[i])
		}
	}
	return strings.Join(slices.Insert(lines, 1, rule), "|\n") + "|"
}

// number prints with separated thousands; "–" for what was not measured.
func number(v float64, digits int) string {
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return "–"
	}
	text := strconv.FormatFloat(v, 'f', digits, 64)
	whole, fraction, _ := strings.Cut(text, ".")
	sign := ""
	if strings.HasPrefix(whole, "-") {
		sign, whole = "-", whole[1:]
	}
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	if fraction != "" {
		fraction = "." + fraction
	}
	return sign + whole + fraction
}

// text formats the median, and the range if that is wanted and the rounds differ.
func (s *Stat) text(digits int, ranged bool) string {
	if s == nil {
		return ""
	}
	if !ranged || s.Min == s.Max {
		return number(s.Median, digits)
	}
	return fmt.Sprintf("%s (%s–%s)", number(s.Median, digits), number(s.Min, digits), number(s.Max, digits))
}

func (s *Sheet) markdown() string {
	heading := []string{"", ""}
	for _, c := range s.columns {
		heading = append(heading, c.heading)
	}
	rows := [][]string{append(heading, "rounds")}
	for _, row := range s.Rows {
		cells := []string{row.Case, row.Consumer}
		for _, c := range s.columns {
			cells = append(cells, row.Values[c.key].text(c.digits, c.ranged))
		}
		rows = append(rows, append(cells, strconv.Itoa(row.Rounds)))
	}
	return markdown(2, rows)
}

// print writes a result as a section of Markdown.
func (r Result) print(w io.Writer) error {
	blocks := []string{"## " + r.Scenario}
	if r.Load.Seconds > 0 {
		blocks = append(blocks, fmt.Sprintf("`bench %s`: %v", r.Flags, r.Load))
	}
	if r.Error != "" {
		blocks = append(blocks, "FAILED: "+r.Error)
	}
	for _, s := range r.Sheets {
		blocks = append(blocks, s.Title, s.markdown())
	}
	floors, goals := [][]string{{"floors", "value", "limit", "goal", ""}}, [][]string{{"goals", "value", "goal", ""}}
	for _, f := range r.Floors {
		if f.GoalOnly {
			goals = append(goals, []string{f.Name, f.Value.text(2, true), f.inWords(f.Goal), f.verdict()})
		} else {
			floors = append(floors, []string{f.Name, f.Value.text(2, true), f.inWords(f.Limit), f.inWords(f.goal()), f.verdict()})
		}
	}
	for _, table := range [][][]string{floors, goals} {
		if len(table) > 1 {
			blocks = append(blocks, markdown(1, table))
		}
	}
	_, err := fmt.Fprint(w, strings.Join(blocks, "\n\n"), "\n\n")
	return err
}

// printSetup writes what was measured, and where.
func (r *Report) printSetup(w io.Writer) error {
	m := r.Machine
	_, err := fmt.Fprintf(w, "## setup\n\n%s\n", markdown(0, [][]string{
		{"commit", "modified", "binary", "other build", "CPUs", "Linux", "Go", "database", "TLS", "broker", "Debezium"},
		{r.Build.Commit, fmt.Sprint(r.Build.Modified), r.Build.Binary, r.OtherBuild.Commit + r.OtherBuild.Binary, fmt.Sprint(m.CPUs, " × ", m.Model), m.Kernel, m.Go, m.Postgres, fmt.Sprint(r.TLS), m.Kafka, m.Debezium},
	}))
	return err
}
