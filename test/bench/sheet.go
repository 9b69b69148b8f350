package main

import (
	"fmt"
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
	Case     string           `json:"case,omitempty"`
	Consumer string           `json:"consumer"`
	Rounds   int              `json:"rounds"`
	Values   map[string]*Stat `json:"values"`

	rounds map[column][]float64
}

type column struct {
	key, heading string
	digits       int
	ranged       bool // printed with its range
}

func col(key, heading string, digits int) column { return column{key, heading, digits, false} }

func rangedCol(key, heading string) column { return column{key, heading, 2, true} }

// values is one round's measurement of one row.
type values map[column]float64

var (
	colP50       = col("p50_ms", "p50 ms", 1)
	colP99       = col("p99_ms", "p99 ms", 1)
	colMemory    = col("peak_rss_mb", "peak RSS MB", 1)
	colAnonymous = col("peak_anonymous_mb", "anonymous MB", 1)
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
		row.Rounds = max(row.Rounds, len(row.rounds[c]))
		if all := stat(row.rounds[c]); all != nil {
			row.Values[c.key] = all
		}
	}
}

// stat returns nil for a value that the sheet does not have.
func (s *Sheet) stat(name, consumer string, c column) *Stat {
	if row := s.row(name, consumer); row != nil {
		return row.Values[c.key]
	}
	return nil
}

// ratios divides a consumer's values by those of base, round by round.
func (s *Sheet) ratios(name, consumer, base string, c column) (ratios []float64) {
	for round, v := range s.row(name, consumer).rounds[c] {
		ratios = append(ratios, v/s.row(name, base).rounds[c][round])
	}
	return ratios
}

// relate stores the ratios of one column in another, and returns them.
func (s *Sheet) relate(name, consumer, base string, of, into column) *Stat {
	for _, v := range s.ratios(name, consumer, base, of) {
		s.add(name, consumer, values{into: v})
	}
	return s.stat(name, consumer, into)
}

// alternate lets the consumers take turns in one round that warms up, and then in the rounds that it records.
func (s *Sheet) alternate(rounds int, consumers []string, measure func(consumer string) (values, error)) error {
	for round := -1; round < rounds; round++ {
		for _, consumer := range turns(max(round, 0), consumers) {
			v, err := measure(consumer)
			if err != nil {
				return fmt.Errorf("%s: %w", consumer, err)
			}
			if round >= 0 {
				s.add("", consumer, v)
			}
		}
	}
	return nil
}

// turns returns the order of a round. It rotates, so that no participant always comes first.
func turns[T any](round int, list []T) []T {
	k := round % len(list)
	return slices.Concat(list[k:], list[:k])
}
