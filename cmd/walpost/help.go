package main

import (
	"cmp"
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

// rareCommands is the group of which the help lists only the names.
const rareCommands = "Other commands"

// commandGroups orders the top-level commands in the help.
var commandGroups = []struct {
	title string
	names []string
}{
	{"Main commands", []string{"init", "check", "run", "status", "recover"}},
	{"Setup commands", []string{"config", "debezium", "require-event"}},
	{"Inspection commands", []string{"peek", "locate", "verify"}},
	{"Maintenance commands", []string{"quarantine", "replay", "cleanup", "maintenance", "drain", "slot"}},
	{rareCommands, []string{"compare", "completion", "drill", "guard", "help", "hold", "kafka-only", "probe", "version"}},
}

// commonFlags end the short help of every command.
var commonFlags = []string{"config", "dsn", "brokers", "output", "help"}

// featuredFlags are the further settings that a command's short help lists.
var featuredFlags = map[string][]string{
	"walpost init":              {"table", "slot", "source"},
	"walpost run":               {"table", "slot", "source", "snapshot", "topic", "topics-create", "sink", "debezium", "worker", "admin-listen", "log-level"},
	"walpost debezium compare":  {"worker"},
	"walpost debezium convert":  {"worker"},
	"walpost debezium explain":  {"worker"},
	"walpost debezium takeover": {"worker", "snapshot"},
}

// helpSection is a titled list of commands or flags.
type helpSection struct {
	title string
	rows  []helpRow
}

type helpRow struct{ name, text string }

func (s helpSection) names() string {
	var names []string
	for _, row := range s.rows {
		names = append(names, row.name)
	}
	return strings.Join(names, ", ")
}

func printHelp(c *cobra.Command, all bool) error {
	out := c.OutOrStdout()
	_, err := io.WriteString(out, helpText(c, helpWidth(cli.Columns(out)), all))
	return err
}

// helpWidth is the line length for a terminal with so many columns; 0 means no terminal.
func helpWidth(columns int) int {
	return min(max(cmp.Or(columns, pipedHelpWidth), minHelpWidth), cli.Width)
}

// helpText is the help screen of a command, with its main flags or all of them. Usage
// lines and examples are never wrapped, so that they can be copied.
func helpText(c *cobra.Command, width int, all bool) string {
	var blocks []string
	for paragraph := range strings.SplitSeq(description(c), "\n\n") {
		blocks = append(blocks, cli.WrapTo(width, "", paragraph))
	}
	blocks = append(blocks, "Usage:\n  "+strings.Join(usageLines(c), "\n  "))
	if c.HasExample() {
		blocks = append(blocks, "Examples:\n"+c.Example)
	}
	if commands := layOut(commandSections(c), width); c.HasParent() {
		blocks = append(blocks, commands...)
	} else {
		blocks = slices.Insert(blocks, 1, commands...) // after the first paragraph
	}
	if all {
		blocks = append(blocks, layOut(groupFlags(c.Flags()), width)...)
	} else {
		blocks = append(blocks, layOut([]helpSection{listMainFlags(c)}, width)...)
		name := cmp.Or(strings.TrimPrefix(c.CommandPath(), "walpost"), " run") // the root lacks the relay's settings
		blocks = append(blocks, cli.WrapTo(width, "", `"walpost help`+name+` --all" lists all flags by subject.`))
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
	for _, group := range commandGroups {
		for _, name := range group.names {
			sections = addRow(sections, group.title, helpRow{name, subcommand(c, name).Short})
		}
	}
	return sections
}

// listMainFlags returns the flags of the short help: the command's own, then the featured and the common ones.
func listMainFlags(c *cobra.Command) helpSection {
	var rows []helpRow
	if c.CommandPath() != "walpost run" { // its own flags are all of the relay's settings
		c.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if !f.Hidden && f.Name != "help" && c.PersistentFlags().Lookup(f.Name) == nil {
				rows = append(rows, flagRow(f))
			}
		})
	}
	for _, name := range slices.Concat(featuredFlags[c.CommandPath()], commonFlags) {
		rows = append(rows, flagRow(c.Flag(name)))
	}
	return helpSection{"Flags", rows}
}

// groupFlags lists the flags that are not settings, and then the settings, hidden ones included, by
// their subject in the configuration reference.
func groupFlags(flags *pflag.FlagSet) []helpSection {
	var others, settings []helpSection
	isSetting := map[string]bool{}
	for _, e := range config.Reference() {
		if f := flags.Lookup(strings.TrimPrefix(e.Flag, "--")); f != nil {
			settings = addRow(settings, strings.TrimPrefix(e.Group, "From ")+" flags", flagRow(f))
			isSetting[f.Name] = true
		}
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && !isSetting[f.Name] {
			others = addRow(others, "Flags", flagRow(f))
		}
	})
	return append(others, settings...)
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
		value := f.DefValue
		if d, err := time.ParseDuration(value); err == nil {
			value = config.FormatDuration(d)
		}
		text += " (default " + value + ")"
	}
	return helpRow{name, text}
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
		if s.title == rareCommands {
			blocks = append(blocks, s.title+":\n"+cli.WrapTo(width, indent[:margin], s.names()))
			continue
		}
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
