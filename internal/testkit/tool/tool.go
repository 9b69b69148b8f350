// Package tool is the main function of the programs that judge a relay, such as test/conformance.
package tool

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// Exit codes.
const (
	exitFailed = 1 // the relay has failed
	exitUsage  = 2
	exitBroken = 3 // it could not be tried
)

// Main parses the command line, calls run until it returns or a signal comes, and exits.
func Main(name string, parse func(args []string, out io.Writer) error, run func(context.Context) (failed bool, err error)) {
	if err := parse(os.Args[1:], os.Stderr); errors.Is(err, flag.ErrHelp) {
		return
	} else if err != nil {
		exit(name, exitUsage, err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	failed, err := run(ctx)
	stop()
	if err != nil {
		exit(name, exitBroken, err)
	}
	if failed {
		os.Exit(exitFailed)
	}
}

func exit(name string, code int, err error) {
	fmt.Fprintln(os.Stderr, name+":", err)
	var hinted interface{ Hint() string }
	if errors.As(err, &hinted) {
		fmt.Fprintln(os.Stderr, hinted.Hint())
	}
	os.Exit(code)
}

// Log gives a function that writes a line to stderr, or nothing unless verbose is set.
func Log(verbose bool) func(format string, args ...any) {
	return func(format string, args ...any) {
		if verbose {
			fmt.Fprintf(os.Stderr, format+"\n", args...)
		}
	}
}
