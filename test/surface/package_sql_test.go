package surface

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/outbox"
)

// schemaWrapperSQL runs the consumer's script, whose names begin with {schema}, in the schema of the setting walpost.schema.
const schemaWrapperSQL = `%s
--
-- The tables and functions go into the first schema of the search path, and need that path. After
--   set walpost.schema = 'inbox';
-- they go into that schema instead, which is created if it is missing, and work with any search path.
do $walpost_schema$
declare
  target       text := nullif(current_setting('walpost.schema', true), '');
  callers_path text := current_setting('search_path');
begin
  if target ~ '[''"$\\%%{}]' or octet_length(target) > 63 then
    raise invalid_name using message = format('walpost cannot use the schema %%I', target),
      hint = 'Choose a name of at most 63 bytes, without quotes, braces, backslashes, dollar signs or percent signs.';
  elsif target is not null then
    if to_regnamespace(quote_ident(target)) is null then
      execute format('create schema %%I', target);
    end if;
    perform set_config('search_path', quote_ident(target), true);
  end if;
  execute replace($walpost_script$
%s$walpost_script$, '{schema}', coalesce(quote_ident(target) || '.', ''));
  perform set_config('search_path', callers_path, true);
end $walpost_schema$;
`

// packageConsumerSQL returns the consumer's script as the packages carry it.
func packageConsumerSQL(t *testing.T) string {
	t.Helper()
	script, err := setup.ConsumerScript("{schema}")
	must.OK(t, err)
	heading, block, _ := strings.Cut(strings.ReplaceAll(script, `"{schema}".`, "{schema}"), "\ndo ")
	return fmt.Sprintf(schemaWrapperSQL, heading, "do "+block)
}

// TestPackageSQL fails if the SQL that the Python and Spring packages carry differs from the library's.
func TestPackageSQL(t *testing.T) {
	const notice = "-- Generated from outbox/sql. Do not edit.\n"
	// As in the Go library, the search path decides where the outbox is.
	outboxSQL, err := setup.OutboxScript(outbox.SchemaOptions{Table: "outbox_events"})
	must.OK(t, err)
	consumerSQL := packageConsumerSQL(t)
	for name, script := range map[string]string{"outbox.sql": outboxSQL, "consumer.sql": consumerSQL} {
		if strings.Contains(script, "${") {
			t.Errorf("%s contains ${, which begins a placeholder in Flyway and Liquibase", name)
		}
		for _, dir := range []string{"python/src/walpost/sql", "spring/src/main/resources/walpost"} {
			path := filepath.Join("../../clients", dir, name)
			if *update {
				must.OK(t, os.MkdirAll(filepath.Dir(path), 0o755))
				must.OK(t, os.WriteFile(path, []byte(notice+script), 0o644))
			}
			carried, err := os.ReadFile(path)
			must.OK(t, err)
			if string(carried) != notice+script {
				t.Errorf("%s is stale: run go test ./test/surface -run TestPackageSQL -update", path)
			}
		}
	}
}
