package check

import (
	"fmt"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/relay/health"
)

func TestCheckShowsSQLOnItsOwn(t *testing.T) {
	t.Parallel()
	const sql = `alter table "a; b" set logged`
	for hint, want := range map[*problem.Remedy][2]string{
		problem.SQL(sql).Warn("rows are missing"):    {sql, "rows are missing"},
		problem.SQL(sql).Prefix("first add a key. "): {"first add a key. " + sql, ""},
	} {
		var report checkWriter
		checkItem{to: &report}.problem(health.Fail, fmt.Errorf("start: %w", &problem.Error{Text: "unlogged", Fix: hint}))
		if line := report.Lines[0]; line.Text != "start: unlogged" || line.Next.String() != want[0] || line.Hint.After(line.Next).String() != want[1] {
			t.Errorf("got %q, %q and %q, want %q", line.Text, line.Next, line.Hint, want)
		}
	}
}
