package takeover

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// copyFirstHint replaces the advice to stop the connector where that would drop the slot.
const copyFirstHint = "leave the connector running and unchanged, and take over a copy of its slot, as the takeover's --plan describes"

// foreign reports whether Debezium reads the slot with another plugin than pgoutput.
func (p *Plan) foreign() bool {
	s := p.Slot
	return s.Exists && s.SlotType == "logical" && !s.Temporary && s.Plugin != "pgoutput"
}

// lookAtDropOnStop reports that Debezium would drop the slot because of slot.drop.on.stop.
func (p *Plan) lookAtDropOnStop(opt *Options) {
	if !opt.Spec.SlotDropOnStop || opt.Slot != opt.Spec.SlotName {
		return
	}
	p.DropsSlot = true
	if opt.Terminate {
		p.find(LevelDecision, "--terminate is refused with slot.drop.on.stop=true: Debezium would drop the slot, losing any unpublished events",
			problem.Plain(copyFirstHint))
		return
	}
	p.find(LevelFinding, "slot.drop.on.stop=true: Debezium drops the slot when it is stopped, restarted or reconfigured, losing any unpublished events",
		problem.Plain(copyFirstHint))
}

// lookAtOriginal sets Original if walpost takes over a copy while Debezium still reads the connector's own slot.
func (p *Plan) lookAtOriginal(ctx context.Context, conn *pgx.Conn, opt *Options) error {
	if opt.Spec.SlotName == "" || opt.Spec.SlotName == opt.Slot || p.Slot.Active {
		return nil
	}
	original, err := slot.Inspect(ctx, conn, opt.Spec.SlotName)
	if err != nil {
		return err
	}
	if original.Active && !isOurs(original) && original.Database == p.Slot.Database {
		p.Original = original
	}
	return nil
}

// copySteps lists the steps that take over a copy of the slot. The copy is made while Debezium runs, because
// stopping it may drop the original.
func (p *Plan) copySteps(opt *Options) {
	suffix := "_walpost"
	if p.foreign() {
		suffix = "_pgoutput"
		p.addPublicationSteps()
	}
	name := p.Slot.Name[:min(len(p.Slot.Name), 54)] + suffix
	original := pg.QuoteLiteral(p.Slot.Name)
	p.addSQLStep(You, "copy Debezium's slot; the copy retains WAL, so continue without delay",
		fmt.Sprintf("select pg_copy_logical_replication_slot(%s, %s, false, 'pgoutput')", original, pg.QuoteLiteral(name)))
	if p.Slot.Failover != nil && *p.Slot.Failover {
		p.addSQLStep(You, "let standbys synchronize the copy, on a connection with replication=database",
			"ALTER_REPLICATION_SLOT "+pg.QuoteIdent(name)+" (FAILOVER true)")
	}
	p.addInitStep(opt, name)
	p.Steps = append(p.Steps, stopStep(opt.Spec, false))
	p.addStep(You, "take over the copy", opt.Commands(name).Takeover)
	p.addFinalSteps(opt, name)
	p.addSQLStep(You, "drop the original slot if it still exists, because it retains WAL",
		"select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = "+original)
}

// addPublicationSteps creates the publication that a slot of another plugin lacks. It must be older than all that the
// copy will read, because PostgreSQL looks it up as it was at each change.
func (p *Plan) addPublicationSteps() {
	if s := p.Publication.Step; s != nil {
		p.addSQLStep(You, "while Debezium is still running: "+s.Text, s.Statement)
	}
	p.addSQLStep(You, "record the current WAL position", "select pg_current_wal_insert_lsn()")
	p.addSQLStep(You, "wait until Debezium has confirmed that position: keep writing events and repeat this query until it returns true",
		"select restart_lsn > 'THAT POSITION' from pg_replication_slots where slot_name = "+pg.QuoteLiteral(p.Slot.Name))
}
