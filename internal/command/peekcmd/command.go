package peekcmd

import (
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
)

// New returns the command "walpost peek".
func New(a *command.App) *cobra.Command {
	f := Options{}
	cmd := &cobra.Command{
		Use:   "peek [flags]",
		Short: "Show the next events and what each is waiting for",
		Long: `Show quarantined events and the events that the slot will send next, without consuming
them. The relay can keep running: peek reads a temporary copy of the slot, which needs
REPLICATION and one free replication slot.`,
		Example: `  walpost peek
  walpost peek --limit 100 -o json | jq '.events[].event_id'`,
		Args: command.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return Run(cmd.Context(), a, f)
		},
	}
	cmd.Flags().IntVar(&f.Limit, "limit", 10, "maximum number of events to show from the quarantine and from the slot")
	cmd.Flags().DurationVar(&f.Wait, "wait", 10*time.Second, "time limit for reading the WAL")
	config.AddFlags(cmd.Flags(), func(o *config.Option) bool { return o.Name == "admin.listen" })
	return cmd
}

func printPeeked(a *command.App, out *Result, f Options) error {
	if a.JSON() {
		return cli.WriteJSON(a.Stdout, out)
	}
	if len(out.Events) > 0 {
		t := cli.NewTable(cli.Verbatim(a.Stdout))
		t.Row("AT", "EVENT", "AGGREGATE", "TOPIC", "AGE", "WAITS FOR")
		for _, e := range out.Events {
			at := "quarantine "
			if e.Quarantine != nil {
				at += strconv.FormatInt(*e.Quarantine, 10)
			} else {
				at = *e.Commit
			}
			age := time.Duration(e.AgeSeconds * float64(time.Second)).Round(time.Second)
			t.Row(at, cli.Printable([]byte(e.EventID)), e.Aggregate, e.Topic, age.String(), logging.Mask(e.WaitsFor))
		}
		if err := t.Flush(); err != nil {
			return err
		}
	}
	if n := f.Limit; n > 0 && len(out.Events) >= n && out.Events[n-1].Quarantine != nil {
		a.Note(fmt.Sprintf("these are the first %d events in quarantine; --limit shows more", n))
	}
	s := out.Slot
	switch {
	case s.Problem != nil:
		return nil
	case s.Complete && len(out.Events) == 0:
		return a.Say("no events are waiting")
	case s.Complete:
		return a.Say("no other events are waiting in the slot")
	case *s.Reached < *s.End && len(out.Events) < f.Limit:
		return a.Say(fmt.Sprintf("the WAL was read up to %s of %s in %s; increase --wait to read more", *s.Reached, *s.End, f.Wait))
	}
	return nil
}
