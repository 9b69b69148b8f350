package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source"
)

// given are the flags that tell which relay is meant. The commands that walpost names in a hint get them, so that they do what the
// hint says when they are typed as printed.
type given struct {
	flags  []givenFlag
	source source.Source
}

type givenFlag struct{ name, value string }

// relaySelectors are the flags with one value that select a relay.
var relaySelectors = []string{config.FileFlag, "debezium", "worker", "source", "slot", "publication", "mark-column", "shares"}

func givenTo(cmd *cobra.Command, cfg *config.Config) *given {
	g := &given{source: source.Of(cfg)}
	for _, name := range relaySelectors {
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Changed {
			g.flags = append(g.flags, givenFlag{name, flag.Value.String()})
		} else if implied := g.source.ImpliedSource(); name == "source" && implied != "" && cmd.Flags().Changed("slot") {
			g.flags = append(g.flags, givenFlag{name, implied})
		}
	}
	if cmd.Flags().Changed("table") {
		for _, t := range cfg.Postgres.Tables {
			g.flags = append(g.flags, givenFlag{"table", t.String()})
		}
	}
	return g
}

// selectsNoRelay lists the families of commands that are about no relay.
var selectsNoRelay = []string{"config", "debezium", "drill"}

// complete adds the flags that a command lacks. A command that names another slot is about another relay, and gets
// only the configuration file, unless it creates that slot for the same tables.
func (g *given) complete(c walpost.Command) walpost.Command {
	slot, _ := c.Flag("slot")
	takesOverCopy := c.Name() == walpost.TakeoverCopy.Name() && slot != ""
	if family, _, _ := strings.Cut(c.Name(), " "); slices.Contains(selectsNoRelay, family) && !takesOverCopy {
		return c
	}
	kind, _ := c.Flag("source")
	target := g.source.CompareNamed(slot, kind)
	createsSlot := (c.Name() == "init" || c.Name() == "recover") && target.SameKind
	var missing strings.Builder
	for _, flag := range g.flags {
		if takesOverCopy && flag.name == "debezium" { // the file is its argument
			continue
		}
		if _, named := c.Flag(flag.name); !named && (!target.Other || createsSlot || flag.name == config.FileFlag) {
			missing.WriteString(" --" + flag.name + " " + shell.Quote(flag.value))
		}
	}
	if target.Source != "" {
		missing.WriteString(" --source " + target.Source)
	}
	return c.For(missing.String())
}

// arguments are those of the command line that say what is to be done, not where.
func arguments(cmd *cobra.Command) []string {
	var list []string
	for _, arg := range cmd.Flags().Args() {
		list = append(list, logging.Scrub(arg))
	}
	cmd.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && f.Name != "reason" {
			list = append(list, logging.Scrub("--"+f.Name+"="+f.Value.String()))
		}
	})
	return list
}
