package sink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/segmentio/kafka-go/compress"
)

const (
	// mostOfAnswer is the memory that the records of one answer may take. The largest batch
	// that a broker takes has about 95 MiB.
	mostOfAnswer = 128 << 20
	// enoughOfAnswer is after how much the rest of an answer is asked for again.
	enoughOfAnswer = 8 << 20

	recordTakes = 192 // what a record takes beside its bytes
	headerTakes = 40

	// A message of the form before Kafka 0.11 has its length and its version where a batch has them.
	oldCRC  = 12
	oldHead = 18 // its length up to its attributes

	transactionalBatch = 1 << 4
	controlBatch       = 1 << 5
)

// malformed says what is wrong with an answer.
type malformed string

func (m malformed) Error() string { return string(m) }

const wrongLength malformed = "it ends before what it announces, or has more"

// input is read from its beginning. After its end there are zeros, and short is set.
type input struct {
	rest  []byte
	short bool
}

// bytes gives the next ones; nil when n is negative, which is Kafka's null.
func (in *input) bytes(n int64) []byte {
	switch {
	case n < 0:
		return nil
	case n > int64(len(in.rest)):
		in.rest, in.short = nil, true
		return nil
	}
	b := in.rest[:n:n]
	in.rest = in.rest[n:]
	return b
}

// number has so many bytes.
func (in *input) number(size int) int64 {
	n := uint64(0)
	for _, b := range in.bytes(int64(size)) {
		n = n<<8 | uint64(b)
	}
	unused := 64 - 8*size
	return int64(n<<unused) >> unused
}

func (in *input) varint() int64 {
	if len(in.rest) > 0 && in.rest[0] < 0x80 {
		n := int64(in.rest[0])
		in.rest = in.rest[1:]
		return n>>1 ^ -(n & 1)
	}
	n, size := binary.Varint(in.rest)
	if size <= 0 {
		in.rest, in.short = nil, true
		return 0
	}
	in.rest = in.rest[size:]
	return n
}

// field is bytes with their length in front, as a varint.
func (in *input) field() []byte {
	if rest := in.rest; len(rest) > 64 && rest[0]&0x81 == 0 { // 0 to 63 bytes, as most keys and headers
		end := 1 + int(rest[0]>>1)
		in.rest = rest[end:]
		return rest[1:end:end]
	}
	return in.bytes(in.varint())
}

// recordReader reads what the partition of an answer has. What it gives is good until begin.
type recordReader struct {
	record  Scanned
	headers []Header
	names   []string // of the headers of the record before, which are mostly the same
	takes   int      // memory, with what each keeps
	// wants says of which producers records are wanted. Nil: of all.
	wants func(Producer) bool
	// larger is how many records were skipped because their batch becomes too large.
	larger int64
	// bounded says that a batch is also too large by the memory that its records and headers take.
	bounded bool
}

func (r *recordReader) begin(p Partition) {
	r.record.Topic, r.record.Partition = p.Topic, p.Number
	r.headers, r.takes, r.larger = r.headers[:0], 0, 0
}

// forget lets the garbage collector have the answer, unless the caller keeps a record of it.
func (r *recordReader) forget() { r.record, r.headers = Scanned{}, nil }

func (r *recordReader) take(n int) error {
	if r.takes += n; r.takes > mostOfAnswer {
		return malformed(fmt.Sprintf("its records take more than %d bytes of memory", mostOfAnswer))
	}
	return nil
}

// read hands the records at or above from to each, and returns the offset after them. There
// need not be any. For the end of a transaction there is no record.
func (r *recordReader) read(set []byte, from int64, each func(writer, *Scanned) error) (next int64, err error) {
	next = from + 1
	for first := true; len(set) > 0; first = false {
		end, err := checkBatch(set)
		switch {
		case err != nil && first:
			return 0, err
		case err != nil, !first && r.takes > enoughOfAnswer:
			return next, nil // it was cut off, or the next answer begins with it
		}
		var last int64
		if set[batchMagic] == 2 {
			last, err = r.batch(set[:end], from, each)
		} else {
			last, err = r.message(set[:end], from, each)
		}
		if err != nil {
			return 0, err
		}
		next = max(next, last+1)
		set = set[end:]
	}
	return next, nil
}

// checkBatch returns the length of the first batch.
func checkBatch(set []byte) (end int, err error) {
	if len(set) <= batchMagic {
		return 0, malformed(fmt.Sprintf("a batch has %d bytes", len(set)))
	}
	length := int(int32(binary.BigEndian.Uint32(set[batchLength:])))
	end = batchLength + 4 + length
	head, crc, of, table := oldHead, oldCRC, batchMagic, crc32.IEEETable
	switch version := set[batchMagic]; {
	case version == 2:
		head, crc, of, table = batchHeader, batchCRC, batchAttrs, castagnoli
	case version > 2:
		return 0, malformed(fmt.Sprintf("a batch has the unknown version %d", version))
	}
	if end < head || end > len(set) {
		return 0, malformed(fmt.Sprintf("it announces a batch of %d bytes where %d are left", length, len(set)))
	}
	if sum := crc32.Checksum(set[of:end], table); sum != binary.BigEndian.Uint32(set[crc:]) {
		return 0, malformed("the checksum of a batch is wrong")
	}
	return end, nil
}

// batch returns its last offset: compaction may have removed the records there.
func (r *recordReader) batch(b []byte, from int64, each func(writer, *Scanned) error) (last int64, err error) {
	base := int64(binary.BigEndian.Uint64(b))
	last = base + int64(int32(binary.BigEndian.Uint32(b[batchLastOff:])))
	attributes := binary.BigEndian.Uint16(b[batchAttrs:])
	baseTime := int64(binary.BigEndian.Uint64(b[batchBaseTime:]))
	w := writer{
		Producer:      Producer{int64(binary.BigEndian.Uint64(b[batchProducer:])), int16(binary.BigEndian.Uint16(b[batchEpoch:]))},
		transactional: attributes&transactionalBatch != 0,
	}
	if r.wants != nil && !r.wants(w.Producer) {
		return last, nil
	}
	count, codec := int32(binary.BigEndian.Uint32(b[batchCount:])), compress.Compression(attributes&7)
	plain, done, err := unpack(codec, b[batchHeader:])
	defer done()
	if errors.Is(err, errLarger) || err == nil && r.bounded && takesTooMuch(plain, int(count), codec) {
		r.larger += int64(count)
		return last, nil
	}
	if err == nil && codec != compress.None {
		err = r.take(len(plain))
	}
	if err != nil {
		return 0, err
	}
	in := input{rest: plain}
	for range count {
		s := &r.record
		in.varint() // its length, which the rest says as well
		in.bytes(1) // its attributes: there are none
		s.Time = time.UnixMilli(baseTime + in.varint())
		s.Offset = base + in.varint()
		w.offset = s.Offset
		s.Key, s.Value = in.field(), in.field()
		if err := r.readHeaders(&in); err != nil {
			return 0, err
		}
		switch {
		case s.Offset < from: // a batch is sent whole
		case attributes&controlBatch != 0:
			err = endOf(w, s.Key, each)
		default:
			err = each(w, s)
		}
		if err != nil {
			return 0, err
		}
	}
	if len(in.rest) > 0 {
		return 0, wrongLength
	}
	return last, nil
}

// takesTooMuch says whether the records of a batch take more than mostUnpacked beside the answer. An empty header has two bytes there.
func takesTooMuch(plain []byte, count int, codec compress.Compression) bool {
	room := int64(mostUnpacked)
	if codec != compress.None {
		room -= int64(len(plain))
	}
	if int64(count)*recordTakes+int64(len(plain)/2)*headerTakes <= room {
		return false // as nearly always
	}
	in := input{rest: plain}
	for range count {
		in.varint() // its length
		in.bytes(1) // its attributes
		in.varint() // its time
		in.varint() // its offset
		in.field()
		in.field()
		n := max(in.varint(), 0)
		if in.short || n > int64(len(in.rest)) {
			return false // the reader says what is wrong
		}
		if room -= recordTakes + n*headerTakes; room < 0 {
			return true
		}
		for range 2 * n {
			in.field()
		}
	}
	return false
}

func (r *recordReader) readHeaders(in *input) error {
	n := in.varint()
	if in.short || n > int64(len(in.rest)) {
		return wrongLength
	}
	if err := r.take(recordTakes + int(max(n, 0))*headerTakes); err != nil {
		return err
	}
	at, count := len(r.headers), int(max(n, 0))
	r.headers = slices.Grow(r.headers, count)[:at+count]
	if count > len(r.names) {
		r.names = append(r.names, make([]string, count-len(r.names))...)
	}
	for i := range count {
		if name := in.field(); r.names[i] != string(name) {
			r.names[i] = string(name)
		}
		h := &r.headers[at+i]
		h.Name, h.Value = r.names[i], in.field()
	}
	if in.short {
		return wrongLength
	}
	r.record.Headers = r.headers[at:len(r.headers):len(r.headers)]
	return nil
}

// endOf reads the end of a transaction.
func endOf(w writer, key []byte, each func(writer, *Scanned) error) error {
	if len(key) != 4 {
		return malformed(fmt.Sprintf("the end of a transaction has a key of %d bytes", len(key)))
	}
	w.transactional = true
	switch binary.BigEndian.Uint16(key[2:]) {
	case 0:
		w.marker = aborted
	case 1:
		w.marker = committed
	default:
		return nil // of no transaction
	}
	return each(w, nil)
}

// message reads one of the form before Kafka 0.11. The value of a compressed one is a row of
// messages.
func (r *recordReader) message(b []byte, from int64, each func(writer, *Scanned) error) (last int64, err error) {
	outer, codec, err := r.old(b)
	if err != nil {
		return 0, err
	}
	nobody := Producer{-1, -1}
	if r.wants != nil && !r.wants(nobody) {
		return outer.Offset, nil
	}
	list := []Scanned{outer}
	if codec != compress.None {
		plain, done, err := unpack(codec, outer.Value)
		defer done()
		if errors.Is(err, errLarger) {
			r.larger++ // there may be more records in it
			return outer.Offset, nil
		}
		if err == nil {
			err = r.take(len(plain))
		}
		if err != nil {
			return 0, err
		}
		list = list[:0]
		for len(plain) > 0 {
			end, err := checkBatch(plain)
			if err != nil {
				return 0, err
			}
			s, _, err := r.old(plain[:end])
			if err != nil {
				return 0, err
			}
			list, plain = append(list, s), plain[end:]
		}
		if b[batchMagic] == 1 && len(list) > 0 { // inner offsets count from anywhere, and the last one is that of the outer record
			shift := outer.Offset - list[len(list)-1].Offset
			for i := range list {
				list[i].Offset += shift
			}
		}
	}
	for _, s := range list {
		if s.Offset < from {
			continue
		}
		r.record = s
		if err := each(writer{Producer: nobody, offset: s.Offset}, &r.record); err != nil {
			return 0, err
		}
	}
	return outer.Offset, nil
}

func (r *recordReader) old(b []byte) (Scanned, compress.Compression, error) {
	in := input{rest: b}
	s := Scanned{Record: Record{Topic: r.record.Topic, Partition: r.record.Partition}, Offset: in.number(8)}
	in.bytes(8) // its length and its checksum
	version, attributes := in.number(1), in.number(1)
	millis := int64(0)
	if version > 0 {
		millis = in.number(8)
	}
	s.Time = time.UnixMilli(millis)
	s.Key, s.Value = in.bytes(in.number(4)), in.bytes(in.number(4))
	if in.short || len(in.rest) > 0 {
		return s, 0, wrongLength
	}
	return s, compress.Compression(attributes & 7), r.take(recordTakes)
}
