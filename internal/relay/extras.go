package relay

import (
	"context"

	"github.com/walpost/walpost/decoder"
)

// submitExtras submits the extra records of a change.
func (p *pump) submitExtras(waiting, delivery context.Context, c *decoder.Change) error {
	if c.Transaction == nil || c.Kind == decoder.KindMessage {
		return nil
	}
	for number := 0; ; number++ {
		p.wait.Store(forCatalog)
		made, err := p.extras.Extra(waiting, c, number, &p.record)
		p.wait.Store(nil)
		at := extraAt(c, number)
		switch t := c.Transaction; {
		case err != nil && p.last.includes(t.CommitLSN, at):
			return nil
		case err != nil:
			return p.refusals.stall(waiting, c, err)
		case !made:
			return nil
		case p.last.includes(t.CommitLSN, at), p.quarantine.Handled(t, at.ordinal()):
		default:
			if err := p.submit(delivery, t, at, nil); err != nil {
				return err
			}
		}
	}
}
