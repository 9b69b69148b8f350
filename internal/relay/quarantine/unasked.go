package quarantine

import (
	"bytes"
	"maps"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// maxBlockedKeys bounds the keys that an unaskedFilter remembers, because the writer of the messages chooses them.
// Another key is remembered at its next dropped message, once there is room.
const maxBlockedKeys = 100

// unaskedFilter limits the logical messages that the configuration does not ask for, since any role that can connect
// can write them.
type unaskedFilter struct {
	opt    *Options
	term   Term
	census *Census

	// blocked has the groups that the sink blocks for a dropped message, and which may therefore have no entry.
	blocked map[string]checkpoint.Group // by groupName; guarded by census.mu
}

func isUnasked(r sink.Quarantined) bool { return r.Tag.Source == sink.Unasked }

// blocksGroup reports whether later records wait for a quarantined one. They do not wait for an unasked message that
// Kafka has refused, because any role could then block a prefix.
func blocksGroup(r sink.Quarantined) bool {
	return !isUnasked(r) || r.Scope != sink.Refused || r.Reason == sink.Unavailable
}

// isOversized reports whether Kafka has refused a record for its size.
func isOversized(r sink.Quarantined) bool {
	return r.Reason == sink.MessageTooLarge || r.Reason == sink.RecordListTooLarge || r.Reason == sink.RequestTooLarge
}

// filter drops the unasked messages beyond their share, which is a tenth of the quarantine. It keeps oversized ones,
// at which Debezium would stop, so the relay stalls if they fill the whole quarantine.
func (f *unaskedFilter) filter(events []sink.Quarantined) []sink.Quarantined {
	if !slices.ContainsFunc(events, isUnasked) {
		return events
	}
	f.census.mu.Lock()
	defer f.census.mu.Unlock()
	kept := f.census.unasked()
	return slices.DeleteFunc(slices.Clone(events), func(e sink.Quarantined) bool {
		if !isUnasked(e) {
			return false
		}
		if e.Row || isOversized(e) || f.fits(kept, int64(len(e.Value))) { // a row is too large for the relay
			kept.add(len(e.Value))
			return false
		}
		if blocksGroup(e) {
			f.rememberGroup(e)
		}
		f.term.Ignore("unasked")
		return true
	})
}

// fits reports whether the share has room for another message.
func (f *unaskedFilter) fits(kept usage, size int64) bool {
	return kept.events < max(1, f.opt.MaxEvents/10) && kept.bytes+size <= f.opt.MaxBytes/10
}

// ReserveUnasked reports whether the share has room for the parts of an unasked message, and counts them if so.
func (w *Writer) ReserveUnasked(size int64) bool {
	w.census.mu.Lock()
	defer w.census.mu.Unlock()
	if !w.unasked.fits(w.census.unasked(), size) {
		return false
	}
	w.census.addedUnasked.bytes += size
	return true
}

// rememberGroup records the group of a dropped message. The caller holds census.mu.
func (f *unaskedFilter) rememberGroup(e sink.Quarantined) {
	g := checkpoint.Group{Topic: e.Topic, All: e.Scope == sink.Topic}
	if !g.All {
		g.Key = bytes.Clone(e.Key)
	}
	if g.All || len(f.blocked) < maxBlockedKeys {
		f.blocked[groupName(g)] = g
	}
}

func (f *unaskedFilter) blockedGroups() []checkpoint.Group {
	f.census.mu.Lock()
	defer f.census.mu.Unlock()
	return slices.Collect(maps.Values(f.blocked))
}

func (f *unaskedFilter) forgetGroups(groups []checkpoint.Group) {
	f.census.mu.Lock()
	defer f.census.mu.Unlock()
	for _, g := range groups {
		delete(f.blocked, groupName(g))
	}
}

func groupName(g checkpoint.Group) string {
	if g.All {
		return g.Topic
	}
	return keyName(g.Topic, g.Key)
}
