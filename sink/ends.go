package sink

import "maps"

// Ends returns the last known end of each registered partition. With nothing in flight, all records of this sink lie
// below it. A partition that may have an unacknowledged record is left out.
func (k *Kafka) Ends() map[Partition]int64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	ends := maps.Clone(k.progress.registered)
	maps.DeleteFunc(ends, func(p Partition, _ int64) bool {
		l := k.topics.lane(p)
		return l != nil && l.doubt != nil
	})
	return ends
}
