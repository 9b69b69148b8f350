package setup

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot"
)

// PublicationChange creates or extends the publication as a connector's configuration asks.
type PublicationChange struct {
	Statement string
	Note      string
}

// connectorStep runs the change in init's transaction, and rolls it back if the relay would refuse the result.
func connectorStep(opt Options, exists bool) step {
	s := step{
		Step:       Step{Name: "publication", Object: opt.Publication, State: Created, Note: opt.Change.Note},
		statements: []string{opt.Change.Statement},
		check:      func(ctx context.Context, conn *pgx.Conn) error { return fits(ctx, conn, opt) },
		denied:     "nothing was changed; as the owner of the tables, with CREATE on the database, run: " + opt.Change.Statement,
	}
	if exists {
		s.State = Upgraded
	}
	return s
}

// explain describes the failure of one of the step's statements.
func (s *step) explain(err error) error {
	err = rolledBack("create "+s.Name+" "+s.Object, err)
	if e, ok := errors.AsType[*slot.Error](err); ok && e.Kind == slot.ErrDenied && s.denied != "" {
		e.Fix = problem.Plain(s.denied)
	}
	return err
}
