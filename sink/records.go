package sink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/segmentio/kafka-go/compress"

	"github.com/walpost/walpost/internal/kafka/codec"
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
		return codec.Malformed(fmt.Sprintf("its records take more than %d bytes of memory", mostOfAnswer))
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
		return 0, codec.Malformed(fmt.Sprintf("a batch has %d bytes", len(set)))
	}
	length := int(int32(binary.BigEndian.Uint32(set[batchLength:])))
	end = batchLength + 4 + length
	head, crc, of, table := oldHead, oldCRC, batchMagic, crc32.IEEETable
	switch version := set[batchMagic]; {
	case version == 2:
		head, crc, of, table = batchHeader, batchCRC, batchAttrs, castagnoli
	case version > 2:
		return 0, codec.Malformed(fmt.Sprintf("a batch has the unknown version %d", version))
	}
	if end < head || end > len(set) {
		return 0, codec.Malformed(fmt.Sprintf("it announces a batch of %d bytes where %d are left", length, len(set)))
	}
	if sum := crc32.Checksum(set[of:end], table); sum != binary.BigEndian.Uint32(set[crc:]) {
		return 0, codec.Malformed("the checksum of a batch is wrong")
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
	count, compression := int32(binary.BigEndian.Uint32(b[batchCount:])), compress.Compression(attributes&7)
	plain, done, err := codec.Decompress(compression, b[batchHeader:])
	defer done()
	if errors.Is(err, codec.ErrTooLarge) || err == nil && r.bounded && takesTooMuch(plain, int(count), compression) {
		r.larger += int64(count)
		return last, nil
	}
	if err == nil && compression != compress.None {
		err = r.take(len(plain))
	}
	if err != nil {
		return 0, err
	}
	in := codec.Input{Rest: plain}
	for range count {
		s := &r.record
		in.Varint() // its length, which the rest says as well
		in.Bytes(1) // its attributes: there are none
		s.Time = time.UnixMilli(baseTime + in.Varint())
		s.Offset = base + in.Varint()
		w.offset = s.Offset
		s.Key, s.Value = in.Field(), in.Field()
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
	if len(in.Rest) > 0 {
		return 0, codec.WrongLength
	}
	return last, nil
}

// takesTooMuch says whether the records of a batch take more than codec.MaxDecompressed beside the answer. An empty header has two bytes there.
func takesTooMuch(plain []byte, count int, compression compress.Compression) bool {
	room := int64(codec.MaxDecompressed)
	if compression != compress.None {
		room -= int64(len(plain))
	}
	if int64(count)*recordTakes+int64(len(plain)/2)*headerTakes <= room {
		return false // as nearly always
	}
	in := codec.Input{Rest: plain}
	for range count {
		in.Varint() // its length
		in.Bytes(1) // its attributes
		in.Varint() // its time
		in.Varint() // its offset
		in.Field()
		in.Field()
		n := max(in.Varint(), 0)
		if in.Short || n > int64(len(in.Rest)) {
			return false // the reader says what is wrong
		}
		if room -= recordTakes + n*headerTakes; room < 0 {
			return true
		}
		for range 2 * n {
			in.Field()
		}
	}
	return false
}

func (r *recordReader) readHeaders(in *codec.Input) error {
	n := in.Varint()
	if in.Short || n > int64(len(in.Rest)) {
		return codec.WrongLength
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
		if name := in.Field(); r.names[i] != string(name) {
			r.names[i] = string(name)
		}
		h := &r.headers[at+i]
		h.Name, h.Value = r.names[i], in.Field()
	}
	if in.Short {
		return codec.WrongLength
	}
	r.record.Headers = r.headers[at:len(r.headers):len(r.headers)]
	return nil
}

// endOf reads the end of a transaction.
func endOf(w writer, key []byte, each func(writer, *Scanned) error) error {
	if len(key) != 4 {
		return codec.Malformed(fmt.Sprintf("the end of a transaction has a key of %d bytes", len(key)))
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
	outer, compression, err := r.old(b)
	if err != nil {
		return 0, err
	}
	nobody := Producer{-1, -1}
	if r.wants != nil && !r.wants(nobody) {
		return outer.Offset, nil
	}
	list := []Scanned{outer}
	if compression != compress.None {
		plain, done, err := codec.Decompress(compression, outer.Value)
		defer done()
		if errors.Is(err, codec.ErrTooLarge) {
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
	in := codec.Input{Rest: b}
	s := Scanned{Record: Record{Topic: r.record.Topic, Partition: r.record.Partition}, Offset: in.Number(8)}
	in.Bytes(8) // its length and its checksum
	version, attributes := in.Number(1), in.Number(1)
	millis := int64(0)
	if version > 0 {
		millis = in.Number(8)
	}
	s.Time = time.UnixMilli(millis)
	s.Key, s.Value = in.Bytes(in.Number(4)), in.Bytes(in.Number(4))
	if in.Short || len(in.Rest) > 0 {
		return s, 0, codec.WrongLength
	}
	return s, compress.Compression(attributes & 7), r.take(recordTakes)
}
