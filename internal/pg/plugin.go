package pg

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
)

const pluginHint = "add pgoutput to output_plugin_libraries, and reload the server's configuration. " +
	"A value set for the database or the role overrides the server's"

// IsPluginRefused reports whether the server has refused pgoutput because output_plugin_libraries lacks it.
// That error has the SQLSTATE of a missing privilege, but its hint names the setting in every language.
func IsPluginRefused(err error) bool {
	pe, ok := errors.AsType[*pgconn.PgError](err)
	return ok && pe.Code == pgerrcode.InsufficientPrivilege && strings.Contains(pe.Hint, "output_plugin_libraries")
}

// pluginsSQL returns no row if the server lacks the setting, or the role lacks pg_read_all_settings.
const pluginsSQL = `select setting from pg_settings where name = 'output_plugin_libraries'`

// CheckPlugin returns an error if the role can read output_plugin_libraries, and pgoutput is not listed there.
func CheckPlugin(ctx context.Context, conn *pgx.Conn) error {
	var list string
	err := conn.QueryRow(ctx, pluginsSQL).Scan(&list)
	if errors.Is(err, pgx.ErrNoRows) || SQLState(err) == pgerrcode.InsufficientPrivilege {
		return nil
	}
	if err != nil {
		return Describe(err)
	}
	if slices.ContainsFunc(libraryName.FindAllString(list, -1), isPgoutput) {
		return nil
	}
	return &Error{Text: "output_plugin_libraries does not allow pgoutput: it is '" + list + "'", Fix: problem.Plain(pluginHint), Kind: errPermanent}
}

// libraryName matches an element of a list of libraries. A quoted one may contain commas.
var libraryName = regexp.MustCompile(`(?:"[^"]*"|[^",])+`)

func isPgoutput(element string) bool {
	return strings.Trim(strings.TrimSpace(element), `"`) == "pgoutput"
}
