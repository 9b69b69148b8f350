package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// lockedOutSQL returns a row if walpost's tables exist in a schema that this role may not use. The row has the
// tables' owner, this role, and whether the owner needs this role's privileges to create or publish the outbox tables.
const lockedOutSQL = `
select pg_get_userbyid(w.relowner), current_user, not pg_has_role(w.relowner, (select oid from pg_roles where rolname = current_user), 'usage') and exists (
         select from unnest($1::text[], $2::text[]) t (schema, name) join pg_namespace n on n.nspname = t.schema
           left join pg_class c on c.relnamespace = n.oid and c.relname = t.name
          where not coalesce(pg_has_role(w.relowner, c.relowner, 'usage'), has_schema_privilege(w.relowner, n.oid, 'create')))
  from pg_namespace s join pg_class w on w.relnamespace = s.oid and w.relname = 'checkpoint'
 where s.nspname = 'walpost' and not has_schema_privilege(s.oid, 'usage')`

// checkSchemaAccess fails if another role has created walpost's tables and this role may not use them. All
// relays of a database share those tables, so the hint has their owner run init on this role's behalf.
func checkSchemaAccess(ctx context.Context, conn *pgx.Conn, opt Options) error {
	var schemas, names []string
	for _, t := range opt.Tables {
		schemas, names = append(schemas, t.Schema), append(names, t.Name)
	}
	var owner, role string
	var needsMembership bool
	err := conn.QueryRow(ctx, lockedOutSQL, schemas, names).Scan(&owner, &role, &needsMembership)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return failed("check the privileges on schema walpost", err)
	}
	hint := problem.Do("as role %s, with this service's configuration, run %q", pg.QuoteIfNeeded(owner), initOnBehalf(role, opt))
	if needsMembership {
		hint = problem.Do("if you trust that role, as an administrator: grant %s to %s; then %s; then as an administrator: revoke %s from %s",
			pg.QuoteIfNeeded(role), pg.QuoteIfNeeded(owner), hint, pg.QuoteIfNeeded(role), pg.QuoteIfNeeded(owner))
	}
	return &slot.Error{
		Kind: slot.ErrDenied, Fix: hint,
		Text: fmt.Sprintf("role %s may not use schema walpost, which all relays of this database share; its tables belong to role %s", pg.QuoteIfNeeded(role), pg.QuoteIfNeeded(owner)),
	}
}

// initOnBehalf returns the init command with which another role sets up what role has asked for.
func initOnBehalf(role string, opt Options) walpost.Command {
	command, writers := walpost.Init, opt.Writers
	if opt.CreateTables {
		command = walpost.InitCreateTable
		if opt.Payload != Payloads[0] {
			command = command.And(walpost.InitPayload.With(opt.Payload))
		}
		if opt.CheckByTrigger {
			command = command.And(walpost.InitCheckByTrigger)
		}
		writers = including(writers, role) // role would have owned the new tables
	}
	for _, relay := range including(opt.Relays, role) {
		command = command.And(walpost.InitGrantRelay.With(relay))
	}
	for _, writer := range writers {
		command = command.And(walpost.InitGrantWriter.With(writer))
	}
	return command
}

// including returns the roles with one more, unless they have it.
func including(roles []string, role string) []string {
	if slices.Contains(roles, role) {
		return roles
	}
	return append([]string{role}, roles...)
}
