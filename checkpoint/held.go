package checkpoint

import (
	"context"
	"errors"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// held is the newest finding that a commit waits for a synchronous standby.
type held struct {
	at  time.Time
	why *pg.Error
}

// heldFor is how long a finding counts. It covers the pause between two attempts.
const heldFor = 15 * time.Second

func (s *Store) heldBack(why *pg.Error) { s.held.Store(&held{time.Now(), why}) }

// HeldBack says that what the Store writes waits for a synchronous standby; nil: it does not. It waits for nothing.
func (s *Store) HeldBack() error {
	if h := s.held.Load(); h != nil && time.Since(h.at) < heldFor {
		return h.why
	}
	return nil
}

// explained gives the reason why the time of a call ran out: its own commit has waited for a standby, or the commit of
// the call before it. Other errors stay what they are.
func (s *Store) explained(err error) error {
	why := s.HeldBack()
	if why == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &pg.Error{Text: why.Error(), HintText: problem.Hint(why), Err: errors.Join(why, err)}
}
