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
