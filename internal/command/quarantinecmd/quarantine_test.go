package quarantinecmd

import (
	"testing"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/command"
)

// TestShareWithNothingSelected: that is an error only where all shares have nothing.
func TestShareWithNothingSelected(t *testing.T) {
	t.Parallel()
	nothing := error(&problem.Error{Code: cli.Findings, Err: ErrNothingSelected})
	for _, c := range []struct {
		results []error
		errors  int
	}{
		{[]error{nothing}, 1},
		{[]error{nothing, nothing}, 1},
		{[]error{nil, nothing}, 0},
		{[]error{nothing, nil, nothing}, 0},
	} {
		var result error
		do, got := inAnyOf(len(c.results), func(*command.Session) error { return result }), 0
		for _, result = range c.results {
			if do(nil) != nil {
				got++
			}
		}
		if got != c.errors {
			t.Errorf("%v: %d errors", c.results, got)
		}
	}
}
