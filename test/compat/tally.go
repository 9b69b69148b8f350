package main

import "fmt"

// likeness is the result of one configuration.
type likeness string

const (
	identical likeness = "same"    // every compared byte is equal
	varying   likeness = "varies"  // values differ, but only as they do between runs of Debezium before 3.8
	empty     likeness = "empty"   // nothing differs, but no record was compared
	different likeness = "DIFFERS" // any other difference, or an error
)

func (v verdict) likeness() likeness {
	switch {
	case !v.pass:
		return different
	case v.compared == 0:
		return empty
	case v.varied:
		return varying
	}
	return identical
}

// tally counts configurations by their likeness.
type tally struct {
	identical, varying, empty, different int
	// partial counts those of the identical and varying configurations in which one side stopped,
	// so that later rows were not compared.
	partial int
}

func (t *tally) add(v verdict) {
	switch v.likeness() {
	case identical:
		t.identical++
	case varying:
		t.varying++
	case empty:
		t.empty++
	case different:
		t.different++
	}
	if v.pass && v.compared > 0 && v.partial {
		t.partial++
	}
}

func (t *tally) total() int { return t.identical + t.varying + t.empty + t.different }

func (t *tally) String() string {
	return fmt.Sprintf("%d identical, %d varying, %d different, %d empty; %d of the identical or varying ones stop early",
		t.identical, t.varying, t.different, t.empty, t.partial)
}
