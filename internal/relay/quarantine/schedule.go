package quarantine

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

const (
	// revivedInterval is how often an empty quarantine is checked for discarded events that an operator has revived.
	revivedInterval = 2 * time.Second
	// keysAtOnce is how many keys are released together. Each release costs several round trips to PostgreSQL,
	// and an unavailable partition can leave very many keys behind.
	keysAtOnce = 200
)

// schedule finds the groups that the Releaser should try.
type schedule struct {
	env
	sink         Sink
	idleInterval time.Duration
	census       *Census
	probes       *partitionProbes

	checkedAt time.Time // when an empty quarantine was last checked for due entries
	pauses    map[string]*topicPause
	page      []string // see waitingTopics
	pageIsNew bool
}

// dueGroups returns the groups whose retry is due or requested, and the topics that accept records again.
func (s *schedule) dueGroups(ctx context.Context) (due []checkpoint.Group, err error) {
	known := s.census.current()
	if known.total().events == 0 {
		if s.now().Sub(s.checkedAt) < max(revivedInterval, s.idleInterval) {
			return nil, nil
		}
		s.checkedAt = s.now()
	}
	s.probes.scheduleRetries(ctx, known.summary.Partly)
	s.relabelLostTopics(ctx, &known.summary)
	if due, err = continuity.ReadStore(ctx, s.opt.Store.Due); err != nil {
		return nil, err
	}
	for _, topic := range s.waitingTopics(ctx, known.summary.Topics) {
		isDue := slices.ContainsFunc(due, func(g checkpoint.Group) bool { return g.All && g.Topic == topic })
		if !isDue && s.mayTry(topic) {
			due = append(due, checkpoint.Group{Topic: topic, All: true})
		}
	}
	// Events that wait for a topic are older than those blocked by one of its events.
	slices.SortStableFunc(due, func(a, b checkpoint.Group) int {
		switch {
		case a.All == b.All:
			return 0
		case a.All:
			return -1
		}
		return 1
	})
	return due, nil
}

// relabelLostTopics updates the reason of entries whose topic was missing, and waits for a backfill since its return.
func (s *schedule) relabelLostTopics(ctx context.Context, summary *checkpoint.QuarantineSummary) {
	done := make(map[string]bool)
	for _, r := range summary.Reasons {
		hasOtherReason := r.WholeTopic && r.Reason != sink.RecordsLost
		if !hasOtherReason || done[r.Topic] || !s.sink.TopicWaits(r.Topic) {
			continue
		}
		done[r.Topic] = true
		if err := continuity.CallStore(ctx, func(ctx context.Context) error {
			return s.opt.Store.SetTopicReason(ctx, r.Topic, sink.RecordsLost, sink.RecordsLostDetail)
		}); err != nil {
			s.log.Debug("cannot update the reason of quarantined events", zap.String("topic", r.Topic), zap.Error(err))
		}
	}
}

// waitingTopics returns the topics to check in this round. listed are those of the summary. Applications can invent
// more topics than fit in memory, so a long list is read page by page. Each page is returned twice, because the
// first check only makes the sink look a topic up.
func (s *schedule) waitingTopics(ctx context.Context, listed []string) []string {
	if len(listed) < checkpoint.ListedTopics {
		s.page = nil
		return listed
	}
	s.pageIsNew = !s.pageIsNew
	if !s.pageIsNew && len(s.page) > 0 {
		return s.page
	}
	after := ""
	if len(s.page) == checkpoint.ListedTopics {
		after = s.page[len(s.page)-1]
	}
	page, err := queryStore(ctx, s.opt.Store.TopicsAfter, after)
	if err != nil {
		s.log.Debug("cannot read the quarantine", zap.Error(err))
		return s.page
	}
	s.page = page
	return page
}

// topicPause is the backoff for a topic that exists and has refused a release.
type topicPause struct {
	backoff retry.Backoff
	until   time.Time
}

// mayTry reports whether a topic is usable and not in backoff.
func (s *schedule) mayTry(topic string) bool {
	p := s.pauses[topic]
	return (p == nil || !s.now().Before(p.until)) && s.sink.TopicUsable(topic)
}

// noteAttempt ends a topic's backoff if it accepted events, and extends it otherwise.
func (s *schedule) noteAttempt(topic string, accepted bool) {
	if accepted {
		delete(s.pauses, topic)
		return
	}
	p := s.pauses[topic]
	if p == nil {
		p = &topicPause{backoff: retry.Backoff{Min: 5 * time.Second, Max: 5 * time.Minute}}
		s.pauses[topic] = p
	}
	p.until = s.now().Add(p.backoff.Next())
}

// batches combines the keys of one topic that are released together. The order among keys does not matter.
func batches(due []checkpoint.Group) (lists [][]checkpoint.Group) {
	newest := make(map[string]int) // the index of each topic's last list of keys
	for _, g := range due {
		at, exists := newest[g.Topic]
		hasRoom := exists && len(lists[at]) < keysAtOnce
		if hasRoom && !g.All && g.Topic != "" {
			lists[at] = append(lists[at], g)
			continue
		}
		if !g.All {
			newest[g.Topic] = len(lists)
		}
		lists = append(lists, []checkpoint.Group{g})
	}
	return lists
}
