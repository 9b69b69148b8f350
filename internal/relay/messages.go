package relay

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/internal/relay/health"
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
	if p.publishesUnasked() {
		publish, err = p.screenUnasked(c, publish, err)
		p.record.Tag.Source = sink.Unasked
		defer func() { p.record.Tag.Source = 0 }() // the next record may be an event
	} else if c.Long > 0 && (publish || err != nil) {
		err = rowchange.TooLarge(c, nil)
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

// screenUnasked corrects the translator's result for such a message. One that is too large for the relay goes to the
// quarantine. If its parts were not stored, it gets an entry without content, so that the loss is reported.
// Without a quarantine, the relay stalls at it.
func (p *pump) screenUnasked(c *decoder.Change, publish bool, err error) (bool, error) {
	switch {
	case event.IsRegistryAway(err):
		return false, err
	case err != nil:
		p.refusals.warnUnasked(err)
		return false, nil
	case !publish || c.Long == 0:
		return publish, nil
	}
	cause := rowchange.TooLarge(c, nil)
	exclude := health.ExcludePrefixHint
	switch {
	case !p.quarantine.On():
		exclude = problem.If("it is another tool's", "add its prefix to message.prefix.exclude.list, and restart walpost")
	case p.large.isIncomplete(c):
		p.large.forgone = true
		cause = rowchange.ContentNotStored(c)
	}
	cause.Table = fmt.Sprintf("(logical message %.100q)", c.Message.Prefix)
	cause.Err = problem.WithHint(cause.Err, problem.RemedyOf(cause.Err).OrElse(exclude))
	return false, cause
}

// admitUnasked reports whether the parts of such a message are to be stored. c has its prefix, but no content yet.
func (p *pump) admitUnasked(c *decoder.Change, size int64) (bool, error) {
	publish, err := p.opt.Translator.Message(c, &p.record)
	if event.IsRegistryAway(err) {
		return false, err
	}
	return publish && err == nil && p.quarantine.ReserveUnasked(size), nil
}

// warnUnasked logs the first such message that is skipped.
func (r *refusals) warnUnasked(cause error) {
	if !r.warnedUnasked {
		r.warnedUnasked = true
		r.log.Warn("skipping a logical message, and later ones like it", zap.Error(cause), zap.String("hint", unaskedHint))
	}
}

const unaskedHint = "if a consumer needs these messages, add their prefixes to message.prefix.include.list; otherwise set message.prefix.exclude.list to .*"
