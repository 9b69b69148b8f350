package codec

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/segmentio/kafka-go/compress"
)

const (
	// maxReadMemory bounds the decoded records of one Read. The largest batch that a broker accepts has about 95 MiB.
	maxReadMemory = 128 << 20
	// targetReadMemory is the amount after which Read leaves the remaining batches to the next fetch.
	targetReadMemory = 8 << 20
)

// Reader decodes the record sets of Fetch responses. It reuses its buffers, so the records that it
// yields are valid until the next Read. The zero value is ready to use.
type Reader struct {
	// Filter selects producers. The batches of all others are not even decompressed. Nil selects all.
	Filter func(Producer) bool
	// SkipHeavyBatches also skips a batch whose decoded records and headers would exceed MaxDecompressed.
	SkipHeavyBatches bool
	// Skipped is how many records the last Read skipped because their batch was too large.
	Skipped int64

	record  Record
	headers []Header
	names   []string // the previous record's header names, which the next record usually repeats
	memory  int      // charged since Read began
}

// Read calls each for the records and transaction markers at or after the offset from. It returns the
// offset at which to continue, which is greater than from even if there was no record.
func (r *Reader) Read(set []byte, from int64, each func(*Record) error) (next int64, err error) {
	r.headers, r.memory, r.Skipped = r.headers[:0], 0, 0
	next = from + 1
	for first := true; len(set) > 0; first = false {
		size, err := checkBatch(set)
		switch {
		case err != nil && first:
			return 0, err
		case err != nil, !first && r.memory > targetReadMemory:
			return next, nil // brokers truncate the last batch; the next fetch starts with it
		}
		var last int64
		if set[batchMagic] == 2 {
			last, err = r.readBatch(set[:size], from, each)
		} else {
			last, err = r.readLegacy(set[:size], from, each)
		}
		if err != nil {
			return 0, err
		}
		next = max(next, last+1)
		set = set[size:]
	}
	return next, nil
}

// Release drops the reader's references to a huge response. Records that the caller has kept stay valid.
func (r *Reader) Release() { r.record, r.headers = Record{}, nil }

// Reset prepares the reader for another partition. It keeps the buffers but clears them, because
// they may refer to a huge response.
func (r *Reader) Reset() {
	clear(r.headers[:cap(r.headers)])
	r.record, r.Skipped = Record{}, 0
}

func (r *Reader) charge(bytes int) error {
	if r.memory += bytes; r.memory > maxReadMemory {
		return Malformed(fmt.Sprintf("the records need more than %d bytes of memory", maxReadMemory))
	}
	return nil
}

// readBatch returns the batch's last offset, whose record compaction may have removed.
func (r *Reader) readBatch(b []byte, from int64, each func(*Record) error) (last int64, err error) {
	base := int64(binary.BigEndian.Uint64(b))
	last = base + int64(int32(binary.BigEndian.Uint32(b[batchLastOff:])))
	by := Producer{ID: int64(binary.BigEndian.Uint64(b[batchProducer:])), Epoch: int16(binary.BigEndian.Uint16(b[batchEpoch:]))}
	if r.Filter != nil && !r.Filter(by) {
		return last, nil
	}
	attributes := binary.BigEndian.Uint16(b[batchAttrs:])
	baseTime := int64(binary.BigEndian.Uint64(b[batchBaseTime:]))
	baseSequence := int32(binary.BigEndian.Uint32(b[batchBaseSeq:]))
	count, compression := int32(binary.BigEndian.Uint32(b[batchCount:])), compress.Compression(attributes&attrCompression)
	plain, done, err := Decompress(compression, b[BatchHeaderSize:])
	defer done()
	if errors.Is(err, ErrTooLarge) || err == nil && r.SkipHeavyBatches && tooHeavy(plain, int(count), compression) {
		r.Skipped += int64(count)
		return last, nil
	}
	if err == nil && compression != compress.None {
		err = r.charge(len(plain))
	}
	if err != nil {
		return 0, err
	}
	in := Input{Rest: plain}
	rec := &r.record
	rec.Producer, rec.Transactional, rec.Marker = by, attributes&attrTransactional != 0, NoMarker
	for range count {
		in.Varint() // the length, which the fields imply
		in.Bytes(1) // attributes: none are defined
		rec.Time = time.UnixMilli(baseTime + in.Varint())
		rec.Offset = base + in.Varint()
		rec.Sequence = (baseSequence + int32(rec.Offset-base)) & math.MaxInt32
		rec.Key, rec.Value = in.Field(), in.Field()
		if err := r.readHeaders(&in); err != nil {
			return 0, err
		}
		switch {
		case rec.Offset < from: // a broker sends whole batches
		case attributes&attrControl != 0:
			err = readMarker(rec, each)
		default:
			err = each(rec)
		}
		if err != nil {
			return 0, err
		}
	}
	if len(in.Rest) > 0 {
		return 0, WrongLength
	}
	return last, nil
}

// tooHeavy reports whether a batch's decoded records need more than MaxDecompressed in addition to
// the response. An empty header has two bytes in a batch, and HeaderOverhead in memory.
func tooHeavy(plain []byte, count int, compression compress.Compression) bool {
	budget := int64(MaxDecompressed)
	if compression != compress.None {
		budget -= int64(len(plain))
	}
	if int64(count)*RecordOverhead+int64(len(plain)/2)*HeaderOverhead <= budget {
		return false // the usual case: it fits even if it is all headers
	}
	in := Input{Rest: plain}
	for range count {
		in.Varint() // length
		in.Bytes(1) // attributes
		in.Varint() // timestamp
		in.Varint() // offset
		in.Field()  // key
		in.Field()  // value
		headers := max(in.Varint(), 0)
		if in.Short || headers > int64(len(in.Rest)) {
			return false // readBatch reports the damage
		}
		if budget -= RecordOverhead + headers*HeaderOverhead; budget < 0 {
			return true
		}
		for range 2 * headers {
			in.Field()
		}
	}
	return false
}

func (r *Reader) readHeaders(in *Input) error {
	n := in.Varint()
	if in.Short || n > int64(len(in.Rest)) {
		return WrongLength
	}
	at, count := len(r.headers), int(max(n, 0))
	if err := r.charge(RecordOverhead + count*HeaderOverhead); err != nil {
		return err
	}
	r.headers = slices.Grow(r.headers, count)[:at+count]
	if count > len(r.names) {
		r.names = append(r.names, make([]string, count-len(r.names))...)
	}
	for i := range count {
		if name := in.Field(); r.names[i] != string(name) {
			r.names[i] = string(name)
		}
		h := &r.headers[at+i]
		h.Name, h.Value = r.names[i], in.Field()
	}
	if in.Short {
		return WrongLength
	}
	r.record.Headers = r.headers[at:len(r.headers):len(r.headers)]
	return nil
}

// readMarker yields a control record if it ends a transaction.
func readMarker(rec *Record, each func(*Record) error) error {
	if len(rec.Key) != 4 {
		return Malformed(fmt.Sprintf("a transaction marker has a key of %d bytes", len(rec.Key)))
	}
	switch binary.BigEndian.Uint16(rec.Key[2:]) {
	case 0:
		rec.Marker = Abort
	case 1:
		rec.Marker = Commit
	default:
		return nil
	}
	rec.Transactional = true
	return each(rec)
}
