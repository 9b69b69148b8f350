package sink

// refusalSpacing sizes a lane's batches by the distance between its refused records. A broker refuses a whole batch
// for one record, so frequent refusals would each cost a full batch, and the search within it.
type refusalSpacing struct {
	accepted int // records since the last refusal
	limit    int // records in a batch; 0: nothing was refused
}

// onRefused returns the next batch's limit, which is high after a rare refusal.
func (s *refusalSpacing) onRefused() int {
	s.limit = 2*s.accepted + 1
	s.accepted = 0
	return s.limit
}

// onAccepted returns the next batch's limit, which triples with each full batch.
func (s *refusalSpacing) onAccepted(records int) int {
	s.accepted += records
	if s.limit > 0 {
		s.limit = max(s.limit, 2*s.accepted+1)
	}
	return s.limit
}
