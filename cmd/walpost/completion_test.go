package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/command/drill"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit/must"
)

// checkCompletion compares what a shell is offered at the end of a command line.
func checkCompletion(t *testing.T, line string, directive cobra.ShellCompDirective, values ...string) {
	t.Helper()
	got := execute(t, nil, strings.Split(cobra.ShellCompNoDescRequestCmd+" "+line, " ")...)
	want := append(slices.Clone(values), fmt.Sprintf(":%d", directive))
	if diff := cmp.Diff(want, strings.Fields(got.stdout)); diff != "" {
		t.Errorf("%q (-want +got):\n%s", line, diff)
	}
}

func TestCompletionOfValues(t *testing.T) {
	t.Parallel()
	cases := map[string][]string{
		"status -o ":              {"table", "json"},
		"--source ":               {"slot", "poll", "message"},
		"drain --sink=":           {"kafka", "stdout"},
		"init --payload ":         {"jsonb", "json", "text", "bytea"},
		"init --failover=":        {"true", "false"},
		"help slot ":              {"advance", "drop"},
		"run --debezium-version ": strings.Fields("1.9 2.0 2.1 2.2 2.3 2.4 2.5 2.6 2.7 3.0 3.1 3.2 3.3 3.4 3.5 3.6 3.7 3.8"),
	}
	for _, o := range config.Options() {
		if o.Enum != nil && !o.NoFlag {
			cases["run --"+o.Flag+" "] = o.Enum
		}
	}
	for _, d := range drill.List() {
		cases["drill run "] = append(cases["drill run "], d.Name)
	}
	for line, values := range cases {
		checkCompletion(t, line, cobra.ShellCompDirectiveNoFileComp, values...)
	}
}

func TestCompletionOfDocumentedQuarantineReasons(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/quarantine.md")
	must.OK(t, err)
	firstColumn := regexp.MustCompile("(?m)^\\| `[^|]+").FindAllString(string(page), -1)
	reasons := regexp.MustCompile(`\w+`).FindAllString(strings.Join(firstColumn, ""), -1)
	checkCompletion(t, "quarantine retry --code ", cobra.ShellCompDirectiveNoFileComp, reasons...)
}

func TestCompletionOfFiles(t *testing.T) {
	t.Parallel()
	for directive, lines := range map[cobra.ShellCompDirective][]string{
		cobra.ShellCompDirectiveDefault: {
			"status --config", "run --dsn-file", "run --kafka-tls-ca-file", "check --debezium", "check --worker", "verify --daily",
			"quarantine replace 1 --payload", "debezium explain", "debezium convert", "debezium takeover --plan",
		},
		cobra.ShellCompDirectiveFilterDirs: {"verify --temp-dir"},
		cobra.ShellCompDirectiveNoFileComp: {
			"status", "run --dsn", "run --kafka-sasl-aws-profile", "replay --from", "quarantine show --payload",
			"debezium explain a.json", "debezium explain --slot", "drill run repeat-message",
		},
	} {
		for _, line := range lines {
			checkCompletion(t, line+" ", directive)
		}
	}
}
