package setup

import (
	"errors"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/relay/poll/scan"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

var (
	box        = outboxEvents[0]
	errVerdict = errors.New("the verdict of a check that the relay makes too")
)

// scenario is the input of Plan.
type scenario struct {
	Desired
	State
}

// installed returns a complete installation from which no relay has published.
func installed(source Source) *scenario {
	s := &scenario{Desired: Desired{Source: source, Slot: "s", Publication: "p", Tables: outboxEvents, Checkpoint: true}}
	s.server = serverState{version: 180000, user: "owner"}
	s.own = ownTablesState{hasSchema: true, exist: true, remains: true}
	s.tables = map[catalog.Table]tableState{box: {def: &catalog.Definition{Table: box}}}
	s.publication.found = &catalog.Publication{Insert: true}
	s.slot = slotState{info: slot.Info{Exists: true}, stored: &checkpoint.Checkpoint{PublishedBefore: "7"}}
	s.polling.columns = poll.Outbox{Tx: true, Prepared: true}
	s.polling.cursors = map[string]*checkpoint.Cursor{"s": {Outbox: box.String()}}
	return s
}

// The following are changes to a scenario.
type changes []func(*scenario)

func noTable(s *scenario)       { s.tables = nil }
func createTable(s *scenario)   { s.CreateTables = true }
func noPublication(s *scenario) { s.publication.found = nil }
func allTables(s *scenario)     { s.publication.found.AllTables = true }
func otherTable(s *scenario) {
	s.publication.others = []catalog.Table{{Schema: "public", Name: "orders"}}
}
func noOwnTables(s *scenario)   { s.own = ownTablesState{lacking: true} }
func noSlot(s *scenario)        { s.slot.info.Exists = false }
func foreignSlot(s *scenario)   { s.slot.stored = nil }
func usedSlot(s *scenario)      { s.slot.used = true }
func noCursor(s *scenario)      { s.polling.cursors = nil }
func touchedRows(s *scenario)   { s.polling.touched = true }
func standby(s *scenario)       { s.server.standby = true }
func connector(s *scenario)     { s.Connector = true }
func connectorUser(s *scenario) { s.ConnectorUser = "debezium" }
func lake(s *scenario)          { s.readers = otherReaders{[]string{"everything"}, []string{"lake"}} }

func predecessor(s *scenario) {
	s.others = []neighbour{{Neighbour: checkpoint.Neighbour{Slot: "old", Events: 1}, exists: true, topic: "a"}}
}

func orphan(s *scenario) {
	s.others = []neighbour{{Neighbour: checkpoint.Neighbour{Slot: "old", Events: 1, Dropped: true}}}
}

func namedRelay(s *scenario) {
	s.Relays = []string{"named"}
	s.roles = map[string]bool{"named": true}
}

func heldBy(application string) func(*scenario) {
	return func(s *scenario) { s.slot.info = slot.Info{Exists: true, Active: true, HolderApplication: application} }
}

func (list changes) plan(source Source) ([]Step, error) {
	s := installed(source)
	for _, change := range list {
		change(s)
	}
	return Plan(s.Desired, &s.State)
}

func TestPlanRefuses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		source  Source
		changes changes
		kind    error
		hint    string // what the hint must name
	}{
		"missing role":     {Slot, changes{func(s *scenario) { s.Writers = []string{"shop"} }}, catalog.ErrServer, `role "shop"`},
		"unfit server":     {Slot, changes{func(s *scenario) { s.server.unfit = errVerdict }}, errVerdict, ""},
		"old server":       {Window, changes{func(s *scenario) { s.server.version = 120000 }}, catalog.ErrServer, "upgrade"},
		"polled standby":   {Window, changes{standby}, catalog.ErrServer, "postgres.dsn"},
		"gap on a standby": {Slot, changes{standby, noSlot}, catalog.ErrServer, "--dsn"},
		"locked out":       {Slot, changes{func(s *scenario) { s.lockout = &lockout{"a", "b", false} }}, catalog.ErrDenied, "--grant-relay b"},
		"no membership":    {Marks, changes{func(s *scenario) { s.lockout = &lockout{"a", "b", true} }}, catalog.ErrDenied, "grant b to a"},
		"unfit slot":       {Slot, changes{func(s *scenario) { s.slot.unfit = errVerdict }}, errVerdict, ""},
		"predecessor":      {Slot, changes{predecessor}, catalog.ErrUnfit, "--slot old"},
		"missing table":    {Slot, changes{noTable}, catalog.ErrTable, "--create-table"},
		"unfit table":      {Slot, changes{func(s *scenario) { s.tables[box] = tableState{unfit: errVerdict} }}, errVerdict, ""},
		"unfit new table": {Slot, changes{noTable, createTable, func(s *scenario) {
			s.CheckTable = func(*catalog.Definition) error { return errVerdict }
		}}, catalog.ErrTable, "--create-table"},
		"new table, marks":    {Marks, changes{noTable, createTable}, catalog.ErrTable, "--mark-column"},
		"unfit publication":   {Slot, changes{func(s *scenario) { s.publication.unfit = errVerdict }}, errVerdict, ""},
		"all tables":          {Slot, changes{allTables}, catalog.ErrPublication, "--publication"},
		"updates":             {Slot, changes{func(s *scenario) { s.publication.found.Update = true }}, catalog.ErrPublication, "publish = 'insert'"},
		"other table":         {Slot, changes{otherTable}, catalog.ErrPublication, "drop table"},
		"other outbox":        {Slot, changes{noTable, createTable, otherTable}, catalog.ErrPublication, "--table public.orders"},
		"foreign publication": {Slot, changes{noTable, createTable, foreignSlot}, catalog.ErrPublication, "--publication"},
		"foreign slot":        {Slot, changes{noPublication, foreignSlot}, catalog.ErrPublication, "--slot"},
		"unfit for polling":   {Window, changes{func(s *scenario) { s.polling.unfit = errVerdict }}, errVerdict, ""},
		"shares, orphan":      {Marks, changes{orphan, func(s *scenario) { s.Shares = 2 }}, slot.ErrNotFound, "--shares 1"},
	} {
		steps, err := c.changes.plan(c.source)
		if steps != nil || !errors.Is(err, c.kind) || !strings.Contains(problem.Hint(err), c.hint) {
			t.Errorf("%s: %s", name, twoLines(err))
		}
	}
}

func TestPlanSteps(t *testing.T) {
	t.Parallel()
	const lost = "checkpoint checkpoint_missing"
	for name, c := range map[string]struct {
		source  Source
		changes changes
		want    string // the changed objects, the gaps' reasons and the warnings, in order
		names   string // what a warning or a note must name
	}{
		"complete slot":       {Slot, nil, "", ""},
		"complete window":     {Window, nil, "", ""},
		"empty database":      {Slot, changes{noTable, createTable, noPublication, noOwnTables, noSlot}, "table publication checkpoint slot", ""},
		"dropped outbox":      {Slot, changes{noTable, createTable}, "table publication", ""},
		"dropped publication": {Slot, changes{noPublication}, "publication " + checkpoint.PublicationChanged, ""},
		"wide, but in use":    {Slot, changes{allTables, func(s *scenario) { s.slot.stored.LSN = 8 }}, "", ""},
		"other topics":        {Slot, changes{predecessor, func(s *scenario) { s.Topic = "b" }}, "", ""},
		"no replication":      {Slot, changes{namedRelay, func(s *scenario) { s.roles["named"] = false }}, "named", "REPLICATION"},
		"no failover": {Slot, changes{func(s *scenario) {
			s.Failover = true
			s.slot.info.Failover = new(false)
		}}, "", "ALTER_REPLICATION_SLOT"},

		"unused slot":         {Slot, changes{noOwnTables}, "checkpoint", ""},
		"used slot":           {Slot, changes{noOwnTables, usedSlot}, lost, ""},
		"connector, stopped":  {Slot, changes{noOwnTables, usedSlot, connector}, "warning checkpoint", "walpost verify"},
		"connector, relay":    {Slot, changes{noOwnTables, usedSlot, connector, heldBy("walpost/s/1")}, "warning checkpoint", "walpost verify"},
		"connector, Debezium": {Slot, changes{noOwnTables, usedSlot, connector, heldBy("Debezium")}, "checkpoint", ""},
		"connector, claim":    {Slot, changes{noOwnTables, usedSlot, connector, func(s *scenario) { s.slot.claimed = true }}, lost, ""},
		"connector, remains":  {Slot, changes{noOwnTables, usedSlot, connector, func(s *scenario) { s.own.remains = true }}, lost, ""},

		"cursor remains": {Window, changes{noOwnTables}, lost, ""},
		"rows with a tx": {Window, changes{noOwnTables, noCursor, touchedRows}, "warning checkpoint cursor", "tx"},
		"marked rows":    {Marks, changes{noCursor, touchedRows}, "warning cursor", "marks"},
		"polled before": {Window, changes{noOwnTables, noCursor, touchedRows, func(s *scenario) { s.polling.proven = true }},
			"checkpoint cursor checkpoint_missing", ""},

		"other reader":          {Slot, changes{noOwnTables, lake}, "warning checkpoint", "lake"},
		"other reader, polling": {Window, changes{noOwnTables, noCursor, lake}, "warning checkpoint cursor", "everything"},
		"other reader, again":   {Slot, changes{lake}, "", ""},

		"user":              {Slot, changes{noOwnTables, connectorUser}, "checkpoint debezium", ""},
		"user, old tables":  {Slot, changes{connectorUser}, "", ""},
		"user, named relay": {Slot, changes{noOwnTables, connectorUser, namedRelay}, "checkpoint named", ""},
		"user is the owner": {Slot, changes{noOwnTables, func(s *scenario) { s.ConnectorUser = "owner" }}, "checkpoint", ""},
		"user is everyone":  {Slot, changes{noOwnTables, func(s *scenario) { s.ConnectorUser = "public" }}, "checkpoint", ""},
	} {
		steps, err := c.changes.plan(c.source)
		var got []string
		var said string
		for _, s := range steps {
			said += s.Note
			switch {
			case s.Warning != nil:
				got = append(got, "warning")
				said += twoLines(s.Warning)
			case s.gap.Reason != "":
				got = append(got, s.gap.Reason)
			case s.State == Granted:
				got = append(got, s.Object)
			case s.State == Created || s.State == Upgraded:
				got = append(got, s.Name)
			}
		}
		if err != nil || strings.Join(got, " ") != c.want || !strings.Contains(said, c.names) {
			t.Errorf("%s: got %q, %q, %v; want %q, %q", name, got, said, err, c.want, c.names)
		}
	}
}

func TestRiskWarnings(t *testing.T) {
	t.Parallel()
	of := func(r risks) []*problem.Error { return r.warnings() }
	old := checkpoint.Neighbour{Slot: "old", Events: 2}
	cursor := checkpoint.Neighbour{Slot: "old.poll", Events: 2}
	for names, warnings := range map[string][]*problem.Error{
		"--checks trigger":            of(risks{withoutTrigger: []string{"box"}}),
		"revoke all on box from anon": of(risks{openRoles: []string{"anon"}, exposed: []string{"box"}}),
		"schema walpost to shop":      of(risks{cannotDump: []string{"shop"}}),
		"by done":                     of(risks{partitionKeys: []partitionKey{{Column: "created_at"}, {Column: "done"}, {Column: "done"}}}),
		"partition rest":              of(risks{defaultPartitions: []string{"rest", "more"}}),
		"box (n) where sent is null":  {markIndexWarning(box, poll.Outbox{Table: scan.Table{Definition: &catalog.Definition{}, Number: "n"}}, "sent", []string{"box"})},
		"walpost recover":             {neighbour{Neighbour: old}.describe("s", false)},
		"--leave-gap":                 {neighbour{Neighbour: old, exists: true}.describe("s", false)},
		"walpost.poll_cursor":         {neighbour{Neighbour: cursor, exists: true}.describe("s", false)},
	} {
		if len(warnings) != 1 || !strings.Contains(twoLines(warnings[0]), names) {
			t.Errorf("got %v, want one warning that names %q", warnings, names)
		}
	}
}

func TestPrintKeepsNamesInComments(t *testing.T) {
	t.Parallel()
	if got := Print([]Step{{comment: "a\nb\rc"}}); got != "-- a\n-- b\n-- c\n" {
		t.Errorf("got %q", got)
	}
}
