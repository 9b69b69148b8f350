package sink

// topicMap holds the topics that the sink knows, by name. The sink's mutex guards it.
type topicMap map[string]*topic

// hasUnsettledBatchOfOther reports whether a batch with another producer id is unsettled. A fence could reject its retry.
func (m topicMap) hasUnsettledBatchOfOther(producerID int64) bool {
	for _, t := range m {
		for _, l := range t.lanes {
			if (l.state == sending || l.maybeStored > 0) && l.producer.id != producerID {
				return true
			}
		}
	}
	return false
}

// lane returns nil for a partition that is not known.
func (m topicMap) lane(p Partition) *lane {
	if t := m[p.Topic]; t != nil && int(p.Number) < len(t.lanes) {
		return t.lanes[p.Number]
	}
	return nil
}
