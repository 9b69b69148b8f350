package poll_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
	"github.com/walpost/walpost/slot/catalog"
)

// TestRowsThatPrintLarge: a row that is small in the table, and large as text, comes in pieces. One that the server refuses to print
// comes without that value. The others come as ever, also to the next session.
func TestRowsThatPrintLarge(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	for _, marks := range []string{"", "published_at"} {
		t.Run("marks="+marks, func(t *testing.T) {
			dsn := testkit.Postgres(t, 0).NewDB(t)
			// The cast stands for a value with more than a gigabyte of text.
			testkit.Exec(t, dsn, `create type amount as (n integer)`,
				`create function amount_text(a amount) returns text language plpgsql as $$ begin
					if a.n = 4 then raise 'too much' using errcode = 'program_limit_exceeded'; end if;
					return '(' || a.n || ')'; end $$`,
				`create cast (amount as text) with function amount_text(amount)`,
				`create table outbox_events (id bigserial primary key, event_id uuid, aggregate_type text, aggregate_id text, aggregate_version bigint, event_type text,
					payload jsonb, occurred_at timestamptz, created_at timestamptz default now(), published_at timestamptz, amount amount)`)
			initialise(t, dsn, setup.Desired{MarkColumn: marks})
			testkit.Exec(t, dsn, `insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, amount)
				select gen_random_uuid(), 'order', 'a', n, 'Changed', ('[' || case n when 2 then repeat('1e131071,', 300) else '' end || '1]')::jsonb, now(), row(n::integer)::amount from generate_series(1, 6) n`)
			opt := options(t, dsn, "one")
			opt.Marks, opt.LongMessage = marks, 12<<20
			var before []string
			for range 2 {
				s := open(t, opt)
				d := decoder.New()
				var got []string
				for len(got) < 6 {
					m, err := s.Receive()
					must.OK(t, err)
					if m.Keepalive {
						t.Fatalf("got only %q", got)
					}
					data, long := m.Data, m.Rest != nil
					if long {
						rest, err := io.ReadAll(m.Rest)
						must.OK(t, err)
						data = append(slices.Clone(data), rest...)
					}
					c, err := d.Decode(m.WALStart, data)
					must.OK(t, err)
					if c.Kind != decoder.KindInsert {
						continue
					}
					row := fmt.Sprint(m.WALStart, " ")
					for i, column := range c.Relation.Columns {
						switch column.Name {
						case "aggregate_version", "amount":
							row += string(c.New[i].Data)
						case "payload":
							row += fmt.Sprintf(" %d ", len(c.New[i].Data)>>20)
						}
					}
					if long {
						row += fmt.Sprintf(" long %d", m.Unprinted>>30)
					}
					got = append(got, row)
				}
				s.Abort()
				want := []string{"1 0 (1)", "2 37 (2) long 0", "3 0 (3)", "4 0  long 1", "5 0 (5)", "6 0 (6)"}
				for i := range got {
					if got[i][len(got[i])-len(want[i]):] != want[i] {
						t.Errorf("row %d is %q, want %q", i+1, got[i], want[i])
					}
				}
				if before != nil && !slices.Equal(got, before) {
					t.Errorf("the next session has\n%q, and the first one had\n%q", got, before)
				}
				before = got
			}
		})
	}
}

// TestRowsThatPrintSlowly: the server takes long to print many rows, one after the other. That is no server that does not answer.
func TestRowsThatPrintSlowly(t *testing.T) {
	tier.Long(t, tier.Limits)
	t.Parallel()
	dsn := database(t, 0)
	testkit.Exec(t, dsn, `create type amount as (n integer)`,
		`create function amount_text(a amount) returns text language plpgsql as $$ begin perform pg_sleep(0.4); return a.n; end $$`,
		`create cast (amount as text) with function amount_text(amount)`,
		`alter table outbox_events add amount amount`,
		`insert into outbox_events (event_id, aggregate_type, aggregate_id, aggregate_version, event_type, payload, occurred_at, amount)
		 select gen_random_uuid(), 'order', 'a', n, 'Changed', '{}', now(), row(n::integer)::amount from generate_series(1, 24) n`)
	opt := options(t, dsn, "one")
	opt.Lease, opt.LongMessage = time.Second, 12<<20
	r := read(open(t, opt))
	for i := range 24 {
		if e := r.await(t); e.version != fmt.Sprint(i+1) {
			t.Fatalf("event %d is %v", i+1, e)
		}
	}
}

// TestRowThatNobodyCanRead: from 18 on, a generated column is made when it is read. Where that fails, the relay does not take the
// row for one that is not there.
func TestRowThatNobodyCanRead(t *testing.T) {
	t.Parallel()
	dsn := database(t, 18)
	testkit.Exec(t, dsn, `alter table outbox_events add words tsvector generated always as (to_tsvector('simple'::regconfig, payload))`,
		`insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		 select gen_random_uuid(), 'order', 'a', 'Changed', to_jsonb((select string_agg(md5(i::text), ' ') from generate_series(1, 50000) i)), now()`)
	s, err := poll.Open(t.Context(), options(t, dsn, "one"))
	if err == nil {
		t.Cleanup(s.Abort)
		_, _, err = read(s).next()
	}
	if !errors.Is(err, catalog.ErrTable) {
		t.Fatalf("got %v", err)
	}
}
