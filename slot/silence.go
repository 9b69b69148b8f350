package slot

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// A connection can be dead without an end: a proxy, or a NAT that has forgotten it, goes
// on taking what we send. The server has missed us and ended its side; we would wait for
// ever. Silence alone proves nothing: a server that decodes a large transaction of other
// tables can say nothing for minutes, and would begin again with a new connection. So the
// server is asked on a new one whether it still streams to us. Where nothing answers there
// either, we are cut off from it, and another relay may have its place by now.

// cutOff is the silence after which a server that cannot be reached counts as gone.
const cutOff = 20 * time.Second

// SilentSenderHint is for a walsender that has the slot and sends nothing, while its server answers.
func SilentSenderHint(pid int32) string {
	return fmt.Sprintf("check the walsender, process %d on the server: if it is busy, wait for it to decode a large transaction; otherwise run select pg_terminate_backend(%[1]d), "+
		"and the relay reconnects automatically. If the process does not exit, it is blocked on disk I/O or suspended (ps -o stat,wchan -p %[1]d): fix that, or restart PostgreSQL", pid)
}

// HeldUntil returns the time until which the server certainly keeps the slot for this session, or zero if it has no timeout.
// The server's last message can be newer than the last status update that it received, so this is half the timeout.
func (s *Stream) HeldUntil() time.Time {
	if s.senderTimeout == 0 {
		return time.Time{}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSeen.Add(s.senderTimeout / 2)
}

// silenceReader notes since when a Read has been waiting for data.
type silenceReader struct {
	io.Reader
	since  atomic.Int64 // 0: no Read is waiting
	asks   atomic.Bool
	logged time.Time // belongs to the goroutine that has set asks
}

func (h *silenceReader) Read(p []byte) (int, error) {
	h.since.Store(time.Now().UnixNano())
	defer h.since.Store(0)
	return h.Reader.Read(p)
}

func (h *silenceReader) lasted() time.Duration {
	since := h.since.Load()
	if since == 0 {
		return 0
	}
	return time.Since(time.Unix(0, since))
}

// endIfDead is called after each status update. In a silence of one interval, the update
// asks for a reply.
func (s *Stream) endIfDead() {
	silence := s.silence.lasted()
	if silence < 3*s.opt.StatusInterval || !s.silence.asks.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer s.silence.asks.Store(false)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		go func() {
			select {
			case <-s.stop:
				cancel()
			case <-ctx.Done():
			}
		}()
		info, err := s.look(ctx)
		why := "the server is no longer streaming to this relay"
		switch {
		case err != nil && silence > cutOff && pg.IsUnreachable(err):
			why = "the server is unreachable"
		case err != nil:
			return
		case info.ActivePID != nil && *info.ActivePID == s.pid:
			if silence > cutOff && time.Since(s.silence.logged) > time.Minute {
				s.silence.logged = time.Now()
				s.log.Warn("PostgreSQL responds, but its walsender sends nothing", zap.Duration("for", silence), zap.String("hint", SilentSenderHint(s.pid)))
			}
			return
		}
		s.EndFor(&pg.Error{
			Err:  net.ErrClosed,
			Text: fmt.Sprintf("received nothing from PostgreSQL for %s, and %s: the connection is dead", silence.Round(time.Second), why),
			Fix:  problem.Plain("the relay reconnects automatically; if this recurs, check the proxies and firewalls between the relay and PostgreSQL"),
		})
	}()
}
