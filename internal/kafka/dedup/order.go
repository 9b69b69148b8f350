package dedup

import (
	"hash/maphash"
	"slices"
)

// A copy counts as delivered only if no older event of its key may follow it in Kafka. Otherwise the event is sent again,
// so that the key ends with its newest event (I2). Index.inOrder decides that from two signs:
//
//   - A later session has written an older event of the key, as a late backfill does before it repeats the newer ones.
//   - This installation has written an event of the key twice, as after a predecessor's late batch. A relay that is killed
//     while it repeats those events may have confirmed the older ones, so they need not come again. The sign ends when a
//     later session writes a new event of the key, because that session has first repeated all the others.

// inOrder reports whether no older event may follow a copy. older is the run that has its key's previous event, or zero.
func (x *Index) inOrder(c newestCopy, older runID) bool {
	return x.repeated[c.key] == 0 && !x.runs.precedes(c.run, older)
}

// RepeatedKeys returns the number of keys whose events are all sent again.
func (x *Index) RepeatedKeys() int { return len(x.repeated) }

// Delivered reports whether an event has a copy and need not be sent. It treats a nil Index as empty.
func (x *Index) Delivered(d Digest) bool {
	return x.Has(d) && x.inOrder(*x.newest.find(d), 0)
}

// DeliveredInAnyForm is Delivered for a digest that may be one without schema ids.
func (x *Index) DeliveredInAnyForm(d Digest) bool {
	return x != nil && (x.Delivered(d) || x.Delivered(x.aliases[d]))
}

// Claim is Delivered, and also takes one copy of the event if there is any.
func (x *Index) Claim(d Digest) bool {
	delivered := x.Delivered(d)
	x.Take(d)
	return delivered
}

// Superseded returns those of some events whose copy is not in order if all other own records of its key are older.
// A full index lacks records, so it returns all that have a copy. No copy may have been taken yet.
func (x *Index) Superseded(events []Digest) map[Digest]bool {
	copies := make(map[keyHash][]newestCopy)
	for _, d := range events {
		if x.Has(d) {
			c := *x.newest.find(d)
			copies[c.key] = append(copies[c.key], c)
		}
	}
	if len(copies) == 0 {
		return nil
	}
	written := make(map[keyHash][]runID)
	for _, bucket := range x.newest {
		for _, c := range bucket {
			if copies[c.key] != nil && x.runs.isOwn(c.run) && !slices.Contains(written[c.key], c.run) {
				written[c.key] = append(written[c.key], c.run)
			}
		}
	}
	superseded := make(map[Digest]bool)
	for key, list := range copies {
		for _, c := range list {
			superseded[c.digest] = x.full || slices.ContainsFunc(written[key], func(other runID) bool { return !x.inOrder(c, other) })
		}
	}
	return superseded
}

// keyHash identifies a key in a topic. Two keys that collide are treated as one.
type keyHash uint32

func (x *Index) hashKey(topic string, key []byte) keyHash {
	return keyHash(31*maphash.String(x.seed, topic) + maphash.Bytes(x.seed, key))
}
