package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// handleLogicalMessage builds and submits the record of a logical message. A standalone message, which was emitted
// outside of a transaction, is sealed as a transaction of its own.
func (p *pump) handleLogicalMessage(waiting, delivery context.Context, c *decoder.Change) error {
	t, ordinal := c.Transaction, c.Ordinal
	standalone := t == nil
	if standalone {
		t, ordinal = &decoder.Transaction{CommitLSN: rowchange.AlonePosition(c), CommitTime: p.now()}, 1
	}
	at := eventAt(ordinal)
	if p.last.includes(t.CommitLSN, at) {
		return nil
	}
	if p.quarantine.Handled(t, ordinal) {
		p.term.status.ignore("in_quarantine")
		return nil
	}
	publish, err := p.opt.Translator.Message(c, &p.record)
	if c.Long > 0 && (publish || err != nil) {
		err = rowchange.TooLarge(c, nil)
	}
	if p.publishesUnasked() {
		if err != nil && !event.IsRegistryAway(err) {
			p.refusals.warnUnasked(err)
			publish, err = false, nil
		}
		if publish {
			p.record.Tag.Source = sink.Unasked
			defer func() { p.record.Tag.Source = 0 }() // the next record may be an event
		}
	}
	switch {
	case err != nil:
		placed, _ := p.opt.Translator.(route.PlacedPlan)
		err = p.submitRefused(waiting, delivery, c, t, at, placed, err)
	case !publish:
		p.term.status.clearPoison()
		p.term.status.ignore("other_prefix")
		return nil
	default:
		p.term.status.clearPoison()
		err = p.submit(delivery, t, at, nil)
	}
	if err == nil && standalone {
		p.proof.newest = continuity.Transaction{Commit: c.Message.LSN} // it has no xid, and no time
		p.seal(c.Message.LSN)
	}
	return err
}

// publishesUnasked reports whether a connector publishes logical messages only by default. Then one that makes no record is skipped.
func (p *pump) publishesUnasked() bool {
	t, ok := p.opt.Translator.(route.Unasked)
	return ok && t.Unasked()
}

// warnUnasked logs the first such message that is skipped.
func (r *refusals) warnUnasked(cause error) {
	if !r.warnedUnasked {
		r.warnedUnasked = true
		r.log.Warn("skipping a logical message, and later ones like it", zap.Error(cause), zap.String("hint", unaskedHint))
	}
}

const unaskedHint = "if a consumer needs these messages, add their prefixes to message.prefix.include.list; otherwise set message.prefix.exclude.list to .*"
