package startup

import (
	"context"
	"errors"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay"
)

// TopicHint is what to do when the topics were changed by mistake.
var TopicHint = problem.If("the change was unintended", "%q lists the misrouted events and the %q command that republishes them", walpost.Verify, walpost.Replay)

// NoteTopic tells when the last relay of this slot has published to other topics. That may be meant,
// so nothing waits for it; where it cannot be noted, the next session tries again.
//
// Its error ends the session. A template with a mistake may be taken back while its events are in quarantine, under
// the wrong names. Later events of their aggregates would pass them (I2).
func (c *Checks) NoteTopic(ctx context.Context) error {
	if c.topicNoted || c.Outbox.Template == "" || c.ReadOnly {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	last, err := c.Store.LastTopic(ctx)
	if err == nil && last == c.Config.Routing() {
		c.topicNoted = true
		return nil
	}
	var topics []string
	if err != nil || last != "" {
		topics, err = c.Store.Misnamed(ctx, c.Config.Routing())
	}
	if len(topics) > 0 {
		return misnamed(topics)
	}
	if err != nil && !errors.Is(err, checkpoint.ErrNoStore) {
		c.Log.Warn("cannot determine whether events routed by the previous topic template are in quarantine", zap.Error(err))
	}
	change, err := c.Store.NoteTopic(ctx, c.Config.Routing())
	c.topicNoted = err == nil
	if from, to := Templates(change); from != to {
		c.Log.Warn("the topic template has changed", zap.String("from", from), zap.String("to", to), zap.Stringer("hint", TopicHint))
	}
	return nil
}

// Templates returns the templates before and after a change, which may be nil. They are equal if only topics.map has changed.
func Templates(change *checkpoint.TopicChange) (from, to string) {
	if change != nil {
		from, _ = stored.ParseRouting(change.From)
		to, _ = stored.ParseRouting(change.To)
	}
	return from, to
}

func misnamed(topics []string) error {
	names := strings.Join(topics[:min(len(topics), 5)], ", ")
	if len(topics) > 5 {
		names += " and more"
	}
	return &pg.Error{
		Err: relay.ErrMisnamed, Text: relay.ErrMisnamed.Error() + ". Their topics: " + names,
		Fix: problem.Do("move the events of each topic with %q, adding --aggregate-type if they belong in several topics",
			walpost.ReplaceTopic.With(topics[0])).
			Warn("The relay is stalled until all are moved, so pass --wait 0s to every replace but the last: " +
				"it then stores the change without publishing and exits with 1"),
	}
}
