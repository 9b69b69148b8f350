package tables

import (
	"slices"

	"github.com/walpost/walpost/slot/catalog"
)

// State is a table's relation to the outbox.
type State uint8

// The values of State. The rows of the first three can be read.
const (
	Current     State = iota // it has the name of an outbox table
	Replaced                 // it was renamed, and a current table has its name
	Retired                  // it was renamed out of a pattern
	Unpublished              // it is selected, and the publication lacks it
	Rejected                 // it is selected, and must not be added to the publication
	Unfit                    // it is unlogged, or does not fit the mapping
	Refused                  // reading it could run the code of a less trusted role
	Missing                  // it does not exist
)

// Table is a table that holds events of the outbox, or should.
type Table struct {
	Name       catalog.Table       // under which its events are published
	Definition *catalog.Definition // nil if it is Missing
	State      State
	Problem    error // why its rows cannot be read, with a hint; nil if they can
}

// Set is the result of Resolve. The tables with older rows come first.
type Set []Table

// In returns the tables that are in one of the states.
func (s Set) In(states ...State) Set {
	return slices.DeleteFunc(slices.Clone(s), func(t Table) bool { return !slices.Contains(states, t.State) })
}

// Readable returns the definitions of the tables whose rows can be read.
func (s Set) Readable() (defs []*catalog.Definition) {
	for _, t := range s.In(Current, Replaced, Retired) {
		defs = append(defs, t.Definition)
	}
	return defs
}

// LeftOut returns the tables that Readable lacks.
func (s Set) LeftOut() Set { return s.In(Unpublished, Rejected, Unfit, Refused, Missing) }

// Names returns the names under which the tables are published.
func (s Set) Names() (names []catalog.Table) {
	for _, t := range s {
		names = append(names, t.Name)
	}
	return names
}

// Strings returns Names as text.
func (s Set) Strings() (names []string) {
	for _, t := range s {
		names = append(names, t.Name.String())
	}
	return names
}

// FormerNames returns the names under which the renamed tables were published, by OID.
func (s Set) FormerNames() map[uint32]catalog.Table {
	names := make(map[uint32]catalog.Table)
	for _, t := range s.In(Replaced, Retired) {
		names[t.Definition.OID] = t.Name
	}
	return names
}

// Err returns the first Problem, or nil.
func (s Set) Err() error {
	for _, t := range s {
		if t.Problem != nil {
			return t.Problem
		}
	}
	return nil
}
