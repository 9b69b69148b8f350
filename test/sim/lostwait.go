package sim

import (
	"slices"
	"time"
)

// This file has the promise that a topic which has lost records waits for them, and its limits.

// uncheckedFor is how long after an acknowledgement the sink sends without checking the topic, plus the way there.
const uncheckedFor = 2500 * time.Millisecond

// mustWait says that no newer event may reach a topic before those that it has lost. The cluster's mutex is held.
func (w *world) mustWait(topic string) bool {
	p, losses := w.plan, 0
	for _, s := range p.Steps {
		if s.Kind == "topic-lost" || s.Kind == "kafka-moved" {
			losses++
		}
	}
	switch {
	case p.Continue, w.cluster.overtaken[topic]:
	case losses > 1: // the second may fall into the backfill of the first
	case p.has("compact") && p.has("kafka-moved"): // a mirror has the newer events, and lacks the older ones
	case p.has("restore"): // the database may forget the gap
	case p.has("delay", "slow", "freeze", "kafka-hold", "list", "lose-request", "lose-answer"): // a batch arrives long after its check, or the check fails
	default:
		return true
	}
	return false
}

// waits says that an open gap holds a topic. The server's mutex is held.
func (pg *postgres) waits(topic string) bool {
	return slices.ContainsFunc(pg.openGapRows(), func(g *gapRow) bool { return pg.waitsFor(g) && g.covers(nil, &row{Topic: topic}) })
}

func (pg *postgres) waitsFor(g *gapRow) bool { return !pg.world.plan.Continue && g.HoldsTopics() }
