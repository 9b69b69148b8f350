package debeziumcmd

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
)

func newExplainCommand(a *command.App) *cobra.Command {
	all := false
	cmd := addReadFlags(&cobra.Command{
		Use:   "explain FILE [flags]",
		Short: "Report whether walpost can run a connector",
		Long: `Report whether walpost can run a Debezium connector's configuration, and list the
settings that need attention. FILE is JSON, a .properties file, a Kubernetes resource, a
Debezium Server configuration or the URL of a connector in Kafka Connect.

The exit code is 0 if the connector runs as it is, 3 if it runs with differences, and 2
if it is refused. What else would stop "walpost run" on this machine, such as a missing
variable or file, changes the verdict but not the exit code.`,
		Example: `  walpost debezium explain connector.json --worker connect.properties
  walpost debezium explain http://connect:8083/connectors/orders
  kubectl get kafkaconnector orders -o yaml | walpost debezium explain /dev/stdin`,
		Args: command.OneFile,
		RunE: func(cmd *cobra.Command, args []string) error { return explain(a, cmd, args[0], all) },
	})
	cmd.Flags().BoolVar(&all, "all", false, "also show the settings that need no attention")
	return cmd
}

// explanation is the result of explain for programs.
type explanation struct {
	File    string                  `json:"file"`
	Worker  string                  `json:"worker,omitempty"`
	Version string                  `json:"version"`
	Assumed bool                    `json:"version_assumed"`
	Result  string                  `json:"result"`
	Verdict string                  `json:"verdict"`
	Status  string                  `json:"status,omitempty"` // of a connector that is named by its address
	Keys    []connectorconfig.Entry `json:"keys"`
}

func explain(a *command.App, cmd *cobra.Command, file string, all bool) error {
	spec, report, d, err := a.ReadConnector(cmd, file)
	if report == nil {
		return err
	}
	report.NoteTraceColumn()
	entries := report.Sorted()
	verdict, result, code := "Runs as it is.", "runs as it is", cli.OK
	if n := report.Count(connectorconfig.SeverityRefused); n > 0 {
		verdict, result, code = "Cannot run yet: "+words.Plural(int64(n), "setting")+".", "refused", cli.Usage
	} else if n := report.Differences(); n > 0 {
		verdict, result, code = "Runs, with "+words.Plural(int64(n), "difference")+".", "runs with differences", cli.Findings
	}
	if spec != nil {
		problems := report.Unresolved
		if problems == 0 {
			found := startProblems(a, cmd, file, spec)
			entries, problems = append(found, entries...), len(found)
		}
		// The exit code stays, because explain often runs without the relay's secrets and files.
		if count := words.Plural(int64(problems), "setting"); problems > 0 && code == cli.OK {
			verdict, result = "Does not run here yet: "+count+" to resolve.", "incomplete"
		} else if problems > 0 {
			verdict = "Does not run here yet: " + count + " to resolve, and " + words.Plural(int64(report.Differences()), "difference") + "."
		}
	}
	verdict += " Records are those of Debezium " + report.Version
	if report.VersionAssumed {
		verdict += " (assumed; --debezium-version selects another)"
	}
	verdict += "."
	if a.JSON() {
		err = cli.WriteJSON(a.Stdout, explanation{file, d.Worker, report.Version, report.VersionAssumed, result, verdict, a.ConnectorState, entries})
	} else {
		err = printExplanation(cli.Verbatim(a.Stdout), verdict, file, entries, all)
		if a.ConnectorState != "" {
			a.Note(a.ConnectorState)
		}
	}
	if err != nil || code == cli.OK {
		return err
	}
	return cli.SilentExit(code)
}

// startKey is the key of an entry that startProblems makes.
const startKey = "walpost run"

// startProblems lists why run would refuse a connector whose keys are all accepted, such as a missing trust store.
func startProblems(a *command.App, cmd *cobra.Command, file string, spec *connectorconfig.Spec) (entries []connectorconfig.Entry) {
	sources, _, err := a.ConnectorSources(cmd, file)
	if err == nil {
		err = a.ValidateConnector(spec, sources)
	}
	if err == nil {
		return nil
	}
	errs := []error{err}
	if list, ok := errors.AsType[config.Errors](err); ok {
		errs = list.Errors()
	}
	for _, err := range errs {
		entries = append(entries, connectorconfig.Entry{
			Key: startKey, Origin: file, Decision: connectorconfig.Refused, Severity: connectorconfig.SeverityRefused,
			Does: logging.Scrub(err.Error()), Hint: problem.Plain(problem.HintOr(err, "")),
		})
	}
	return entries
}

// printExplanation writes what needs attention, and how much does not.
func printExplanation(w io.Writer, verdict, file string, entries []connectorconfig.Entry, all bool) error {
	var b strings.Builder
	b.WriteString(cli.Wrap("", verdict) + "\n")
	shown := slices.Clone(entries)
	if !all {
		shown = slices.DeleteFunc(shown, func(e connectorconfig.Entry) bool { return !e.NeedsAttention() })
	}
	others := len(entries) - len(shown)
	for len(shown) > 0 {
		// Settings of which the same is to be said share a paragraph.
		first := shown[0]
		same := func(e connectorconfig.Entry) bool {
			return e.Does == first.Does && e.Severity == first.Severity && (e.Severity != connectorconfig.SeverityRefused || e.Hint.String() == first.Hint.String())
		}
		if all {
			same = func(e connectorconfig.Entry) bool { return e == first }
		}
		var list []connectorconfig.Entry
		shown = slices.DeleteFunc(shown, func(e connectorconfig.Entry) bool {
			if same(e) {
				list = append(list, e)
			}
			return same(e)
		})
		writeEntries(&b, filepath.Dir(file)+string(filepath.Separator), list)
	}
	if others > 0 {
		mean := " mean"
		if others == 1 {
			mean = " means"
		}
		b.WriteString("\n" + words.Plural(int64(others), "further setting") + mean + " the same (--all lists them).\n")
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// writeEntries writes a paragraph: the settings, what walpost does with them, how
// that differs from Debezium, and what to do.
func writeEntries(b *strings.Builder, folder string, list []connectorconfig.Entry) {
	const indent = "         "
	names := make([]string, len(list))
	var ways []string
	var variables []string
	for i, e := range list {
		names[i] = e.Key
		switch {
		case e.Variable != "":
			variables = append(variables, e.Variable)
		case e.Hint.String() != "" && !slices.Contains(ways, sentence(e.Hint.String())):
			ways = append(ways, sentence(e.Hint.String()))
		}
	}
	if len(variables) > 0 {
		slices.Sort(variables)
		ways = append(ways, "Set "+strings.Join(slices.Compact(variables), ", ")+" where walpost runs.")
	}
	e := &list[0]
	head := strings.Join(names, ", ")
	if len(list) == 1 {
		switch {
		case e.Key == startKey:
		case e.Key == "debezium.version":
			head += " = " + e.Value + " (found in the file)"
		case !e.Set && e.Value == "":
			head += " (not set)"
		case !e.Set:
			head += " = " + shorten(e.Value) + " (the default)"
		default:
			head += " = " + shorten(e.Value) + "  (" + strings.TrimPrefix(e.Origin, folder) + ")"
		}
	}
	text := cli.Wrap(indent, head)
	fmt.Fprintf(b, "\n%-9s%s\n", e.Severity, strings.TrimPrefix(text, indent))
	said := sentence(e.Does)
	if len(list) == 1 && e.Difference != "" {
		said += " " + sentence(e.Difference)
	}
	b.WriteString(cli.Wrap(indent, said) + "\n")
	if len(ways) > 0 {
		b.WriteString(cli.Wrap(indent, strings.Join(ways, " ")) + "\n")
	}
}

// sentence begins with a capital, if it begins with a word, and ends with a dot.
func sentence(s string) string {
	word, _, _ := strings.Cut(s, " ")
	if word == strings.ToLower(word) && !strings.ContainsAny(word, "._=:-0123456789") && word != "walpost" && word != "pgoutput" {
		s = strings.ToUpper(s[:1]) + s[1:]
	}
	if !strings.HasSuffix(s, ".") && !strings.HasSuffix(s, "?") {
		s += "."
	}
	return s
}

// shorten keeps the text readable; -o json has values in full. Of a class the name
// counts, not the package.
func shorten(value string) string {
	const longest = 60
	if value == "" {
		return `""`
	}
	if runes := []rune(value); len(runes) > longest {
		if i := strings.LastIndexByte(value, '.'); i > 0 && !strings.ContainsAny(value, " ,:/") && len(value)-i < longest {
			return "…" + value[i:]
		}
		return string(runes[:longest-1]) + "…"
	}
	return value
}
