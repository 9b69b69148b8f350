package sink

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/segmentio/kafka-go/protocol"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/responsecheck"
)

// recordSet is one as the library writes it, without its length.
func recordSet(t testing.TB, version int8, attributes protocol.Attributes, records ...protocol.Record) []byte {
	t.Helper()
	var b bytes.Buffer
	set := protocol.RecordSet{Version: version, Attributes: attributes, Records: protocol.NewRecordReader(records...)}
	if _, err := set.WriteTo(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()[4:]
}

func someRecords() []protocol.Record {
	at := time.UnixMilli(1_700_000_000_000)
	return []protocol.Record{
		{Time: at, Key: protocol.NewBytes([]byte("key")), Value: protocol.NewBytes(bytes.Repeat([]byte("v"), 300)), Headers: []protocol.Header{{Key: "id", Value: []byte("1")}, {Key: "none"}}},
		{Time: at.Add(time.Second), Value: protocol.NewBytes(nil), Headers: []protocol.Header{{Key: "id", Value: []byte("2")}, {Key: "more", Value: []byte{}}}},
		{Time: at.Add(-time.Second), Key: protocol.NewBytes([]byte{}), Value: protocol.NewBytes([]byte("x"))},
	}
}

// signed makes the checksums right, or nothing would look further. It returns the bytes up to
// the batch that is not whole.
func signed(set []byte) []byte {
	whole := 0
	for b := set; len(b) > batchMagic && b[batchMagic] <= 2; b = set[whole:] {
		end := batchLength + 4 + int(int32(binary.BigEndian.Uint32(b[batchLength:])))
		if end > len(b) || end < oldHead || b[batchMagic] == 2 && end < batchHeader {
			break
		}
		if b[batchMagic] == 2 {
			binary.BigEndian.PutUint32(b[batchCRC:], crc32.Checksum(b[batchAttrs:end], castagnoli))
		} else {
			binary.BigEndian.PutUint32(b[oldCRC:], crc32.ChecksumIEEE(b[batchMagic:end]))
		}
		whole += end
	}
	return set[:whole]
}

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
			list = append(list, inWords(set, fromFetch("t", 1, r), r.Offset))
		}
	}
	return list, true
}

// inWords leaves the offset out where the library counts wrong: in compressed messages of the
// form before Kafka 0.11.
func inWords(set []byte, r Record, offset int64) string {
	if set[batchMagic] < 2 {
		offset = -1
	}
	for i := range r.Headers {
		if len(r.Headers[i].Value) == 0 { // where the library tells no null
			r.Headers[i].Value = nil
		}
	}
	if len(r.Headers) == 0 {
		r.Headers = nil
	}
	return fmt.Sprintf("%d %#v %#v %#v %d %s/%d", offset, r.Key, r.Value, r.Headers, r.Time.UnixMilli(), r.Topic, r.Partition)
}

// sets have records in every form and compression.
func sets(t testing.TB) [][]byte {
	var all [][]byte
	for version := range int8(2) {
		for compression := range protocol.Attributes(5) {
			set := recordSet(t, version+1, compression, someRecords()...)
			all = append(all, append(set, set...))
		}
	}
	return append(all, recordSet(t, 2, protocol.Transactional, someRecords()...),
		recordSet(t, 2, protocol.Control, protocol.Record{Key: protocol.NewBytes([]byte{0, 0, 0, 1})}))
}

// likeLibrary: what is read without an error is what the library reads.
func likeLibrary(t *testing.T, set []byte) (read bool) {
	whole := signed(set)
	var r recordReader
	r.begin(Partition{"t", 1})
	var got []string
	if _, err := r.read(set, math.MinInt64, func(w writer, s *Scanned) error {
		if w.marker == noMarker {
			got = append(got, inWords(set, s.Record, s.Offset))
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
	set := recordSet(t, 1, 1, someRecords()...)
	binary.BigEndian.PutUint64(set, 42)
	var r recordReader
	var got []int64
	next, err := r.read(set, 41, func(_ writer, s *Scanned) error { got = append(got, s.Offset); return nil })
	if err != nil || next != 43 || !slices.Equal(got, []int64{41, 42}) {
		t.Errorf("offsets %d, next %d, %v", got, next, err)
	}
}

// TestBatchWithoutItsLastRecords: compaction has removed them, and the next fetch begins after them.
func TestBatchWithoutItsLastRecords(t *testing.T) {
	t.Parallel()
	set := recordSet(t, 2, 0, someRecords()...)
	binary.BigEndian.PutUint32(set[batchLastOff:], 1000)
	signed(set)
	var r recordReader
	next, err := r.read(set, 1, func(writer, *Scanned) error { return nil })
	if err != nil || next != 1001 {
		t.Errorf("next %d, %v; want 1001", next, err)
	}
}

// TestTooMuchUnpacked: a batch that becomes too large is skipped, also one of our own, and the
// one after it is read.
func TestTooMuchUnpacked(t *testing.T) {
	small := recordSet(t, 2, 0, someRecords()...)
	binary.BigEndian.PutUint64(small, 1)
	for compression := range protocol.Attributes(5) {
		if compression == 0 {
			continue
		}
		for _, size := range []int{codec.MaxDecompressed / 2, codec.MaxDecompressed} {
			set := append(recordSet(t, 2, compression, protocol.Record{Value: protocol.NewBytes(make([]byte, size))}), small...)
			var r recordReader
			read := 0
			next, err := r.read(set, 0, func(writer, *Scanned) error { read++; return nil })
			passed := int64(0)
			if size == codec.MaxDecompressed {
				passed = 1
			}
			if err != nil || r.larger != passed {
				t.Errorf("compression %d, %d bytes from %d: %d passed over, %v", compression, size, len(set), r.larger, err)
			}
			if passed == 1 && (read != 3 || next != 4) { // else the next answer begins there
				t.Errorf("compression %d: %d records read, next %d", compression, read, next)
			}
		}
	}
	set := recordSet(t, 2, protocol.Zstd, protocol.Record{Headers: make([]protocol.Header, codec.MaxDecompressed/4)})
	var r recordReader
	if _, err := r.read(set, 0, func(writer, *Scanned) error { return nil }); err == nil || !strings.Contains(err.Error(), "more than") || cap(r.headers) > 0 {
		t.Errorf("headers, %d bytes: %v", len(set), err)
	}
}

// TestUnwantedProducers: what a stranger wrote is not even unpacked.
func TestUnwantedProducers(t *testing.T) {
	t.Parallel()
	set := recordSet(t, 2, protocol.Zstd, someRecords()...)
	copy(set[batchHeader:], "no zstd")
	signed(set)
	r := recordReader{wants: func(Producer) bool { return false }}
	if next, err := r.read(set, 0, func(writer, *Scanned) error { return errors.New("read") }); err != nil || next != 3 {
		t.Errorf("next %d, %v", next, err)
	}
}

// TestWrongFetches: a wrong answer is an error that names the broker and the request.
func TestWrongFetches(t *testing.T) { virtual(t, testWrongFetches) }
func testWrongFetches(t *testing.T) {
	c := newCluster(t, kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	r := newRig(t, c, nil).start(t)
	damaged := recordSet(t, 2, 0, someRecords()...)
	damaged[batchCount+3]++
	signed(damaged)
	for name, records := range map[string][]byte{"too few records": damaged, "cut off": damaged[:100], "checksum": append(damaged[:len(damaged)-1:len(damaged)-1], 7), "huge": nil} {
		c.ControlKey(int16(kmsg.Fetch), func(req kmsg.Request) (kmsg.Response, error, bool) {
			if records == nil {
				return hugeAnswer{req.ResponseKind()}, nil, true
			}
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{Topic: "t", Partitions: []kmsg.FetchResponseTopicPartition{{HighWatermark: 3, RecordBatches: records}}}}
			return resp, nil, true
		})
		_, err := r.fetch(r.ctx, &ledPartition{Partition: Partition{"t", 0}, leader: -1}, 0, func(writer, *Scanned) error { return nil })
		wrong, ok := errors.AsType[*responsecheck.Error](err)
		if !ok || wrong.Broker != c.ListenAddrs()[0] || !strings.Contains(wrong.Text, "answer to Fetch") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
