package statuscmd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/health"
)

// sharesReport is the JSON of status. Each of Shares is a cursorReport.
type sharesReport struct {
	reportHealth
	Shares []json.RawMessage `json:"shares"`
}

// sharesStatus shows the worst verdict, and then one share after the other.
func sharesStatus(a *command.App, cmd *cobra.Command, cfg *config.Config) error {
	stdout, all := a.Stdout, sharesReport{reportHealth: reportHealth{Healthy: true, Findings: []health.Finding{}, Problems: []reportProblem{}}}
	var out bytes.Buffer
	a.Stdout = &out
	var worst *diagnose.Verdict
	err := a.ForEachShare(command.SharesOf(cfg), func() error {
		if a.Share != command.SharesOf(cfg)[0] {
			_, _ = fmt.Fprintln(a.Stdout)
		}
		found, err := statusOfOne(a, cmd)
		if found != nil && (worst == nil || found.Verdict.Severity.Worse(worst.Severity)) {
			worst = &found.Verdict
			all.Verdict = *worst
			all.Verdict.Text += " (" + command.ShareLabel(a.Share) + ")"
		}
		if !a.JSON() {
			return err
		}
		var one sharesReport
		if json.Unmarshal(out.Bytes(), &one) == nil {
			all.Shares = append(all.Shares, bytes.Clone(out.Bytes()))
		}
		all.Healthy = all.Healthy && one.Healthy
		for _, p := range one.Problems {
			p.Text = command.ShareLabel(a.Share) + ": " + p.Text
			all.Problems = append(all.Problems, p)
		}
		for _, f := range one.Findings {
			f.Text = command.ShareLabel(a.Share) + ": " + f.Text
			all.Findings = append(all.Findings, f)
		}
		out.Reset()
		return err
	})
	if a.Stdout = stdout; !a.JSON() && worst != nil {
		_, printErr := fmt.Fprintf(stdout, "%s\n\n%s", cli.OneLine(all.Verdict.Text), &out)
		return cmp.Or(printErr, err)
	}
	if all.Shares == nil {
		return err
	}
	return cmp.Or(cli.WriteJSON(stdout, all), err)
}
