package verifycmd

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/sink"
)

func printVerified(a *command.App, result *Result) error {
	r, gaps, pending := result.Report, result.Gaps, result.PendingHint
	gap, refill := len(gaps) > 0, result.RecoverFirst()
	text := sentence(r, gap)
	if a.JSON() {
		out := verifiedJSON(a, r, refill, pending, text)
		out.Gaps, out.GivenUp, out.Fingerprint = diagnose.GapsFrom(gaps), r.GivenUp, Fingerprint(r)
		return cli.WriteJSON(a.Stdout, out)
	}
	if err := a.Say(text); err != nil {
		return err
	}
	var fixes []fix
	for _, g := range gaps {
		name := strings.TrimSuffix(fmt.Sprintf("gap %d", g.ID), " 0") // 0 is not recorded yet
		if err := a.Say(name + ": " + cli.OneLine(gaphint.Describe(g))); err != nil {
			return err
		}
		fixes = append(fixes, fix{name, result.GapRemedy(g)})
	}
	if r.SearchPending {
		fixes = append(fixes, fix{"newer topics", problem.Do("verify again once the relay is running and has logged the end of that check")})
	}
	if err := printFindings(a, r.Findings); err != nil {
		return err
	}
	for i := range r.Findings {
		// The replay below or the gap's remedy covers the other kinds.
		if f := &r.Findings[i]; !f.Kind.Replays() {
			fixes = append(fixes, fix{string(f.Kind), mendFinding(f, refill, pending)})
		}
	}
	replay := a.WithFlags(replayFound(r, refill))
	if err := printFixes(a, fixes, replay == ""); err != nil || replay == "" {
		return err
	}
	return printReplay(a, result, replay)
}

// printFindings prints the table of findings, if there are any.
func printFindings(a *command.App, findings []verify.Finding) error {
	if len(findings) == 0 {
		return nil
	}
	t := cli.NewTable(cli.Verbatim(a.Stdout))
	t.Row("FINDING", "TOPIC", "PARTITION", "OFFSET", "KEY", "EVENT")
	for i := range findings {
		f := &findings[i]
		partition, offset, id := "", "", cli.Printable([]byte(f.ID))
		if f.Partition >= 0 {
			partition = strconv.Itoa(int(f.Partition))
		}
		if f.Offset >= 0 {
			offset = strconv.FormatInt(f.Offset, 10)
		}
		switch {
		case f.Why == verify.WhyGone || f.Why == verify.WhyUntimed:
			id = words.Thousands(f.Deleted) + " rows"
		case f.Why != "":
			id = fmt.Sprintf("%s deleted rows, from %s to %s", words.Thousands(f.Deleted), f.Time.UTC().Format(time.RFC3339), f.Until.UTC().Format(time.RFC3339))
		case f.Kind == verify.Unbalanced:
			id = fmt.Sprintf("%+d records, from %s to %s", f.Events, f.Time.UTC().Format(time.RFC3339), f.Until.UTC().Format(time.RFC3339))
		}
		t.Row(string(f.Kind), f.Topic, partition, offset, cli.Printable([]byte(f.Key)), id)
	}
	return t.Flush()
}

// fix is the remedy for a gap or a kind of finding.
type fix struct {
	subject string
	remedy  *problem.Remedy
}

// printFixes prints each distinct remedy once. With firstIsNext, the first one is the next step.
func printFixes(a *command.App, fixes []fix, firstIsNext bool) error {
	var b strings.Builder
	printed := make(map[string]bool)
	line := func(r *problem.Remedy) string { return cli.Cut(cli.OneLine(a.WithFlags(r))) + "\n" }
	for i, f := range fixes {
		if printed[f.remedy.String()] {
			continue
		}
		printed[f.remedy.String()] = true
		isNext := i == 0 && firstIsNext
		if isNext {
			b.WriteString("Next: " + line(f.remedy.Next()))
		}
		if f.remedy != nil && (!isNext || f.remedy.After(f.remedy.Next()) != nil) {
			b.WriteString("hint (" + f.subject + "): " + line(f.remedy))
		}
	}
	_, err := fmt.Fprint(cli.Verbatim(a.Stdout), b.String())
	return err
}

// printReplay prints the command that republishes the missing or wrong events as the next step, unless HistoryHint comes first.
func printReplay(a *command.App, r *Result, replay string) error {
	wrong := r.Counts[verify.Changed] + r.Counts[verify.WrongKey] + r.Counts[verify.WrongTopic]
	what := "the missing or wrong events, after the topics' existing records"
	if n := wrong + r.Counts[verify.Missing]; n > verify.MostReplayed {
		what = words.Thousands(verify.MostReplayed) + " of the " + words.Thousands(n) + " events that are missing or wrong, after the topics' existing records; then run verify again"
	}
	condition := ""
	if wrong > 0 {
		a.Note("after a restore or a failover, do not replay an event whose record has the header " + sink.ReplacedHeader + ": an operator has replaced it")
		condition = "if a key or topic was changed by mistake, revert that and verify again; otherwise "
	}
	if r.HistoryHint != nil {
		condition = a.WithFlags(r.HistoryHint) + "\nOtherwise: " + condition
	}
	_, err := fmt.Fprintf(cli.Verbatim(a.Stdout), "Next: %spublish %s:\n%s\n", condition, what, replay)
	return err
}
