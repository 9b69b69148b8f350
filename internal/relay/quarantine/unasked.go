package quarantine

import (
	"bytes"
	"maps"
	"slices"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/sink"
)

// withoutUnasked drops logical messages that the configuration does not ask for, since any role that can connect
// can write them. Those that wait for their topic or partition may fill a tenth of the quarantine.
func (q *Keeper) withoutUnasked(list []sink.Quarantined) []sink.Quarantined {
	if !slices.ContainsFunc(list, isUnasked) {
		return list
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	kept := unasked{q.summary.Messages + q.unasked.events, q.summary.MessageBytes + q.unasked.bytes}
	return slices.DeleteFunc(slices.Clone(list), func(r sink.Quarantined) bool {
		if !isUnasked(r) {
			return false
		}
		if r.Scope != sink.Refused || r.Reason == sink.Unavailable {
			if kept.events < max(1, q.opt.MaxEvents/10) && kept.bytes+int64(len(r.Value)) <= q.opt.MaxBytes/10 {
				kept.add(r)
				return false
			}
			q.noteLeftOut(r)
		}
		q.term.Ignore("unasked")
		return true
	})
}

// mostLeftOut bounds the noted keys, because the writer of the messages chooses them. Another key is noted with
// its next dropped message, once there is room.
const mostLeftOut = 100

// noteLeftOut notes that the sink blocks a group which may have no event in quarantine. The caller holds q.mu.
func (q *Keeper) noteLeftOut(r sink.Quarantined) {
	g := checkpoint.Group{Topic: r.Topic, All: r.Scope == sink.Topic}
	if !g.All {
		g.Key = bytes.Clone(r.Key)
	}
	if q.leftOut == nil {
		q.leftOut = make(map[string]checkpoint.Group)
	}
	if g.All || len(q.leftOut) < mostLeftOut {
		q.leftOut[groupName(g)] = g
	}
}

// withLeftOut adds the groups with dropped messages whose topic accepts records again. No quarantined event can
// confirm that, so each topic is tried with a growing backoff.
func (q *Keeper) withLeftOut(due []checkpoint.Group) []checkpoint.Group {
	q.mu.Lock()
	groups := slices.Collect(maps.Values(q.leftOut))
	q.mu.Unlock()
	usable := make(map[string]bool)
	for _, g := range groups {
		if slices.ContainsFunc(due, func(d checkpoint.Group) bool { return groupName(d) == groupName(g) }) {
			continue
		}
		if _, known := usable[g.Topic]; !known {
			usable[g.Topic] = q.topics[g.Topic].over(q.now()) && q.sink.TopicUsable(g.Topic)
			if usable[g.Topic] {
				q.tried(g.Topic, false)
			}
		}
		if usable[g.Topic] {
			due = append(due, g)
		}
	}
	return due
}

func groupName(g checkpoint.Group) string {
	if g.All {
		return g.Topic
	}
	return nameOf(g.Topic, g.Key)
}

// unasked counts logical messages that the configuration does not ask for.
type unasked struct{ events, bytes int64 }

func (u *unasked) add(r sink.Quarantined) {
	u.events++
	u.bytes += int64(len(r.Value))
}

func isUnasked(r sink.Quarantined) bool { return r.Tag.Source == sink.Unasked }
