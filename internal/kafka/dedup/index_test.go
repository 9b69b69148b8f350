package dedup

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"
)

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestFullIndexMemory holds an index of DefaultMaxEvents to its documented size, which a limit of 128 MiB relies on.
// Its records have no producer ids, so that each is a run of its own.
func TestFullIndexMemory(t *testing.T) {
	eachDigest := func(use func(Digest)) {
		random := rand.New(rand.NewPCG(1, 2))
		for i := range DefaultMaxEvents {
			var d Digest
			binary.LittleEndian.PutUint64(d[:], random.Uint64())
			binary.LittleEndian.PutUint64(d[8:], uint64(i))
			use(d)
		}
	}
	before := liveHeap()
	tail := newTail(TailOptions{MaxEvents: DefaultMaxEvents, Trusted: map[int64]bool{7: true}})
	var offset int64
	eachDigest(func(d Digest) {
		offset++
		tail.addEvent(at("t", 0), entry{Write: Write{Offset: offset, ProducerID: unknownProducer}, digest: d}, false)
	})
	if size := liveHeap() - before; size > 72e6 {
		t.Errorf("the index takes %d bytes", size)
	}
	eachDigest(func(d Digest) {
		if !tail.Index.Take(d) || tail.Index.Has(d) {
			t.Fatalf("the index does not have exactly one copy of %x", d)
		}
	})
	if size := liveHeap() - before; size > 25e6 {
		t.Errorf("the emptied index takes %d bytes", size)
	}
	runtime.KeepAlive(tail)
}

func TestI2Superseded(t *testing.T) {
	for name, test := range map[string]struct {
		sessions  []string
		maxEvents int
		want      string
	}{
		"one session":                    {[]string{"a2 a1 b1"}, 9, ""},
		"a later session with the key":   {[]string{"a2 b1", "a1"}, 9, "a2"},
		"a later session with other key": {[]string{"a2 b1", "c1"}, 9, ""},
		"an earlier session":             {[]string{"a1", "a2 b1"}, 9, ""},
		"the scan ends early":            {[]string{"a2", "a1"}, 1, "a2"},
	} {
		tail := newTail(TailOptions{MaxEvents: test.maxEvents})
		for epoch, wrote := range test.sessions {
			for name := range strings.FieldsSeq(wrote) {
				tail.addEvent(at("t", 0), entry{epoch: int16(epoch), digest: digest(name), key: keyHash(name[0])}, true)
			}
		}
		superseded := tail.Index.Superseded([]Digest{digest("a2"), digest("b1")})
		for _, event := range []string{"a2", "b1"} {
			if got := superseded[digest(event)]; got != (event == test.want) {
				t.Errorf("%s: %s is superseded: %t", name, event, got)
			}
		}
	}
}
