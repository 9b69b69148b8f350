// Package commandtest runs commands in tests, without the command line.
package commandtest

import (
	"bytes"
	"io/fs"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// Rig is an App with a database of its own.
type Rig struct {
	*command.App
	DSN    string
	Conn   *pgx.Conn
	Config *config.Config
	// Output has stdout and stderr.
	Output *bytes.Buffer
}

// New returns a rig whose database is empty. No relay answers, and no brokers are configured.
func New(t *testing.T) *Rig {
	t.Helper()
	r := &Rig{DSN: testkit.Postgres(t, 0).NewDB(t), Output: &bytes.Buffer{}}
	r.Conn = testkit.Connect(t, r.DSN)
	r.App = &command.App{
		Stdout: r.Output, Stderr: r.Output, Command: "walpost test", Environ: []string{"WALPOST_DSN=" + r.DSN, "WALPOST_ADMIN_LISTEN=off"},
		ReadFile: func(string) ([]byte, error) { return nil, fs.ErrNotExist },
	}
	r.Load = func(need config.Need) (*config.Config, error) {
		return config.Load(config.Sources{Environ: r.Environ, ReadFile: r.ReadFile, Need: need})
	}
	var err error
	r.Config, err = r.Load(config.NeedPostgres)
	must.OK(t, err)
	return r
}

// NewWithStore is New with walpost's tables.
func NewWithStore(t *testing.T) *Rig {
	t.Helper()
	r := New(t)
	testkit.Exec(t, r.DSN, append([]string{"create schema walpost"}, checkpoint.Statements()...)...)
	return r
}

// Outcomes returns the outcomes in the operator log, oldest first.
func (r *Rig) Outcomes(t *testing.T) (outcomes []string) {
	t.Helper()
	must.OK(t, r.Conn.QueryRow(t.Context(), "select array(select outcome from walpost.operator_log where outcome <> '' order by id)").Scan(&outcomes))
	return outcomes
}

// Expect checks a command's exit code, and that want is in its output, error or hint. It clears Output.
func (r *Rig) Expect(t *testing.T, err error, code int, want string) {
	t.Helper()
	cli.PrintError(r.Output, err, nil)
	if got := cli.ExitCode(err); got != code || !strings.Contains(r.Output.String(), want) {
		t.Errorf("exit code %d, want %d and %q:\n%s", got, code, want, r.Output)
	}
	r.Output.Reset()
}
