package wire

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

const (
	// narrowWithin is how long the slot is read for the topics of its events.
	narrowWithin = 30 * time.Second
	// maxNarrowed bounds their number.
	maxNarrowed = 1 << 14
)

// narrow implements relay.Options.Narrow. A connector's router may be able to name every topic of the cluster. Another
// tool has published nothing from the slot that does not come again, or is in the tables. So only the topics of
// those events are looked at. If these are not known, the relay looks at all topics that the router can name.
func (w *wiring) narrow(ctx context.Context, since *sink.Since) *sink.Since {
	if w.translation.Delivered == nil || since.All && w.named == nil {
		return since
	}
	within, cancel := context.WithTimeout(ctx, narrowWithin)
	defer cancel()
	coming, err := w.coming(within)
	for pg.IsPassing(err) && within.Err() == nil {
		select {
		case <-time.After(time.Second):
			coming, err = w.coming(within)
		case <-within.Done():
		}
	}
	if err != nil {
		if ctx.Err() == nil {
			w.opt.Log.Warn("all topics are looked at that the connector can name: it is not known which ones the slot's events go to", zap.Error(err),
				zap.String("hint", "topics.allow leaves other topics out"))
		}
		return since
	}
	narrowed, can := *since, since.Topics
	narrowed.Topics = func(name string) bool { return can(name) && (coming[name] || since.All && w.named[name]) }
	return &narrowed
}

// coming are the topics of the events that the slot will send.
func (w *wiring) coming(ctx context.Context) (map[string]bool, error) {
	own := *w.translation
	var err error
	if own.Translator, err = w.translation.Again(ctx); err != nil { // the relay's own belongs to the stream
		return nil, err
	}
	if extras, ok := own.Translator.(route.Extras); ok && extras.HasExtras() {
		return nil, errors.New("there are records beside the events")
	}
	topics := make(map[string]bool)
	seen, err := Peek(ctx, w.opt.Config, w.hosts.Config(), w.name, &own, func(c *Coming) (bool, error) {
		topics[c.Record.Topic] = true
		return len(topics) <= maxNarrowed, nil
	})
	switch {
	case errors.Is(err, slot.ErrNotFound):
		return topics, nil // it is made behind the snapshot
	case err != nil:
		return nil, err
	case !seen.All:
		return nil, errors.New("the slot has more than can be read in " + narrowWithin.String())
	}
	return topics, nil
}
