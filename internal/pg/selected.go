package pg

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
)

// Nobody has reviewed a table that a pattern selects, and the relay's role can read every outbox. So the check of Work
// applies to such a table under every role, and not only under a powerful one.

// isSelected reports whether a pattern selects the table, which is quoted and has its schema.
func isSelected(conn *pgx.Conn, table string) bool {
	schema, rest, _ := CutIdent(table)
	name, _, _ := CutIdent(strings.TrimPrefix(rest, "."))
	return IsSelected(conn, schema, name)
}

// IsSelected reports whether walpost knows a table only through a pattern.
func IsSelected(conn *pgx.Conn, schema, name string) bool {
	return ownerCheckOf(conn).selects(schema, name)
}

// selectedRoots replaces roots. It looks the tables up in pg_class, because a cast to regclass fails for a dropped table,
// and without USAGE on the schema.
const selectedRoots = `array(select c.oid from unnest(array[%s]) quoted, parse_ident(quoted) part, pg_class c
  where relname = part[2]::name and relnamespace = (select oid from pg_namespace where nspname = part[1]::name)
    and current_setting('` + trustSetting + `', true) is distinct from 'on')`

const selectedHint = "remove that object from the table; or, if you trust that role with every outbox, add " + trustSetting + "=on to the DSN"

// CheckSelected returns an error for each selected table that could run code of a less trusted role when it is read or,
// if deletes is set, when its rows are deleted. The names are quoted. It takes no lock.
func CheckSelected(ctx context.Context, conn *pgx.Conn, tables []string, deletes bool) (map[string]*Error, error) {
	tables = slices.DeleteFunc(slices.Clone(tables), func(t string) bool { return !isSelected(conn, t) || !deletes && wasPlain(ctx, conn, t) })
	if len(tables) == 0 {
		return nil, nil
	}
	refused := make(map[string]*Error)
	return refused, findRefused(ctx, conn, tables, deletes, refused)
}

// findRefused checks the tables together, which is far cheaper than one by one, and bisects them if that fails.
func findRefused(ctx context.Context, conn *pgx.Conn, tables []string, deletes bool, refused map[string]*Error) error {
	work := Work{Table: tables[0], Deletes: deletes, Policies: true, Fix: problem.Plain(selectedHint)}
	err := work.runCheck(ctx, conn, fmt.Sprintf(selectedRoots, literalList(tables)), "")
	switch {
	case !IsNotPlain(err):
		return err
	case len(tables) == 1:
		refused[tables[0]], _ = errors.AsType[*Error](err)
		return nil
	}
	if err := findRefused(ctx, conn, tables[:len(tables)/2], deletes, refused); err != nil {
		return err
	}
	return findRefused(ctx, conn, tables[len(tables)/2:], deletes, refused)
}
