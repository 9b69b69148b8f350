package main

import (
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
)

// waits tells the operator why PostgreSQL lets a command wait.
type waits struct {
	mu   sync.Mutex
	log  *zap.Logger // nil: the command has no log
	text string      // what was said last
	at   time.Time
}

// logTo is for a command that has a log: stderr must have nothing else then.
func (w *waits) logTo(log *zap.Logger) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.log = log
}

// tellWait says the same reason once a minute.
func (a *app) tellWait(why *pg.Error) {
	w := a.waits
	w.mu.Lock()
	defer w.mu.Unlock()
	if why.Text == w.text && time.Since(w.at) < time.Minute {
		return
	}
	w.text, w.at = why.Text, time.Now()
	if w.log != nil {
		w.log.Warn("waiting for PostgreSQL", zap.Error(why), zap.Stringer("hint", why.Remedy()))
		return
	}
	a.Warn(why.Text, why.Remedy())
}
