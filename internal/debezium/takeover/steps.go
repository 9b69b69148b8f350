package takeover

import (
	"fmt"
	"time"

	"github.com/walpost/walpost/internal/base/shell"
)

// Commands are the command lines that the steps print for one slot, with the operator's flags.
type Commands struct {
	Init     string
	Takeover string
	Status   string
	Run      string
}

func (p *Plan) addStep(who, text string, commands ...string) {
	p.Steps = append(p.Steps, Step{Who: who, Text: text, Do: commands})
}

func (p *Plan) addSQLStep(who, text, statement string) {
	p.Steps = append(p.Steps, Step{Who: who, Text: text, Do: []string{statement}, IsSQL: true})
}

// steps lists the steps that take over the slot itself.
func (p *Plan) steps(opt *Options) {
	if !p.Protection.Usable {
		p.addInitStep(opt, p.Slot.Name)
	}
	p.addReleaseSteps(opt)
	if opt.Settle > 0 {
		p.addStep(Walpost, "waits "+opt.Settle.String()+" more for Debezium's producer to flush its buffered records")
	}
	if s := p.Publication.Step; s != nil {
		p.addSQLStep(Walpost, s.Text, s.Statement)
	}
	since := "since the first commit that Debezium has not confirmed"
	if !p.FirstUnconfirmed.IsZero() {
		since += " (" + p.FirstUnconfirmed.UTC().Format(time.RFC3339) + ")"
	}
	if opt.Snapshot == "initial" {
		p.addStep(Walpost, "scans the topics of the existing rows and pending events from the beginning, and publishes the rows that are missing")
	} else {
		p.addStep(Walpost, "scans the topics of the pending events for records written "+since+", and skips the events that it recognizes in Kafka")
	}
	p.addStep(Walpost, fmt.Sprintf("streams from %s and runs like walpost run --debezium", p.Slot.ConfirmedFlushLSN))
	p.addFinalSteps(opt, p.Slot.Name)
}

// addReleaseSteps starts the takeover and stops Debezium, in the order that delays events least.
func (p *Plan) addReleaseSteps(opt *Options) {
	const begin = "start the takeover"
	command := opt.Commands(p.Slot.Name).Takeover
	held := p.Slot
	if p.Original != nil {
		held = p.Original
	}
	terminate := opt.Terminate && p.Original == nil
	stop := stopStep(opt.Spec, terminate)
	switch {
	case !held.Active:
		stop.Text += ". An inactive slot does not prove that this was done: it is also inactive during a snapshot or a restart"
		p.Steps = append(p.Steps, stop)
		p.addStep(You, begin, command)
	case terminate:
		p.Steps = append(p.Steps, stop)
		p.addStep(You, begin, command)
		p.addStep(Walpost, fmt.Sprintf("terminates the session of %s, and does so again if it reconnects", Holder(held)))
	default:
		p.addStep(You, begin, command)
		p.addStep(Walpost, fmt.Sprintf("waits until %s releases slot %s", Holder(held), held.Name))
		p.Steps = append(p.Steps, stop)
	}
}

func (p *Plan) addInitStep(opt *Options, slotName string) {
	command := opt.Commands(slotName).Init
	// By default, init grants only to the connector's user, and only on tables that it creates.
	if opt.Config.User != opt.Spec.Database.User || p.Protection.hasTables && !p.Protection.Usable {
		command += " --grant-relay " + shell.Quote(opt.Config.User)
	}
	p.addStep(You, "set up walpost's tables; add --dsn to connect as the owner of the database and the outbox, or --print for the SQL", command)
}

func (p *Plan) addFinalSteps(opt *Options, slotName string) {
	commands := opt.Commands(slotName)
	p.addStep(You, "check that walpost is streaming", commands.Status)
	p.addStep(You, "use this command for future starts", commands.Run)
	text := "delete the connector if it still exists, so that nothing can restart it, and keep its file for a rollback"
	if slotName != opt.Spec.SlotName || opt.Publication != opt.Spec.PublicationName {
		text += fmt.Sprintf(", which needs slot.name=%s, plugin.name=pgoutput and publication.name=%s", slotName, opt.Publication)
	}
	p.addStep(You, text)
}
