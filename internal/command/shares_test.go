package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
)

func TestForEachShareReturnsEveryErrorAndTheWorstCode(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		codes []int // of the shares
		want  int
	}{
		{[]int{cli.OK, cli.OK}, cli.OK},
		{[]int{cli.OK, cli.Findings}, cli.Findings},
		{[]int{cli.Findings, cli.Failure, cli.Findings}, cli.Failure},
		{[]int{cli.Usage, cli.Failure}, cli.Usage},
	} {
		a, shares := &App{}, checkpoint.Shares("orders.poll", len(c.codes))
		var got, want strings.Builder
		err := a.ForEachShare(shares, func() error {
			i := slices.Index(shares, a.Share)
			if c.codes[i] == cli.OK {
				return nil
			}
			fmt.Fprintf(&want, "error: share %d of %d: text\nhint: remedy\n", i+1, len(shares))
			return &problem.Error{Code: c.codes[i], Text: "text", Fix: problem.Plain("remedy")}
		})
		cli.PrintError(&got, err, nil)
		if cli.ExitCode(err) != c.want || got.String() != want.String() || a.Share != "" {
			t.Errorf("%v: exit code %d, share %q:\n%s", c.codes, cli.ExitCode(err), a.Share, &got)
		}
	}
}
