package relay

import (
	"errors"
	"math"
	"slices"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
)

// Some releases of PostgreSQL do not tell open transactions that the publication was changed (see
// slot.Info.PassesOver). A session that decodes such a transaction takes the publication of before, and keeps it: it
// passes over the rows of later transactions, too. So there the gap of a change grows until a session begins behind
// all transactions that were open at the change. The relay begins that session as soon as it can, and does not
// fill the gap before. On other servers, only an attached partition sets growing: see attached.go.

// errPassed ends a session that may pass over rows.
var errPassed = errors.New("restarting the stream after a publication change")

// awaitPassed is called with a gap before it is noted. A gap that is lengthened has its end: all
// transactions that were open at the change have ended there.
func (p *publication) awaitPassed(server *slot.Info, gap *checkpoint.Gap) {
	if !server.PassesOver() {
		if !server.OmitsAttached() {
			p.setGrowing(nil)
		}
		return
	}
	grows := *gap
	if !gap.Lengthened {
		grows.To = 0
	} else if !slices.ContainsFunc(p.gaps.Open(), gap.Same) {
		gap.Lengthened = false // an operator has closed it, and did not know of these rows
	}
	p.setGrowing(&grows)
}

// awaitPassedAgain does that for a gap which the last relay has left open.
func (p *publication) awaitPassedAgain(stored *checkpoint.Checkpoint, found slot.Found) {
	if p.current() != nil || stored == nil || !found.Info.PassesOver() {
		return
	}
	for _, gap := range stored.Gaps {
		if gap.Reason == checkpoint.PublicationChanged {
			p.awaitPassed(found.Info, &gap)
			p.monitor.Outlast(slot.PublicationChange{
				Err: errors.New(gap.Detail), Before: &slot.Info{CurrentLSN: gap.From, OldestXID: gap.PublishedBefore}, Now: found.Published,
			})
		}
	}
}

func (p *publication) setGrowing(gap *checkpoint.Gap) {
	p.mu.Lock()
	p.growing = gap
	p.mu.Unlock()
}

func (p *publication) growingTo() (end pglogrepl.LSN, grows bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.growing == nil {
		return 0, false
	}
	return p.growing.To, true
}

// passesOver says that the stream may pass over rows, or that of a successor.
func (p *publication) passesOver() bool {
	end, grows := p.growingTo()
	return grows && (end == 0 || end > p.checkpointer.Durable())
}

// hasPassed says that a relay at the second position has reached the end of the gap, and one at the first has not.
func (p *publication) hasPassed(from, to pglogrepl.LSN) bool {
	end, _ := p.growingTo()
	return from < end && end <= to
}

// beganBehind is called with the position at which a session begins. Without a checkpoint that may be an older
// one each time, so one session has to do.
func (p *publication) beganBehind(at pglogrepl.LSN) {
	limit := min(at, p.checkpointer.Durable())
	if p.checkpointer.Disabled() {
		limit = math.MaxUint64
	}
	p.mu.Lock()
	gap := p.growing
	over := gap != nil && gap.To > 0 && gap.To <= limit
	if over {
		p.growing = nil
	}
	p.mu.Unlock()
	if over {
		grown := *gap
		grown.To, grown.Lengthened = max(gap.To, at), true
		p.gaps.Note(grown)
	}
}
