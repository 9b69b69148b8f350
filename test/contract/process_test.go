package contract

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
)

// patience is how long one command may take.
const patience = 4 * time.Minute // a Java program may need two to start on a busy machine

// suitePatience is how long a test suite of several hundred tests may take.
const suitePatience = 14 * time.Minute

// process is a running command, in a process group of its own.
type process struct {
	*proc.Process
	t    *testing.T
	what string
	out  testkit.Output
}

func (p *process) output() string { return p.out.String() }

// logIfFailed logs the process's output at the end of a test that has failed.
func (p *process) logIfFailed() {
	p.t.Cleanup(func() {
		if p.t.Failed() {
			p.t.Logf("the consumer printed:\n%s", p.output())
		}
	})
}

// spec describes a command whose output the process collects.
func (p *process) spec(env, args []string) proc.Spec {
	return proc.Spec{
		Path: args[0], Args: args[1:], Env: append(os.Environ(), env...), Dir: ".",
		Stdout: &p.out, Line: func(line string) { _, _ = fmt.Fprintln(&p.out, line) },
		User: proc.Self(), DeathSignal: syscall.SIGKILL,
	}
}

// startWalpost is startProcess for walpost, whose log is checked when the test ends.
func startWalpost(t *testing.T, args ...string) *process {
	t.Helper()
	p := &process{t: t, what: strings.Join(args, " ")}
	p.Process = relaytest.Start(t, p.spec(nil, args)).Process
	return p
}

// startProcess starts a command that is killed when the test ends.
func startProcess(t *testing.T, env []string, args ...string) *process {
	t.Helper()
	p := &process{t: t, what: strings.Join(args, " ")}
	var err error
	p.Process, err = proc.Start(p.spec(env, args))
	must.OK(t, err)
	t.Cleanup(p.kill)
	return p
}

// kill ends the whole group with SIGKILL: a launcher may have started the program.
func (p *process) kill() {
	if p.Running() {
		_ = syscall.Kill(-p.PID(), syscall.SIGKILL)
		<-p.Done()
	}
}

// exit waits for the end and says what is wrong if the exit code is none of these.
func (p *process) exit(want ...int) error {
	p.t.Helper()
	return p.exitWithin(patience, want...)
}

// passSuite fails the test unless the process, which runs a package's whole test suite, succeeds.
func (p *process) passSuite() {
	p.t.Helper()
	must.OK(p.t, p.exitWithin(suitePatience, 0))
}

func (p *process) exitWithin(patience time.Duration, want ...int) error {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(testkit.Context(p.t), patience)
	defer cancel()
	select {
	case <-p.Done():
	case <-ctx.Done():
		p.kill()
		return fmt.Errorf("%s did not end within %v; it printed:\n%s", p.what, patience, p.output())
	}
	if code := p.State().ExitCode(); !slices.Contains(want, code) {
		return fmt.Errorf("%s: exit code %d, want %v; it printed:\n%s", p.what, code, want, p.output())
	}
	return nil
}

// await waits for something that happens while the process runs. It is an error if the
// process ends.
func (p *process) await(what string, done func() bool) error {
	p.t.Helper()
	ended := false
	testkit.AwaitWithin(p.t, patience, p.what+": "+what, func() bool {
		ended = !p.Running()
		return ended || done()
	})
	if ended {
		return fmt.Errorf("%s has ended, before %s; it printed:\n%s", p.what, what, p.output())
	}
	return nil
}

// stop ends it as a service is ended.
func (p *process) stop() error {
	p.t.Helper()
	_ = syscall.Kill(-p.PID(), syscall.SIGTERM) // exit says if it has ended before
	return p.exit(0, 128+int(syscall.SIGTERM))  // the latter is Java's, when everything is done
}
