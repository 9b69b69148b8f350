package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// The matrix has two outbox tables. Table a (tenant_a.outbox) is always healthy, and table b (tenant_b.outbox) is in the
// state under test. Each write adds 1 event to a and 10 to b, so a count of events shows which tables were read.

// tableConfigurations are the ways to configure the two tables.
var tableConfigurations = []struct {
	name    string
	selects bool // the tables are matched, and not named
	flags   func(*tenants) []string
}{
	{"named", false, func(o *tenants) []string {
		o.table = "tenant_a.outbox"
		return append(o.flags(), "--table", "tenant_b.outbox")
	}},
	{"pattern", true, (*tenants).own},
	{"literal", false, func(o *tenants) []string {
		return o.connector("filtered", "table.include.list", "tenant_a.outbox,tenant_b.outbox")
	}},
	{"expression", true, func(o *tenants) []string { return o.connector("filtered") }},
}

// tableStates are the states of table b. It enters them after the first events are published.
var tableStates = []struct {
	name  string
	enter func(*matrixCell) // may be nil
}{
	{"plain", nil},
	{"empty", (*matrixCell).addEmptyTenant},
	{"renamed", (*matrixCell).replaceTable},
	{"unfit", (*matrixCell).renamePayload},
	{"refused", (*matrixCell).addUntrustedType},
}

// tableCommands are the commands that read the outbox tables, in the order in which they run.
var tableCommands = []struct {
	name, args string
	prepare    func(*matrixCell) // may be nil
}{
	{"validate", "config validate --connect", nil},
	{"init", "init", nil},
	{"check", "check", nil},
	{"status", "status --admin-listen off", nil},
	{"verify", "verify --from 1h --settle 0s", nil},
	{"locate", "locate --aggregate order/none", nil},
	{"replay plan", "replay --from 1h --plan", nil},
	{"replay", "replay --from 1h", nil},
	{"cleanup", "cleanup --plan --retention-published 1h --admin-listen off", nil},
	{"remake", "quarantine replace ROW --key other --plan --admin-listen off", nil},
	{"kafka-only", "kafka-only", (*matrixCell).recordAsKafkaOnly},
	{"peek", "peek --limit 100 --admin-listen off", (*matrixCell).writeEvents},
	{"advance", "slot advance --leave-gap --plan", nil},
	{"drop", "slot drop --plan", nil},
	{"release", "guard --once --guard-on-critical release --guard-wal-budget 2MiB", (*matrixCell).exceedWALBudget},
	{"drop uncounted", "slot drop --plan", (*matrixCell).hidePublication},
	{"recover", "recover --plan --admin-listen off", (*matrixCell).loseSlot},
}

// tableAnswer is what a command reports about the tables. The lists are sorted, and separated by spaces.
type tableAnswer struct {
	exit   int
	events int    // counted, listed or published
	tables string // named in the result
	blames string // named in an error or a finding
	codes  string // of those findings
}

// unchecked is an expected list of tables that matches every value.
const unchecked = "*"

// tableAnswers are answers by the name of the command.
type tableAnswers map[string]tableAnswer

// plainAnswers are the answers if both tables are healthy.
var plainAnswers = tableAnswers{
	"validate":       {},
	"init":           {tables: "a b"},
	"check":          {tables: "a b"},
	"status":         {exit: 3, tables: "a b"}, // no relay is running
	"verify":         {events: 11, tables: "a b"},
	"locate":         {exit: 3, tables: "a b"}, // it lists the tables that it searched in vain
	"replay plan":    {events: 11, tables: "a b"},
	"replay":         {events: 11, tables: "a b"},
	"cleanup":        {tables: "a b"},
	"remake":         {},
	"kafka-only":     {},
	"peek":           {events: 13}, // with the two quarantined rows
	"advance":        {tables: "a b"},
	"drop":           {tables: "a b"},
	"release":        {},
	"drop uncounted": {tables: "a b"},
	"recover":        {events: 11, tables: "a b"},
}

// skipsB is the answer of a command that handles a, and reports that it cannot read b.
var skipsB = tableAnswer{exit: 3, events: 1, tables: unchecked, blames: "b"}

// tableDifferences are the answers that differ from plainAnswers. Configurations and commands are separated by commas.
// A later row overrides an earlier one.
var tableDifferences = []struct {
	state, configurations, commands string
	want                            tableAnswer
}{
	{"empty", "all", "verify", tableAnswer{events: 1}},
	{"empty", "all", "peek", tableAnswer{events: 2}},
	{"empty", "all", "advance, drop", tableAnswer{tables: "a"}},
	{"empty", "named, literal", "replay plan, replay, recover", tableAnswer{events: 1, tables: "a b"}},
	{"empty", "pattern, expression", "replay plan, replay, recover", tableAnswer{events: 1, tables: "a b c"}},
	{"empty", "pattern, expression", "init, check, cleanup, drop uncounted", tableAnswer{tables: "a b c"}},
	{"empty", "pattern, expression", "status, locate", tableAnswer{exit: 3, tables: "a b c"}},

	{"renamed", "all", "locate", tableAnswer{exit: 3, tables: "a b former"}},
	{"renamed", "all", "verify, replay plan, replay", tableAnswer{events: 111, tables: "a b former"}},
	{"renamed", "all", "recover", tableAnswer{events: 11, tables: "a b former"}},

	{"unfit", "named", "verify, replay plan, replay, cleanup", tableAnswer{exit: 2, blames: "b"}},
	{"unfit", "all", "locate", tableAnswer{exit: 3, tables: unchecked, blames: "b"}},
	{"unfit", "named", "init", tableAnswer{exit: 2, tables: "a b", blames: "b"}},
	{"unfit", "named", "check", tableAnswer{exit: 3, tables: "a b", blames: "b", codes: "mapping"}},
	{"unfit", "named", "recover", tableAnswer{tables: "a b"}},
	{"unfit", "named, pattern", "validate", tableAnswer{exit: 2, blames: "b"}},
	{"unfit", "named, pattern", "kafka-only", tableAnswer{events: 11}},
	{"unfit", "all", "peek", tableAnswer{events: 13, tables: "b"}},
	{"unfit", "pattern", "check", tableAnswer{exit: 3, tables: "a b", blames: "b", codes: "mapping publication"}},
	{"unfit", "pattern, literal, expression", "cleanup", tableAnswer{exit: 3, tables: "a b", blames: "b"}},
	{"unfit", "pattern, literal, expression", "init", tableAnswer{tables: "a"}},
	{"unfit", "pattern, literal, expression", "status", tableAnswer{exit: 3, tables: "a b", blames: "b", codes: "table_unpublished"}},
	{"unfit", "pattern, literal, expression", "verify, replay plan, replay", skipsB},
	{"unfit", "pattern, literal, expression", "recover", tableAnswer{events: 1, tables: "a b"}},
	{"unfit", "literal, expression", "check", tableAnswer{exit: 3, tables: "a b", blames: "b", codes: "publication"}},

	{"refused", "all", "check", tableAnswer{exit: 3, tables: "b", blames: "b", codes: "table"}},
	{"refused", "all", "locate", tableAnswer{exit: 3, tables: unchecked, blames: "b"}},
	{"refused", "all", "release", tableAnswer{exit: 1, blames: "b"}},
	{"refused", "named, literal", "validate, init, verify, replay plan, replay, cleanup, kafka-only", tableAnswer{exit: 1, blames: "b"}},
	{"refused", "named, literal", "recover", tableAnswer{tables: "a b"}},
	{"refused", "pattern, expression", "validate, init", tableAnswer{exit: 2, blames: "b"}},
	{"refused", "pattern, expression", "status", tableAnswer{exit: 3, tables: "a b", blames: "b", codes: "table_refused"}},
	{"refused", "pattern, expression", "verify, replay plan, replay", skipsB},
	{"refused", "pattern, expression", "cleanup", tableAnswer{exit: 3, tables: "a b", blames: "b"}},
	{"refused", "pattern, expression", "kafka-only", tableAnswer{events: 11}},
	{"refused", "pattern, expression", "recover", tableAnswer{events: 1, tables: "a b"}},
}

func expectedAnswers(state, configuration string) tableAnswers {
	want := maps.Clone(plainAnswers)
	for _, row := range tableDifferences {
		if row.state == state && (row.configurations == "all" || strings.Contains(row.configurations, configuration)) {
			for command := range strings.SplitSeq(row.commands, ", ") {
				want[command] = row.want
			}
		}
	}
	return want
}

// TestCommandsAgreeOnTables runs every command that reads the outbox tables, for each configuration and each state of a table.
// The cells run one after the other, because the guard does not release a slot while another one retains the same WAL.
func TestCommandsAgreeOnTables(t *testing.T) {
	tier.Long(t, tier.Commands)
	t.Parallel()
	server, brokers := testkit.Postgres(t, 0), testkit.Kafka(t).Addr()
	for _, state := range tableStates {
		for _, configuration := range tableConfigurations {
			t.Run(state.name+"/"+configuration.name, func(t *testing.T) {
				c := &matrixCell{tenants: &tenants{outbox: bareOutbox(t, server.NewDB(t), brokers)}, selects: configuration.selects, empty: state.name == "empty"}
				c.args = configuration.flags(c.tenants)
				c.install()
				if state.enter != nil {
					state.enter(c)
				}
				want := expectedAnswers(state.name, configuration.name)
				for _, command := range tableCommands {
					if command.prepare != nil {
						command.prepare(c)
					}
					if got, output := c.answer(command.args); !got.matches(want[command.name]) {
						t.Errorf("%s: got %+v, want %+v\n%s", command.name, got, want[command.name], output)
					}
				}
			})
		}
	}
}

// matches reports whether the answer equals want in every checked field.
func (a tableAnswer) matches(want tableAnswer) bool {
	if want.tables == unchecked {
		a.tables = unchecked
	}
	return a == want
}

// matrixCell is the installation for one configuration and one state.
type matrixCell struct {
	*tenants
	args    []string // the configuration's flags
	selects bool     // see tableConfigurations
	empty   bool     // table b never gets a row
	row     string   // the number of b's quarantined row, or of a's if b is empty
}

// install creates the tables, and publishes their first events. Each also gets an old row that is quarantined.
func (c *matrixCell) install() {
	testkit.CreateTopic(c.t, c.brokers, c.topic("order"), 1)
	for _, schema := range []string{"tenant_a", "tenant_b"} {
		c.create(schema)
		c.exec("alter table " + schema + ".outbox add created_at timestamptz default now()")
	}
	c.command(0, c.args, "init")
	const tooLarge = " values (gen_random_uuid(), 'order', gen_random_uuid(), 'Created', to_json(repeat('x', 1100000)), '2020-01-01')"
	c.exec("insert into tenant_a.outbox" + tooLarge)
	if !c.empty {
		c.exec("insert into tenant_b.outbox" + tooLarge)
	}
	c.writeEvents()
	c.drain()
	c.exec("update walpost.quarantine set committed_at = '2020-01-01'") // as old as the rows, so that --from leaves them out
	c.row = query[string](c.outbox, "select id::text from walpost.quarantine order by source_table desc limit 1")
}

func (c *matrixCell) drain() {
	c.command(0, c.args, "drain", "--wait", "1m", "--max-event-bytes", "1MiB", "--admin-listen", "off")
}

func (c *matrixCell) writeEvents() {
	c.insertEvents("tenant_a.outbox", 1)
	if !c.empty {
		c.insertEvents("tenant_b.outbox", 10)
	}
}

func (c *matrixCell) insertEvents(table string, count int) {
	c.exec("insert into "+table+" select gen_random_uuid(), 'order', gen_random_uuid(), 'Created', '{}' from generate_series(1, $1)", count)
}

// addEmptyTenant creates another empty table, c, while a relay runs, if the configuration can select it.
func (c *matrixCell) addEmptyTenant() {
	if !c.selects {
		return
	}
	r := c.relay(c.args)
	c.exec(`create schema tenant_c;
		create table tenant_c.outbox (like tenant_b.outbox including all);
		alter publication ` + c.slot + ` add table tenant_c.outbox`)
	testkit.Await(c.t, "a checkpoint that includes the new table", func() bool {
		return query[bool](c.outbox, "select publication like '%tenant_c%' from walpost.checkpoint")
	})
	c.awaitConfirmed()
	r.stop()
}

// replaceTable renames b to "former", and publishes 100 events from a new table with b's name.
func (c *matrixCell) replaceTable() {
	c.exec(`alter table tenant_b.outbox rename to former;
		create table tenant_b.outbox (like tenant_b.former including all);
		alter publication ` + c.slot + ` add table tenant_b.outbox`)
	c.insertEvents("tenant_b.outbox", 100)
	c.drain()
}

// renamePayload makes b unfit for the mapping.
func (c *matrixCell) renamePayload() { c.exec("alter table tenant_b.outbox rename payload to body") }

// addUntrustedType gives b a column whose type belongs to another role, which the owner check refuses.
func (c *matrixCell) addUntrustedType() {
	role := testkit.Unique("tenant")
	c.exec("create role " + role)
	c.t.Cleanup(func() { execAfter(c.t, c.dsn, "drop owned by "+role+" cascade; drop role "+role) })
	c.statements("create type tenant_b.kind as enum ('x'); alter type tenant_b.kind owner to " + role + "; alter table tenant_b.outbox add kind tenant_b.kind")
}

// recordAsKafkaOnly lists the published events as possibly lost by the database. kafka-only removes those whose rows it finds.
func (c *matrixCell) recordAsKafkaOnly() {
	var ids []string
	published, _ := split(c.read("order"))
	for _, record := range published {
		ids = append(ids, eventID(record))
	}
	c.exec(`insert into walpost.kafka_only (slot, topic, partition, log_offset, events, event_id, key, record_time, uncertain)
		select $1, $2, 0, n, 1, id, '', now(), true from unnest($3::text[]) with ordinality ids (id, n)`, c.slot, c.topic("order"), ids)
}

// exceedWALBudget writes 4 MB of WAL. The server's checkpoint lets the slot restart after it.
func (c *matrixCell) exceedWALBudget() {
	c.statements("select pg_logical_emit_message(false, 'filler', repeat('x', 4000000)); checkpoint")
}

// hidePublication keeps "slot drop" from counting events in the WAL, so that it counts the tables' rows.
func (c *matrixCell) hidePublication() { c.statements("alter publication PUB rename to hidden") }

// loseSlot undoes hidePublication, and drops the slot.
func (c *matrixCell) loseSlot() {
	c.statements("alter publication hidden rename to PUB; select pg_drop_replication_slot('PUB')")
}

// answer runs a command, and returns its answer and its output.
func (c *matrixCell) answer(command string) (answer tableAnswer, output string) {
	args := strings.Fields(strings.ReplaceAll(command, "ROW", c.row))
	stdout, stderr, exit := c.runPlain(slices.Concat(args, c.args, []string{"-o", "json"})...)
	var result struct {
		Events    any      // a number or a list
		LeftOut   []string `json:"tables_left_out"`
		Unchecked []string
		Cost      struct{ Events int }
		Findings  []struct{ Code, Severity, Text string }
	}
	if stdout != "" {
		must.OK(c.t, json.NewDecoder(strings.NewReader(stdout)).Decode(&result)) // guard prints two objects
	}
	answer = tableAnswer{exit: exit, events: result.Cost.Events, tables: tablesIn(stdout)}
	switch events := result.Events.(type) {
	case float64:
		answer.events = int(events)
	case []any:
		answer.events = len(events)
	}
	if args[0] == "replay" && !slices.Contains(args, "--plan") {
		_, replayed := split(c.read("order"))
		answer.events = len(replayed)
	}

	var codes, complaints []string
	if args[0] != "status" { // its errors repeat its findings
		complaints = errorLine.FindAllString(stderr, -1)
	}
	complaints = slices.Concat(complaints, result.LeftOut, result.Unchecked)
	for _, f := range result.Findings {
		// Every cell has quarantined rows, and a column that is not mapped.
		usual := f.Severity == "pass" || f.Code == "quarantined" || f.Code == "mapping" && f.Severity == "warn"
		if !usual && tablesIn(f.Text) != "" {
			complaints, codes = append(complaints, f.Text), append(codes, f.Code)
		}
	}
	answer.blames, answer.codes = tablesIn(strings.Join(complaints, "\n")), sortedWords(codes)
	return answer, fmt.Sprint(strings.Join(strings.Fields(stdout), " "), "\n", stderr)
}

var errorLine = regexp.MustCompile(`(?m)^error: .*`)

// tablesIn returns the short names of the tables that a text mentions. The default table does not exist here.
func tablesIn(text string) string {
	text = strings.NewReplacer(`\"`, "", `"`, "").Replace(text)
	var found []string
	for short, name := range map[string]string{"a": "tenant_a.outbox", "b": "tenant_b.outbox", "c": "tenant_c.outbox", "former": "tenant_b.former", "default": "public.outbox_events"} {
		if strings.Contains(text, name) {
			found = append(found, short)
		}
	}
	return sortedWords(found)
}

func sortedWords(words []string) string {
	slices.Sort(words)
	return strings.Join(slices.Compact(words), " ")
}
