package retention

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/slot/catalog"
)

func TestPrivilegesAreCheckedBeforeRowsExpire(t *testing.T) {
	t.Parallel()
	p := newPlace(t, 0)
	s := p.sweeper(false)
	s.Conn = testkit.Connect(t, p.dsn)
	testkit.ExecOn(t, s.Conn, "set role pg_read_all_data")
	err := s.CheckPrivileges(t.Context(), p.tables())
	if !errors.Is(err, catalog.ErrDenied) {
		t.Fatalf("without DELETE: got %v, want ErrDenied", err)
	}
	p.exec(problem.Hint(err))
	must.OK(t, s.CheckPrivileges(t.Context(), p.tables()))
}
