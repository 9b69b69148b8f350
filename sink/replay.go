package sink

import (
	"cmp"
	"time"

	"github.com/walpost/walpost/internal/kafka/dedup"
)

// Digest tells records apart by what they say.
func Digest(r *Record) [16]byte { return dedup.NewHasher().Sum(r.content()) }

func (r *Record) content() dedup.Content {
	return dedup.Content{Topic: r.Topic, Key: r.Key, Value: r.Value, Headers: r.Headers}
}

// replay is the time after Recover in which PostgreSQL resends events that a predecessor may have
// delivered. Kafka.mu guards it.
type replay struct {
	matcher    *dedup.Matcher // nil if the deduplication scan found nothing, and when the replay is over
	comparison *dedup.Tail    // nil unless Recovery.Compare asked for one
	end        uint64         // events from this Tag.Commit on are new; 0 until ReplayOver
	frontier   frontier
	fromTables bool               // see Recovery.Rows
	mustSend   func(*Record) bool // see SendBehind; may be nil
	committed  map[Tag]time.Time  // Record.Committed by commitKey, which a topic's waiting queue does not store
	replaced   []Replaced         // see TakeReplaced
	reuse      Reuse
	// ambiguous reports that some table reuses ids. A digest alone then proves nothing, and it does not name its table.
	ambiguous bool

	exact     bool   // see Recovery.Exact
	slotAhead bool   // see Recovery.SlotAhead
	estimated bool   // see Recovery.EstimatedCommits
	found     bool   // the scan has found events, or may have missed some
	stale     bool   // the offsets are not exact in this term, whatever is settled
	first     uint64 // the Tag.Commit of the first record that was submitted, or zero
}

func newReplay(r *Recovery, tail *dedup.Tail, compare bool, replaced []Replaced) replay {
	p := replay{frontier: newFrontier(r, tail, compare), fromTables: r.Rows, replaced: replaced}
	p.exact = r.Exact && len(tail.Lost) == 0
	p.slotAhead = r.SlotAhead
	p.estimated = r.EstimatedCommits && !r.Rows
	p.found = tail.Index.Len() > 0 || len(r.Skip) > 0 || tail.Incomplete() != ""
	p.stale = r.Rows
	if tail.Index.Len() > 0 {
		p.matcher, p.committed = dedup.NewMatcher(tail.Index, r.MaxIDs/4, compare), make(map[Tag]time.Time)
		if compare {
			p.comparison = tail
		}
	}
	return p
}

// active reports whether any record can still turn out to be delivered.
func (p *replay) active() bool { return p.matcher.Index().Len() > 0 }

// isSettled reports whether no successor needs the scanned records once the transactions below settled are settled.
func (p *replay) isSettled(settled uint64) bool {
	end := cmp.Or(p.frontier.end, p.end)
	return end > 0 && settled >= end && p.comparison == nil
}

// isExactAt reports whether the offsets at a position leave only such scanned records to a successor as come again.
func (p *replay) isExactAt(settled uint64) bool {
	switch {
	case p.stale:
		return false
	case !p.found, p.isSettled(settled):
		return true
	}
	return p.exact && !p.slotAhead && (p.first == 0 || p.first >= settled)
}

// onSubmit is called with the Tag.Commit of each record, before it is matched.
func (p *replay) onSubmit(commit uint64) {
	if p.first == 0 {
		p.first = commit
	}
	if p.frontier.seeking && p.end == 0 {
		p.frontier.seek(p.matcher, commit)
	}
}

// rememberCommit keeps the commit time of a record that waits for its topic's partitions.
func (p *replay) rememberCommit(r *Record) {
	if p.active() {
		p.committed[p.commitKey(r.Tag)] = r.Committed
	}
}

// commitKey identifies the records that share a commit time. The rows of a table have one each.
func (p *replay) commitKey(tag Tag) Tag {
	if p.fromTables {
		return Tag{Ordinal: tag.Ordinal}
	}
	return Tag{Commit: tag.Commit}
}

// match reports whether a predecessor has delivered the record. The replay must be active.
func (p *replay) match(r *Record) bool {
	committed := r.Committed
	if committed.IsZero() {
		committed = p.committed[p.commitKey(r.Tag)]
	}
	kind := p.reuse.kindOf(r.Tag)
	c := dedup.Candidate{
		Content: r.content(), Partition: r.Partition, Time: r.Time, Dated: r.Dated,
		ReusedID: p.reuse.Affects(r), Exact: p.exact, SlotAhead: p.slotAhead, MustSend: p.isSentBehind(r),
	}
	if !p.fromTables {
		c.Committed = committed
	}
	if kind != UniqueIDs && kind != ReloadedIDs && !p.estimated {
		c.RowWritten = committed
	}
	return p.matcher.Match(&c)
}

func (p *replay) isSentBehind(r *Record) bool { return p.mustSend != nil && p.mustSend(r) }

// claim reports whether Kafka has a quarantined event. It takes the copy, unless the event's row is going to be submitted too.
func (p *replay) claim(d dedup.Digest) bool {
	if p.ambiguous {
		return false
	}
	if p.fromTables {
		return p.matcher.Index().Delivered(d)
	}
	return p.matcher.Index().Claim(d)
}

// release frees the index once the replay is over, unless records that may match still wait for their topic's partitions.
func (p *replay) release(topics map[string]*topic) {
	if p.end == 0 || p.matcher == nil {
		return
	}
	for _, t := range topics {
		if t.waiting.count > 0 {
			return
		}
	}
	p.matcher, p.mustSend, p.committed = nil, nil, nil
}

// isDelivered reports whether a predecessor has delivered a record, and notes how far it had come. The mutex is held.
func (k *Kafka) isDelivered(r *Record) bool {
	if !k.replay.active() {
		return false
	}
	if !k.replay.match(r) {
		if k.replay.frontier.seeking && !k.quarantine.holds(r) && !k.replay.isSentBehind(r) { // a predecessor may have settled those
			k.replay.frontier.countMissing(r)
		}
		return false
	}
	k.replay.frontier.missing = 0
	if !k.replay.fromTables {
		k.quarantine.deliveredUpTo = max(k.quarantine.deliveredUpTo, r.Tag.Commit)
	}
	return true
}

// settleKnown acks the waiting records that turned out to be delivered when their topic's partitions became known.
func (k *Kafka) settleKnown() {
	k.mu.Lock()
	found := k.alreadyThere
	k.alreadyThere = nil
	k.replay.release(k.topics)
	k.buffer.wakeCaller()
	k.mu.Unlock()
	if len(found) > 0 {
		k.observer.AlreadyThere(len(found))
		k.opt.Acked(found)
	}
}

// SendBehind says which records are sent though Kafka has them: an older one of their key is in quarantine, and Kafka
// lacks it. It must be called before the first Submit after Recover. Where the tables are read, the older one comes again
// itself.
func (k *Kafka) SendBehind(is func(*Record) bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.replay.matcher != nil && !k.replay.fromTables {
		k.replay.mustSend = is
	}
}

// ReplayOver says that from here on nothing comes that a predecessor can have
// delivered: only transactions with a Tag.Commit from commit on.
func (k *Kafka) ReplayOver(commit uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.replay.end = commit
	if !k.quotaSlowed {
		k.scanOff = "" // whatever was not read does not come again
	}
	k.replay.release(k.topics)
}

// Delivered says whether a record is in Kafka since before the start. It must be asked
// before the first Submit after Recover.
func (k *Kafka) Delivered(r *Record) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	p, c := &k.replay, r.content()
	return p.active() && c.HasID() && p.claim(p.matcher.Index().DigestOf(dedup.NewHasher(), c))
}

// DeliveredDigest is Delivered for a record of which only the digest is known.
func (k *Kafka) DeliveredDigest(digest [16]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replay.claim(digest)
}

// Superseded returns those of some events whose copy in Kafka is followed by a later session's record of the same key.
// It must be called after Recover, and before Delivered and Submit.
func (k *Kafka) Superseded(events []dedup.Digest) map[dedup.Digest]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.replay.matcher.Index().Superseded(events)
}

// HasDigest is DeliveredDigest for an event that may still be submitted: it leaves the record for that to find.
func (k *Kafka) HasDigest(digest [16]byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return !k.replay.ambiguous && k.replay.matcher.Index().DeliveredInAnyForm(digest)
}
