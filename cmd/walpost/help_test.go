package main

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

var update = flag.Bool("update", false, "rewrite testdata/help and the pages in docs/reference")

// listedCommands returns every command that the help lists, in its order.
func listedCommands() []*cobra.Command {
	var list []*cobra.Command
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		list = append(list, c)
		for _, section := range commandSections(c) {
			for _, row := range section.rows {
				walk(subcommand(c, row.name))
			}
		}
	}
	walk(newRootCommand(&app{}))
	return list
}

func wordsOf(c *cobra.Command) []string { return strings.Fields(c.CommandPath())[1:] }

// TestHelpTexts compares each help screen with a file, so that a reviewer sees every change.
func TestHelpTexts(t *testing.T) {
	t.Parallel()
	known := map[string]bool{}
	for _, c := range listedCommands() {
		got := execute(t, nil, append(wordsOf(c), "--help")...)
		if got.code != 0 {
			t.Errorf("%s --help: %+v", c.CommandPath(), got)
		}
		name := strings.ReplaceAll(c.CommandPath(), " ", "-") + ".txt"
		known[name] = true
		compareGenerated(t, filepath.Join("testdata", "help", name), got.stdout)
	}
	files, err := os.ReadDir(filepath.Join("testdata", "help"))
	must.OK(t, err)
	for _, file := range files {
		if !known[file.Name()] {
			t.Errorf("%s belongs to no command", file.Name())
		}
	}
}

func compareGenerated(t *testing.T, file, text string) {
	t.Helper()
	if *update {
		must.OK(t, os.WriteFile(file, []byte(text), 0o644))
		return
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf(`%v: run "go generate ./cmd/walpost"`, err)
	}
	if diff := cmp.Diff(string(want), text); diff != "" {
		t.Errorf("%s is out of date: run \"go generate ./cmd/walpost\" (-want +got):\n%s", file, diff)
	}
}

func TestEveryCommandIsInOneGroup(t *testing.T) {
	t.Parallel()
	root := newRootCommand(&app{})
	root.InitDefaultHelpCmd()
	var want, got []string
	for _, c := range root.Commands() {
		want = append(want, c.Name())
	}
	for _, group := range commandGroups {
		got = append(got, group.names...)
	}
	slices.Sort(got)
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("commandGroups (-want +got):\n%s", diff)
	}
}

func TestHelpFitsTheTerminal(t *testing.T) {
	t.Parallel()
	for columns, width := range map[int]int{0: 80, 10: 50, 60: 60, 250: 100} {
		if got := helpWidth(columns); got != width {
			t.Errorf("%d columns: width %d, want %d", columns, got, width)
		}
		for _, c := range listedCommands() {
			for block := range strings.SplitSeq(helpText(c, width, false)+"\n"+helpText(c, width, true), "\n\n") {
				if strings.HasPrefix(block, "Usage:") || strings.HasPrefix(block, "Examples:") {
					continue
				}
				for line := range strings.SplitSeq(block, "\n") {
					if utf8.RuneCountInString(line) > width && len(strings.Fields(line)) > 1 {
						t.Errorf("%s: wider than %d: %q", c.CommandPath(), width, line)
					}
				}
			}
		}
	}
}

func TestHelpIsShort(t *testing.T) {
	t.Parallel()
	const limit = 63
	for _, c := range listedCommands() {
		if lines := strings.Count(helpText(c, pipedHelpWidth, false), "\n"); lines > limit {
			t.Errorf("%s: %d lines of help, want at most %d", c.CommandPath(), lines, limit)
		}
	}
}

// TestHelpLeadsToEveryFlag runs the command in the last line of each help.
func TestHelpLeadsToEveryFlag(t *testing.T) {
	t.Parallel()
	listedFlag := regexp.MustCompile(`(?m)^  (?:-\w, )?--([\w-]+)`)
	for _, c := range listedCommands() {
		quoted := quotedCommand.FindAllStringSubmatch(helpText(c, pipedHelpWidth, false), -1)
		full := execute(t, nil, strings.Fields(quoted[len(quoted)-1][1])[1:]...)
		if !c.HasParent() {
			c = subcommand(c, "run")
			c.InitDefaultHelpFlag()
		}
		want, got := map[string]int{}, map[string]int{}
		for _, match := range listedFlag.FindAllStringSubmatch(full.stdout, -1) {
			got[match[1]]++
		}
		for _, flags := range []*pflag.FlagSet{c.LocalFlags(), c.InheritedFlags()} {
			flags.VisitAll(func(f *pflag.Flag) {
				if !strings.HasPrefix(f.Usage, "same as --") {
					want[f.Name] = 1
				}
			})
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-accepted +listed):\n%s", c.CommandPath(), diff)
		}
	}
}

// TestRelayFlagsAreAccepted: scripts pass the flags of run to these commands, although --help does not list them.
func TestRelayFlagsAreAccepted(t *testing.T) {
	t.Parallel()
	relay := pflag.NewFlagSet("", pflag.ContinueOnError)
	config.AddFlags(relay, config.IsLocal)
	for _, command := range []string{
		"run", "config print", "config validate", "debezium takeover", "drain", "drill clean", "drill run", "quarantine discard",
		"quarantine replace", "quarantine retry", "recover", "replay", "verify", "verify consumer", "locate",
	} {
		args := strings.Fields(command)
		relay.VisitAll(func(f *pflag.Flag) { args = append(args, "--"+f.Name+"=1") })
		got := execute(t, nil, append(args, "--help")...) // flags are parsed before the help is shown
		if got.code != 0 {
			t.Errorf("%s: %+v", command, got)
		}
	}
	if got := execute(t, nil, "version", "--sink=stdout", "--help"); got.code != 2 {
		t.Errorf("--help hides an unknown flag, so this test proves nothing: %+v", got)
	}
	if got := execute(t, nil, "config", "print", "--kafka-compression", "zstd"); !strings.Contains(got.stdout, "zstd") {
		t.Errorf("an unlisted flag has no effect: %+v", got)
	}
}

func TestCompletion(t *testing.T) {
	t.Parallel()
	for _, shell := range []string{"bash", "fish", "powershell", "zsh"} {
		if got := execute(t, nil, "completion", shell); got.code != 0 || !strings.Contains(got.stdout, "__complete") {
			t.Errorf("%s: %+v", shell, got)
		}
	}
}
