package main

import (
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/source"
)

// given are the flags that tell which relay is meant. The commands that walpost names in a hint get them, so that they do what the
// hint says when they are typed as printed.
type given struct {
	root   *cobra.Command
	flags  []givenFlag
	source source.Source

	finding sync.Mutex // cobra changes a command when it looks for another one
}

type givenFlag struct{ name, value string }

func givenTo(cmd *cobra.Command, cfg *config.Config) *given {
	g := &given{root: cmd.Root(), source: source.Of(cfg)}
	for _, name := range []string{config.FileFlag, "debezium", "worker", "source", "slot", "publication", "mark-column", "shares"} {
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

// missing are the flags that a command lacks, which is given without "walpost". One that names another slot is about another relay: of
// ours it gets the file only. One that can make that slot needs our tables, too. A hint that names a cursor names the source, too.
func (g *given) missing(command string) string {
	var b strings.Builder
	named := make(map[string]string)
	for _, flag := range namedFlag.FindAllStringSubmatch(command, -1) {
		named[flag[1]] = flag[2]
	}
	target := g.source.CompareNamed(named["slot"], named["source"])
	makes := makesSlot.MatchString(command) && target.SameKind
	for _, flag := range g.flags {
		if _, there := named[flag.name]; !there && (!target.Other || makes || flag.name == config.FileFlag) {
			b.WriteString(" --" + flag.name + " " + shell.Quote(flag.value))
		}
	}
	if target.Source != "" {
		b.WriteString(" --source " + target.Source)
	}
	return b.String()
}

var (
	// printedCommand is one in quotes, or one that begins a hint or follows a colon.
	printedCommand = regexp.MustCompile(`(^|"|: )walpost ([a-z][a-z-]*(?: [a-z][a-z-]*)?)([^"]*)`)
	namedFlag      = regexp.MustCompile(` --([a-z-]+)(?:[ =]([^ "]+))?`)
	makesSlot      = regexp.MustCompile(`^(init|recover) `)
)

// itself are commands that are about no relay.
var itself = []string{"config", "debezium", "drill", "help", "version"}

// WithFlags gives a hint whose commands have the flags. They come first: a command may end with a flag whose value the reader adds.
// A hint that has passed it stays as it is: "walpost status" shows those of the relay.
func (g *given) withFlags(hint string) string {
	g.finding.Lock()
	defer g.finding.Unlock()
	return printedCommand.ReplaceAllStringFunc(hint, func(text string) string {
		part := printedCommand.FindStringSubmatch(text)
		words := strings.Fields(part[2])
		cmd, _, err := g.root.Find(words)
		if err != nil || cmd == g.root || slices.Contains(itself, words[0]) {
			return text // "walpost has published"
		}
		path := part[1] + cmd.CommandPath()
		return path + g.missing(part[2]+part[3]) + text[len(path):]
	})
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
