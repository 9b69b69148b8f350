package wire

import (
	"context"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// quarantine has no Store where nothing is delivered, or the slot must not move.
func (w *wiring) quarantine() quarantine.Options {
	c := &w.opt.Config.Quarantine
	if w.confirmsNothing() {
		return quarantine.Options{}
	}
	if !c.Enabled {
		return quarantine.Options{Store: w.store, Off: true}
	}
	return quarantine.Options{
		Store: w.store, MaxEvents: int64(c.MaxEvents), MaxBytes: int64(c.MaxBytes), TopicAfter: c.TopicMissingAfter, InARow: c.InARow,
		Remake: w.remake, Undated: w.outbox.Timed,
		Refused: func(topic string) error {
			if bad := route.Refused(w.opt.Config.Topics.Allow, topic); bad != nil {
				return bad
			}
			return nil
		},
	}
}

// remake makes a record of a row in quarantine. The relay's own Translator belongs to the
// stream, so another one is made each time: that is rare.
func (w *wiring) remake(ctx context.Context, was *checkpoint.Quarantined) (*sink.Record, bool, error) {
	translator, err := w.outbox.NewTranslator()
	if err != nil {
		return nil, false, err
	}
	again := rows.Remaking{Translator: translator, Limit: int64(w.opt.Config.Relay.MaxEventBytes), Parts: w.store.Parts, Connect: func(ctx context.Context) (*pgx.Conn, func(), error) {
		at := w.hosts.Config()
		conn, err := w.spare.Connect(ctx, at, w.name)
		return conn, func() { w.spare.Keep(conn, at) }, err
	}}
	return again.Record(ctx, was)
}

// useOutbox lets the store read the values of events that are kept by reference. It needs that also where the option is
// off: an earlier relay may have had it on.
func (w *wiring) useOutbox() {
	cfg := w.opt.Config
	id := route.SchemaIDsOf(w.translator).Varying.Value
	rebuildable := id.Prefix == 0 && !id.JSON // a row must yield the same value again
	w.store.UseOutbox(w.outbox.Values(w.outbox.Translator), cfg.Quarantine.ByReference && rebuildable, func(err error) {
		w.opt.Log.Warn("cannot read the payloads of quarantined events from the outbox", zap.Error(err),
			zap.String("hint", "quarantine.by_reference needs SELECT on the outbox table, and an index on the event's id"))
	})
}
