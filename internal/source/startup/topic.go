package startup

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/relay"
)

// TopicHint is what to do when the topics were changed by mistake.
const TopicHint = `if the change was unintended, "walpost verify" lists the misrouted events and the "walpost replay" command that republishes them`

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
		c.Log.Warn("the topic template has changed", zap.String("from", from), zap.String("to", to), zap.String("hint", TopicHint))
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
	names, first := strings.Join(topics[:min(len(topics), 5)], ", "), shell.Quote(topics[0])
	if len(topics) > 5 {
		names += " and more"
	}
	return &pg.Error{
		Err: relay.ErrMisnamed, Text: relay.ErrMisnamed.Error() + ". Their topics: " + names,
		HintText: fmt.Sprintf(`move the events of each topic with "walpost quarantine replace --in-topic %s --to-topic TOPIC --reason WHY", `+
			"adding --aggregate-type if they belong in several topics. The relay is stalled until all are moved, "+
			"so pass --wait 0s to every replace but the last: it then stores the change without publishing and exits with 1", first),
	}
}
