package main

import (
	"fmt"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/surface"
)

// TestCommandsAreKept includes the commands and flags that --help does not list.
func TestCommandsAreKept(t *testing.T) {
	t.Parallel()
	var entries []string
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		path := c.CommandPath()
		entries = append(entries, path)
		for _, alias := range c.Aliases {
			entries = append(entries, c.Parent().CommandPath()+" "+alias)
		}
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			prefix := path
			if c.PersistentFlags().Lookup(f.Name) != nil {
				prefix += " *" // every subcommand has it
			}
			entries = append(entries, prefix+" --"+f.Name)
			if f.Shorthand != "" {
				entries = append(entries, prefix+" -"+f.Shorthand)
			}
			if fixed, ok := f.Value.(*command.Choice); ok {
				for _, value := range fixed.Values {
					entries = append(entries, prefix+" --"+f.Name+"="+value)
				}
			}
		})
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	root := newRootCommand(&app{})
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	walk(root)
	surface.Keep(t, "testdata/surface/commands.txt", entries, *update)
}

func TestKeysAndVariablesAreKept(t *testing.T) {
	t.Parallel()
	entries := []string{"--" + config.FileFlag + " " + config.FileEnv}
	for _, e := range config.Reference() {
		entries = append(entries, e.Name, e.Name+" "+e.Env)
		if e.Flag != "" {
			entries = append(entries, e.Name+" "+e.Flag)
		}
		for _, value := range e.Values {
			entries = append(entries, e.Name+" = "+value)
		}
	}
	surface.Keep(t, "testdata/surface/keys.txt", entries, *update)
}

// TestKeysOfATableAreKept covers the keys that the option table does not list.
func TestKeysOfATableAreKept(t *testing.T) {
	t.Parallel()
	if got := execute(t, []string{"WALPOST_DSN=postgres://127.0.0.1/app", "WALPOST_BROKERS=127.0.0.1:9092"},
		"config", "validate", "--config", "testdata/surface/table.yaml"); got.code != 0 {
		t.Errorf("%+v", got)
	}
}

func TestExitCodesAreKept(t *testing.T) {
	t.Parallel()
	var entries []string
	for meaning, code := range map[string]int{
		"success": cli.OK, "failure at run time": cli.Failure, "usage or configuration": cli.Usage,
		"a check found problems": cli.Findings, "needs a decision": cli.Decision, "another instance took over": cli.Fenced,
	} {
		entries = append(entries, fmt.Sprint(code, " ", meaning))
	}
	surface.Keep(t, "testdata/surface/exit-codes.txt", entries, *update)
}
