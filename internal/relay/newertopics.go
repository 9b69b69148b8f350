package relay

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/sink"
)

// NewerTopics is what the relay needs to find lost events in the topics and partitions that a restored checkpoint does
// not know, and that the deduplication scan therefore does not read.
type NewerTopics struct {
	Store  *checkpoint.Store
	Reader func(context.Context) (*dedup.Reader, error) // returns a client of its own, so that delivery does not wait
}

// restorePoint is what a restored checkpoint knew. It is stored as JSON, because the checkpoint advances at once, and
// "walpost recover --offline" exits before the topics are read.
type restorePoint struct {
	Known     []dedup.Partition `json:"known"`
	Producers []sink.Producer   `json:"producers"`
	First     sink.Producer     `json:"first"` // the first producer after the restore
}

// noteRestorePoint requests the comparison of the newer topics after a sign of a restore, or a missing slot. It is
// called after the fence, before anything is published.
func (t *term) noteRestorePoint(ctx context.Context, from origin, c *checkpoint.Checkpoint, cluster string, producers []sink.Producer) {
	if t.opt.NewerTopics == nil || !t.canCompare(from.history, c, cluster) {
		return
	}
	slotMissing := slices.ContainsFunc(t.gaps.Open(), func(g checkpoint.Gap) bool {
		return g.Reason == checkpoint.SlotMissing && (g.From >= c.LSN || g.NotedAt.After(c.SavedAt)) // no relay has run since
	})
	if !slotMissing && !t.wentBack(from.history, c) && t.compare.end() == c.CompareTo {
		return
	}
	point := restorePoint{Producers: producers, First: t.sink.Status().Producer}
	for p := range c.Offsets {
		point.Known = append(point.Known, dedup.Partition(p))
	}
	document, _ := json.Marshal(point) // it has only strings and numbers
	entry := checkpoint.KafkaOnly{Partition: -1, Offset: int64(from.walEnd), Key: string(document), Time: c.SavedAt, Uncertain: true}
	if err := t.noteKafkaOnly(ctx, []checkpoint.KafkaOnly{entry}); err != nil {
		t.log.Warn("topics that are newer than the checkpoint will not be checked for events that the database has lost", zap.Error(err))
	}
}

// compareNewerTopics carries out the stored requests.
func (t *term) compareNewerTopics(ctx context.Context) error {
	var entries []checkpoint.KafkaOnly
	store := t.opt.NewerTopics.Store
	if err := callStore(ctx, func(call context.Context) (err error) {
		entries, err = store.RestorePoints(call)
		return err
	}); err != nil {
		return err
	}
	for _, entry := range entries {
		if err := t.compareAfter(ctx, entry); err != nil {
			return err
		}
		if err := callStore(ctx, func(call context.Context) error { return store.DeleteRestorePoint(call, entry.Offset) }); err != nil {
			return err
		}
	}
	return nil
}

// compareAfter lists the lost events of this installation's producers. Other services may use the same topic names, and
// consumers skip what is listed, so topics with other records are only named.
func (t *term) compareAfter(ctx context.Context, entry checkpoint.KafkaOnly) error {
	var point restorePoint
	if err := json.Unmarshal([]byte(entry.Key), &point); err != nil {
		return fmt.Errorf("read the restore point in walpost.kafka_only: %w", err)
	}
	reader, err := t.opt.NewerTopics.Reader(ctx)
	if err != nil {
		return err
	}
	defer reader.CloseIdle()
	own := make(map[int64]bool)
	for _, p := range append(point.Producers, point.First) {
		own[p.ID] = p.ID >= 0 // all producers without idempotence have the id -1
	}
	named := kafkaOnly{more: make(map[sink.Partition]*checkpoint.KafkaOnly)}
	since := dedup.Since{Topics: t.opt.Topics, Time: entry.Time.Add(-clockDifference)}
	others, err := reader.OwnEventsSince(ctx, since, point.Known, own, func(events []dedup.OwnEvent) error {
		var found []sink.Unmatched
		for _, e := range events {
			if e.Producer.ID != point.First.ID || e.Producer.Epoch < point.First.Epoch { // later events' rows may be deleted by now
				found = append(found, sink.Unmatched{
					Partition: sink.Partition(e.At), Offset: e.Offset, Time: e.Time, Key: e.Key, Headers: codec.CastHeaders[sink.Header](e.Headers), Digest: e.Digest,
				})
			}
		}
		return t.addLost(ctx, &named, found)
	})
	if err != nil {
		return err
	}
	list := named.all()
	for _, topic := range others {
		list = append(list, checkpoint.KafkaOnly{Topic: topic, Partition: -1, Offset: entry.Offset, Time: entry.Time, Uncertain: true})
	}
	if err := t.noteKafkaOnly(ctx, list); err != nil {
		return err
	}
	t.log.Info("finished checking the topics that are newer than the checkpoint", zap.Int64("kafka_only", named.total), zap.Strings("not_compared", others))
	named.warn(t.log)
	return nil
}
