package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/config"
)

// The help is laid out without cobra's templates: with a template in the program, the
// linker has to keep every exported method of every type, an eighth of the binary.

const (
	pipedHelpWidth = 80 // when the output is not a terminal
	minHelpWidth   = 50
)

// commandGroups orders the top-level commands in the help.
var commandGroups = []struct {
	title string
	names []string
}{
	{"Setup commands", []string{"init", "check", "config", "drill", "completion"}},
	{"Run commands", []string{"run", "drain", "maintenance", "guard", "cleanup", "hold"}},
	{"Inspection commands", []string{"status", "probe", "peek", "verify", "version", "help"}},
	{"Repair commands", []string{"recover", "quarantine", "replay", "kafka-only", "slot"}},
	{"Migration commands", []string{"debezium"}},
}

// helpSection is a titled list of commands or flags.
type helpSection struct {
	title string
	rows  []helpRow
}

type helpRow struct{ name, text string }

func printHelp(c *cobra.Command) error {
	out := c.OutOrStdout()
	_, err := io.WriteString(out, helpText(c, helpWidth(cli.Columns(out))))
	return err
}

// helpWidth is the line length for a terminal with so many columns; 0 means no terminal.
func helpWidth(columns int) int {
	return min(max(cmp.Or(columns, pipedHelpWidth), minHelpWidth), cli.Width)
}

// helpText is the help screen of a command. Usage lines and examples are never
// wrapped, so that they can be copied.
func helpText(c *cobra.Command, width int) string {
	var blocks []string
	for paragraph := range strings.SplitSeq(description(c), "\n\n") {
		blocks = append(blocks, cli.WrapTo(width, "", paragraph))
	}
	blocks = append(blocks, "Usage:\n  "+strings.Join(usageLines(c), "\n  "))
	if c.HasExample() {
		blocks = append(blocks, "Examples:\n"+c.Example)
	}
	blocks = append(blocks, layOut(commandSections(c), width)...)
	blocks = append(blocks, layOut(flagSections(c), width)...)
	if c.HasParent() {
		note := `Global flags such as --config and --dsn are listed by "walpost --help".`
		if takesRelayFlags(c) {
			note += ` The flags of "walpost run" are also accepted.`
		}
		blocks = append(blocks, cli.WrapTo(width, "", note))
	}
	return strings.Join(blocks, "\n\n") + "\n"
}

func description(c *cobra.Command) string { return cmp.Or(c.Long, c.Short+".") }

func usageLines(c *cobra.Command) []string {
	c.InitDefaultHelpFlag()
	if !c.HasAvailableSubCommands() {
		return []string{c.UseLine()}
	}
	parent := c.CommandPath() + " [command]"
	if c.Use != c.Name() { // it also does work of its own, as verify does
		return []string{c.UseLine(), parent}
	}
	return []string{parent}
}

// subcommand returns nil if c has no subcommand of that name.
func subcommand(c *cobra.Command, name string) *cobra.Command {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return sub
		}
	}
	return nil
}

func commandSections(c *cobra.Command) []helpSection {
	var sections []helpSection
	if c.HasParent() {
		for _, sub := range c.Commands() {
			if !sub.Hidden {
				sections = addRow(sections, "Commands", helpRow{sub.Name(), sub.Short})
			}
		}
		return sections
	}
	c.InitDefaultHelpCmd()
	for _, group := range commandGroups {
		for _, name := range group.names {
			sections = addRow(sections, group.title, helpRow{name, subcommand(c, name).Short})
		}
	}
	return sections
}

// flagSections lists a command's own flags. Those of run are grouped as in the
// configuration reference.
func flagSections(c *cobra.Command) []helpSection {
	titles, other := map[string]string{}, "Flags"
	switch c.CommandPath() {
	case "walpost":
		other = "Global flags"
		titles["--version"] = "Flags"
	case "walpost run":
		other = "Other flags"
		for _, e := range config.Reference() {
			titles[e.Flag] = strings.TrimPrefix(e.Group, "From ") + " flags"
		}
	}
	var sections []helpSection
	c.InitDefaultHelpFlag()
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			sections = addRow(sections, cmp.Or(titles["--"+f.Name], other), flagRow(f))
		}
	})
	return sections
}

func addRow(sections []helpSection, title string, row helpRow) []helpSection {
	i := slices.IndexFunc(sections, func(s helpSection) bool { return s.title == title })
	if i < 0 {
		return append(sections, helpSection{title, []helpRow{row}})
	}
	sections[i].rows = append(sections[i].rows, row)
	return sections
}

func flagRow(f *pflag.Flag) helpRow {
	placeholder, text := pflag.UnquoteUsage(f)
	if placeholder == "string" {
		placeholder = string(config.Text)
	}
	name := strings.TrimSpace("--" + f.Name + " " + placeholder)
	if f.Shorthand != "" {
		name = "-" + f.Shorthand + ", " + name
	}
	if f.Name == "help" {
		text = "show this help"
	}
	if !slices.Contains([]string{"", "0", "0s", "false", "[]"}, f.DefValue) {
		text += " (default " + shortDuration(f.DefValue) + ")"
	}
	return helpRow{name, text}
}

// shortDuration turns 1h0m0s into 1h, and leaves values that are not durations alone.
func shortDuration(value string) string {
	switch d, err := time.ParseDuration(value); {
	case err != nil || d == 0:
		return value
	case d%time.Hour == 0:
		return fmt.Sprintf("%dh", d/time.Hour)
	case d%time.Minute == 0:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return value
}

// takesRelayFlags reports whether addRelayFlags was called for c.
func takesRelayFlags(c *cobra.Command) bool {
	f := c.Flags().Lookup("sink")
	return f != nil && f.Hidden
}

// layOut sets sections in two columns. A name that would take more than a third of
// the width gets a line of its own.
func layOut(sections []helpSection, width int) []string {
	const margin = 2
	column := 3 * margin
	for _, s := range sections {
		for _, row := range s.rows {
			if needed := len(row.name) + 2*margin; needed <= width/3+margin {
				column = max(column, needed)
			}
		}
	}
	indent := strings.Repeat(" ", column)
	var blocks []string
	for _, s := range sections {
		lines := []string{s.title + ":"}
		for _, row := range s.rows {
			name, text := indent[:margin]+row.name, cli.WrapTo(width, indent, row.text)
			if len(name)+margin > column {
				lines = append(lines, name, text)
			} else {
				lines = append(lines, name+text[min(len(name), len(text)):])
			}
		}
		blocks = append(blocks, strings.Join(lines, "\n"))
	}
	return blocks
}
