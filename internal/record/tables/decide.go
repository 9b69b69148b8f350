package tables

// Facts describe one table, which is identified by its OID. Select knows those of the catalog, and the relay adds
// those of the table's past.
type Facts struct {
	Selected  bool // the table exists, under a name that the configuration selects
	Published bool // its new rows reach the stream
	Fits      bool // it has the mapped columns
	Addable   bool // walpost may add it to the publication

	Known     Known
	OlderRows bool // it may have rows that the stream lacks
	Young     bool // it was created since the last check that found every selected table published
}

// Known is what a table was at the previous check.
type Known uint8

// The values of Known.
const (
	Unknown     Known = iota
	Namesake          // a table with another OID flowed under its name
	Flowing           // its rows reached the stream
	Reported          // it was reported, and has never flowed
	Interrupted       // it was reported, and had flowed before
)

// Action is what walpost does with a table.
type Action uint8

// The values of Action.
const (
	Flow     Action = iota
	Add             // add it to the publication
	Backfill        // publish its older rows, and then let it flow
	Report          // show a finding; rows that reach the stream are quarantined
	Retire          // stop checking it; its rows in the WAL are still published
)

// MissingRows names the rows for which a table gets a gap.
type MissingRows uint8

// The values of MissingRows.
const (
	NoRows     MissingRows = iota
	RecentRows             // those written since the table, or its namesake, last flowed
	AllRows
)

// Decision is the result of Decide.
type Decision struct {
	Action  Action
	Missing MissingRows
	Ask     bool // the gap waits for an operator
}

// Decide makes the decision for one table, at a start and at each periodic check. It does not depend on other tables.
func Decide(f Facts) Decision {
	switch {
	case !f.Selected && (f.Known == Reported || f.Known == Interrupted):
		return Decision{Action: Retire, Missing: AllRows, Ask: true}
	case !f.Selected:
		return Decision{Action: Retire}
	case !f.Published && f.Fits && f.Addable:
		return Decision{Action: Add}
	case !f.Published, !f.Fits && !f.OlderRows:
		return Decision{Action: Report}
	case !f.OlderRows:
		return Decision{Action: Flow}
	case f.Known == Flowing, f.Known == Interrupted, f.Known == Namesake && !f.Young:
		return Decision{Action: Backfill, Missing: RecentRows}
	}
	// The rows of an older table may be years of history that nobody wants published.
	return Decision{Action: Backfill, Missing: AllRows, Ask: !f.Young}
}
