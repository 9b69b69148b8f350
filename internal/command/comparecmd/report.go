package comparecmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
)

// wording has the texts of a report that depend on the other relay.
type wording struct {
	relay, records string // its name, and that of its records
	equalIn        string // what equal records have in common
	setting        string // the label of a difference's setting
	pending        string // why events are pending
	differentHint  string
	lagsHint       string // if set, a result with only pending events blames the relay
	skipsHint      string // if set, pending events get a warning
}

// comparisonError returns why a result does not prove that the records are equal, or nil.
func comparisonError(r *Result) error {
	err := &problem.Error{Code: cli.Findings}
	switch {
	case r.Different() > 0:
		err.Text = fmt.Sprintf("%s of %s records differ from %s", words.Thousands(r.Different()), words.Thousands(r.Compared), r.wording.records)
		err.Fix = problem.Plain(r.wording.differentHint + "; --show-payloads shows how values differ")
	case r.Compared > 0:
		return nil
	case r.Pending > 0 && r.wording.lagsHint != "":
		err.Text = "nothing was compared: no record of " + r.wording.records + " was found for " + words.Plural(r.Pending, "event")
		err.Fix = problem.Plain(r.wording.lagsHint)
	default:
		err.Text = "nothing was compared: the slot had no event to publish"
		err.Fix = problem.Plain("compare while the application writes events and no long transaction is open, or increase --wait")
	}
	return err
}

func printComparison(a *command.App, r *Result) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, r)
	}
	t := cli.NewTable(cli.Verbatim(a.Stdout))
	if r.Compared > 0 {
		t.Row(equalRecords(r))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.Topics)) {
		t.Row("  "+topic, fmt.Sprintf("%*s", len(words.Thousands(r.Equal)), words.Thousands(r.Topics[topic])))
	}
	if r.Pending > 0 {
		t.Row(words.Thousands(r.Pending) + " pending: " + r.wording.pending)
	}
	if r.Unpublished > 0 {
		t.Row(words.Thousands(r.Unpublished) + " published by neither")
	}
	var added []string
	for _, d := range slices.Concat(r.Differences, r.Notes) {
		if d.Kind == "added_header" {
			added = append(added, cli.Printable([]byte(d.Header)))
			continue
		}
		e := d.Example
		place := cmp.Or(e.Topic, "no topic")
		if e.Offset >= 0 {
			place += fmt.Sprintf(", partition %d, offset %d", e.Partition, e.Offset)
		}
		t.Row("")
		t.Row(differenceTitle(d))
		if d.Explanation != "" {
			t.Row("  note", d.Explanation)
		}
		t.Row("  example", "event "+cmp.Or(cli.Printable([]byte(e.EventID)), "without id")+" in "+place)
		t.Row("  "+r.wording.relay, e.Debezium)
		t.Row("  walpost", e.Walpost)
		if d.Setting != "" {
			t.Row("  "+r.wording.setting, d.Setting)
		}
	}
	if added != nil {
		t.Row("")
		t.Row("headers that only walpost sends: " + strings.Join(added, ", "))
	}
	return t.Flush()
}

func equalRecords(r *Result) string {
	text := fmt.Sprintf("%s of %s records equal %s%s", words.Thousands(r.Equal), words.Thousands(r.Compared), r.wording.records, r.wording.equalIn)
	if r.Varied > 0 {
		text += fmt.Sprintf("; %s more differ only in what varies between Debezium's own runs", words.Thousands(r.Varied))
	}
	return text
}

func differenceTitle(d *Difference) string {
	return strings.TrimSpace(d.Kind+" "+cli.Printable([]byte(d.Header))) + ": " + words.Plural(d.Count, "event")
}
