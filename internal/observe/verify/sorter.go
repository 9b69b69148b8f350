package verify

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"unsafe"

	"github.com/walpost/walpost/internal/base/problem"
)

const entrySize = int(unsafe.Sizeof(entry{}))

// raw returns the memory of entries as bytes. Only this process reads them again.
func raw(list []entry) []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(unsafe.SliceData(list))), len(list)*entrySize)
}

// rank is where an entry belongs in an order: by hash, then by class, then by rest. It is what is moved and compared while
// entries are sorted, because it is small.
type rank struct {
	hash, rest uint64
	class      uint32
	i          int32 // of the entry in its chunk
}

func (a *rank) before(b *rank) bool {
	switch {
	case a.hash != b.hash:
		return a.hash < b.hash
	case a.class != b.class:
		return a.class < b.class
	}
	return a.rest < b.rest
}

func (a rank) compare(b rank) int {
	switch {
	case a.before(&b):
		return -1
	case b.before(&a):
		return 1
	}
	return 0
}

// order defines how a sorter ranks entries.
type order func(*entry) rank

func byID(e *entry) rank    { return rank{hash: e.id, rest: uint64(e.at)} }
func byPlace(e *entry) rank { return rank{hash: uint64(e.at)} }

// byKey ranks first a key's records in its own partition, then those in others, and then its absent events, the newest first.
func byKey(e *entry) rank {
	switch {
	case e.is(absent):
		return rank{hash: e.key, class: 2, rest: math.MaxInt64 - uint64(e.order)}
	case !e.is(inKeyPartition):
		return rank{hash: e.key, class: 1, rest: uint64(e.at)}
	}
	return rank{hash: e.key, rest: uint64(e.at)}
}

// sorter is an external merge sort. It keeps one chunk of entries in memory, and the rest in an unlinked temporary file.
type sorter struct {
	dir  string
	by   order
	most int

	chunk []entry
	ranks []rank  // of the chunk, while it is sorted
	ends  []int32 // for sort
	file  *os.File
	runs  []int64 // bytes of the sorted parts of the file, one after the other
	count int64
}

const (
	chunkEntries = 1 << 16 // 3.7 MB: much of it fits in the CPU cache
	blockEntries = 1 << 10 // are written and read at once
	readEntries  = 1 << 16 // a reader has about so many in memory, of all runs together
)

const roomHint = "set TMPDIR, or --temp-dir of walpost verify, to a writable directory; in a container, mount a volume at /tmp. 100 million events need about 15 GB"

func newSorter(dir string, by order) *sorter {
	return &sorter{dir: dir, by: by, most: chunkEntries}
}

// next adds an empty entry, which the caller fills in at once. That is faster than copying one.
func (s *sorter) next() (*entry, error) {
	if s.chunk == nil {
		s.chunk = make([]entry, 0, s.most) // only the used pages take memory
	}
	if len(s.chunk) == s.most {
		if err := s.spill(); err != nil {
			return nil, err
		}
	}
	s.chunk, s.count = append(s.chunk, entry{}), s.count+1
	return &s.chunk[len(s.chunk)-1], nil
}

func (s *sorter) add(list ...entry) error {
	for i := range list {
		e, err := s.next()
		if err != nil {
			return err
		}
		*e = list[i]
	}
	return nil
}

// sort leaves the chunk as it is, and returns the order of its entries. The first bits of the hashes
// bring them nearly to their places.
func (s *sorter) sort() []rank {
	const first = 16
	s.ends = slices.Grow(s.ends[:0], 1<<first+1)[:1<<first+1]
	ends := s.ends
	clear(ends)
	for i := range s.chunk {
		ends[s.by(&s.chunk[i]).hash>>(64-first)+1]++
	}
	for i := range 1 << first {
		ends[i+1] += ends[i]
	}
	s.ranks = slices.Grow(s.ranks[:0], len(s.chunk))[:len(s.chunk)]
	for i := range s.chunk {
		r := s.by(&s.chunk[i])
		r.i = int32(i)
		at := &ends[r.hash>>(64-first)]
		s.ranks[*at] = r
		*at++
	}
	// Most ranks are alone with their first bits. One pass finds the others that are out of order.
	for i := 1; i < len(s.ranks); i++ {
		if s.ranks[i-1].hash < s.ranks[i].hash {
			continue
		}
		bits, begin := s.ranks[i].hash>>(64-first), int32(0)
		if bits > 0 {
			begin = ends[bits-1]
		}
		sortRanks(s.ranks[begin:ends[bits]])
		i = int(ends[bits])
	}
	return s.ranks
}

// sortRanks sorts a few ranks by insertion, which needs no call for each comparison.
func sortRanks(list []rank) {
	if len(list) > 24 {
		slices.SortFunc(list, rank.compare)
		return
	}
	for i := 1; i < len(list); i++ {
		r, at := list[i], i
		for ; at > 0 && r.before(&list[at-1]); at-- {
			list[at] = list[at-1]
		}
		list[at] = r
	}
}

func (s *sorter) spill() error {
	sorted := s.sort()
	if s.file == nil {
		f, err := os.CreateTemp(s.dir, "walpost-verify-")
		if err != nil {
			return &problem.Error{Text: "cannot write temporary files for the comparison: " + err.Error(), Fix: problem.Plain(roomHint)}
		}
		s.file = f
		_ = os.Remove(f.Name()) // it stays usable until it is closed
	}
	s.runs = append(s.runs, int64(len(sorted)*entrySize))
	block := make([]entry, 0, blockEntries)
	for list := range slices.Chunk(sorted, blockEntries) {
		block = block[:len(list)]
		for i := range list {
			block[i] = s.chunk[list[i].i]
		}
		if _, err := s.file.Write(raw(block)); err != nil {
			return &problem.Error{Text: "cannot write temporary files for the comparison: " + err.Error(), Fix: problem.Plain(roomHint)}
		}
	}
	s.chunk = s.chunk[:0]
	return nil
}

// finish makes the entries readable, and frees the memory used for sorting.
func (s *sorter) finish() error {
	if len(s.runs) > 0 && len(s.chunk) > 0 {
		if err := s.spill(); err != nil {
			return err
		}
	}
	sorted := make([]entry, 0, len(s.chunk))
	if len(s.runs) == 0 {
		for _, h := range s.sort() {
			sorted = append(sorted, s.chunk[h.i])
		}
	}
	s.chunk, s.ranks, s.ends = sorted, nil, nil
	return nil
}

func (s *sorter) close() {
	if s.file != nil {
		_ = s.file.Close()
	}
	s.file, s.runs, s.chunk = nil, nil, nil
}

// closeOnError is deferred by a function that returns the sorter on success.
func (s *sorter) closeOnError(err *error) {
	if *err != nil {
		s.close()
	}
}

// drain visits all entries in order, and closes the sorter.
func (s *sorter) drain(visit func(*entry) error) error {
	defer s.close()
	if err := s.finish(); err != nil {
		return err
	}
	r, err := s.reader()
	for err == nil && r.peek() != nil {
		if err := visit(r.peek()); err != nil {
			return err
		}
		err = r.skip()
	}
	return err
}

// reader merges the runs of a finished sorter. A sorter can be read more than once.
type reader struct {
	by   order
	heap []*run // the first has the next entry
}

type run struct {
	rank            // of its next entry
	next  []entry   // in memory
	file  io.Reader // has what follows; nil: nothing does
	block []entry
}

func (s *sorter) reader() (*reader, error) {
	r := &reader{by: s.by}
	runs := []*run{{next: s.chunk}}
	var at int64
	for _, size := range s.runs {
		block := min(max(readEntries/len(s.runs), 16), blockEntries)
		runs = append(runs, &run{file: io.NewSectionReader(s.file, at, size), block: make([]entry, block)})
		at += size
	}
	for _, run := range runs {
		if err := run.fill(); err != nil {
			return nil, err
		}
		if len(run.next) > 0 {
			run.rank = r.by(&run.next[0])
			r.heap = append(r.heap, run)
		}
	}
	for i := len(r.heap)/2 - 1; i >= 0; i-- {
		r.down(i)
	}
	return r, nil
}

// fill reads the next block when the current one is used up.
func (r *run) fill() error {
	if len(r.next) > 0 || r.file == nil {
		return nil
	}
	n, err := io.ReadFull(r.file, raw(r.block))
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("read the comparison's temporary file: %w", err)
	}
	r.next = r.block[:n/entrySize]
	return nil
}

func (r *reader) down(i int) {
	heap := r.heap
	for child := 2*i + 1; child < len(heap); i, child = child, 2*child+1 {
		if child+1 < len(heap) && heap[child+1].before(&heap[child].rank) {
			child++
		}
		if !heap[child].before(&heap[i].rank) {
			return
		}
		heap[i], heap[child] = heap[child], heap[i]
	}
}

// peek returns the next entry, or nil at the end.
func (r *reader) peek() *entry {
	if len(r.heap) == 0 {
		return nil
	}
	return &r.heap[0].next[0]
}

// skip goes past the next entry.
func (r *reader) skip() error {
	first := r.heap[0]
	first.next = first.next[1:]
	if err := first.fill(); err != nil {
		return err
	}
	if len(first.next) == 0 {
		r.heap[0] = r.heap[len(r.heap)-1]
		r.heap = r.heap[:len(r.heap)-1]
	} else {
		first.rank = r.by(&first.next[0])
	}
	r.down(0)
	return nil
}

// group adds all entries with that id to list.
func (r *reader) group(id uint64, list []entry) ([]entry, error) {
	for next := r.peek(); next != nil && next.id == id; next = r.peek() {
		list = append(list, *next)
		if err := r.skip(); err != nil {
			return list, err
		}
	}
	return list, nil
}
