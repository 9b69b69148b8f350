package quarantine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/google/uuid"
	"github.com/jackc/pglogrepl"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/sink"
)

// A restored database may have lost an operator's "walpost quarantine replace". It has the event as it was refused,
// and Kafka has the replacement. The relay would publish the unwanted form, and repeat the later events of its key.
// So it takes the replacement from Kafka: in Starter.restoreReplacements if the event is in quarantine, and in
// TakeReplaced if the database went back further and the event comes again from the stream or the table.

// expectReplaced remembers the replacements in Kafka that have no entry in quarantine, until the replay is over.
func (x *Index) expectReplaced(ctx context.Context, records []sink.Replaced) error {
	if len(records) == 0 {
		return nil
	}
	ids := make([][]byte, len(records))
	for i, r := range records {
		ids[i] = r.EventID
	}
	ids, err := queryStore(ctx, x.opt.Store.WithoutEntry, ids)
	if err != nil {
		return err
	}
	x.lostReplacements = make(map[string][]sink.Replaced, len(ids))
	for _, id := range ids {
		x.lostReplacements[string(id)] = nil
	}
	for _, r := range records {
		if others, lost := x.lostReplacements[string(r.EventID)]; lost && x.Allowed(r.Topic) == nil {
			x.lostReplacements[string(r.EventID)] = append(others, r)
		}
	}
	return nil
}

// TakeReplaced gives a record the form that an operator published in its place, and reports whether there is one.
// isRow means that r is a row that yielded no record. The entry in quarantine is restored first, because verify,
// recover and replay need it.
func (x *Index) TakeReplaced(ctx context.Context, r *sink.Record, isRow bool) (bool, error) {
	if len(x.lostReplacements) == 0 {
		return false, nil
	}
	candidates := x.lostReplacements[route.EventID(nil, r.Headers)]
	at := slices.IndexFunc(candidates, func(c sink.Replaced) bool { return replaces(c, r, isRow) })
	if at < 0 {
		return false, nil
	}
	name := eventName(x.translator, r, isRow)
	entry := replacementEntry(candidates[at])
	entry.EventID = name.ID
	entry.Table = name.Table
	entry.Digest = digest(r, isRow)
	entry.Time = r.Time
	if !x.arrivals.isFromTable(r) {
		entry.Commit = pglogrepl.LSN(r.Tag.Commit)
		entry.Ordinal = r.Tag.Ordinal
	}
	if !r.Dated { // see encodeTimes
		entry.Committed = r.Time
	}
	if !isRow && bytes.Equal(entry.Key, r.Key) {
		entry.Partition = r.Partition
	}
	if err := continuity.CallStore(ctx, func(ctx context.Context) error { return x.opt.Store.NoteReplaced(ctx, &entry) }); err != nil {
		return false, err
	}
	x.log.Info("the database has lost an operator's replacement of an event; using the version in Kafka", zap.String("event_id", name.ID))
	r.Topic = entry.Topic
	r.Partition = entry.Partition
	r.Key = entry.Key
	r.Value = entry.Value
	r.Headers = RecordOf(&entry).Headers
	return true, nil
}

// replaces reports whether a replacement was published in place of r, which has its id. After a restore, a sequence
// may give that id to another event with the same payload. A UUID is proof, and so is a row that yielded no record,
// whose value contains its position.
func replaces(replacement sink.Replaced, r *sink.Record, isRow bool) bool {
	sum := sha256.Sum256(r.Value)
	samePayload := slices.ContainsFunc(replacement.Was, func(was []byte) bool { return string(was) == hex.EncodeToString(sum[:]) })
	unique := isRow || uuid.Validate(string(replacement.EventID)) == nil
	sameKey := replacement.Topic == r.Topic && bytes.Equal(replacement.Key, r.Key)
	return samePayload && (unique || sameKey)
}

func replacementEntry(r sink.Replaced) checkpoint.Quarantined {
	return checkpoint.Quarantined{
		EventID: string(r.EventID), Topic: r.Topic, Partition: sink.ByKey, Key: r.Key, Value: r.Value, Headers: slices.Clone(r.Headers),
	}
}
