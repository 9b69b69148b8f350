package takeovercmd

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/cli"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/command"
	"github.com/walpost/walpost/internal/debezium/takeover"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/slot/catalog"
)

// planReport is the JSON of takeover --plan. Fields are added and never renamed;
// null is what is not known.
type planReport struct {
	File        string          `json:"file"`
	Result      string          `json:"result"` // possible, findings, decision
	Findings    []planFinding   `json:"findings"`
	Slot        planSlot        `json:"slot"`
	Publication planPublication `json:"publication"`
	Tables      []string        `json:"tables"`
	Stored      planStored      `json:"stored_offset"`
	Protection  planProtection  `json:"protection"`
	Steps       []takeover.Step `json:"steps"` // none before the decision
}

type planFinding struct {
	Level string `json:"level"` // decision, finding, note
	Text  string `json:"text"`
	Hint  string `json:"hint,omitempty"`
}

type planSlot struct {
	diagnose.Slot
	// FirstUnconfirmed is when the first transaction was committed that will come.
	FirstUnconfirmed *time.Time `json:"first_unconfirmed_at"`
}

type planPublication struct {
	Name       string   `json:"name"`
	Exists     bool     `json:"exists"`
	AllTables  bool     `json:"all_tables"`
	Operations string   `json:"operations"`
	Others     []string `json:"other_tables"` // up to ten, that are no outbox
	Statements []string `json:"statements"`   // SQL that walpost runs to complete the publication
}

type planStored struct {
	Place        *string `json:"place"`
	Connector    string  `json:"connector"`
	State        string  `json:"state"` // agrees, ahead, behind, none, unknown
	Text         string  `json:"text"`
	FlushedLSN   *string `json:"flushed_lsn"`
	DeliveredLSN *string `json:"delivered_lsn"`
}

type planProtection struct {
	Usable     bool     `json:"usable"`
	Text       string   `json:"text"`
	Statements []string `json:"statements"`
}

func newPlanReport(file string, p *takeover.Plan) planReport {
	r := planReport{
		File: file, Result: "possible", Findings: []planFinding{}, Steps: append([]takeover.Step{}, p.Steps...),
		Slot:        planSlot{Slot: diagnose.SlotFrom(p.Slot), FirstUnconfirmed: diagnose.Instant(p.FirstUnconfirmed)},
		Publication: planPublication{Name: p.Publication.Name, Others: catalog.TableNames(p.Publication.Others), Statements: []string{}},
		Tables:      catalog.TableNames(p.Tables),
		Stored: planStored{
			Place: words.NilIfEmpty(p.Stored.Place), Connector: p.Stored.Connector, State: string(p.Stored.State), Text: p.Stored.Text,
			FlushedLSN: diagnose.Position(p.Stored.Flushed), DeliveredLSN: diagnose.Position(p.Stored.Delivered),
		},
		Protection: planProtection{Usable: p.Protection.Usable, Text: p.Protection.Text, Statements: append([]string{}, p.Protection.Statements...)},
	}
	if level := p.Worst(); level != "" {
		r.Result = map[takeover.Level]string{takeover.LevelDecision: "decision", takeover.LevelFinding: "findings"}[level]
	}
	for _, f := range p.Findings {
		r.Findings = append(r.Findings, planFinding{string(f.Level), f.Text, f.Fix.String()})
	}
	if e := p.Publication.Exists; e != nil {
		r.Publication.Exists, r.Publication.AllTables, r.Publication.Operations = true, e.AllTables, e.Operations()
	}
	if s := p.Publication.Step; s != nil {
		r.Publication.Statements = append(r.Publication.Statements, s.Statement)
	}
	return r
}

// writePlan writes what there is, what was found, and then the steps.
func writePlan(w io.Writer, p *takeover.Plan) error {
	t := cli.NewTable(w)
	writePlanState(t, p)
	for i, f := range p.Findings {
		if i == 0 {
			t.Row("")
		}
		t.Row(string(f.Level), f.Text)
		if f.Fix != nil {
			t.Row("", f.Fix.String())
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	return writeSteps(w, p.Steps)
}

func writePlanState(t *cli.Table, p *takeover.Plan) {
	i := p.Slot
	switch {
	case !i.Exists:
		t.Row("slot", i.Name+", does not exist")
	case i.Active:
		t.Row("slot", i.Name+", active: "+diagnose.Holder(i))
	default:
		t.Row("slot", i.Name+", not active")
	}
	if i.Exists {
		t.Row("", "wal_status "+words.OrUnknown(i.WALStatus)+", retained "+words.Size(i.RetainedBytes)+" of "+command.WALAllowed(i.LimitBytes))
		confirmed := "unknown"
		if i.ConfirmedFlushLSN != nil {
			confirmed = i.ConfirmedFlushLSN.String()
		}
		t.Row("position", confirmed+", of "+i.CurrentLSN.String())
		t.Row("backlog", words.Size(i.LagBytes)+" of WAL across all tables; "+firstUnconfirmed(p))
	}
	t.Row("tables", strings.Join(catalog.TableNames(p.Tables), ", "))
	t.Row("publication", publicationText(&p.Publication))
	t.Row("stored offset", string(p.Stored.State)+", "+cmp.Or(p.Stored.Place, "not checked"))
	t.Row("", p.Stored.Text)
	t.Row("protection", p.Protection.Text)
}

func firstUnconfirmed(p *takeover.Plan) string {
	switch {
	case p.Unknown != "":
		return "first commit unknown: " + p.Unknown
	case p.FirstUnconfirmed.IsZero():
		return "no outbox events are waiting"
	}
	return "first commit " + p.FirstUnconfirmed.UTC().Format(time.RFC3339)
}

func publicationText(p *takeover.Publication) string {
	switch {
	case p.Exists == nil:
		return p.Name + ", does not exist"
	case p.Exists.AllTables:
		return p.Name + ", for all tables: " + p.Exists.Operations()
	case p.Step != nil:
		return p.Name + ", lacks tables: " + p.Exists.Operations()
	case len(p.Others) > 0:
		return p.Name + ", has the outbox tables: " + p.Exists.Operations() + "; and others, such as " + p.Others[0].String()
	}
	return p.Name + ", has the outbox tables: " + p.Exists.Operations()
}

// writeSteps writes what can be copied as it is.
func writeSteps(w io.Writer, steps []takeover.Step) error {
	var b strings.Builder
	for i, s := range steps {
		if i == 0 {
			b.WriteByte('\n')
		}
		fmt.Fprintf(&b, "%d. %s: %s\n", i+1, s.Who, s.Text)
		for _, line := range s.Do {
			end := ""
			if s.IsSQL {
				end = ";"
			}
			b.WriteString("   " + strings.ReplaceAll(line, "\n", "\n   ") + end + "\n")
		}
	}
	_, err := io.WriteString(cli.Verbatim(w), b.String())
	return err
}
