package codec

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go/protocol"

	"github.com/walpost/walpost/internal/testkit/recordset"
)

// libraryRecords are those that the library finds, in words.
func libraryRecords(set []byte) (list []string, ok bool) {
	defer func() {
		if recover() != nil {
			ok = false
		}
	}()
	var read protocol.RecordSet
	if _, err := read.ReadFrom(bytes.NewReader(append(binary.BigEndian.AppendUint32(nil, uint32(len(set))), set...))); err != nil || read.Records == nil {
		return nil, err == nil
	}
	for _, batch := range read.Records.(*protocol.RecordStream).Records {
		if _, control := batch.(*protocol.ControlBatch); control {
			continue
		}
		for {
			r, err := batch.ReadRecord()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				return nil, false
			}
			rec := Record{Offset: r.Offset, Time: r.Time}
			rec.Key, _ = protocol.ReadAll(r.Key)
			rec.Value, _ = protocol.ReadAll(r.Value)
			for _, h := range r.Headers {
				rec.Headers = append(rec.Headers, Header{Name: h.Key, Value: h.Value})
			}
			list = append(list, inWords(set, rec))
		}
	}
	return list, true
}

// inWords leaves the offset out where the library counts wrong: in compressed messages of the
// form before Kafka 0.11.
func inWords(set []byte, r Record) string {
	if set[batchMagic] < 2 {
		r.Offset = -1
	}
	for i := range r.Headers {
		if len(r.Headers[i].Value) == 0 { // where the library tells no null
			r.Headers[i].Value = nil
		}
	}
	if len(r.Headers) == 0 {
		r.Headers = nil
	}
	return fmt.Sprintf("%d %#v %#v %#v %d", r.Offset, r.Key, r.Value, r.Headers, r.Time.UnixMilli())
}

// sets have records in every form and compression.
func sets(t testing.TB) [][]byte {
	var all [][]byte
	for version := range int8(2) {
		for compression := range protocol.Attributes(5) {
			set := recordset.Of(t, version+1, compression, recordset.Sample()...)
			all = append(all, append(set, set...))
		}
	}
	return append(all, recordset.Of(t, 2, protocol.Transactional, recordset.Sample()...),
		recordset.Of(t, 2, protocol.Control, protocol.Record{Key: protocol.NewBytes([]byte{0, 0, 0, 1})}))
}

// likeLibrary: what is read without an error is what the library reads.
func likeLibrary(t *testing.T, set []byte) (read bool) {
	whole := recordset.Sign(set)
	var r Reader
	var got []string
	if _, err := r.Read(set, math.MinInt64, func(s *Record) error {
		if s.Marker == NoMarker {
			got = append(got, inWords(set, *s))
		}
		return nil
	}); err != nil {
		return false
	}
	if want, ok := libraryRecords(whole); ok && !slices.Equal(got, want) {
		t.Errorf("%x\ngot\n%s\nwant\n%s", set, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	return true
}

// FuzzRecords is TestDamagedRecords with other damage.
func FuzzRecords(f *testing.F) {
	for _, set := range sets(f) {
		f.Add(set)
	}
	f.Fuzz(func(t *testing.T, set []byte) { likeLibrary(t, set) })
}

// TestDamagedRecords: they are an error, or what the library reads, too.
func TestDamagedRecords(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for i, set := range sets(t) {
		if !likeLibrary(t, set) {
			t.Errorf("set %d is not read as it is", i)
		}
		read := 0
		const rounds = 300
		for range rounds {
			damaged := bytes.Clone(set)
			for range 1 + random.IntN(3) {
				damaged[random.IntN(len(damaged))] = byte(random.Uint32()) >> random.IntN(8)
			}
			if likeLibrary(t, damaged) {
				read++
			}
		}
		t.Logf("set %d: %d of %d read", i, read, rounds)
	}
}

// TestOldOffsets: the messages in a compressed one count from 0, and it has the last one's offset.
func TestOldOffsets(t *testing.T) {
	t.Parallel()
	set := recordset.Of(t, 1, 1, recordset.Sample()...)
	binary.BigEndian.PutUint64(set, 42)
	var r Reader
	var got []int64
	next, err := r.Read(set, 41, func(s *Record) error { got = append(got, s.Offset); return nil })
	if err != nil || next != 43 || !slices.Equal(got, []int64{41, 42}) {
		t.Errorf("offsets %d, next %d, %v", got, next, err)
	}
}

// TestBatchWithoutItsLastRecords: compaction has removed them, and the next fetch begins after them.
func TestBatchWithoutItsLastRecords(t *testing.T) {
	t.Parallel()
	set := recordset.Of(t, 2, 0, recordset.Sample()...)
	binary.BigEndian.PutUint32(set[recordset.LastOffsetAt:], 1000)
	recordset.Sign(set)
	var r Reader
	next, err := r.Read(set, 1, func(*Record) error { return nil })
	if err != nil || next != 1001 {
		t.Errorf("next %d, %v; want 1001", next, err)
	}
}

// TestTooMuchUnpacked: a batch that becomes too large is skipped, also one of our own, and the
// one after it is read.
func TestTooMuchUnpacked(t *testing.T) {
	small := recordset.Of(t, 2, 0, recordset.Sample()...)
	binary.BigEndian.PutUint64(small, 1)
	for compression := range protocol.Attributes(5) {
		if compression == 0 {
			continue
		}
		for _, size := range []int{MaxDecompressed / 2, MaxDecompressed} {
			set := append(recordset.Of(t, 2, compression, protocol.Record{Value: protocol.NewBytes(make([]byte, size))}), small...)
			var r Reader
			read := 0
			next, err := r.Read(set, 0, func(*Record) error { read++; return nil })
			passed := int64(0)
			if size == MaxDecompressed {
				passed = 1
			}
			if err != nil || r.Skipped != passed {
				t.Errorf("compression %d, %d bytes from %d: %d passed over, %v", compression, size, len(set), r.Skipped, err)
			}
			if passed == 1 && (read != 3 || next != 4) { // else the next answer begins there
				t.Errorf("compression %d: %d records read, next %d", compression, read, next)
			}
		}
	}
	set := recordset.Of(t, 2, protocol.Zstd, protocol.Record{Headers: make([]protocol.Header, MaxDecompressed/4)})
	var r Reader
	if _, err := r.Read(set, 0, func(*Record) error { return nil }); err == nil || !strings.Contains(err.Error(), "more than") || cap(r.headers) > 0 {
		t.Errorf("headers, %d bytes: %v", len(set), err)
	}
}

// TestUnwantedProducers: what a stranger wrote is not even unpacked.
func TestUnwantedProducers(t *testing.T) {
	t.Parallel()
	set := recordset.Of(t, 2, protocol.Zstd, recordset.Sample()...)
	copy(set[recordset.RecordsAt:], "no zstd")
	recordset.Sign(set)
	r := Reader{Filter: func(Producer) bool { return false }}
	if next, err := r.Read(set, 0, func(*Record) error { return errors.New("read") }); err != nil || next != 3 {
		t.Errorf("next %d, %v", next, err)
	}
}
