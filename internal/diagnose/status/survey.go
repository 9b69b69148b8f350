package status

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/relay/health"
)

// surveyTimeout bounds one survey.
const surveyTimeout = time.Minute

// Survey runs the checks of "walpost status" for a running relay, and returns the findings that its state does not show.
// complete is false if PostgreSQL did not answer.
func (g Gatherer) Survey(ctx context.Context, current func() admin.Status) (found []health.Finding, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	before := current()
	last := before
	g.Config = g.Config.ForShare(before.Slot.Name)
	g.surveying = true
	g.Instance = func(context.Context) *admin.Status {
		last = current()
		return &last
	}
	f, err := g.Gather(ctx)
	if err != nil || f.Unreachable != nil {
		return nil, false
	}
	return health.Survey(f, append(before.Codes(health.Surveyed), last.Codes(health.Surveyed)...)), true
}
