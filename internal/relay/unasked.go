package relay

import (
	"bytes"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
)

// unasked says that the configuration does not ask for the logical messages that are published.
func (p *pump) unasked() bool {
	t, ok := p.opt.Translator.(route.Unasked)
	return ok && t.Unasked()
}

// leaveOut passes over a message that cannot be published, and for which the configuration does not ask.
func (p *pump) leaveOut(publish bool, err error) (bool, error) {
	if err == nil || IsRegistryAway(err) {
		return publish, err
	}
	if !p.saidUnasked {
		p.saidUnasked = true
		p.log.Warn("a logical message is left out, and so are later ones like it", zap.Error(err), zap.String("hint", unaskedHint))
	}
	return false, nil
}

const unaskedHint = "if a consumer needs these messages, name their prefixes in message.prefix.include.list; else set message.prefix.exclude.list to .*"

// withoutUnasked leaves out records that the configuration does not ask for. Any role that may connect can write them. Those
// that wait for their topic or partition have a tenth of the quarantine.
func (q *quarantine) withoutUnasked(list []sink.Quarantined) []sink.Quarantined {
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
			if kept.events < max(1, q.opt.Quarantine.MaxEvents/10) && kept.bytes+int64(len(r.Value)) <= q.opt.Quarantine.MaxBytes/10 {
				kept.add(r)
				return false
			}
			q.noteLeftOut(r)
		}
		q.status.ignore("unasked")
		return true
	})
}

// mostLeftOut bounds the keys that are noted: the writer of the messages chooses them. The next message of another key
// is left out, too, and notes it when there is room.
const mostLeftOut = 100

// noteLeftOut notes that the sink holds a group of which the quarantine may have no event. q.mu is held.
func (q *quarantine) noteLeftOut(r sink.Quarantined) {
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

// withLeftOut adds the groups of which messages were left out, when their topic takes records again. No event in
// quarantine shows whether it really does, so each topic is tried less and less often.
func (q *quarantine) withLeftOut(due []checkpoint.Group) []checkpoint.Group {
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

// unasked counts such records.
type unasked struct{ events, bytes int64 }

func (u *unasked) add(r sink.Quarantined) {
	u.events++
	u.bytes += int64(len(r.Value))
}

func isUnasked(r sink.Quarantined) bool { return r.Tag.Source == sink.Unasked }
