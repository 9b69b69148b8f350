package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source"
)

// given are the flags of the command line. The commands that walpost names in a hint get them, so that they do what the
// hint says when they are typed as printed.
type given struct {
	selectors []givenFlag            // the flags that select the relay
	others    map[string][]givenFlag // the other flags, by the subcommand that repeats them
	source    source.Source
	forOwner  bool // the command grants privileges to a relay, so its login is not the relay's
}

// givenFlag is a flag's name, and its text as command.RepeatFlag writes it.
type givenFlag struct{ name, text string }

// relaySelectors are the flags with one value that select a relay.
var relaySelectors = []string{config.FileFlag, "debezium", "worker", "source", "slot", "publication", "mark-column", "shares"}

func givenTo(cmd *cobra.Command, cfg *config.Config) *given {
	g := &given{source: source.Of(cfg), others: otherFlags(cmd), forOwner: cmd.Flags().Changed("grant-relay")}
	for _, name := range relaySelectors {
		if flag := cmd.Flags().Lookup(name); flag != nil && flag.Changed {
			g.selectors = append(g.selectors, givenFlag{name, repeatFlag(cmd, flag)})
		} else if implied := g.source.ImpliedSource(); name == "source" && implied != "" && cmd.Flags().Changed("slot") {
			g.selectors = append(g.selectors, givenFlag{name, " --source " + implied})
		}
	}
	if cmd.Flags().Changed("table") {
		for _, t := range cfg.Postgres.Tables {
			g.selectors = append(g.selectors, givenFlag{"table", " --table " + shell.Quote(t.String())})
		}
	}
	return g
}

// repeatFlag is command.RepeatFlag, but a relay names its files by absolute paths, because its hints are read in other directories.
func repeatFlag(cmd *cobra.Command, f *pflag.Flag) string {
	namesFile := slices.Contains([]string{config.FileFlag, "debezium", "worker"}, f.Name) || strings.HasSuffix(f.Name, "-file")
	if cmd.Name() != walpost.Run.Name() || !namesFile {
		return command.RepeatFlag(f)
	}
	path, err := filepath.Abs(f.Value.String())
	if err != nil {
		return command.RepeatFlag(f)
	}
	if info, err := os.Stat(path); err != nil || info.IsDir() { // a connector can also be named by its URL
		return command.RepeatFlag(f)
	}
	return " --" + f.Name + " " + shell.Quote(path)
}

// processFlags are the settings that concern only the process that was given them.
var processFlags = []string{"snapshot", "sink", "stay-alive", "log-level", "log-format", "admin-listen", "admin-topic-names", "admin-trust-loopback"}

// setupFlags describe what init is to create, so a hint of init that names another init repeats them.
var setupFlags = []string{"create-table", "payload", "checks", "checkpoint", "failover", "grant-relay", "grant-writer", "snapshot"}

// otherFlags returns, for each declared subcommand, the given settings that it accepts and that select no relay.
func otherFlags(cmd *cobra.Command) map[string][]givenFlag {
	settings := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(settings, func(o *config.Option) bool {
		return o.Flag != "table" && !slices.Contains(relaySelectors, o.Flag) && !slices.Contains(processFlags, o.Flag)
	})
	flags := make(map[string][]givenFlag)
	for _, declared := range walpost.Declared() {
		name := declared.Name()
		if _, done := flags[name]; done {
			continue
		}
		flags[name] = nil
		target, _, _ := cmd.Root().Find(strings.Fields(name)) // a test finds every declared command
		repeatsInit := target == cmd && name == walpost.Init.Name()
		cmd.Flags().Visit(func(f *pflag.Flag) {
			if settings.Lookup(f.Name) != nil && target.Flag(f.Name) != nil || repeatsInit && slices.Contains(setupFlags, f.Name) {
				flags[name] = append(flags[name], givenFlag{f.Name, repeatFlag(cmd, f)})
			}
		})
	}
	return flags
}

// complete adds the flags that a command lacks. A command that names another slot is about another relay, and gets
// only the configuration file and the connections, unless it creates that slot for the same tables.
func (g *given) complete(c walpost.Command) walpost.Command {
	family, _, _ := strings.Cut(c.Name(), " ")
	if family == "config" || family == "drill" && c.Name() != walpost.DrillClean.Name() {
		return c
	}
	slot, _ := c.Flag("slot")
	kind, _ := c.Flag("source")
	takesOverCopy := c.Name() == walpost.TakeoverCopy.Name() && slot != ""
	if family == "drill" || family == "debezium" && !takesOverCopy { // they select no relay
		selectsRelay := func(f givenFlag) bool { return f.name != config.FileFlag && (f.name != "worker" || family == "drill") }
		files := slices.DeleteFunc(slices.Clone(g.selectors), selectsRelay)
		return c.For(g.lacking(c, slices.Concat(files, g.others[c.Name()])))
	}
	target := g.source.CompareNamed(slot, kind)
	createsSlot := (c.Name() == "init" || c.Name() == "recover") && target.SameKind
	flags := slices.DeleteFunc(slices.Concat(g.selectors, g.others[c.Name()]), func(f givenFlag) bool {
		isArgument := takesOverCopy && f.name == "debezium"
		return isArgument || target.Other && !createsSlot && !reachesServers(f.name)
	})
	missing := g.lacking(c, flags)
	if target.Source != "" {
		missing += " --source " + target.Source
	}
	return c.For(missing)
}

// reachesServers reports whether a flag is needed to connect, whichever relay is meant.
func reachesServers(name string) bool {
	prefixes := []string{config.FileFlag, "dsn", "postgres-token", "brokers", "kafka-tls", "kafka-sasl"}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// lacking returns the text of the flags that c does not have yet. A command for another role gets a placeholder for its
// login, and a script needs none.
func (g *given) lacking(c walpost.Command, flags []givenFlag) (text string) {
	_, prints := c.Flag("print")
	_, grants := c.Flag("grant-relay")
	changesRole := grants || g.forOwner && c.Name() != walpost.Init.Name()
	for _, f := range flags {
		_, named := c.Flag(f.name)
		switch {
		case named, prints && strings.HasPrefix(f.name, "dsn"):
		case changesRole && f.name == "dsn-file":
			text += " --dsn-file FILE"
		default:
			text += f.text
		}
	}
	return text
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
