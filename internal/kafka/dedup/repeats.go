package dedup

import "hash/maphash"

// A predecessor's late batch can arrive after a relay's deduplication scan, and that relay then repeats its events.
// If it is killed in the middle, Kafka has every event of the key, but an old one is last. So once a scan finds an
// own event twice, no event of that key counts as delivered, and all that come again are sent (I2).

// keyHash identifies a key in a topic. A collision costs duplicates at most.
type keyHash uint32

func (x *Index) hashKey(topic string, key []byte) keyHash {
	return keyHash(31*maphash.String(x.seed, topic) + maphash.Bytes(x.seed, key))
}

// noteIfRepeat marks the key of an own copy that is about to be added, if the index has its event already. alias is
// the copy's digest without schema ids, or zero.
func (x *Index) noteIfRepeat(d, alias Digest, key keyHash) {
	if _, otherForm := x.aliases[alias]; otherForm || x.Has(d) {
		x.repeated[key] = struct{}{}
	}
}

// RepeatedKeys returns the number of keys whose events are all sent again.
func (x *Index) RepeatedKeys() int { return len(x.repeated) }

// Delivered reports whether an event has a copy and need not be sent. It treats a nil Index as empty.
func (x *Index) Delivered(d Digest) bool {
	if !x.Has(d) {
		return false
	}
	_, repeated := x.repeated[x.newest[d].key]
	return !repeated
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
