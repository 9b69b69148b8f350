package relay

import (
	"cmp"
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// A database that went back may have lost an operator's "walpost quarantine discard". It has the event as it was refused, and
// Kafka has the later events of its key. The next try would publish what the operator did not want, behind newer events.
// Kafka does not prove a discard, so the relay does not repeat it. It asks the operator.

// inKafka has the events in quarantine that Kafka does not lack, by their IDs. It is false for a row that makes no event any more.
type inKafka map[int64]bool

// askAboutOvertaken finds the events in quarantine that newer ones of their keys have passed, and leaves them to an operator.
// It says whether it has found some.
func (q *quarantine) askAboutOvertaken(ctx context.Context, in *checkpoint.InQuarantine, has inKafka) (bool, error) {
	if len(has) == 0 && !q.compare.wanted() {
		return false, nil
	}
	list, err := q.overtaken(ctx, q.ordered(in), in.HasKeysIn(), has)
	if err != nil || len(list) == 0 {
		return false, err
	}
	var events int64
	if err = callStore(ctx, func(ctx context.Context) (err error) {
		events, err = q.opt.Quarantine.Store.NoteOvertaken(ctx, list)
		return err
	}); events > 0 {
		q.log.Warn("events in quarantine wait for an operator", zap.Int64("events", events), zap.String("reason", checkpoint.NewerInKafka),
			zap.Error(checkpoint.ErrNewerInKafka), zap.String("hint", checkpoint.ErrNewerInKafka.Hint()))
	}
	return events > 0, err
}

// ordered are the open events for which later ones of their keys wait, oldest first.
func (q *quarantine) ordered(in *checkpoint.InQuarantine) []checkpoint.Unpublished {
	all := slices.Clone(in.Open)
	for i := range in.Releasing {
		all = append(all, in.Releasing[i].Unpublished())
	}
	slices.SortFunc(all, func(a, b checkpoint.Unpublished) int { return cmp.Compare(a.ID, b.ID) })
	unordered := checkpoint.NameOf("", nil)
	return slices.DeleteFunc(all, func(o checkpoint.Unpublished) bool { return o.Key == unordered || o.NoTable && !q.opt.Source.Messages })
}

// overtaken are those of the events that Kafka lacks, where it has a later one that is in quarantine, too. That is certain.
//
// The database may also have lost the later event. Then only the time of its record tells, and that can mislead. So it counts only after a sign that the
// database went back, and for the first event of a key, if the stream has brought it. Rows of a table all have the time at which they were read.
func (q *quarantine) overtaken(ctx context.Context, open []checkpoint.Unpublished, topics func(string) bool, has inKafka) (list []checkpoint.Overtaken, err error) {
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
	wentBackAt := q.compare.end()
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

// otherRecords reads what Kafka got after the checkpoint, if the database went back. Of the records that are not in
// quarantine, it gives the newest time for each key of the events. Where the application chooses the times, they tell nothing.
func (q *quarantine) otherRecords(ctx context.Context, open []checkpoint.Unpublished, topics func(string) bool) (map[checkpoint.KeyName]time.Time, error) {
	if len(open) == 0 || !q.opt.Timed || !q.compare.wanted() {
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
