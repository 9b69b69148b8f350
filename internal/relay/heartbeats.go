package relay

import (
	"context"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/sink"
)

// heartbeats sends a connector's heartbeat records between the stream's messages. The tracker does not count them.
type heartbeats struct {
	*env
	sink sink.Sink
	wait *currentWait // the pump's

	due time.Time
}

// sendIfDue submits a heartbeat once its interval has passed. after is the commit of the newest submitted record.
func (h *heartbeats) sendIfDue(delivery context.Context, after pglogrepl.LSN) error {
	config := h.opt.Heartbeat
	if config == nil || config.Record == nil {
		return nil
	}
	now := h.now()
	if h.due.IsZero() {
		h.due = now.Add(config.Every)
	}
	if now.Before(h.due) {
		return nil
	}
	h.due = now.Add(config.Every)
	var rec sink.Record
	if made, err := config.Record(now, &rec); err != nil || !made {
		return err
	}
	if h.opt.Placement != nil {
		h.opt.Placement.Ignore(rec.Topic)
	}
	rec.Tag = sink.Tag{Commit: uint64(after)}
	defer h.wait.Store(h.wait.Swap(forSink))
	return h.sink.Submit(delivery, &rec)
}
