package comparecmd

import (
	"bytes"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// uniqueIDLength is the length from which an id is taken to be unique across topics. Shorter ones come from sequences.
const uniqueIDLength = 16

// name identifies events by their id, or without one by topic and key.
type name struct{ id, topic, key string }

// content narrows a name to the events with one value.
type content struct {
	name
	value digest
}

// matcher indexes a window for one pass over the topics. Its lists are in commit order.
type matcher struct {
	byContent map[content][]*expected // the events without an equal record
	byName    map[name][]*expected    // the events without a record in their topic
	varying   map[name][]*expected    // those of byContent whose values can vary
	taken     map[Place]*expected
}

func newMatcher(w *window) *matcher {
	m := &matcher{byContent: map[content][]*expected{}, byName: map[name][]*expected{}, varying: map[name][]*expected{}, taken: map[Place]*expected{}}
	for _, e := range w.events {
		n := name{id: e.id}
		if e.id == "" {
			n = name{topic: e.topic, key: string(e.record.Key)}
		}
		if e.pair != nil {
			m.taken[e.pair.Place] = e
		}
		if e.withheld == nil {
			m.byContent[content{n, e.value}] = append(m.byContent[content{n, e.value}], e)
		}
		if e.withheld == nil && e.variation != (variation{}) {
			m.varying[n] = append(m.varying[n], e)
		}
		if e.withheld == nil || e.id != "" {
			m.byName[n] = append(m.byName[n], e)
		}
	}
	return m
}

// offer pairs a record with an event that it equals, or else with the first one that it may belong to.
func (m *matcher) offer(id string, r *dedup.Record) {
	at := Place{Topic: r.Topic, Partition: r.Partition, Offset: r.Offset}
	owner := m.taken[at]
	if owner != nil && owner.isEqual() && owner.pair.Place == at {
		return
	}
	n := name{id: id}
	if _, known := m.byName[n]; !known {
		n = name{topic: r.Topic, key: string(r.Key)}
	}
	if _, known := m.byName[n]; !known {
		return
	}
	value := digestOf(r.Value)
	same := content{n, value}
	for _, e := range dropPaired(m.byContent, same, (*expected).isEqual) {
		if !e.isEqual() && len(e.differences(r, value)) == 0 {
			e.pair = &pair{Place: at}
			return
		}
	}
	if next := dropPaired(m.varying, n, (*expected).isEqual); len(next) > 0 {
		if found := next[0].differences(r, value); areNotes(found) {
			next[0].pair = &pair{Place: at, differences: found}
			return
		}
	}
	for _, e := range dropPaired(m.byName, n, (*expected).isPairedInTopic) {
		if owner == nil && !e.isPairedInTopic() && e.mayOwn(r, value) {
			e.pair = &pair{Place: at, differences: []*Difference{e.withheld}}
			if e.withheld == nil {
				e.pair.differences = e.differences(r, value)
			}
			return
		}
	}
}

// dropPaired shortens a list by its leading paired events, and returns the rest.
func dropPaired[K comparable](lists map[K][]*expected, key K, paired func(*expected) bool) []*expected {
	list := lists[key]
	for len(list) > 0 && paired(list[0]) {
		list = list[1:]
		lists[key] = list
	}
	return list
}

// mayOwn reports whether a record with the event's name can be Debezium's version of it, although it differs.
func (e *expected) mayOwn(r *dedup.Record, value digest) bool {
	timely := r.Time.After(e.committed.Add(-time.Second))
	if e.dated {
		timely = r.Time.Equal(e.record.Time)
	}
	switch {
	case e.unselected: // it may be an archived copy, or another connector's event
		return timely && areNotes(e.differences(r, value))
	case e.id == "":
		return timely
	}
	return r.Topic == e.topic || len(e.id) >= uniqueIDLength || value == e.value && bytes.Equal(r.Key, e.record.Key)
}
