package checkpoint_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestReadTimesOutOnSilence slows one query down with a view, until it outlasts both the caller's timeout and
// statement_timeout. Notices stand in for the rows of a large quarantine.
func TestReadTimesOutOnSilence(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		level  string
		pooled bool
		want   error
	}{
		"direct": {"notice", false, nil},
		"pooled": {"notice", true, nil},
		"silent": {"debug", false, context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dsn := newQuarantine(t, waits("a1", checkpoint.StateRefused)).dsn
			testkit.Exec(t, dsn, `create sequence public.reads;
				create function public.slow() returns boolean language plpgsql as $$ begin
				  if nextval('public.reads') = 1 then
				    for i in 1..25 loop raise `+tc.level+` 'working'; perform pg_sleep(0.1); end loop;
				  end if;
				  return true;
				end $$;
				alter table walpost.quarantine rename to fast;
				create view walpost.quarantine as select * from walpost.fast where public.slow();
				do $$ begin execute format('alter database %I set statement_timeout = 2000', current_database()); end $$`)
			if tc.pooled {
				dsn = pg.Pooled(dsn)
			} else {
				dsn += "&statement_timeout=2000"
			}
			store := newStore(t, dsn, "orders")
			_, err := store.Load(t.Context()) // connects
			must.OK(t, err)
			ctx, cancel := silence.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if in, err := store.InQuarantine(ctx, 0); !errors.Is(err, tc.want) || err == nil && len(in.Groups) != 1 {
				t.Errorf("got %+v, %v", in, err)
			}
		})
	}
}
