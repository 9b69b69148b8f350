package testkit

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

// LoadPartman creates the functions and tables of pg_partman in the schema partman, on any version of PostgreSQL.
// It runs the extension's script as plain SQL, so that the server's folders stay as they are.
func LoadPartman(t *testing.T, dsn string) {
	t.Helper()
	_, script := fetchExtension(t, "pg_partman", (*fetch.Cache).Partman)
	// Only CREATE EXTENSION may call pg_extension_config_dump, so a function that also takes two texts stands in for it.
	script = strings.NewReplacer("@extschema@", "partman", "pg_extension_config_dump", "concat").Replace(script)
	Exec(t, dsn, "create schema partman", "set search_path = partman", "set check_function_bodies = off", script)
}

// LoadRepack is like LoadPartman for pg_repack, whose library needs PostgreSQL 15. It returns the client program.
func LoadRepack(t *testing.T, dsn string) string {
	t.Helper()
	extension, script := fetchExtension(t, "pg_repack", (*fetch.Cache).Repack)
	Exec(t, dsn, strings.ReplaceAll(script, "MODULE_PATHNAME", filepath.Join(extension.Dir, "lib/pg_repack.so")))
	return filepath.Join(extension.Dir, "bin/pg_repack")
}

// fetchExtension returns an extension and the text of its script, or calls Missing.
func fetchExtension(t *testing.T, name string, get func(*fetch.Cache, context.Context) (fetch.Extension, error)) (fetch.Extension, string) {
	t.Helper()
	user, err := proc.Unprivileged() // the server loads the library
	must.OK(t, err)
	cache, err := fetch.Open(user, t.Logf)
	must.OK(t, err)
	extension, err := get(cache, t.Context())
	if err != nil {
		Missing(t, name, err)
	}
	script, err := os.ReadFile(extension.Script)
	must.OK(t, err)
	return extension, string(script)
}
