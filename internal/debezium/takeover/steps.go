package takeover

import (
	"fmt"
	"net/url"
	"time"

	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
)

// steps says who does what, in order.
func (p *Plan) steps(opt *Options) {
	add := func(who, text string, do ...string) { p.Steps = append(p.Steps, Step{Who: who, Text: text, Do: do}) }
	sql := func(who, text string, do ...string) {
		p.Steps = append(p.Steps, Step{Who: who, Text: text, Do: do, IsSQL: true})
	}
	if len(p.Protection.Statements) > 0 {
		sql(You, "set up the checkpoint tables, as the owner of the database", p.Protection.Statements...)
	}
	const begin = "start the takeover"
	command := opt.Command + flags(opt, p.Slot.Name)
	switch {
	case p.Slot.Active && opt.Terminate:
		add(You, p.stop(opt), stopCommand(opt)...)
		add(You, begin, command)
		add(Walpost, fmt.Sprintf("terminates the session of %s, and does so again if it reconnects", Holder(p.Slot)))
	case p.Slot.Active:
		// In this order nothing waits for longer than it has to.
		add(You, begin, command)
		add(Walpost, fmt.Sprintf("waits until %s releases slot %s", Holder(p.Slot), p.Slot.Name))
		add(You, p.stop(opt), stopCommand(opt)...)
	default:
		what, how := "the connector is "+state(opt), operated(opt)
		if opt.Spec.Server {
			what, how = "Debezium Server is stopped", ""
		}
		add(You, "check that "+what+": its slot is also inactive during a snapshot or a restart after a failure"+how, stopCommand(opt)...)
		add(You, begin, command)
	}
	if opt.Settle > 0 {
		add(Walpost, "waits "+opt.Settle.String()+" more for Debezium's producer to flush its buffered records")
	}
	for _, s := range p.Publication.Steps {
		sql(Walpost, s.Text, s.Statement)
	}
	since := "since the first commit that Debezium has not confirmed"
	if !p.FirstUnconfirmed.IsZero() {
		since += " (" + p.FirstUnconfirmed.UTC().Format(time.RFC3339) + ")"
	}
	if opt.Snapshot == "initial" {
		add(Walpost, "scans the topics of the existing rows and pending events from the beginning, and publishes the rows that are missing")
	} else {
		add(Walpost, "scans the topics of the pending events for records written "+since+", and skips events that are already in Kafka")
	}
	add(Walpost, fmt.Sprintf("streams from %s and runs like walpost run --debezium", p.Slot.ConfirmedFlushLSN))
	add(You, fmt.Sprintf("once %q reports streaming, use this command for future starts; leave the connector stopped and keep its file for a rollback%s",
		walpost.Status, settings(opt, p.Slot.Name)), opt.Run+flags(opt, p.Slot.Name))
}

// flags name the slot and the publication where the connector's file names others.
func flags(opt *Options, slot string) (text string) {
	if opt.Spec.SlotName != "" && slot != opt.Spec.SlotName {
		text = " --slot " + shell.Quote(slot)
	}
	if opt.Spec.PublicationName != "" && opt.Publication != opt.Spec.PublicationName {
		text += " --publication " + shell.Quote(opt.Publication)
	}
	return text
}

// settings are those with which Debezium takes such a slot back.
func settings(opt *Options, slot string) string {
	if flags(opt, slot) == "" {
		return ""
	}
	return fmt.Sprintf(", with slot.name=%s, plugin.name=pgoutput and publication.name=%s in it", slot, opt.Publication)
}

// foreign says that Debezium reads the slot with another plugin. Its position is as
// good as any: a copy of it can be of pgoutput.
func (p *Plan) foreign() bool {
	s := p.Slot
	return s.Exists && s.SlotType == "logical" && !s.Temporary && s.Plugin != "pgoutput"
}

// copySteps are those for a slot of another plugin. The publication has to be older
// than all that the copy will read: PostgreSQL looks it up as it was at each change.
func (p *Plan) copySteps(opt *Options) {
	step := func(text string, isSQL bool, do ...string) {
		p.Steps = append(p.Steps, Step{Who: You, Text: text, Do: do, IsSQL: isSQL})
	}
	if len(p.Protection.Statements) > 0 {
		step("set up the checkpoint tables, as the owner of the database", true, p.Protection.Statements...)
	}
	name := p.Slot.Name[:min(len(p.Slot.Name), 54)] + "_pgoutput"
	for _, s := range p.Publication.Steps {
		step("while Debezium is still running: "+s.Text, true, s.Statement)
	}
	step("record the current WAL position", true, "select pg_current_wal_insert_lsn()")
	step("wait until Debezium has confirmed that position: keep writing events and repeat this query until it returns true", true,
		"select restart_lsn > 'THAT POSITION' from pg_replication_slots where slot_name = "+pg.QuoteLiteral(p.Slot.Name))
	step(p.stop(opt), false, stopCommand(opt)...)
	step("copy Debezium's slot", true, fmt.Sprintf("select pg_copy_logical_replication_slot(%s, %s, false, 'pgoutput')", pg.QuoteLiteral(p.Slot.Name), pg.QuoteLiteral(name)))
	step("take over the copied slot", false, opt.Command+flags(opt, name))
	step("once walpost streams, drop the old slot: it retains WAL", true, "select pg_drop_replication_slot("+pg.QuoteLiteral(p.Slot.Name)+")")
	step("use this command for future starts, always with --slot; leave the connector stopped and keep its file for a rollback"+settings(opt, name), false,
		opt.Run+flags(opt, name))
}

// stop says how Debezium is stopped. A paused connector keeps its session, so
// that the slot stays its own.
func (p *Plan) stop(opt *Options) string {
	switch {
	case opt.Spec.Server:
		return "stop Debezium Server"
	case opt.Terminate:
		return "pause the connector: a running connector reconnects whenever its session is terminated" + operated(opt)
	}
	return "stop the connector, or its standalone worker; pausing is not enough, because a paused connector keeps the slot" + operated(opt)
}

// operated says how Strimzi's operator is kept from starting the connector again. Its file says whether there is one, or
// nothing does.
func operated(opt *Options) string {
	if opt.Spec.Strimzi {
		return ""
	}
	return "; if Strimzi's operator runs it, set spec.state: " + state(opt) + " in its KafkaConnector instead, otherwise the operator resumes it"
}

// stopCommand calls Connect's REST interface, where there is one, or tells the operator that runs the connector.
func stopCommand(opt *Options) []string {
	if opt.Spec.Server || opt.Spec.Name == "" {
		return nil
	}
	if opt.Spec.Strimzi {
		return []string{fmt.Sprintf(`kubectl patch kafkaconnector %s --type merge -p '{"spec":{"state":"%s"}}'`, url.PathEscape(opt.Spec.Name), state(opt))}
	}
	verb := "stop"
	if opt.Terminate {
		verb = "pause"
	}
	return []string{fmt.Sprintf("curl -X PUT http://CONNECT:8083/connectors/%s/%s", url.PathEscape(opt.Spec.Name), verb)}
}

// state is that of a connector which leaves the slot alone.
func state(opt *Options) string {
	if opt.Terminate {
		return "paused"
	}
	return "stopped"
}
