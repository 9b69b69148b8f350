package relay

import (
	"context"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// message takes a logical message. Outside a transaction it is one by itself.
func (p *pump) message(waiting, delivery context.Context, c *decoder.Change) error {
	t, ordinal := c.Transaction, c.Ordinal
	alone := t == nil
	if alone {
		t, ordinal = &decoder.Transaction{CommitLSN: rowchange.AlonePosition(c), CommitTime: p.now()}, 1
	}
	at := eventAt(ordinal)
	if p.submitted(t.CommitLSN, at) {
		return nil
	}
	if p.quarantine.Handled(t, ordinal) {
		p.status.ignore("in_quarantine")
		return nil
	}
	publish, err := p.opt.Translator.Message(c, &p.record)
	if c.Long > 0 && (publish || err != nil) {
		err = rowchange.TooLarge(c, nil)
	}
	if p.unasked() {
		if publish, err = p.leaveOut(publish, err); publish {
			p.record.Tag.Source = sink.Unasked
			defer func() { p.record.Tag.Source = 0 }() // the next record may be an event
		}
	}
	switch {
	case err != nil:
		placed, _ := p.opt.Translator.(route.PlacedPlan)
		err = p.reject(waiting, delivery, c, t, at, placed, err)
	case !publish:
		p.status.clearPoison()
		p.status.ignore("other_prefix")
		return nil
	default:
		p.status.clearPoison()
		err = p.submit(delivery, t, at, p.send)
	}
	if err != nil || !alone {
		return err
	}
	end := c.Message.LSN
	p.newest = continuity.Transaction{Commit: end, End: end} // it has no xid, and no time
	if p.tracker.Seal(p.last.tx, end) {
		p.confirmer.confirm()
	}
	p.last.tx = 0
	return nil
}
