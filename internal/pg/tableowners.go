package pg

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
)

// A statement runs code of the table's owner with the rights of its own role, and "set role" does not help: that
// code can reset it. Even the planner does so, for the expressions of indexes, checks and statistics. So a
// powerful role works only on plain tables, where a less trusted role decides about no code. SchemaOwners says
// which roles are trusted.

// tablesAndOthers names the table with its partitions, parents and heirs, and the roles that are less trusted.
// A partitioned table has no heirs, so its children, which may be thousands of siblings, are not read.
// The arrays keep the planner's estimates small. It would otherwise expect billions of rows, and allocate hash tables for them.
const tablesAndOthers = `with recursive roots (root) as (select unnest(` + roots + `::text[])::regclass), tables (id) as (select unnest(array(
  with recursive family (id) as (
    select root::oid from roots
    union select unnest(array(select relid::oid from pg_partition_tree(root) union all select relid::oid from pg_partition_ancestors(root))) from roots
    union select unnest(array(select inhrelid from pg_inherits where inhparent = id)) from family
           where (select relhassubclass and relkind <> 'p' from pg_class where oid = id))
  select id from family))),
others as (select r.oid, r.rolname from pg_roles r join pg_database d on d.datname = current_database()
            where r.rolname <> current_user and not pg_has_role(r.oid, d.datdba, 'member'))`

const roots = `array[$1]`

// exposureSQL returns the fields of an exposure, and no row for a role that is not powerful. An enforced foreign key has
// a trigger on the table that it references. The subqueries make the server look up each table by index.
const exposureSQL = tablesAndOthers + `
select (select coalesce(bool_or((select relowner from pg_class where oid = id) in (select oid from others)), false) from tables),
       (select bool_or(exists (select from pg_trigger where tgrelid = id and tgtype & 8 <> 0 offset 0)
                       or exists (select from pg_rewrite where ev_class = id offset 0)) from tables)
 where true` + powerful

// reachedTables adds the tables that a deletion reaches through foreign keys.
const reachedTables = tablesAndOthers + `,
reached (id, events) as (
  select id, 8 from tables
  union select conrelid, 28 from reached join pg_constraint on confrelid = id where DELETES)`

// notPlain gives the first thing that is not plain, in the form of SchemaOwners.
//
// It knows no list of dangers. Each part of the table counts, unless it is known not to run: defaults, policies
// (where the caller turns row_security off), and triggers and rules for other statements. A part may use nothing that
// belongs to a less trusted role. Triggers, rules and foreign keys can do harm with the server's own functions,
// so such a role may not even be able to make them. For the same reason, unknownExpression limits its expressions.
//
// A part also uses what that uses in turn: the elements of an array, the base and the checks of a domain, the columns of
// a row type. Nothing depends on a cast, so casts are found by their types. pg_shdepend has no owner for a type that
// comes with another object, nor for what belongs to a predefined role: types and functions are asked themselves.
// The "offset 0" makes the server look up a cast's two types by index, instead of comparing each cast with every type.
const notPlain = reachedTables + `,
acting (class, id, rel) as (
  select 'pg_trigger'::regclass::oid, t.oid, tgrelid from reached join pg_trigger t on tgrelid = id
   where DELETES and tgtype & events <> 0 and tgenabled <> 'D' and not exists (select from pg_constraint k where k.oid = tgconstraint and contype <> 't')
  union select 'pg_rewrite'::regclass, w.oid, ev_class from reached join pg_rewrite w on ev_class = id
   where ev_type = '1' or DELETES and ev_enabled <> 'D' and (ev_type = '4' or events <> 8)
  union select 'pg_constraint'::regclass, k.oid, conrelid from reached join pg_constraint k on confrelid = id where DELETES
  union select 'pg_policy'::regclass, p.oid, polrelid from reached join pg_policy p on polrelid = id where POLICIES and row_security_active(id)
  union select 'pg_class'::regclass, id, id from reached join pg_class c on c.oid = id where relkind not in ('r', 'p')),
parts (class, id) as (
  select 'pg_class'::regclass::oid, id from reached union select class, id from acting
  union select classid, objid from parts join pg_depend on refclassid = class and refobjid = id
   where deptype <> 'n' and classid <> all ('{pg_attrdef,pg_policy,pg_trigger,pg_rewrite,pg_type}'::regclass[])),
used (class, id) as (
  select refclassid, refobjid from parts join pg_depend on classid = class and objid = id
   where refclassid <> all ('{pg_class,pg_namespace,pg_publication}'::regclass[])
  union select more.* from used u, lateral (
    select refclassid, refobjid from pg_depend where classid = u.class and objid = u.id and refclassid <> all ('{pg_class,pg_namespace,pg_extension}'::regclass[])
    union all select 'pg_constraint'::regclass, k.oid from pg_constraint k where u.class = 'pg_type'::regclass and contypid = u.id
    union all select 'pg_type'::regclass, atttypid from pg_type t join pg_attribute on attrelid = typrelid
     where u.class = 'pg_type'::regclass and t.oid = u.id and attnum > 0 and not attisdropped) more),
types (id) as (
  select id from used where class = 'pg_type'::regclass
  union select reltype from pg_class where oid = any (array(select id from reached))
  union select atttypid from pg_attribute where attrelid = any (array(select id from reached)) and attnum > 0),
code (class, id) as (
  select class, id from used
  union select 'pg_proc'::regclass, castfunc from pg_cast
   where (castsource in (select id from types) or casttarget in (select id from types))
     and not exists (select from pg_type t where t.oid in (castsource, casttarget) and typnamespace <> 'pg_catalog'::regnamespace and t.oid not in (select id from types)
                      offset 0))
select regexp_replace(o.type || ' ' || o.identity || how || quote_ident(rolname), '[\x01-\x1f\x7f-\x9f]', '?', 'g')
         || ': table ' || $1 || ' could run code of that role with the privileges of ' || current_user, ''
  from (select class, id, case class
                 when 'pg_type'::regclass then (select typowner from pg_type where oid = id)
                 when 'pg_proc'::regclass then (select proowner from pg_proc where oid = id)
                 else (select refobjid from pg_shdepend where dbid = (select oid from pg_database where datname = current_database()) and classid = class and objid = id and deptype = 'o')
               end as role, ' belongs to role ' as how from code
        union all
        select class, a.id, relowner, ' belongs to role ' from acting a join pg_class c on c.oid = rel or c.oid = any (array(select id from tables))
        union all
        select class, id, r.oid, ' can be replaced by role ' from acting, others r
         where class = 'pg_trigger'::regclass and has_table_privilege(r.oid, rel, 'trigger')) found
  join others r on r.oid = role, pg_identify_object(class, id, 0) o
 where true` + powerful + ` order by how, class, id limit 1`

// Work is what a transaction does to a table that may belong to another role.
type Work struct {
	Table      string // quoted, with its schema
	Partitions bool   // it reads them, too
	Deletes    bool
	Checked    bool            // Check has passed for the whole table, so Do repeats it only if the table is exposed
	Policies   bool            // row_security may be on
	Fix        *problem.Remedy // names the role that can do it in place of a powerful one
}

// Check fails where the work could run code of another role with more rights than a relay needs. It takes no lock.
func (w Work) Check(ctx context.Context, conn *pgx.Conn) error {
	return w.checkTables(ctx, conn, []string{w.Table})
}

// CheckDeletions fails if Check would for a deletion from one of the tables, which are quoted. It is far cheaper than
// a Check of each, but its message does not say which table is at fault.
func CheckDeletions(ctx context.Context, conn *pgx.Conn, tables []string) error {
	return Work{Table: tables[0], Deletes: true}.checkTables(ctx, conn, tables)
}

// checkTables fails if Check would for one of the tables. Its message names only w.Table.
func (w Work) checkTables(ctx context.Context, conn *pgx.Conn, tables []string) error {
	// The check finds nothing for another role, and takes the server some 50 ms all the same.
	if isPowerful, err := IsPowerful(ctx, conn); err != nil || !isPowerful {
		return err
	}
	return w.runCheck(ctx, conn, "array["+literalList(tables)+"]::text[]", powerful)
}

func literalList(texts []string) string {
	literals := make([]string, len(texts))
	for i, text := range texts {
		literals[i] = QuoteLiteral(text)
	}
	return strings.Join(literals, ", ")
}

// runCheck checks the tables of an SQL array. forRoles is the condition on the session's role: powerful, or empty.
func (w Work) runCheck(ctx context.Context, conn *pgx.Conn, array, forRoles string) error {
	sql := strings.NewReplacer(roots+"::text[]", array, powerful, forRoles, "$1", QuoteLiteral(w.Table),
		"DELETES", strconv.FormatBool(w.Deletes), "POLICIES", strconv.FormatBool(w.Policies)).Replace(notPlain + "; " + unknownExpression)
	// The planner expects very many rows of recursive queries, and would compile this one.
	err := noStrangers(ctx, conn.PgConn(), "set local jit = off; "+sql)
	if refusal, ok := errors.AsType[*Error](err); ok && refusal.Err == nil && refusal.Remedy() == nil {
		refusal.Fix = w.Fix
	}
	return err
}

// Do runs the work in a transaction. For a powerful role it checks first, under a lock that keeps other roles from
// changing what it has seen. An earlier check is enough unless a less trusted role could have changed its result, which
// takes the ownership of a table, or a trigger, rule or foreign key that a deletion reaches.
func (w Work) Do(ctx context.Context, conn *pgx.Conn, do func(pgx.Tx) error) error {
	before, err := w.readExposure(ctx, conn)
	if err != nil {
		return err
	}
	var mode string
	switch {
	case before.owned: // the weakest lock that "create statistics" waits for. Writers do not wait for it.
		mode = "share update exclusive"
	case before.powerful && w.Deletes: // against roles that may make triggers or foreign keys
		mode = "row exclusive"
	case before.powerful && !w.Checked:
		if err := w.Check(ctx, conn); err != nil {
			return err
		}
	}
	if mode == "" {
		return pgx.BeginFunc(ctx, conn, do)
	}
	only := "only "
	if w.Partitions {
		only = ""
	}
	return pgx.BeginTxFunc(ctx, conn, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "lock table "+only+w.Table+" in "+mode+" mode"); err != nil {
			return err
		}
		locked, err := w.readExposure(ctx, conn)
		if err != nil {
			return err
		}
		if !w.Checked || before.owned || locked.owned || locked.reacts {
			if err := w.Check(ctx, conn); err != nil {
				return err
			}
		}
		return do(tx)
	})
}

// exposure says how a less trusted role could attach code to a table after a Check.
type exposure struct {
	powerful bool // the session's role is; otherwise the other fields are false
	owned    bool // a less trusted role owns the table, or one of its partitions, parents or heirs
	reacts   bool // one of those has a rule, a trigger on deletions, or a foreign key that references it
}

func (w Work) readExposure(ctx context.Context, conn *pgx.Conn) (e exposure, err error) {
	rows, _ := conn.Query(ctx, exposureSQL, w.Table) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&e.owned, &e.reacts}, func() error {
		e.powerful = true
		return nil
	})
	return e, err
}

// IsPowerful reports whether the session's role has more privileges than a relay needs, so that its Work is checked.
func IsPowerful(ctx context.Context, conn *pgx.Conn) (is bool, err error) {
	if err := conn.QueryRow(ctx, `select exists (select where true`+powerful+`)`).Scan(&is); err != nil {
		return false, Describe(err)
	}
	return is, nil
}

// IsNotPlain says that Check has refused, and that the server has not failed.
func IsNotPlain(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Err == nil
}
