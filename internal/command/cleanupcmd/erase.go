package cleanupcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/relay/retention"
)

// aggregateToErase parses --aggregate. It returns nil if the flag is absent.
func (f Options) aggregateToErase() (*command.Aggregate, error) {
	const hint = "pass one aggregate, such as --aggregate customer/42"
	switch {
	case len(f.Aggregates) == 0:
		return nil, nil
	case len(f.Aggregates) > 1:
		return nil, cli.UsageError("--aggregate is repeated", hint)
	case f.Forget != "":
		return nil, cli.UsageError("--aggregate cannot be combined with --forget-topic", "run the command once for each")
	}
	aggregate, err := command.ParseAggregate(f.Aggregates[0])
	if err != nil || aggregate.ID == "" {
		return nil, cli.UsageError(fmt.Sprintf("--aggregate: %q is not of the form TYPE/ID", f.Aggregates[0]), hint)
	}
	return &aggregate, nil
}

// warnIfNotFound warns if no table has a row of the aggregate, so that a typo does not pass for an erasure.
func warnIfNotFound(s *command.Session, results []*retention.Result) {
	mayHaveRows := func(r *retention.Result) bool {
		return r.Deleted.Rows > 0 || len(r.Kept) > 0 || r.Locked > 0 || r.Blocked != ""
	}
	if !slices.ContainsFunc(results, mayHaveRows) {
		s.Warn("the outbox has no row of this aggregate", problem.Do("unless it is already erased, check the spelling and letter case of its type and id"))
	}
}

// incompleteErasure returns an error that names the rows which remain of the aggregate, or nil if there are none.
func incompleteErasure(results []*retention.Result) error {
	err := blocked(results)
	if err != nil {
		return err
	}
	var kept []string
	for _, r := range results {
		for _, why := range retention.Reasons {
			if r.Kept[why] != nil {
				kept = append(kept, fmt.Sprintf("%s of %s (%s)", words.Plural(r.Kept[why].Rows, "row"), r.Table, why))
			}
		}
		if r.Locked > 0 {
			kept = append(kept, "rows of "+r.Table+" that another session has locked")
		}
	}
	if len(kept) == 0 {
		return nil
	}
	return &problem.Error{
		Code: cli.Findings,
		Err:  fmt.Errorf("the erasure is incomplete, because cleanup keeps %s", strings.Join(kept, ", ")),
		Fix:  problem.Do("resolve these reasons and repeat the command: see docs/recipes.md#erasing-a-customers-events"),
	}
}
