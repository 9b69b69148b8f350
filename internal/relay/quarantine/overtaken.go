package quarantine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// A restored database may have lost an operator's "walpost quarantine discard". It has the event as it was
// refused, and Kafka has later events of its key. A retry would publish the unwanted event after them. Kafka
// cannot prove a discard, so the relay asks the operator again.

// inKafka has the IDs of quarantined events that Kafka does not lack. The value is false for a row that yields no
// event any more.
type inKafka map[int64]bool

// askAboutOvertaken finds quarantined events that newer ones of their keys have passed, and leaves them to an
// operator. It reports whether there are any.
func (q *Keeper) askAboutOvertaken(ctx context.Context, in *checkpoint.InQuarantine, has inKafka) (bool, error) {
	if len(has) == 0 && !q.restored() {
		return false, nil
	}
	list, err := q.overtaken(ctx, q.ordered(in), in.HasKeysIn(), has)
	if err != nil || len(list) == 0 {
		return false, err
	}
	var events int64
	if err = callStore(ctx, func(ctx context.Context) (err error) {
		events, err = q.opt.Store.NoteOvertaken(ctx, list)
		return err
	}); events > 0 {
		q.log.Warn("quarantined events need an operator's decision", zap.Int64("events", events), zap.String("reason", checkpoint.NewerInKafka),
			zap.Error(checkpoint.ErrNewerInKafka), zap.Stringer("hint", checkpoint.ErrNewerInKafka.Remedy()))
	}
	return events > 0, err
}

// ordered returns the open events that block later ones of their keys, oldest first.
func (q *Keeper) ordered(in *checkpoint.InQuarantine) []checkpoint.Unpublished {
	all := slices.Clone(in.Open)
	for i := range in.Releasing {
		all = append(all, in.Releasing[i].Unpublished())
	}
	slices.SortFunc(all, func(a, b checkpoint.Unpublished) int { return cmp.Compare(a.ID, b.ID) })
	unordered := checkpoint.NameOf("", nil)
	return slices.DeleteFunc(all, func(o checkpoint.Unpublished) bool { return o.Key == unordered || o.NoTable && !q.messages })
}

// overtaken returns the events that Kafka lacks although it has a later quarantined event of their key. That case
// is certain.
//
// The database may have lost the later event too. Then only the record's time shows it, which can mislead. So the
// time counts only after a sign of a restore, and only for a key's first event, if that came from the stream: rows
// from a table all have the time at which they were read.
func (q *Keeper) overtaken(ctx context.Context, open []checkpoint.Unpublished, topics func(string) bool, has inKafka) (list []checkpoint.Overtaken, err error) {
	last := make(map[checkpoint.KeyName]int64) // of each key, the last event that is in Kafka
	for _, o := range open {
		if has[o.ID] {
			last[o.Key] = o.ID
		}
	}
	others, err := q.otherRecords(ctx, open, topics)
	if err != nil {
		return nil, err
	}
	wentBackAt := q.term.WentBackAt()
	for _, o := range open {
		if _, needless := has[o.ID]; needless {
			continue
		}
		newest, other := others[o.Key]
		delete(others, o.Key)
		switch {
		case o.ID < last[o.Key] && (o.At.Commit > 0 || wentBackAt > 0): // newer events may have passed one of a gap, without any discard
			list = append(list, checkpoint.Overtaken{ID: o.ID})
		case other && o.At.Commit > 0 && o.At.Commit < wentBackAt:
			list = append(list, checkpoint.Overtaken{ID: o.ID, By: newest})
		}
	}
	return list, nil
}

// otherRecords reads what Kafka received after the checkpoint of a restored database. For each key of the events,
// it returns the newest time of a record that is not in quarantine. Times that the application chooses prove
// nothing.
func (q *Keeper) otherRecords(ctx context.Context, open []checkpoint.Unpublished, topics func(string) bool) (map[checkpoint.KeyName]time.Time, error) {
	if len(open) == 0 || !q.timed || !q.restored() {
		return nil, nil
	}
	keys, digests := make(map[checkpoint.KeyName]bool), make(map[[16]byte]bool, len(open))
	for _, o := range open {
		keys[o.Key], digests[o.Digest] = true, true
	}
	newest := make(map[checkpoint.KeyName]time.Time)
	err := q.sink.EachInTail(ctx, topics, func(r sink.Unmatched) {
		if key := checkpoint.NameOf(r.Topic, r.Key); keys[key] && !digests[r.Digest] && r.Time.After(newest[key]) {
			newest[key] = r.Time
		}
	})
	return newest, err
}
