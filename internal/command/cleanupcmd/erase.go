package cleanupcmd

import (
	"fmt"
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
	case len(f.Aggregates) == 0 && f.InTable != "":
		return nil, cli.UsageError("--in-table needs --aggregate", hint)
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

// tableToErase returns the table that --in-table names, or else the only one. An id can be that of
// another aggregate in another table, as with a table for each tenant.
func tableToErase(tables []retention.Table, name string) ([]retention.Table, error) {
	var names []string
	for i, t := range tables {
		if t.Def.String() == name || name == "" && len(tables) == 1 {
			return tables[i : i+1], nil
		}
		names = append(names, t.Def.String())
	}
	return nil, cli.UsageError("--in-table must name one of the outbox tables: "+strings.Join(names, ", "),
		"run the command once for each table that has this aggregate; in another table, the id may be another aggregate's")
}

// warnIfNotFound warns if the table has no row of the aggregate, so that a typo does not pass for an erasure.
func warnIfNotFound(s *command.Session, r *retention.Result) {
	if r.Deleted.Rows == 0 && incompleteErasure([]*retention.Result{r}) == nil {
		s.Warn(r.Table+" has no row of this aggregate", problem.Do("unless it is already erased, check the spelling and letter case of its type and id"))
	}
}

// incompleteErasure returns an error if rows remain of the aggregate in the one table of the results.
func incompleteErasure(results []*retention.Result) error {
	r := results[0]
	if r.Blocked != "" || len(r.Kept) == 0 && r.Locked == 0 {
		return blocked(results)
	}
	var kept []string
	for _, why := range retention.Reasons {
		if r.Kept[why] != nil {
			kept = append(kept, fmt.Sprintf("%s (%s)", words.Plural(r.Kept[why].Rows, "row"), why))
		}
	}
	if r.Locked > 0 {
		kept = append(kept, "rows that another session has locked")
	}
	return &problem.Error{
		Code: cli.Findings,
		Err:  fmt.Errorf("the erasure is incomplete, because %s still has %s", r.Table, strings.Join(kept, ", ")),
		Fix: problem.Do("resolve these reasons and repeat the command; the rows that were published last stay until the relay has recorded a newer event of that table: " +
			"see docs/recipes.md#erasing-a-customers-events"),
	}
}
