package relay

import (
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
)

// TestWrongClock: of three clocks the one is named that differs from the others.
func TestWrongClock(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		postgres, machine time.Duration
		want              string // empty: none is wrong
	}{
		{time.Second, -time.Second, ""},
		{2 * time.Hour, 0, "the clock of PostgreSQL is 2h0m0s ahead of those of Kafka and of this machine"},
		{0, 2 * time.Hour, "the clock of this machine is 2h0m0s ahead of those of Kafka and of PostgreSQL"},
		{time.Hour, time.Hour + time.Second, "the clock of a Kafka broker is 1h0m1s behind those of PostgreSQL and of this machine"},
		{time.Hour, -time.Hour, "three clocks differ"},
	} {
		err := wrongClock(test.postgres, test.machine)
		if (err == nil) != (test.want == "") || err != nil && (!strings.HasPrefix(err.Error(), test.want) || problem.Hint(err) == "") {
			t.Errorf("PostgreSQL %s and this machine %s ahead: %v, want %q", test.postgres, test.machine, err, test.want)
		}
	}
}
