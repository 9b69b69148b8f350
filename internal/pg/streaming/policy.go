package streaming

import (
	"sync"
	"time"

	"github.com/jackc/pglogrepl"
)

const (
	firstPause = 10 * time.Minute
	// longestPause bounds the doubling. Streaming for that long without a fallback resets the pause.
	longestPause = 12 * time.Hour
	// maxReread bounds the WAL between restart_lsn and the confirmed position. A new session decodes that WAL again, and spills
	// its large transactions, even committed ones.
	maxReread = 64 << 20
)

// Positions are those of a slot and its server.
type Positions struct{ Restart, Confirmed, WALEnd pglogrepl.LSN }

// Policy decides when sessions may stream after a fallback. The zero value allows streaming. It is safe for concurrent use.
type Policy struct {
	mu      sync.Mutex
	paused  bool
	due     bool // the next session ends the pause
	pause   time.Duration
	until   time.Time
	lsn     pglogrepl.LSN // of the last fallback
	resumed time.Time
}

// Pause stops streaming after a fallback at lsn, and returns for how long at least.
func (p *Policy) Pause(now time.Time, lsn pglogrepl.LSN) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.resumed) > longestPause {
		p.pause = 0
	}
	p.pause = min(max(2*p.pause, firstPause), longestPause)
	p.paused = true
	p.until = now.Add(p.pause)
	p.lsn = lsn
	return p.pause
}

// ResumeDue reports whether the session should be restarted in order to stream. It then stays true until BeginSession is called.
func (p *Policy) ResumeDue(now time.Time, at Positions) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	passed := at.Restart > p.lsn || at.WALEnd < p.lsn // a restored server may lack that position
	if p.paused && !now.Before(p.until) && passed && at.Confirmed <= at.Restart+maxReread {
		p.due = true
	}
	return p.due
}

// BeginSession reports whether a new session may stream.
func (p *Policy) BeginSession(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.due {
		p.due = false
		p.paused = false
		p.resumed = now
	}
	return !p.paused
}
