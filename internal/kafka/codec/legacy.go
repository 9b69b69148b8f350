package codec

import (
	"errors"
	"time"

	"github.com/segmentio/kafka-go/compress"
)

// readLegacy reads a message in the format before Kafka 0.11, and returns its offset.
// The value of a compressed message is a sequence of messages.
func (r *Reader) readLegacy(b []byte, from int64, each func(*Record) error) (last int64, err error) {
	outer, compression, err := r.parseLegacy(b)
	if err != nil {
		return 0, err
	}
	if r.Filter != nil && !r.Filter(outer.Producer) {
		return outer.Offset, nil
	}
	list := []Record{outer}
	if compression != compress.None {
		plain, done, err := Decompress(compression, outer.Value)
		defer done()
		if errors.Is(err, ErrTooLarge) {
			r.Skipped++ // at least one; the number is unknown
			return outer.Offset, nil
		}
		if err == nil {
			err = r.charge(len(plain))
		}
		if err != nil {
			return 0, err
		}
		list = list[:0]
		for len(plain) > 0 {
			size, err := checkBatch(plain)
			if err != nil {
				return 0, err
			}
			inner, _, err := r.parseLegacy(plain[:size])
			if err != nil {
				return 0, err
			}
			list, plain = append(list, inner), plain[size:]
		}
		if b[batchMagic] == 1 && len(list) > 0 { // inner offsets are relative, and the last equals the outer one
			shift := outer.Offset - list[len(list)-1].Offset
			for i := range list {
				list[i].Offset += shift
			}
		}
	}
	for _, rec := range list {
		if rec.Offset < from {
			continue
		}
		r.record = rec
		if err := each(&r.record); err != nil {
			return 0, err
		}
	}
	return outer.Offset, nil
}

func (r *Reader) parseLegacy(b []byte) (Record, compress.Compression, error) {
	in := Input{Rest: b}
	rec := Record{Offset: in.Number(8), Producer: Producer{ID: -1, Epoch: -1}}
	in.Bytes(8) // length and checksum
	version, attributes := in.Number(1), in.Number(1)
	millis := int64(0)
	if version > 0 {
		millis = in.Number(8)
	}
	rec.Time = time.UnixMilli(millis)
	rec.Key, rec.Value = in.Bytes(in.Number(4)), in.Bytes(in.Number(4))
	if in.Short || len(in.Rest) > 0 {
		return rec, 0, WrongLength
	}
	return rec, compress.Compression(attributes & attrCompression), r.charge(RecordOverhead)
}
