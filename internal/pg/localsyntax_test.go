package pg

import (
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

func connectTo(t *testing.T, dsn, application string, change ...func(*pgx.ConnConfig) *pgx.ConnConfig) *pgx.Conn {
	t.Helper()
	cfg, err := ParseDSN(dsn)
	must.OK(t, err)
	for _, f := range change {
		cfg = f(cfg)
	}
	conn, err := Connect(t.Context(), cfg, application)
	must.OK(t, err)
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

func TestUnusualSettingsChangeNoResult(t *testing.T) {
	t.Parallel()
	const sql = `select concat_ws('|', 'a\n', ('{NULL}'::text[])[1] is null, (1 = null) is null, format_type(25, -1), quote_ident('a'), 'text'::xml,
		lower('A'), '2020-01-02 03:04Z'::timestamptz, interval '1 day', 0.1::float8 + 0.2, '\x00'::bytea, length('ö'))`
	const want = `a\n|t|t|text|a|text|a|2020-01-02 03:04:00+00|1 day|0.30000000000000004|\x00|1`
	for _, major := range testkit.Majors(t) {
		ctx, dsn := t.Context(), testkit.Postgres(t, major).NewDB(t)
		admin := testkit.Connect(t, dsn)
		testkit.UnusualSettings(t, admin)
		testkit.ExecOn(t, admin, `create function public.lower(text) returns text language sql as 'select $$shadowed$$'`)
		testkit.ExecOn(t, admin, `create table public.deferred (n int unique deferrable initially deferred)`)
		pooled := connectTo(t, Pooled(dsn), "test")
		for kind, conn := range map[string]*pgx.Conn{"direct": connectTo(t, dsn, "test"), "pooled": pooled} {
			var got string
			query := func() error { return conn.QueryRow(ctx, sql).Scan(&got) }
			for way, run := range map[string]func() error{
				"alone":         query,
				"InTransaction": func() error { return InTransaction(ctx, conn, query) },
				"Begin":         func() error { return pgx.BeginFunc(ctx, conn, func(pgx.Tx) error { return query() }) },
				"Batch": func() error {
					var b Batch
					b.Add(sql, nil, []any{&got}, nil)
					return b.Run(ctx, conn)
				},
			} {
				got = ""
				if err := run(); err != nil || got != want {
					t.Errorf("PostgreSQL %d, %s, %s: got %s, %v; want %s", major, kind, way, got, err, want)
				}
			}
		}

		if _, err := pooled.Exec(ctx, "insert into public.deferred values (1), (1)"); SQLState(err) != pgerrcode.UniqueViolation {
			t.Errorf("a failed commit gives %v", err)
		}
		row, err := ask(ctx, pooled.PgConn(), "select count(*) from pg_settings where source = 'session' and name not in ('transaction_isolation', 'transaction_read_only')", 1)
		must.OK(t, err)
		if string(row[0]) != "0" || inTransaction(pooled) {
			t.Errorf("the pooled session keeps %s settings, and has status %c", row[0], pooled.PgConn().TxStatus())
		}
	}
}
