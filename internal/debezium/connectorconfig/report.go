package connectorconfig

import (
	"cmp"
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
)

// Decision about a key.
type Decision string

// The decisions.
const (
	Honoured Decision = "honoured" // walpost does what Debezium does
	Ignored  Decision = "ignored"  // it does not matter, or walpost has its own way
	Refused  Decision = "refused"  // walpost does not run with it
)

// Severity orders a report.
type Severity string

// The severities, the worst first.
const (
	SeverityRefused Severity = "refused" // it does not run
	SeverityDiffers Severity = "differs" // a consumer or an operator can notice a difference
	SeverityNote    Severity = "note"    // worth reading once
	SeveritySame    Severity = "same"
)

func (s Severity) rank() int {
	return slices.Index([]Severity{SeverityRefused, SeverityDiffers, SeverityNote, SeveritySame}, s)
}

// Entry is what the report says about one key.
type Entry struct {
	Key        string          `json:"key"`
	Value      string          `json:"value"` // masked if it is a secret
	Origin     string          `json:"origin"`
	Set        bool            `json:"set"` // false: Debezium's default
	Decision   Decision        `json:"decision"`
	Severity   Severity        `json:"severity"`
	Does       string          `json:"does"`                 // what walpost does with it, or why it refuses
	Difference string          `json:"difference,omitempty"` // from Debezium
	Hint       *problem.Remedy `json:"hint,omitempty"`       // what to do about it
	// Variable is the environment variable that Hint says to set, if that is all it says.
	Variable string `json:"-"`

	near bool // it looks like a misspelt key
}

// NeedsAttention says that the user should read the entry: walpost does not run with
// it, differs, or there is something to do.
func (e *Entry) NeedsAttention() bool {
	return e.Severity == SeverityRefused || e.Severity == SeverityDiffers || e.Severity == SeverityNote && e.Hint != nil
}

// Report says for every key of the files, and for the defaults that matter,
// what walpost does with it.
type Report struct {
	Version string // of Debezium that is reproduced
	Entries []Entry
	// VersionAssumed says that neither an option nor Kafka Connect has named Version.
	VersionAssumed bool
	// Unresolved counts the settings whose references Options.Lenient has left as they are.
	Unresolved int

	file    string
	tracing bool // a key or an option deals with the trace context
}

// Sorted gives the entries, the worst first and before others of their severity the
// keys that look misspelt, else in the order of the files. They are masked for printing.
func (r *Report) Sorted() []Entry {
	list := make([]Entry, len(r.Entries))
	for i, e := range r.Entries {
		list[i] = e.masked()
	}
	place := func(e *Entry) int {
		place := 2 * e.Severity.rank()
		if !e.near {
			place++
		}
		return place
	}
	slices.SortStableFunc(list, func(a, b Entry) int { return cmp.Compare(place(&a), place(&b)) })
	return list
}

// Count gives the number of entries of a severity.
func (r *Report) Count(s Severity) int {
	n := 0
	for i := range r.Entries {
		if r.Entries[i].Severity == s {
			n++
		}
	}
	return n
}

// Differences counts the differences that can be noticed. Several settings can have the
// same one.
func (r *Report) Differences() int {
	seen := map[string]bool{}
	for i := range r.Entries {
		if e := &r.Entries[i]; e.Severity == SeverityDiffers {
			seen[e.Does] = true
		}
	}
	return len(seen)
}

// refusals are the entries that walpost does not run with, as errors.
func (r *Report) refusals() Errors {
	var errs Errors
	for i := range r.Entries {
		e := r.Entries[i].masked()
		if e.Severity != SeverityRefused {
			continue
		}
		place := e.Origin + ": "
		if !e.Set {
			place = r.file + ": "
		}
		errs = append(errs, &Error{Text: place + e.Key + ": " + e.Does, Fix: e.Hint})
	}
	return errs.Capped()
}
