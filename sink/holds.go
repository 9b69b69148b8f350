package sink

// someOfEach cuts a sorted list to MaxHolds. It keeps the first hold of each reason: many missing topics
// must not hide that a partition of another topic is held.
func someOfEach(holds []Hold) []Hold {
	first := map[string]int{}
	for i := len(holds) - 1; i >= 0; i-- {
		first[holds[i].Reason] = i
	}
	spare, kept := MaxHolds-len(first), holds[:0]
	for i := range holds {
		if first[holds[i].Reason] != i {
			if spare--; spare < 0 {
				continue
			}
		}
		kept = append(kept, holds[i])
	}
	return kept[:min(len(kept), MaxHolds)]
}

// holdSet tracks which lanes and topics are blocked, so that nobody has to search all of them. The
// sink's mutex guards it.
type holdSet struct {
	lanes  map[*lane]struct{}
	topics int // how many
}

func (s *holdSet) beginLane(l *lane, h *Hold) {
	l.hold, s.lanes[l] = h, struct{}{}
}

// endLane ends a lane's hold, if it has one.
func (s *holdSet) endLane(l *lane) {
	if l.hold != nil {
		delete(s.lanes, l)
		l.hold = nil
	}
}

func (s *holdSet) beginTopic(t *topic, h *Hold) {
	t.hold = h
	s.topics++
}

func (s *holdSet) endTopic(t *topic) {
	t.hold = nil
	s.topics--
}
