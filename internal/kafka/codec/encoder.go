package codec

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/segmentio/kafka-go/compress"

	"github.com/walpost/walpost/internal/base/overwrite"
)

// Encoder writes the record sets of one Produce request, one after another, into a buffer that it
// reuses. Each set is a length followed by one batch: call Begin, Add for each record, and End.
// The same records, producer and sequence number give the same bytes (I8).
type Encoder struct {
	buf         []byte
	compressed  bytes.Buffer
	compression compress.Compression

	// The request since BeginRequest:
	topic                      string // of the last partition
	topicCount, partitionCount int    // where these counts are in buf

	// The batch between Begin and End:
	start             int // of its record set in buf
	limit             int
	count             int64
	baseTime, maxTime int64
}

// NewEncoder returns an encoder for a compression: none or empty, gzip, snappy, lz4 or zstd.
func NewEncoder(compression string) (*Encoder, error) {
	e := &Encoder{}
	if e.compression.UnmarshalText([]byte(cmp.Or(compression, "none"))) != nil {
		return nil, fmt.Errorf("compression %q: want none, gzip, snappy, lz4 or zstd", compression)
	}
	return e, nil
}

// Bytes returns everything that was written since Reset. It is valid until the next Reset.
func (e *Encoder) Bytes() []byte { return e.buf }

// Reset empties the buffer and reserves about size bytes. Growing step by step would leave as much garbage again.
func (e *Encoder) Reset(size int) {
	if e.compression != compress.None && size <= 1<<20 {
		size = 0 // the buffer holds only one uncompressed batch at a time
	}
	if cap(e.buf) < size {
		step := 64 << 10
		for step < min(size, 1<<20) {
			step *= 2
		}
		e.buf = Allocate((size + step - 1) / step * step)
	}
	overwrite.Freed(e.buf[:cap(e.buf)])
	e.buf = e.buf[:0]
}

// Capacity is the size of the encoder's largest buffer.
func (e *Encoder) Capacity() int { return max(cap(e.buf), e.compressed.Cap()) }

// MaxTime is the newest timestamp in the last batch.
func (e *Encoder) MaxTime() int64 { return e.maxTime }

// Begin starts a batch of at most limit bytes before compression.
func (e *Encoder) Begin(limit int) {
	e.start, e.limit, e.count, e.baseTime, e.maxTime = len(e.buf), limit, 0, 0, 0
	e.buf = append(e.buf, make([]byte, 4+BatchHeaderSize)...)
}

// Add appends a record and reports whether it fit. The first record of a batch always fits.
// body is the record's encoded key, value and headers, which do not depend on its position in the batch.
func (e *Encoder) Add(millis int64, body []byte) bool {
	if e.count == 0 {
		e.baseTime, e.maxTime = millis, millis
	}
	delta := millis - e.baseTime
	length := 1 + VarintSize(delta) + VarintSize(e.count) + len(body)
	out := e.buf
	if e.count > 0 && len(out)-e.start-4+VarintSize(int64(length))+length > e.limit {
		return false
	}
	out = binary.AppendVarint(out, int64(length))
	out = append(out, 0) // attributes: none are defined
	out = binary.AppendVarint(out, delta)
	out = binary.AppendVarint(out, e.count)
	e.buf = append(out, body...)
	e.maxTime = max(e.maxTime, millis)
	e.count++
	return true
}

// End compresses the batch and fills in its header. seq is the sequence number of the first record.
func (e *Encoder) End(p Producer, seq int32) error {
	if e.compression != compress.None {
		if err := e.compress(e.start + 4 + BatchHeaderSize); err != nil {
			return err
		}
	}
	h := frame(e.buf[e.start:])
	binary.BigEndian.PutUint32(h[batchLeaderEpoch:], 0xffffffff) // -1
	binary.BigEndian.PutUint16(h[batchAttrs:], uint16(e.compression))
	binary.BigEndian.PutUint32(h[batchLastOff:], uint32(e.count-1))
	binary.BigEndian.PutUint64(h[batchBaseTime:], uint64(e.baseTime))
	binary.BigEndian.PutUint64(h[batchMaxTime:], uint64(e.maxTime))
	binary.BigEndian.PutUint64(h[batchProducer:], uint64(p.ID))
	binary.BigEndian.PutUint16(h[batchEpoch:], uint16(p.Epoch))
	binary.BigEndian.PutUint32(h[batchBaseSeq:], uint32(seq))
	binary.BigEndian.PutUint32(h[batchCount:], uint32(e.count))
	binary.BigEndian.PutUint32(h[batchCRC:], crc32.Checksum(h[batchAttrs:], castagnoli))
	return nil
}

// zstdEncoder serves all Encoders. kafka-go would give each its own, with a window larger than any batch.
var zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(256<<10), zstd.WithLowerEncoderMem(true))
})

// compress replaces the buffer's bytes after from by their compressed form.
func (e *Encoder) compress(from int) error {
	e.compressed.Reset()
	if e.compression == compress.Zstd {
		z, err := zstdEncoder()
		if err != nil {
			return fmt.Errorf("compress batch: %w", err)
		}
		e.compressed.Write(z.EncodeAll(e.buf[from:], e.compressed.AvailableBuffer()))
		e.buf = append(e.buf[:from], e.compressed.Bytes()...)
		return nil
	}
	w := e.compression.Codec().NewWriter(&e.compressed)
	_, err := w.Write(e.buf[from:])
	if closeErr := w.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return fmt.Errorf("compress batch: %w", err)
	}
	e.buf = append(e.buf[:from], e.compressed.Bytes()...)
	return nil
}

// frame writes the lengths and the version of a record set that has one batch, and returns the batch.
func frame(set []byte) []byte {
	binary.BigEndian.PutUint32(set, uint32(len(set)-4))
	b := set[4:]
	binary.BigEndian.PutUint32(b[batchLength:], uint32(len(b)-batchLength-4))
	b[batchMagic] = 2
	return b
}

// InvalidRecordSet returns a record set of exactly size bytes that a broker can parse but never stores,
// because its batch has no valid records. It returns nil if size is too small for that.
func InvalidRecordSet(size int) []byte {
	if size < 4+BatchHeaderSize {
		return nil
	}
	set := make([]byte, size)
	frame(set)
	return set
}
