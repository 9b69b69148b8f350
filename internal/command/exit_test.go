package command

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

func TestExitCodes(t *testing.T) {
	t.Parallel()
	state := func(code string) error { return pg.Describe(&pgconn.PgError{Code: code}) }
	lost := &problem.Error{Kind: slot.ErrLost}
	for name, c := range map[string]struct {
		err  error
		want int
	}{
		"no error":               {nil, cli.OK},
		"an unknown cause":       {errors.New("broken pipe"), cli.Failure},
		"a wrong password":       {state(pgerrcode.InvalidPassword), cli.Usage},
		"a missing database":     {state(pgerrcode.InvalidCatalogName), cli.Usage},
		"a missing privilege":    {state(pgerrcode.InsufficientPrivilege), cli.Usage},
		"a server that stops":    {state(pgerrcode.AdminShutdown), cli.Failure},
		"no tables of walpost":   {problem.WithHint(checkpoint.ErrNoStore, "run init"), cli.Usage},
		"a lost slot":            {fmt.Errorf("check: %w", lost), cli.Decision},
		"a slot in use":          {&problem.Error{Kind: catalog.ErrInUse}, cli.Failure},
		"a missing table":        {&problem.Error{Kind: catalog.ErrTable}, cli.Usage},
		"a locked table":         {&problem.Error{Kind: catalog.ErrTable, Err: &catalog.Cause{SQLState: pgerrcode.LockNotAvailable}}, cli.Failure},
		"a hint is no exit code": {problem.WithHint(lost, "do this"), cli.Decision},
		"the command's own code": {&problem.Error{Code: cli.Findings, Err: lost}, cli.Findings},
		"a code that is kept":    {KeepExitCode(lost), cli.Failure},
	} {
		if got := cli.ExitCode(WithExitCode(c.err)); got != c.want {
			t.Errorf("%s: exit code %d, want %d", name, got, c.want)
		}
	}
}

func TestOutdatedTablesNameTheMigration(t *testing.T) {
	t.Parallel()
	cause := fmt.Errorf("%w: %w", checkpoint.ErrNoStore, pg.Describe(&pgconn.PgError{Code: pgerrcode.UndefinedColumn, Message: "column scope does not exist"}))
	for name, err := range map[string]error{
		"plain":    cause,
		"optional": OptionalStore(cause),
		"required": RequireStore(cause, problem.Plain("create the table")),
	} {
		err = WithExitCode(err)
		if !strings.HasPrefix(err.Error(), "walpost's tables are outdated: PostgreSQL: column scope") ||
			problem.RemedyOf(err) != checkpoint.OutdatedHint || cli.ExitCode(err) != cli.Usage {
			t.Errorf("%s: %v; hint %q; exit code %d", name, err, problem.Hint(err), cli.ExitCode(err))
		}
	}
}

// A service manager restarts a relay that misses something in the database, and only then.
func TestStartExit(t *testing.T) {
	t.Parallel()
	for want, err := range map[int]error{
		cli.Failure:  &problem.Error{Kind: catalog.ErrTable, Text: "table public.outbox does not exist"},
		cli.Usage:    errors.New("a converter has a wrong setting"),
		cli.Decision: &problem.Error{Kind: catalog.ErrPublication, Text: "the publication does not publish all tables"},
	} {
		if got := cli.ExitCode(StartExit(err)); got != want {
			t.Errorf("%v: exit code %d, want %d", err, got, want)
		}
	}
}

func TestCodedSkipsErrorsThatOnlyCarryAHint(t *testing.T) {
	t.Parallel()
	coded := &problem.Error{Code: cli.Decision, Text: "decide"}
	if got := Coded(problem.WithHint(fmt.Errorf("save: %w", coded), "a hint")); got != coded {
		t.Errorf("got %v", got)
	}
	if got := Coded(problem.New("text", "a hint")); got != nil {
		t.Errorf("got %v", got)
	}
}
