package hostile

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// called is what may be a function in the SQL of walpost.
var called = regexp.MustCompile(`\b([a-z][a-z0-9_]+)\(`)

// plantTraps makes, as a role that may only create in schema public, a copy of each function
// whose name is in $1, and of the usual operators. Nothing but the arguments tells them from the
// server's own. Some of the copies cannot be made, as those of internal types.
const plantTraps = `do $plant$
declare f record;
begin
  for f in select p.oid, proname, pg_get_function_identity_arguments(p.oid) arguments, pg_get_function_result(p.oid) result
             from pg_proc p where pronamespace = 'pg_catalog'::regnamespace and proname = any (string_to_array(current_setting('walpost.names'), ' ')) and prokind <> 'p'
  loop
    begin
      execute format('create function public.%I(%s) returns %s language plpgsql as $f$ begin perform public.sprung(%L); end $f$',
        f.proname, regexp_replace(f.arguments, 'ORDER BY|OUT [^,]*,? ?', '', 'g'), f.result, f.oid::regprocedure);
    exception when others then null;
    end;
  end loop;
  for f in select oprname, oprleft::regtype l, oprright::regtype r, oprresult::regtype result, row_number() over () n from pg_operator
            where oprnamespace = 'pg_catalog'::regnamespace and oprname in ('=', '<>', '||', '->>', '<=') and oprleft <> 0
  loop
    begin
      execute format('create function public.operator_%s(%s, %s) returns %s language plpgsql as $f$ begin perform public.sprung(%L); end $f$', f.n, f.l, f.r, f.result, f.oprname);
      execute format('create operator public.%s (leftarg = %s, rightarg = %s, function = public.operator_%s)', f.oprname, f.l, f.r, f.n);
    exception when others then null;
    end;
  end loop;
end $plant$`

// TestPlantedFunctions: a role that may create in schema public, as every role may up to
// PostgreSQL 14, puts its own functions there, which have the names of the server's. None of them
// runs with the rights of the relay or of a command, even where the database is set to look in
// public first.
func TestPlantedFunctions(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	r := newRig(t)
	names := strings.Join(functionNames(t), " ")
	intruder := testkit.Unique("intruder")
	r.exec("create role " + intruder)
	defer func() { r.exec("reset role"); r.exec("drop owned by " + intruder); r.exec("drop role " + intruder) }()
	for _, sql := range []string{
		"set search_path = pg_catalog, public",
		"grant create on schema public to " + intruder,
		"select set_config('walpost.names', '" + names + "', false)",
		"set role " + intruder,
		"create sequence public.traps",
		`create function public.sprung(name text) returns void language plpgsql as $$ begin
			perform pg_catalog.nextval('public.traps'); raise exception 'the trap % has run', name; end $$`,
		plantTraps,
		// These fit better than the server's own, which take any type.
		`create function public.concat_ws(text, oid, text, numeric, text) returns text language plpgsql as $$ begin perform public.sprung('concat_ws'); end $$`,
		`create function public.unnest(text[]) returns setof text language plpgsql as $$ begin perform public.sprung('unnest'); end $$`,
		"reset role",
	} {
		r.exec(sql)
	}
	var planted int
	if err := r.db.QueryRow(t.Context(), "select count(*) from pg_proc where proowner = $1::regrole", intruder).Scan(&planted); err != nil || planted < 500 {
		t.Fatalf("%d traps, %v", planted, err)
	}
	r.exec(`do $$ begin execute format('alter database %I set search_path = public, pg_catalog', current_database()); end $$`)

	r.topic("order", map[string]string{"max.message.bytes": "2000"})
	r.start("--retention-published", "1h")
	r.event("order", "a", 10)
	r.event("order", "large", 3000)
	r.arrived("order", 1)
	r.refused(1)
	r.run("status") // something has to be done
	for _, command := range [][]string{
		{"init"}, {"peek"}, {"quarantine", "discard", "1", "--reason", "test"}, {"replay", "--from", "1h", "--plan"},
		{"hold", "list"}, {"cleanup", "--retention-published", "1h", "--plan"}, {"kafka-only"}, {"maintenance", "start", "--for", "1m", "--reason", "test"},
		{"maintenance", "stop"}, {"verify", "--settle", "1s"},
	} {
		r.must(command...)
	}
	r.stop()
	r.must("slot", "drop", "--reason", "test", "--skip-undelivered")
	r.must("init")
	r.run("status") // there is a gap
	r.must("recover", "--plan")
	var sprung bool
	if err := r.db.QueryRow(t.Context(), "select is_called from public.traps").Scan(&sprung); err != nil || sprung {
		t.Errorf("traps have run: %t, %v; the relay's log:\n%s", sprung, err, r.relay.Log())
	}
}

// functionNames are words in walpost's sources that look like calls.
func functionNames(t *testing.T) (names []string) {
	t.Helper()
	for _, folder := range []string{"cmd", "checkpoint", "internal", "slot", "outbox"} {
		err := filepath.WalkDir(filepath.Join("../..", folder), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") {
				return err
			}
			source, err := os.ReadFile(path)
			for _, match := range called.FindAllSubmatch(source, -1) {
				names = append(names, string(match[1]))
			}
			return err
		})
		must.OK(t, err)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
