// Package judge counts what is missing, repeated and out of order among delivered events. It shares no
// code with the relay.
//
// The torture bench and the simulation have judges of their own. They also know of restores, of
// compaction, and of the moment at which a position was confirmed.
package judge

// Verdict is what one record is.
type Verdict int

// The verdicts.
const (
	First    Verdict = iota // the first copy of its event, in order
	Late                    // the first copy, and a newer event of its key came before it
	Repeat                  // a further copy
	Stranger                // of no event that was committed
)

// Judge knows events by their numbers, from 1 on. Those of a key grow in the order of the commits.
type Judge struct {
	copies []int          // by number
	newest map[string]int // by key
	counts [Stranger + 1]int
}

// New makes a judge of so many committed events.
func New(events int) *Judge {
	return &Judge{copies: make([]int, events+1), newest: map[string]int{}}
}

// Record judges the next record. Those of a key have to come in the order of their offsets. The key
// names all that must keep its order, so it may have the topic or the partition in it.
func (j *Judge) Record(key string, number int) Verdict {
	v := First
	switch {
	case number < 1 || number >= len(j.copies):
		j.counts[Stranger]++
		return Stranger
	case j.copies[number] > 0:
		v = Repeat
	case number < j.newest[key]:
		v = Late
	default:
		j.newest[key] = number
	}
	j.copies[number]++
	j.counts[v]++
	return v
}

// Newest is the highest number that a key has had.
func (j *Judge) Newest(key string) int { return j.newest[key] }

// Count says how many records have got a verdict.
func (j *Judge) Count(v Verdict) int { return j.counts[v] }

// Missing are the numbers of the events without a record.
func (j *Judge) Missing() (numbers []int) {
	for number := 1; number < len(j.copies); number++ {
		if j.copies[number] == 0 {
			numbers = append(numbers, number)
		}
	}
	return numbers
}
