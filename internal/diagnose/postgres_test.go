package diagnose

import (
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/relay/health"
)

func TestFullLimitIsExplained(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*Facts)
		shown  bool
	}{
		"status is refused":    {func(f *Facts) { f.Unreachable = &pgconn.PgError{Code: pgerrcode.TooManyConnections} }, true},
		"no relay is active":   {(*Facts).exits, true},
		"the relay is healthy": {func(*Facts) {}, false},
	} {
		f := healthyFacts()
		f.FullLimit = "9 by reports"
		c.change(f)
		r := Diagnose(f)
		if first := r.First(); (first != nil && first.Code == health.TooManyConnections && strings.Contains(first.Text, f.FullLimit)) != c.shown {
			t.Errorf("%s: %+v", name, r.Findings)
		}
	}
}
