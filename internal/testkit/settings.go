package testkit

import (
	"testing"

	"github.com/jackc/pgx/v5"
)

// UnusualSettings changes how SQL is parsed and printed in the later sessions of a connection's database.
func UnusualSettings(t *testing.T, conn *pgx.Conn) {
	t.Helper()
	alter := "alter database " + pgx.Identifier{conn.Config().Database}.Sanitize() + " set "
	for _, setting := range []string{
		"backslash_quote = off", "array_nulls = off", "transform_null_equals = on", "quote_all_identifiers = on", "xmloption = document",
		"search_path = public, pg_catalog", "client_encoding = 'LATIN1'", "datestyle = 'SQL, DMY'", "intervalstyle = 'iso_8601'",
		"timezone = 'Europe/Berlin'", "extra_float_digits = 0", "bytea_output = 'escape'",
	} {
		ExecOn(t, conn, alter+setting)
	}
	ExecOn(t, conn, "do $$ begin if current_setting('server_version_num')::int < 190000 then "+alter+"standard_conforming_strings = off; end if; end $$")
}
