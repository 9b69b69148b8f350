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

// filter drops unasked messages. Those that only wait for their topic or partition may fill a tenth of the quarantine.
func (f *unaskedFilter) filter(events []sink.Quarantined) []sink.Quarantined {
	if !slices.ContainsFunc(events, isUnasked) {
		return events
	}
	f.census.mu.Lock()
	defer f.census.mu.Unlock()
	kept := f.census.addedUnasked.plus(usage{f.census.summary.Messages, f.census.summary.MessageBytes})
	return slices.DeleteFunc(slices.Clone(events), func(e sink.Quarantined) bool {
		if !isUnasked(e) {
			return false
		}
		if e.Scope != sink.Refused || e.Reason == sink.Unavailable {
			if kept.events < max(1, f.opt.MaxEvents/10) && kept.bytes+int64(len(e.Value)) <= f.opt.MaxBytes/10 {
				kept.add(len(e.Value))
				return false
			}
			f.rememberGroup(e)
		}
		f.term.Ignore("unasked")
		return true
	})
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
