package runner

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// Result is what a command has printed, and how it has ended.
type Result struct {
	Stdout, Stderr string
	Code           int // -1: it has not started, or a signal has ended it
}

// Command runs a command of the binary to its end. The error is nil only with exit code 0, and has the output.
// env is the whole environment; nil: ours.
func Command(ctx context.Context, binary string, env []string, args ...string) (Result, error) {
	cmd := exec.CommandContext(ctx, binary, args...)
	var stdout, stderr strings.Builder
	cmd.Env, cmd.Stdout, cmd.Stderr = env, &stdout, &stderr
	err := cmd.Run()
	if err != nil {
		err = fmt.Errorf("walpost %s: %w\n%s%s", strings.Join(args, " "), err, &stdout, &stderr)
	}
	return Result{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}, err
}
