package main

import (
	"fmt"
	"io"
	"slices"
)

// Sheet is a table of values that are measured once in each round. It prints their medians.
type Sheet struct {
	Title string      `json:"title"`
	Rows  []*SheetRow `json:"rows"`

	columns []column
}

// SheetRow has the values of one consumer in one case, by the keys of their columns.
type SheetRow struct {
	Case     string           `json:"case"`
	Consumer string           `json:"consumer"`
	Values   map[string]*Stat `json:"values"`

	rounds map[column][]float64
}

type column struct {
	key, heading string
	digits       int
}

// values is one round's measurement of one row.
type values map[column]float64

var (
	colP50       = column{"p50_ms", "p50 ms", 1}
	colP99       = column{"p99_ms", "p99 ms", 1}
	colMemory    = column{"peak_rss_mb", "peak RSS MB", 1}
	colAnonymous = column{"peak_anonymous_mb", "anonymous MB", 1}
)

func newSheet(title string, columns ...column) *Sheet { return &Sheet{Title: title, columns: columns} }

func (s *Sheet) row(name, consumer string) *SheetRow {
	for _, row := range s.Rows {
		if row.Case == name && row.Consumer == consumer {
			return row
		}
	}
	return nil
}

// add records one round.
func (s *Sheet) add(name, consumer string, measured values) {
	row := s.row(name, consumer)
	if row == nil {
		row = &SheetRow{Case: name, Consumer: consumer, Values: map[string]*Stat{}, rounds: map[column][]float64{}}
		s.Rows = append(s.Rows, row)
	}
	for c, v := range measured {
		row.rounds[c] = append(row.rounds[c], v)
		row.Values[c.key] = stat(row.rounds[c])
	}
}

// median is nil for a value that was not measured.
func (s *Sheet) median(name, consumer string, c column) *float64 {
	if row := s.row(name, consumer); row != nil {
		return median(row.Values[c.key])
	}
	return nil
}

func (s *Sheet) print(w io.Writer) error {
	if _, err := fmt.Fprintf(w, "\n%s\n", s.Title); err != nil {
		return err
	}
	t := table{left: 2}
	cells := []string{"", ""}
	for _, c := range s.columns {
		cells = append(cells, c.heading)
	}
	t.add(cells...)
	for _, row := range s.Rows {
		cells = []string{row.Case, row.Consumer}
		for _, c := range s.columns {
			cells = append(cells, optional(median(row.Values[c.key]), c.digits))
		}
		t.add(cells...)
	}
	return t.print(w)
}

// sheetReport has the sheets with rows, and adds a floor for walpost's memory in all of them.
func sheetReport(floors []Floor, sheets ...*Sheet) *Report {
	sheets = slices.DeleteFunc(sheets, func(s *Sheet) bool { return len(s.Rows) == 0 })
	var peaks []float64
	for _, s := range sheets {
		for _, row := range s.Rows {
			peak := row.Values[colMemory.key]
			if peak != nil && slices.Contains([]string{byKafka, byProtocol1, byFallback}, row.Consumer) {
				peaks = append(peaks, peak.Median)
			}
		}
	}
	return &Report{Sheets: sheets, Floors: append(floors, Floor{Name: "peak RSS, highest row", Limit: 50, Unit: " MB", Value: highest(stat(peaks))})}
}
