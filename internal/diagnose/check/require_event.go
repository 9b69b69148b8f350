package check

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// guardTriggersSQL returns the triggers of outbox.RequireEventStatements. One counts as enabled only if it is on every partition.
// pg_get_triggerdef waits for a locked table, so it is called only for a guard that lacks the comment of a current one.
const guardTriggersSQL = `
select nspname, relname, tgname,
       array(select convert_from(decode(a, 'escape'), getdatabaseencoding())
               from unnest(string_to_array(replace(encode(tgargs, 'escape'), E'\\\\', E'\\134'), E'\\000')) a where a <> ''),
       array(select quote_ident(attname) from pg_depend join pg_attribute on attrelid = refobjid and attnum = refobjsubid
              where classid = 'pg_trigger'::regclass and objid = t.oid order by attnum),
       (with recursive family as (select t.oid, t.tgenabled union all select p.oid, p.tgenabled from family f join pg_trigger p on p.tgparentid = f.oid)
        select bool_and(tgenabled in ('O', 'A')) from family),
       array(select quote_ident(attname) from pg_attribute
              where attrelid = tgrelid and strpos(obj_description(t.oid, 'pg_trigger'), to_json(attname)::text) > 0 order by attnum),
       case when tgname = 'walpost_require_event' and obj_description(t.oid, 'pg_trigger') is null
            then pg_get_triggerdef(t.oid) !~ 'check_function_bodies' else false end
  from pg_trigger t join pg_class c on c.oid = tgrelid join pg_namespace n on n.oid = relnamespace
 where tgparentid = 0
   and (tgname ~ '^walpost_require_event(_update(_[0-9]+)?)?$' and tgnargs > 2 or tgname ~ '^walpost_event_[0-9a-f]{12}$' and tgnargs = 1)
 order by 1, 2, 3`

// guardTrigger is a trigger on a guarded table, or the one on an outbox that notes events.
type guardTrigger struct {
	table    catalog.Table
	name     string
	args     []string // the setting that connects both; on a guarded table, also the mode and the outboxes
	columns  []string
	enabled  bool
	listed   []string // the columns in the trigger's comment that still exist
	outdated bool     // it does not waive the restore of a dump
}

func (t guardTrigger) isNote() bool { return len(t.args) < 3 }

// noteName returns the name of the outbox's trigger on which t relies.
func (t guardTrigger) noteName() string { return strings.Replace(t.args[0], ".", "_", 1) }

// namesOutbox reports whether a guard's arguments include the table, with or without its schema.
func (t guardTrigger) namesOutbox(outbox catalog.Table) bool {
	return slices.ContainsFunc(t.args[2:], func(name string) bool {
		qualified, err := catalog.ParseTable(pg.QuoteIdent(outbox.Schema) + "." + name)
		if err == nil { // the search path decided, so assume the guarded table's schema
			return qualified == outbox && outbox.Schema == t.table.Schema
		}
		qualified, err = catalog.ParseTable(name)
		return err == nil && qualified == outbox
	})
}

type guardTriggers []guardTrigger

func (d *database) checkGuards(ctx context.Context) {
	rows, _ := d.conn.Query(ctx, guardTriggersSQL) // CollectRows returns the error
	triggers, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (t guardTrigger, err error) {
		err = row.Scan(&t.table.Schema, &t.table.Name, &t.name, &t.args, &t.columns, &t.enabled, &t.listed, &t.outdated)
		return t, err
	})
	f := &d.facts.Guards
	if err != nil {
		f.Err = pg.Describe(err)
		return
	}
	all := guardTriggers(slices.DeleteFunc(triggers, func(t guardTrigger) bool { return len(t.args) == 0 }))
	seen := map[catalog.Table]bool{}
	for _, t := range all {
		switch {
		case t.isNote():
			used := slices.ContainsFunc(all, func(g guardTrigger) bool { return !g.isNote() && g.noteName() == t.name })
			if !used && slices.Contains(d.tables, t.table) {
				f.Unused = append(f.Unused, t.table.String())
			}
		case !seen[t.table]:
			seen[t.table] = true
			if outboxes := all.outboxesOf(t, d.tables); len(outboxes) > 0 {
				f.Tables = append(f.Tables, all.describe(t, outboxes))
			}
		}
	}
}

// find returns a table's trigger, or the zero value.
func (all guardTriggers) find(table catalog.Table, name string) guardTrigger {
	for _, t := range all {
		if t.table == table && t.name == name {
			return t
		}
	}
	return guardTrigger{}
}

// outboxesOf returns the configured tables on which a guard relies. There are none for another service's guard.
func (all guardTriggers) outboxesOf(guard guardTrigger, configured []catalog.Table) []catalog.Table {
	return slices.DeleteFunc(slices.Clone(configured), func(outbox catalog.Table) bool {
		return !guard.namesOutbox(outbox) && all.find(outbox, guard.noteName()).name == ""
	})
}

func (all guardTriggers) describe(guard guardTrigger, outboxes []catalog.Table) Guard {
	insert := all.find(guard.table, "walpost_require_event")
	updates := slices.DeleteFunc(slices.Clone(all), func(t guardTrigger) bool {
		return t.table != guard.table || !strings.HasPrefix(t.name, "walpost_require_event_update")
	})
	g := Guard{
		Table:    guard.table.String(),
		Warn:     guard.args[1] == "warn",
		Enabled:  insert.enabled && len(updates) > 0,
		Outdated: insert.outdated,
	}
	for _, update := range updates {
		g.Columns = append(g.Columns, update.columns...)
		g.Enabled = g.Enabled && update.enabled
	}
	for _, column := range insert.listed {
		if !slices.Contains(g.Columns, column) {
			g.Columns = append(g.Columns, column)
			g.Enabled = false
		}
	}
	for _, outbox := range outboxes {
		if !all.find(outbox, guard.noteName()).enabled {
			g.BrokenOutbox = outbox.String()
		}
	}
	return g
}
