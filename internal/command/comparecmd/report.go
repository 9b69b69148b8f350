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

// comparisonError returns why a result does not prove that the records are equal, or nil.
func comparisonError(a *command.App, r *Result) error {
	err := &problem.Error{Code: cli.Findings}
	switch {
	case r.Different() > 0 && a.Connector == nil:
		err.Text = fmt.Sprintf("%s of %s records differ from those in the topics", words.Thousands(r.Different()), words.Thousands(r.Compared))
		err.HintText = "merge the proposed settings into your configuration, and compare again; --show-payloads shows how values differ"
	case r.Different() > 0:
		err.Text = fmt.Sprintf("%s of %s records differ from Debezium's", words.Thousands(r.Different()), words.Thousands(r.Compared))
		err.HintText = "check the named settings against the running connector and its worker; --show-payloads shows how values differ"
	case r.Compared > 0:
		return nil
	case r.Pending > 0 && a.Connector != nil:
		err.Text = "nothing was compared: no record of Debezium's was found for " + words.Plural(r.Pending, "event")
		err.HintText = "check that the connector is running, and that the brokers, topics and table.field.event.id are its own; if it lags, increase --wait"
	default:
		err.Text = "nothing was compared: the slot had no event to publish"
		err.HintText = "compare while the application writes events and no long transaction is open, or increase --wait"
	}
	return err
}

func printComparison(a *command.App, r *Result) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, r)
	}
	other, pending, setting := "Debezium", "no record was found, and Debezium has not confirmed them", "check"
	if a.Connector == nil {
		other, pending, setting = "old relay", "no record was found before the comparison ended", "setting"
	}
	t := cli.NewTable(cli.Verbatim(a.Stdout))
	if r.Compared > 0 {
		t.Row(equalRecords(a, r))
	}
	for _, topic := range slices.Sorted(maps.Keys(r.Topics)) {
		t.Row("  "+topic, fmt.Sprintf("%*s", len(words.Thousands(r.Equal)), words.Thousands(r.Topics[topic])))
	}
	if r.Pending > 0 {
		t.Row(words.Thousands(r.Pending) + " pending: " + pending)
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
		t.Row("  "+other, e.Debezium)
		t.Row("  walpost", e.Walpost)
		if d.Setting != "" {
			t.Row("  "+setting, d.Setting)
		}
	}
	if added != nil {
		t.Row("")
		t.Row("headers that only walpost sends: " + strings.Join(added, ", "))
	}
	return t.Flush()
}

func equalRecords(a *command.App, r *Result) string {
	if a.Connector == nil {
		return fmt.Sprintf("%s of %s records equal those in the topics", words.Thousands(r.Equal), words.Thousands(r.Compared))
	}
	text := fmt.Sprintf("%s of %s records equal Debezium's in topic, partition, key, value and headers", words.Thousands(r.Equal), words.Thousands(r.Compared))
	if r.Varied > 0 {
		text += fmt.Sprintf("; %s more differ only in what varies between Debezium's own runs", words.Thousands(r.Varied))
	}
	return text
}

func differenceTitle(d *Difference) string {
	return strings.TrimSpace(d.Kind+" "+cli.Printable([]byte(d.Header))) + ": " + words.Plural(d.Count, "event")
}
