package audit

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// NewerTopics finds lost events in the topics and partitions that a restored checkpoint does
// not know, and that the deduplication scan therefore does not read.
type NewerTopics struct {
	Store interface {
		RestorePoints(context.Context) ([]checkpoint.KafkaOnly, error)
		DeleteRestorePoint(ctx context.Context, offset int64) error
	}
	Topics func(name string) bool                       // reports whether the routing can produce a name
	Reader func(context.Context) (*dedup.Reader, error) // returns a client of its own, so that delivery does not wait
}

// restorePoint is what a restored checkpoint knew. It is stored as JSON, because the checkpoint advances at once, and
// "walpost recover --offline" exits before the topics are read.
type restorePoint struct {
	Known     []dedup.Partition `json:"known"`
	Producers []sink.Producer   `json:"producers"`
	First     sink.Producer     `json:"first"` // the first producer after the restore
}

// NoteRestorePoint requests the comparison of the topics that are newer than a restored checkpoint. walEnd identifies
// the request, and first is the first producer after the restore. suspected is false if the server has merely started,
// or the slot was dropped: the request then stays unreported unless events turn out to be lost.
func (k *KafkaOnly) NoteRestorePoint(ctx context.Context, c *checkpoint.Checkpoint, walEnd pglogrepl.LSN, producers []sink.Producer, first sink.Producer, suspected bool) {
	point := restorePoint{Producers: producers, First: first, Known: slices.Collect(maps.Keys(c.Offsets))}
	document, _ := json.Marshal(point) // it has only strings and numbers
	entry := checkpoint.KafkaOnly{Partition: -1, Offset: int64(walEnd), Key: string(document), Time: c.SavedAt, Uncertain: suspected}
	if err := k.store(ctx, []checkpoint.KafkaOnly{entry}); err != nil {
		k.Log.Warn("topics that are newer than the checkpoint will not be checked for events that the database has lost", zap.Error(err))
	}
}

// Compare carries out the stored requests.
func (n *NewerTopics) Compare(ctx context.Context, k *KafkaOnly, c *Comparison) error {
	entries, err := continuity.ReadStore(ctx, n.Store.RestorePoints)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if err := n.compareAfter(ctx, k, c, entry); err != nil {
			return err
		}
		if err := continuity.CallStore(ctx, func(call context.Context) error { return n.Store.DeleteRestorePoint(call, entry.Offset) }); err != nil {
			return err
		}
	}
	return nil
}

// compareAfter lists the lost events of this installation's producers. Other services may use the same topic names, and
// consumers skip what is listed, so topics with other records are only named.
func (n *NewerTopics) compareAfter(ctx context.Context, k *KafkaOnly, c *Comparison, entry checkpoint.KafkaOnly) error {
	var point restorePoint
	if err := json.Unmarshal([]byte(entry.Key), &point); err != nil {
		return fmt.Errorf("read the restore point in walpost.kafka_only: %w", err)
	}
	reader, err := n.Reader(ctx)
	if err != nil {
		return err
	}
	defer reader.CloseIdle()
	own := make(map[int64]bool)
	for _, p := range append(point.Producers, point.First) {
		own[p.ID] = p.ID >= 0 // all producers without idempotence have the id -1
	}
	lost := newLostEvents()
	since := dedup.Since{Topics: n.Topics, Time: entry.Time.Add(-continuity.ClockDifference)}
	opt := dedup.TailOptions{Own: own, VaryingIDs: route.SchemaIDsOf(k.Translator).Varying}
	others, err := reader.OwnEventsSince(ctx, since, point.Known, opt, func(events []dedup.OwnEvent) error {
		var found []dedup.OwnEvent
		for _, e := range events {
			if e.Producer.ID != point.First.ID || e.Producer.Epoch < point.First.Epoch { // later events' rows may be deleted by now
				found = append(found, e)
			}
		}
		return k.addLost(ctx, c, lost, found)
	})
	if err != nil {
		return err
	}
	if !entry.Uncertain && lost.total == 0 && k.Summary().Events == 0 { // an ordinary restart
		return nil
	}
	list := lost.all()
	for _, topic := range others {
		list = append(list, checkpoint.KafkaOnly{Topic: topic, Partition: -1, Offset: entry.Offset, Time: entry.Time, Uncertain: true})
	}
	if err := k.store(ctx, list); err != nil {
		return err
	}
	k.Log.Info("finished checking the topics that are newer than the checkpoint", zap.Int64("kafka_only", lost.total), zap.Strings("not_compared", others))
	lost.warn(k.Log)
	return nil
}
