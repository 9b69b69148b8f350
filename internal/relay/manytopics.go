package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
)

// watched gives the topics that take nothing, of which the sink is asked now whether they are back. listed are those of the summary.
// Writers can invent more of them than there is memory for. Then the relay goes through them page by page. It asks twice for each
// page: the first question only makes the sink look a topic up.
func (q *quarantine) watched(ctx context.Context, listed []string) []string {
	if len(listed) < checkpoint.ListedTopics {
		q.page = nil
		return listed
	}
	if q.again = !q.again; !q.again && len(q.page) > 0 {
		return q.page
	}
	after := ""
	if len(q.page) == checkpoint.ListedTopics {
		after = q.page[len(q.page)-1]
	}
	if err := callStore(ctx, func(ctx context.Context) error {
		page, err := q.opt.Quarantine.Store.TopicsAfter(ctx, after)
		if err == nil {
			q.page = page
		}
		return err
	}); err != nil {
		q.log.Debug("quarantine not read", zap.Error(err))
	}
	return q.page
}
