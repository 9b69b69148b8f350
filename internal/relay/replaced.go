package relay

import (
	"context"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// A database that went back may have lost an operator's "walpost quarantine replace". It has the event as it was refused, and
// Kafka has the new form. The relay would publish the form that the operator did not want, and the later events of its key again.
// So it takes the new form from Kafka.

type replacedSink interface {
	TakeReplaced() []sink.Replaced
}

type replacedStore interface {
	ReplaceAgain(context.Context, []checkpoint.ReplacedBefore) (ids []int64, err error)
}

// replaceAgain gives events in quarantine the form in which Kafka has them, and says which it has changed.
func (q *quarantine) replaceAgain(ctx context.Context, in *checkpoint.InQuarantine) (changed map[int64]bool, err error) {
	kafka, tells := q.sink.(replacedSink)
	store, keeps := q.opt.Quarantine.Store.(replacedStore)
	if !tells || !keeps {
		return nil, nil
	}
	var forms []checkpoint.ReplacedBefore
	for _, r := range kafka.TakeReplaced() {
		form := checkpoint.Quarantined{EventID: string(r.EventID), Topic: r.Topic, Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			form.Headers = append(form.Headers, checkpoint.Header(h))
		}
		for _, was := range r.Was {
			forms = append(forms, checkpoint.ReplacedBefore{Quarantined: form, Was: was})
		}
	}
	if len(forms) == 0 || len(in.Open) == 0 {
		return nil, nil
	}
	var ids []int64
	if err = q.within(ctx, func(ctx context.Context) (err error) {
		ids, err = store.ReplaceAgain(ctx, forms)
		return err
	}); err != nil || len(ids) == 0 {
		return nil, err
	}
	q.log.Info("an operator had replaced events in quarantine, and the database has lost that: they get the form that Kafka has", zap.Int("events", len(ids)))
	changed = make(map[int64]bool, len(ids))
	for _, id := range ids {
		changed[id] = true
	}
	return changed, nil
}
