package poll

import (
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestFrozenInTransaction: an instance that is frozen in the middle of a transaction does not keep what it has locked from the next one.
func TestFrozenInTransaction(t *testing.T) {
	t.Parallel()
	dsn := testkit.Postgres(t, 0).NewDB(t)
	frozen, next := testkit.Connect(t, dsn), testkit.Connect(t, dsn)
	testkit.ExecOn(t, next, "create table state as select 1 as epoch")
	err := pg.InTransaction(t.Context(), frozen, func() error {
		_, err := frozen.Exec(t.Context(), "update public.state set epoch = 2")
		must.OK(t, err)
		testkit.ExecOn(t, next, "update state set epoch = 3") // waits
		return nil
	})
	if err == nil {
		t.Error("the frozen instance has committed")
	}
}
