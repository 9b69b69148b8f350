package slot

import (
	"fmt"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// anotherServer says that what was read on the side connection is not of the
// server that is streamed from. It passes: the next session may reach one server.
func anotherServer(format string, args ...any) error {
	return &pg.Error{
		Err:  pg.ErrAnotherServer,
		Text: "two connections reached different servers: " + fmt.Sprintf(format, args...),
		Fix:  problem.Plain("if the error persists, use the primary's own address in --dsn"),
	}
}

// checkWalSender checks that the slot is held by our walsender, as the side connection sees it.
// A slot that is not active says that the walsender has ended already: Receive gives
// what it has sent, and why it ended.
func (s *Stream) checkWalSender(active *int32) error {
	if active != nil && *active != s.pid {
		return anotherServer("PID %d streams from slot %q, but the other connection reports it as active for PID %d", s.pid, s.opt.Slot, *active)
	}
	return nil
}
