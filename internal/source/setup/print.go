package setup

import (
	"fmt"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Script returns the SQL that installs d in a database of any state, and the warnings about running it.
func Script(d Desired) (sql string, warnings []*problem.Error, err error) {
	steps, err := Plan(d, nil)
	if err != nil {
		return "", nil, err
	}
	for _, s := range steps {
		if s.Warning != nil {
			warnings = append(warnings, s.Warning)
		}
	}
	return Print(steps), warnings, nil
}

// commentLines continues a comment after each line break, including one in a name.
var commentLines = strings.NewReplacer("\n", "\n-- ", "\r", "\n-- ")

// Print returns steps as plain SQL, with one paragraph for each.
func Print(steps []Step) string {
	var paragraphs []string
	for _, s := range steps {
		var text strings.Builder
		if s.comment != "" {
			text.WriteString("-- " + commentLines.Replace(s.comment) + "\n")
		}
		for _, statement := range s.sql {
			text.WriteString(statement + ";\n")
		}
		if text.Len() > 0 {
			paragraphs = append(paragraphs, text.String())
		}
	}
	return strings.Join(paragraphs, "\n")
}

const (
	slotHeading = `Sets up walpost. Run this script in the outbox database as the owner of
the outbox tables, who also needs the CREATE privilege on the database.` + walHeading
	messagesHeading = `Sets up walpost to publish logical messages (PostgreSQL 14 or later). Run this script in
the application's database, as a role with the CREATE privilege on it.` + walHeading
	walHeading = `
wal_level must be logical: alter system set wal_level = logical, and restart.
From PostgreSQL 19 on, replica is enough.
This script upgrades outdated tables, and is safe to run again.`
	pollingHeading = `Sets up walpost to poll an outbox. Run this script in the outbox database as the
owner of the table, who also needs the CREATE privilege on the database.
It upgrades outdated tables, and is safe to run again.
PostgreSQL 13 needs different syntax: on that version, run init without --print.`
)

var headings = map[Source]string{Slot: slotHeading, Messages: messagesHeading, Window: pollingHeading, Marks: pollingHeading}

// checkOwnersSQL fails as pg.CheckSchemaOwners does.
const checkOwnersSQL = `-- If the schema already exists, check that no untrusted role owns objects or triggers in it.
do $walpost$ declare it record; begin
for it in ` + pg.SchemaOwners + ` loop
  raise exception '%', it.wrong using errcode = 'insufficient_privilege', hint = it.way;
end loop; end $walpost$`

// planScriptStart adds what Connect and Apply otherwise provide: a safe search path, the transaction, and the check
// of the schema's owners.
func (p *planner) planScriptStart() error {
	p.CreateTables = p.CreateTables && p.Source != Marks // marks need an existing table
	p.add(Step{phase: preparing, comment: headings[p.Source]})
	p.add(Step{phase: creating, sql: []string{"begin"}})
	p.add(Step{phase: finishing, sql: []string{"commit"}})
	const why = "Avoid calling functions that other roles have created in schema public."
	if p.polls() { // a pooler would pass a session's setting on to the application
		p.add(Step{phase: creating, comment: why, sql: []string{"set local search_path = pg_catalog, pg_temp"}})
	} else {
		p.add(Step{phase: preparing, comment: why, sql: []string{pg.SafePath}})
	}
	if !p.CreateTables && !p.hasOwnTables() {
		return nil
	}
	schema := append(p.needSchema(), checkOwnersSQL)
	guard, err := p.needGuard()
	p.add(Step{phase: creating, sql: append(schema, guard...)})
	return err
}

// createSlotSQL creates a missing slot. It fails if another database has a slot of that name.
const createSlotSQL = `select case when exists (%s)
  and not exists (select from pg_replication_slots where slot_name = %s and database = current_database())
  then (%s) end as slot_begins_at`

// scriptSlot returns the comment and the statements that stand for applier.addSlot in a script.
func (d Desired) scriptSlot() (comment string, sql []string) {
	comment = "Create the slot after the publication, in a separate transaction, as a role\n" +
		"with REPLICATION. This waits for open transactions, and the slot retains WAL\n" +
		"from then on. The slot is not created if the publication is missing."
	switch {
	case d.OlderRows == SnapshotOnly:
		return "snapshot.mode=initial_only needs no permanent slot, only a free one during the snapshot.", nil
	case d.OlderRows == SnapshotFirst && !d.Checkpoint && !d.Connector:
		return "The relay creates the slot after the snapshot of the existing rows\n" +
			"(--snapshot initial). It temporarily needs one more free slot.", nil
	case d.Source == Messages:
		comment += "\nMessages written before the slot exists are not published."
	case d.OlderRows != SnapshotFirst:
		comment += "\nTo publish rows that are older than the slot: walpost run --snapshot initial"
	}
	if d.Failover {
		comment += "\nBefore PostgreSQL 17 leave out the last argument, failover."
	}
	const newestVersion = 180000
	create := slot.CreateSQL(d.Slot, d.Failover, newestVersion)
	sql = []string{fmt.Sprintf(createSlotSQL, d.findPublicationSQL(), pg.QuoteLiteral(d.Slot), create)}
	if d.asksInScript() {
		sql = append(sql, d.scriptOlderRows(d.Slot, "perform "+fmt.Sprintf(unusedSlotSQL, pg.QuoteLiteral(d.Slot))))
	}
	if d.Checkpoint {
		const why = "-- Record the slot's start position, so that the first relay can detect a recreated slot.\n"
		sql = append(sql, why+checkpoint.BeganSQL(d.Slot))
	}
	return comment, sql
}

// unusedSlotSQL finds a slot of which nothing is recorded yet, and which no relay is reading.
const unusedSlotSQL = `from walpost.checkpoint c join pg_replication_slots s on s.slot_name = c.slot
 where c.slot = %s and c.epoch = 0 and c.lsn = '0/0' and c.next_lsn is null and not s.active`

// olderRowsSQL records that a table has rows. Reading it could run its owner's code, so any other role goes by its size.
const olderRowsSQL = `
  select sum(pg_relation_size(oid)) > 0, bool_and(pg_get_userbyid(relowner) = current_user and not row_security_active(oid)) into has_rows, owned
    from pg_class where oid = %[1]s or oid in (select relid from pg_partition_tree(%[1]s));
  if has_rows and owned then has_rows := exists (select from %[2]s); end if;
  update walpost.checkpoint set snapshot = 'undecided' where has_rows and slot = %[3]s and snapshot = 'none';`

// asksInScript reports whether a script leaves the older rows to an operator's decision.
func (d Desired) asksInScript() bool {
	return d.OlderRows == Ask && d.hasOwnTables() && (d.Source == Slot || d.Source == Window) && len(d.Tables) > 0
}

// scriptOlderRows returns the block that stands for applier.recordOlderRows in a script. It runs the statement isNew,
// and checks the tables if that finds or writes a row.
func (d Desired) scriptOlderRows(name, isNew string) string {
	body := "declare has_rows boolean; owned boolean; begin\n" + isNew + ";\nif found then"
	for _, t := range d.Tables {
		body += fmt.Sprintf(olderRowsSQL, regclass(t), t.Quoted(), pg.QuoteLiteral(name))
	}
	const why = "-- If the outbox already has rows, \"walpost status\" asks whether to publish them, and cleanup keeps them until then.\n"
	return why + pg.DoBlock("walpost", body+"\nend if; end")
}

// oweSnapshotSQL changes nothing once the slot exists or a relay has run.
const oweSnapshotSQL = `-- The relay publishes a snapshot of the existing rows first, which needs one more free slot.
update walpost.checkpoint set snapshot = 'begun' where slot = %s and epoch = 0 and next_lsn is null
  and not exists (select from pg_replication_slots where slot_name = slot)`

// scriptCheckpoint returns the statements that begin a slot's checkpoint in a script's transaction.
func (d Desired) scriptCheckpoint() []string {
	switch {
	case d.polls() || d.OlderRows == SnapshotOnly:
		return nil
	case d.OlderRows == SnapshotFirst:
		return []string{beginCheckpointSQL(d.Slot), fmt.Sprintf(oweSnapshotSQL, pg.QuoteLiteral(d.Slot))}
	}
	return []string{beginCheckpointSQL(d.Slot)}
}

var cursorComments = map[Source]string{
	Window: `The polling cursor. Rows committed from here on are published. To publish existing rows:
walpost run --source poll --snapshot initial`,
	Marks: `The polling cursor. Marked rows count as published. If walpost's tables were dropped,
rows that were quarantined are marked but not in Kafka: clear their marks.`,
}

const (
	pollingRoleComment = `An administrator creates the relay's role. It needs neither REPLICATION nor CREATE:
  create role walpost_relay login password '...';`
	slotRoleComment = `An administrator creates the relay's role. On a managed service, grant the provider's
replication role instead of REPLICATION.
  create role walpost_relay login replication connection limit 20 password '...';
A role with REPLICATION can read every table in the cluster through its own slot, and drop
any slot: protect this password like a superuser's. Give the role one line in pg_hba.conf,
and set sslmode=verify-full for the relay, so that only this server receives the password.`
)

// rolesComment describes the roles that a script leaves to an administrator.
func (d Desired) rolesComment() string {
	comment := slotRoleComment
	switch {
	case d.polls():
		comment = pollingRoleComment
	case d.Source == Messages:
		comment += "\nEvery role that can connect may write events, until a superuser revokes EXECUTE on the" +
			"\nfunctions pg_logical_emit_message from PUBLIC."
	}
	comment += "\nA role that runs pg_dump needs to read the schema walpost: see docs/production.md."
	if len(d.grantees()) == 0 {
		comment += "\nFor the grants, add --grant-relay ROLE and --grant-writer ROLE to this command."
	}
	return comment
}
