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
	"github.com/walpost/walpost/slot/catalog"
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

// lockout says that another role has created walpost's tables, and that this role may not use them.
type lockout struct {
	owner, role     string
	needsMembership bool
}

func (o *observer) readLockout(ctx context.Context) error {
	schemas, names := catalog.SplitTables(o.Tables)
	var l lockout
	err := o.primary.QueryRow(ctx, lockedOutSQL, schemas, names).Scan(&l.owner, &l.role, &l.needsMembership)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	o.lockout = &l
	return failed("check the privileges on schema walpost", err)
}

// refusal has the tables' owner run init on this role's behalf, because all relays of a database share them.
func (l lockout) refusal(d Desired) error {
	owner := pg.QuoteIfNeeded(l.owner)
	role := pg.QuoteIfNeeded(l.role)
	fix := problem.Do("as role %s, with this service's configuration, run %q", owner, initOnBehalf(l.role, d))
	if l.needsMembership {
		fix = problem.Do("if you trust that role, as an administrator: grant %s to %s; then %s; then as an administrator: revoke %s from %s",
			role, owner, fix, role, owner)
	}
	const text = "role %s may not use schema walpost, which all relays of this database share; its tables belong to role %s"
	return &problem.Error{Kind: catalog.ErrDenied, Text: fmt.Sprintf(text, role, owner), Fix: fix}
}

// initOnBehalf returns the init command with which another role sets up what role has asked for.
func initOnBehalf(role string, d Desired) walpost.Command {
	command, writers := walpost.Init, d.Writers
	if d.CreateTables {
		command = walpost.InitCreateTable
		if d.payload() != Payloads[0] {
			command = command.And(walpost.InitPayload.With(d.Payload))
		}
		if d.CheckByTrigger {
			command = command.And(walpost.InitCheckByTrigger)
		}
		writers = including(writers, role) // role would have owned the new tables
	}
	for _, relay := range including(d.Relays, role) {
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
