package setup

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
)

// Privilege is one of those that init grants a relay.
type Privilege struct {
	Name     string // such as "select", or "update (published_at)"
	Object   string // as GRANT takes it
	Required bool   // normal operation needs it; the others are for backfills and operator commands
}

// These queries read the catalog by name, which needs no USAGE on the schema. They ignore objects that do not exist.
const (
	lackingSQL = `
select array(select p from pg_class c, unnest($3::text[]) p
              where relnamespace = (select oid from pg_namespace where nspname = $1) and relname = $2 and not case
                    when $4 <> '' then coalesce((select has_column_privilege(c.oid, attnum, p) from pg_attribute where attrelid = c.oid and attname = $4), true)
                    when relkind = 'S' then has_sequence_privilege(c.oid, p)
                    else has_table_privilege(c.oid, p) end)`
	lackingUsageSQL = `select array(select nspname::text from pg_namespace where nspname = any ($1::text[]) and not has_schema_privilege(oid, 'usage') order by 1)`
)

// Lacking lists the privileges of relayGrants that the role of conn does not have.
func Lacking(ctx context.Context, conn *pgx.Conn, d Desired) (list []Privilege, err error) {
	names := func(sql string, args ...any) (found []string) {
		if err == nil {
			err = conn.QueryRow(ctx, sql, args...).Scan(&found)
		}
		return found
	}
	need := func(required bool, schema, name, column string, privileges ...string) {
		if lacking := names(lackingSQL, schema, name, privileges, column); len(lacking) > 0 {
			p := Privilege{strings.Join(lacking, ", "), pg.QuoteIfNeeded(schema) + "." + pg.QuoteIfNeeded(name), required}
			if column != "" {
				p.Name += " (" + pg.QuoteIfNeeded(column) + ")"
			}
			list = append(list, p)
		}
	}
	reads := d.ReadsRows()
	schemas := []string{"walpost"}
	for _, t := range d.Tables {
		schemas = append(schemas, t.Schema)
	}
	for _, schema := range names(lackingUsageSQL, schemas) {
		list = append(list, Privilege{"usage", "schema " + pg.QuoteIfNeeded(schema), reads || schema == "walpost"})
	}
	for _, t := range d.Tables {
		need(reads, t.Schema, t.Name, "", "select")
		if d.MarkColumn != "" {
			need(true, t.Schema, t.Name, d.MarkColumn, "update")
		}
		if d.Deletes {
			need(true, t.Schema, t.Name, "", "delete")
		}
	}
	if d.polls() {
		need(true, "walpost", "poll_cursor", "", "select", "insert", "update")
	}
	if d.Shares > 1 {
		need(true, "walpost", "poll_worker", "", "select", "insert", "update", "delete")
	}
	for _, table := range checkpoint.Tables {
		switch name := strings.TrimPrefix(table, "walpost."); name {
		case "hold":
			need(d.Deletes, "walpost", name, "", "select")
		case "operator_log": // INSERT is granted on some of its columns
			need(false, "walpost", name, "", "select")
		case "checkpoint_offset":
			need(true, "walpost", name, "", "select", "insert", "update", "delete")
		default:
			need(slices.Contains([]string{"checkpoint", "gap", "quarantine", "quarantine_part"}, name), "walpost", name, "", "select", "insert", "update")
			need(false, "walpost", name, "", "delete")
		}
	}
	return list, failed("check the privileges", err)
}

// ReadsRows reports whether the relay queries the outbox in normal operation, and not only for a backfill.
func (d Desired) ReadsRows() bool { return d.polls() || d.snapshots() || d.Deletes }
