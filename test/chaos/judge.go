package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/google/uuid"

	"github.com/walpost/walpost/internal/testkit/topic"
)

// copyOf is a further copy of an event.
type copyOf struct {
	event     int
	topic     string
	partition int32
	offset    int64
}

// keyInPartition is a key in one partition.
type keyInPartition struct {
	key       int
	partition int32
}

// judge compares PostgreSQL with Kafka. It reads on from where it stopped.
type judge struct {
	bench *bench
	truth *truth
	from  map[string]map[int]int64

	stored, discarded int // events that were in quarantine, and that were given up there

	ghosts    int                     // events that only Kafka has: the database lost them
	shown     int                     // events that are missing, and covered by a gap that was shown
	firsts    map[keyInPartition]int  // newest version among first copies
	repeats   map[keyInPartition]int  // newest version among the others
	home      map[int]int32           // partition of a key
	last      map[int]int             // the last event of a key
	younger   int                     // repeats in topics that are younger than the restored database
	strange   int                     // records of foreign producers
	behind    map[int]int             // of a key: the version that was missing, and came late
	followed  int                     // events that came again after one
	repeated  map[int][]repeat        // by key
	endsOld   map[keyInPartition]bool // the last record is an allowed repeat, and not of the newest version
	afterLate int                     // repeats that are a predecessor's late copies, or follow from them
	arrived   int
	checked   int // samples that are done with
	early     int // events before that of which the samples were checked

	copies     []copyOf // further copies of an event
	misordered []copyOf
	moved      []copyOf // in a second partition
	wrong      []copyOf // with another key or value
	strangers  []string // records that no committed event stands for
	unbacked   []string // confirmed before Kafka had them
	lost       []int
	excused    []int    // missing at this look, and covered by a gap
	stale      []int    // newest events of their keys that are not their last record
	backwards  int      // repeats out of order among themselves
	misplaced  []string // in Kafka although quarantine has them, or otherwise than it says

	mu      sync.Mutex
	grows   map[string]bool // topics that were given partitions
	givenUp map[string]bool // ids of events that an operator has discarded
}

func newJudge(b *bench) *judge {
	return &judge{
		bench: b, truth: newTruth(), from: map[string]map[int]int64{},
		firsts: map[keyInPartition]int{}, repeats: map[keyInPartition]int{}, home: map[int]int32{}, last: map[int]int{}, behind: map[int]int{}, grows: map[string]bool{}, givenUp: map[string]bool{},
		repeated: map[int][]repeat{}, endsOld: map[keyInPartition]bool{},
	}
}

// grown notes that a topic is given partitions: its keys move.
func (j *judge) grown(name string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.grows[name] = true
}

func (j *judge) mayMove(name string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.grows[name]
}

// look reads what is new and finds what is wrong. The writers must rest.
func (j *judge) look(ctx context.Context, thorough bool) error {
	if err := j.truth.read(ctx, j.bench.servers); err != nil {
		return err
	}
	gaps, err := j.bench.servers.readGaps(ctx, "true")
	if err != nil {
		return err
	}
	for i := range j.truth.events {
		e := &j.truth.events[i]
		e.late = e.late || covered(gaps, e) // it may come after newer ones
	}
	if err := j.truth.compare(ctx, j.bench.servers, thorough); err != nil {
		return err
	}
	for _, t := range j.bench.kinds.there() {
		name := topicOf + t
		records, err := topic.ReadFrom(ctx, j.bench.servers.kafka.DirectAddr(), name, j.from[name])
		if err != nil {
			return err
		}
		if j.from[name] == nil {
			j.from[name] = map[int]int64{}
		}
		for i := range records {
			r := &records[i]
			j.from[name][r.Partition] = r.Offset + 1
			j.record(t, r)
		}
	}
	// Read after Kafka: an event leaves the store when it is there.
	if err := j.readStore(ctx); err != nil {
		return err
	}
	j.missing()
	return nil
}

func (j *judge) missing() {
	j.lost, j.stale, j.excused = nil, nil, nil
	newest := map[int]int{}
	for i := range j.truth.events {
		e := &j.truth.events[i]
		spot := keyInPartition{e.key, e.partition}
		switch {
		case e.undone, e.kept:
		case j.truth.keys[e.key].kind == compacted:
			newest[e.key] = i
		case e.partition < 0 && !e.shown:
			j.lost = append(j.lost, i)
		case j.endsOld[spot] && e.version == j.firsts[spot]:
			j.stale = append(j.stale, i)
		}
	}
	for key, i := range newest {
		last, ok := j.last[key]
		if j.truth.events[i].shown || ok && (last == i || j.truth.events[last].undone || j.truth.events[last].late) {
			continue // after what only Kafka has, there may be nothing newer to send
		}
		j.stale = append(j.stale, i)
	}
}

func (j *judge) record(aggregateType string, r *topic.Record) {
	if _, ok := r.Header(foreignHeader); ok {
		j.strange++
		return
	}
	header, _ := r.Header("id")
	id, err := uuid.ParseBytes(header)
	at, ok := j.truth.byID[id]
	if err != nil || !ok {
		j.strangers = append(j.strangers, fmt.Sprintf("%s/%d at %d: event id %q, value %.80q", r.Topic, r.Partition, r.Offset, header, r.Value))
		return
	}
	j.arrived++
	e := &j.truth.events[at]
	key := j.truth.keys[e.key]
	j.last[e.key] = at // a compacted key stays in its partition
	if e.undone {
		j.ghosts++
		return
	}
	here := copyOf{at, r.Topic, int32(r.Partition), r.Offset}
	value := e.value
	if _, e.changed = r.Header(replacedHeader); e.changed {
		value = hash([]byte(replacement(e.version)))
	}
	if key.kind != aggregateType || key.id != string(r.Key) || hash(r.Value) != value {
		j.wrong = append(j.wrong, here)
	}
	if key.kind == compacted {
		return // what came before may be gone, and has to come again then
	}
	spot := keyInPartition{e.key, int32(r.Partition)}
	if e.version >= j.firsts[spot] {
		if j.endsOld[spot] && e.version > j.firsts[spot] { // without this event, an old one would have stayed last
			j.misordered = append(j.misordered, here)
		}
		delete(j.endsOld, spot)
	}
	if e.partition >= 0 && j.followsLateCopy(e, r) {
		j.afterLate++
		if e.version < j.firsts[spot] {
			j.endsOld[spot] = true
		}
		return
	}
	if e.partition >= 0 && j.behind[e.key] > 0 && e.version > j.behind[e.key] && !e.again {
		// An earlier event of the key was missing, and came late: the later ones follow
		// it once more, so that the last value stays the last.
		e.again = true
		j.followed++
		return
	}
	if e.partition >= 0 && j.bench.kinds.isForgotten(key.kind) {
		j.younger++
		return
	}
	if e.partition >= 0 {
		j.copies = append(j.copies, here)
		if len(j.copies) < 1000 {
			j.bench.note("duplicate: %s; %d and %d in %s/%d", j.describe(at), e.offset, r.Offset, r.Topic, r.Partition)
		}
		if e.version <= j.repeats[spot] {
			j.backwards++
		}
		j.repeats[spot] = e.version
		return
	}
	e.partition, e.offset = int32(r.Partition), r.Offset
	e.writer = r.Producer
	if e.late {
		j.behind[e.key] = e.version
	}
	if e.version <= j.firsts[spot] && !e.late {
		j.misordered = append(j.misordered, here)
	}
	j.firsts[spot] = max(e.version, j.firsts[spot])
	if home, ok := j.home[e.key]; ok && home != int32(r.Partition) && !j.mayMove(r.Topic) {
		j.moved = append(j.moved, here)
	}
	j.home[e.key] = int32(r.Partition)
}

// followsLateCopy notes that r repeats e, and reports whether a predecessor's late copy explains that.
func (j *judge) followsLateCopy(e *event, r *topic.Record) bool {
	first := topic.Record{Topic: r.Topic, Partition: int(e.partition), Offset: e.offset, Producer: e.writer}
	this := repeat{placeOf(&first), placeOf(r)}
	earlier := j.repeated[e.key]
	j.repeated[e.key] = append(earlier, this)
	return j.bench.scans.explains(this, earlier)
}

// leap begins an era: versions that the database lost are handed out again.
func (j *judge) leap(ctx context.Context, era int) error {
	if err := j.truth.leap(ctx, j.bench.servers, era); err != nil {
		return err
	}
	j.forget()
	j.mu.Lock()
	defer j.mu.Unlock()
	clear(j.givenUp) // the database may have forgotten it
	return nil
}

// filled demands what was excused at this look. Whatever the gaps cover may come
// after newer events.
func (j *judge) filled(gaps []gap) {
	for _, i := range j.excused {
		j.truth.events[i].shown = false
	}
	j.shown -= len(j.excused)
	for i := range j.truth.events {
		e := &j.truth.events[i]
		e.late = e.late || covered(gaps, e)
	}
}

// forget takes the versions back that are undone.
func (j *judge) forget() {
	clear(j.firsts)
	clear(j.repeats)
	clear(j.endsOld)
	for i := range j.truth.events {
		if e := &j.truth.events[i]; !e.undone && e.partition >= 0 {
			spot := keyInPartition{e.key, e.partition}
			j.firsts[spot] = max(j.firsts[spot], e.version)
		}
	}
}

// confirmations is I1 and I4: an event below a confirmed position lies below
// where its partition ended afterwards. The first sample that covers an event is
// the strictest for it.
func (j *judge) confirmations() {
	samples := j.bench.sampler.all()
	for ; j.early < len(j.truth.events); j.early++ {
		e := &j.truth.events[j.early]
		// Events come in commit order, and what is confirmed is above the commit.
		for j.checked < len(samples) && !samples[j.checked].covers(e) {
			j.checked++
		}
		if j.checked == len(samples) {
			return // not covered yet: next time
		}
		s := samples[j.checked]
		if e.undone || e.shown || e.late || e.refused || s.confirmed.era != e.commit.era || j.truth.keys[e.key].kind == compacted {
			continue
		}
		ends := s.ends[topicOf+j.truth.keys[e.key].kind]
		if e.partition < 0 || int(e.partition) < len(ends) && ends[e.partition] >= 0 && e.offset >= ends[e.partition] {
			j.unbacked = append(j.unbacked, fmt.Sprintf("%s: at %s it was confirmed, by position %X or the cursor, and partition %d ended at %v",
				j.describe(j.early), s.at.UTC().Format("15:04:05.000"), s.confirmed.lsn, e.partition, ends))
		}
	}
}

func (j *judge) String() string {
	return fmt.Sprintf("%d events, %d records, %d repeats from late requests: %d lost, %d last values too old, %d duplicated, %d out of order (%d among repeats), %d in a second partition, %d altered, %d never committed, %d confirmed too early, %d against the word of quarantine",
		len(j.truth.events), j.arrived, j.afterLate, len(j.lost), len(j.stale), len(j.copies), len(j.misordered), j.backwards, len(j.moved), len(j.wrong), len(j.strangers), len(j.unbacked), len(j.misplaced))
}

// maxShown of each kind of failure.
const maxShown = 5

// verdict is an error that tells what is wrong.
func (j *judge) verdict() error {
	if len(j.lost)+len(j.stale)+len(j.copies)+len(j.misordered)+len(j.moved)+len(j.wrong)+len(j.strangers)+len(j.unbacked)+len(j.misplaced) == 0 {
		return nil
	}
	var out strings.Builder
	fmt.Fprintln(&out, j)
	for _, kind := range []struct {
		name   string
		copies []copyOf
	}{{"duplicated", j.copies}, {"out of order", j.misordered}, {"in a second partition", j.moved}, {"altered", j.wrong}} {
		for _, c := range sampled(kind.copies) {
			fmt.Fprintf(&out, "%s: %s", kind.name, j.history(c.event))
		}
	}
	for _, i := range sampled(j.lost) {
		fmt.Fprintf(&out, "lost: %s", j.history(i))
	}
	for _, i := range sampled(j.stale) {
		last := "nothing"
		if at, ok := j.last[j.truth.events[i].key]; ok {
			last = j.describe(at)
		}
		fmt.Fprintf(&out, "not the last value: %s    which is %s\n", j.history(i), last)
	}
	for _, text := range sampled(j.strangers) {
		fmt.Fprintf(&out, "never committed: %s\n", text)
	}
	for _, text := range sampled(j.misplaced) {
		fmt.Fprintf(&out, "against the word of quarantine: %s\n", text)
	}
	for _, text := range sampled(j.unbacked) {
		fmt.Fprintf(&out, "confirmed too early: %s\n", text)
	}
	return finding{errors.New(out.String())}
}

// sampled are the first ones, and the last.
func sampled[T any](list []T) []T {
	if len(list) <= maxShown {
		return list
	}
	return append(append([]T{}, list[:maxShown-1]...), list[len(list)-1])
}
