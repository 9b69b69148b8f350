package statuscmd

import (
	"fmt"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/relay/gaphint"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/source/startup"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// printStatusText prints the four answers of an incident, and then the details.
func printStatusText(a *command.App, cfg *config.Config, f *diagnose.Facts, r *diagnose.Report) error {
	next := "nothing to do"
	if first := r.First(); first != nil {
		if next = "see the error below"; first.Next != nil {
			next = a.WithFlags(first.Next) + "  (as " + first.Role + ")"
		}
	}
	for _, line := range []string{r.Verdict.Text, "Missing events: " + r.Missing, "WAL limit: " + r.WAL, "Next: " + next, ""} {
		if _, err := fmt.Fprintln(a.Stdout, cli.Cut(cli.OneLine(line))); err != nil {
			return err
		}
	}
	t := cli.NewTable(a.Stdout)
	for _, p := range r.Parts {
		t.Row(string(p.Part), health.Label(p.State), p.Detail)
	}
	if replicas := f.Replicas(); len(replicas) > 1 || f.Relay == nil && f.ActiveInstance() == "" { // else the relay's row names it
		for _, replica := range replicas {
			t.Row("instance", replica.Role, replica.Name())
		}
	}
	if f.Relay != nil && !f.Relay.IsStandby() && !f.OtherIsActive() {
		instanceRows(t, f.Relay, r.Verdict.Code)
	}
	switch {
	case f.Unreachable != nil && f.Relay == nil:
	case f.Slot == nil:
		cursorRows(t, f)
	default:
		slotRows(t, f)
		publicationRow(t, cfg, f)
	}
	storeRows(t, f)
	for _, n := range r.Notes {
		t.Row("note", n.Code.String(), n.Text)
		if n.Hint.After(r.First().Next) != nil {
			t.Row("", "", a.WithFlags(n.Hint))
		}
	}
	return t.Flush()
}

func instanceRows(t *cli.Table, l *diagnose.Status, verdict health.Code) {
	t.Row("published", words.Plural(l.Published.Events, "event"), fmt.Sprintf("%.0f/s, %d in flight", l.Published.PerSecond, l.InFlight.Events))
	if why := l.Protection.Fence; why != nil {
		t.Row("at-least-once", "fence off", *why)
	}
	if why := l.Protection.Tail; why != nil {
		t.Row("at-least-once", "deduplication scan off", *why)
	}
	if why := l.Protection.Checkpoint; why != nil {
		t.Row("at-least-once", "checkpoint off", *why+"; a recreated or advanced slot is not detected either, and gaps are forgotten on restart")
	}
	if why := l.Protection.Copy; why != nil && verdict != health.KafkaRefuses && verdict != health.KafkaUnreachable { // else it repeats the cause
		t.Row("clones", "not detected", *why)
	}
	if p := l.Poison; p != nil {
		t.Row("refused", p.EventID, p.Table+" at "+p.CommitLSN)
	}
}

func slotRows(t *cli.Table, f *diagnose.Facts) {
	i := f.Slot
	switch {
	case !i.Exists && f.Unreachable != nil:
		t.Row("slot", i.Name, "not checked yet")
	case !i.Exists:
		t.Row("slot", i.Name, "does not exist")
	case i.WALStatus == "lost":
		t.Row("slot", i.Name, "lost")
	case i.Active:
		t.Row("slot", i.Name, "active, "+diagnose.Holder(i))
	default:
		t.Row("slot", i.Name, "not active")
	}
	if i.Exists {
		if f.Unreachable != nil {
			t.Row("", "", "last known state, from before "+words.Stamp(f.At))
		}
		if p := i.RestartPinner; p != nil {
			t.Row("", "", "WAL is retained by "+diagnose.Pinner(p))
			t.Row("", "", "to release it: "+p.End())
		}
		confirmed, lag := "unknown", words.Size(i.LagBytes)
		if i.ConfirmedFlushLSN != nil {
			confirmed = i.ConfirmedFlushLSN.String()
		}
		if f.Relay != nil && f.Relay.LagSeconds != nil {
			lag += fmt.Sprintf(" (%.1f s)", *f.Relay.LagSeconds)
		}
		t.Row("confirmed", confirmed, "lag "+lag+", retained WAL "+words.Size(i.RetainedBytes)+" of "+command.WALAllowed(i.LimitBytes))
	}
	if others := diagnose.OthersText(i, &f.WAL); others != "" {
		t.Row("WAL", "", others)
	}
	for i := range f.Standbys {
		standbyRow(t, &f.Standbys[i])
	}
}

func standbyRow(t *cli.Table, s *slot.OnStandby) {
	r := newReportStandby(s)
	switch {
	case r.Problem == nil:
		t.Row("standby", r.Address, "has the slot, "+words.Size(r.BehindBytes)+" behind")
	case s.Usable || s.Err != nil:
		t.Row("standby", r.Address, *r.Problem)
	default:
		t.Row("standby", r.Address, *r.Problem+"; a failover to it would lose the slot (docs/high-availability.md)")
	}
}

func publicationRow(t *cli.Table, cfg *config.Config, f *diagnose.Facts) {
	state := "publishes " + words.FirstNames(catalog.TableNames(f.Tables))
	switch {
	case f.Unknown(diagnose.OfPublication) && f.Published == nil && f.PublicationErr == nil:
		state = "state unknown"
	case f.PublicationErr != nil:
		state = "missing or misconfigured: see below"
	case f.Messages:
		state = "publishes logical messages"
	}
	t.Row("publication", cfg.Postgres.Publication, state)
}

func cursorRows(t *cli.Table, f *diagnose.Facts) {
	c := f.Cursor
	if c == nil {
		state := "does not exist"
		if f.Unreachable != nil {
			state = "not checked yet"
		}
		t.Row("cursor", f.Name, state)
		return
	}
	lease := "no instance has the lease"
	if c.Held {
		lease = "instance " + c.Owner + " has the lease until " + words.Stamp(c.LeaseUntil)
	}
	t.Row("cursor", f.Name, "of "+c.Outbox+", "+lease)
	waiting := words.Plural(f.Waiting, "event")
	if !knowsWaiting(f) {
		waiting = "unknown"
	} else if f.Waiting == diagnose.MostWaiting {
		waiting = "at least " + waiting
	}
	since := "in " + words.Plural(c.Windows, "window")
	if !f.WaitingSince.IsZero() {
		since += ", the oldest since " + words.Stamp(f.WaitingSince)
	}
	t.Row("waiting", waiting, since)
}

// storeRows show walpost's tables. Their causes are in the findings.
func storeRows(t *cli.Table, f *diagnose.Facts) {
	if f.Snapshot != "" {
		detail := "the existing rows are published before the slot's events"
		if f.SnapshotDone != nil {
			detail = f.SnapshotDone.String() + " done; " + detail
		}
		t.Row("snapshot", string(f.Snapshot), detail)
	}
	if f.Older {
		t.Row("older rows", "undecided", "the outbox had rows before the first start")
	}
	if len(f.Deleting) > 0 {
		t.Row("outbox", "not kept", command.LostSlotText(f.Deleting))
	}
	if from, to := startup.Templates(f.TopicChange); from != to {
		t.Row("topics", "changed", fmt.Sprintf("from %s to %s at %s", from, to, words.Stamp(f.TopicChange.At)))
		t.Row("", "", startup.TopicHint.String())
	}
	if q := f.Quarantine; q != nil && q.Events > 0 {
		t.Row("quarantine", words.Plural(q.Events, "event"), fmt.Sprintf("%d blocked by earlier events", q.Behind))
	}
	if m := f.Maintenance; m != nil {
		t.Row("maintenance", "until "+words.Stamp(m.Until), m.Reason+", announced by "+m.By)
	}
	for _, g := range f.Gaps {
		text := g.Reason
		if gaphint.HasRange(g) && g.To > 0 {
			text += ", " + g.From.String() + " to " + g.To.String()
		} else if gaphint.HasRange(g) {
			text += ", " + g.From.String() + " to now"
		}
		t.Row("gap", fmt.Sprint(g.ID), text)
	}
	if n := f.KafkaOnly.Events; n > 0 {
		t.Row("kafka only", words.Plural(n, "event"), "in Kafka, but lost from the database")
	}
}
