package verify

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// TestSorter: the order is the same in memory and on disk, and nothing is lost.
func TestSorter(t *testing.T) {
	t.Parallel()
	var all []entry
	for range 1000 {
		all = append(all, entry{rand.Uint64N(300), rand.Uint64(), rand.Uint64(), rand.Int64() - 1<<62, place(rand.Uint64()), rand.Uint32(), rand.Uint32(), rand.Uint32(), rand.Uint32(), uint16(rand.Uint32()), uint16(rand.Uint32())})
	}
	for i := range all[:700] { // hashes differ in their first bits, too
		all[i].id = all[i].id%20<<59 | all[i].id%7<<50 | all[i].id%3
	}
	want := slices.Clone(all)
	slices.SortFunc(want, func(a, b entry) int { return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.at, b.at)) })
	for _, most := range []int{2000, 1000, 300, 7} {
		s := newSorter(t.TempDir(), byID)
		s.most = most
		must.OK(t, s.add(all...))
		must.OK(t, s.finish())
		for range 2 { // it can be read again
			r, err := s.reader()
			must.OK(t, err)
			var got, group []entry
			for r.peek() != nil {
				if group, err = r.group(r.peek().id, group[:0]); err != nil {
					t.Fatal(err)
				}
				got = append(got, group...)
			}
			if !slices.Equal(want, got) {
				t.Errorf("%d in memory: %d entries in another order", most, len(got))
			}
		}
		s.close()
	}
}

func BenchmarkSorter(b *testing.B) {
	s := newSorter(b.TempDir(), byID)
	defer s.close()
	for b.Loop() {
		if err := s.add(entry{id: rand.Uint64()}); err != nil {
			b.Fatal(err)
		}
	}
	must.OK(b, s.finish())
	r, err := s.reader()
	must.OK(b, err)
	for r.peek() != nil {
		if err := r.skip(); err != nil {
			b.Fatal(err)
		}
	}
}
