// Command walpost posts a PostgreSQL outbox to Kafka, straight from the WAL.
//
// This package assembles the commands (root.go), loads their configuration (app.go) and lays out the help. Each package
// below internal/command has the flags, the work and the report of its commands. Package daemon runs the relay.
package main

// "go generate ./cmd/walpost" rewrites docs/reference and the golden files of the help.
//go:generate go test . ../../checkpoint ../../internal/config ../../internal/observe/metrics -run ReferencePage|ReferenceGolden|HelpTexts -update

import (
	"context"
	"io"
	"os"
	"slices"
	"sync"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/base/smallfile"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/pg"
)

func main() {
	code := run(context.Background(), os.Args[1:], os.Environ(), os.Stdin, os.Stdout, os.Stderr)
	pg.FinishCancels()
	os.Exit(code)
}

// runsUntilStopped reports whether a command can wait for events or redraw the screen indefinitely, so that its silence is no delay.
func runsUntilStopped(path string) bool {
	return slices.Contains([]string{"walpost run", "walpost guard", "walpost peek", "walpost status"}, path)
}

// run is the whole program; it returns the exit code.
func run(ctx context.Context, args, environ []string, stdin io.Reader, stdout, stderr io.Writer) int {
	var busy cli.BusyLine
	terminal := stderr
	stdout, stderr = cli.Scrubbed(busy.Wrap(stdout)), cli.Clean(busy.Wrap(stderr))
	if err := failpoint.Arm(environ); err != nil {
		cli.PrintError(stderr, err, nil)
		return cli.Usage
	}
	a := &app{App: command.App{Stdin: stdin, Stdout: stdout, Stderr: stderr, Environ: environ, ReadFile: smallfile.Read}, waits: &waits{}}
	root := newRootCommand(a)
	root.SetArgs(args)
	a.owners.Passed = new(sync.Map)
	if cmd, _, err := root.Find(args); err == nil && cli.IsTerminal(terminal) && !runsUntilStopped(cmd.CommandPath()) {
		defer busy.Show(terminal, "running "+cmd.CommandPath())()
	}
	cmd, err := root.ExecuteContextC(pg.OnWait(ctx, a.tellWait))
	cli.PrintError(stderr, err, a.RelayFlags)
	if err != nil && cmd.Name() == "probe" {
		return cli.Failure // Docker reserves exit code 2 of a health check
	}
	return cli.ExitCode(err)
}
