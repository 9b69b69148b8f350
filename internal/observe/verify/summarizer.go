package verify

import (
	"context"
	"slices"
	"sync"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
)

// summarizer turns records into entries. Its methods may be called concurrently.
type summarizer struct {
	opt       *Options
	window    window
	backfills []checkpoint.Filled

	mu      sync.Mutex      // guards replays and the connection
	replays map[string]bool // the names that the database has logged
}

// summarize fills in the entry of a record. It returns false if the record has no event id.
func (z *summarizer) summarize(e *entry, rec *dedup.Record) bool {
	id := eventID(z.opt.Translator, rec.Headers)
	if id == nil {
		return false
	}
	var late, replay, version []byte
	for i := range slices.Backward(rec.Headers) { // the first header of a name wins
		switch h := &rec.Headers[i]; h.Name {
		case checkpoint.LateHeader:
			late = h.Value
		case dedup.ReplayHeader:
			replay = h.Value
		case "aggregate_version":
			version = h.Value
		}
	}
	e.id = retention.Hash(id)
	e.key = z.opt.hashKey(rec.Key)
	e.value = z.opt.hashValue(id, rec.Value)
	e.schema = z.opt.hashSchemaID(rec.Value, rec.Headers)
	e.hour = hourOf(retention.SliceOf(id))
	e.setIf(inWindow, z.window.contains(rec.Time))
	e.setIf(keyed, rec.Key != nil && late == nil) // an event that was once discarded follows newer ones of its key
	e.setIf(inKeyPartition, rec.Home)
	for i, backfill := range z.backfills {
		if !rec.Time.Before(backfill.From) && !rec.Time.After(backfill.To.Add(maxClockSkew)) {
			e.gap = uint32(i + 1)
		}
	}
	if replay != nil {
		e.flags |= replayed
		e.gap = uint32(rec.Time.Unix())
	}
	if version != nil {
		if n, err := parseInt(version); err == nil {
			e.flags |= ordered
			e.order = n
			e.origin = uint32(hashBytes(codec.HeaderValue(rec.Headers, "aggregate_type"))) // types can share a key, and each counts its own versions
		}
	}
	return true
}

// checkReplay flags a record whose replay the database does not know. A replay is logged before it sends, but it may
// be newer than the last query. So the names are reloaded, at most once for each batch of records.
func (z *summarizer) checkReplay(ctx context.Context, e *entry, rec *dedup.Record, reloaded *bool) (err error) {
	if !e.is(replayed) {
		return nil
	}
	name := string(codec.HeaderValue(rec.Headers, dedup.ReplayHeader))
	if slices.Contains(z.opt.Trusted, name) {
		return nil
	}
	z.mu.Lock()
	defer z.mu.Unlock()
	if !z.replays[name] && !*reloaded {
		*reloaded = true
		z.replays, err = checkpoint.ReplayRuns(ctx, z.opt.Conn)
	}
	e.setIf(unloggedReplay, !z.replays[name])
	return err
}

// eventID returns the event id in a record's headers, or nil.
func eventID(translator route.Translator, headers []sink.Header) []byte {
	if custom, ok := translator.(route.Identifier); ok {
		return custom.EventID(&sink.Record{Headers: headers})
	}
	return sink.EventID(headers)
}
