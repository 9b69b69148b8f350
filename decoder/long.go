package decoder

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/jackc/pglogrepl"
)

// A row can have a gigabyte, and the application decides that. The relay does not have to
// have that in memory to say what the row is.

const (
	// keptValue is the longest value that DecodeLong keeps, and keptValues bounds all of them.
	keptValue  = 64 << 10
	keptValues = 1 << 20
)

// MaxPrefix is the longest prefix of a logical message that is not oversized. DecodeLong keeps one byte more of a longer one.
const MaxPrefix = 64 << 10

// prefixOffset is where the prefix begins in a logical message, after its type, flags and LSN.
const prefixOffset = 1 + 1 + 8

// HasLongPrefix reports whether an undecoded message is a logical message whose prefix exceeds MaxPrefix.
func HasLongPrefix(message []byte) bool {
	return len(message) > prefixOffset+MaxPrefix && message[0] == 'M' && bytes.IndexByte(message[prefixOffset:], 0) > MaxPrefix
}

// Ahead says of a message of which only the beginning is there what it is: its kind,
// relation, transaction and ordinal. It is still to be decoded.
func (d *Decoder) Ahead(lsn pglogrepl.LSN, beginning []byte) Change {
	c := Change{LSN: lsn}
	if d.open {
		c.Transaction, c.Ordinal = &d.tx, d.ordinal+1
	}
	if len(beginning) < 10 {
		return c
	}
	switch beginning[0] {
	case 'I':
		c.Kind = KindInsert
	case 'U':
		c.Kind = KindUpdate
	case 'D':
		c.Kind = KindDelete
	case 'M':
		c.Kind, c.Message.LSN = KindMessage, pglogrepl.LSN(binary.BigEndian.Uint64(beginning[2:]))
		if beginning[1]&1 == 0 {
			c.Transaction, c.Ordinal = nil, 0
		}
		if prefix, _, whole := bytes.Cut(beginning[10:], []byte{0}); whole {
			c.Message.Prefix = string(prefix)
		}
		return c
	}
	c.Relation = d.relations[binary.BigEndian.Uint32(beginning[1:])]
	return c
}

// DecodeLong is Decode for a message of size bytes that is read piece by piece, to its end.
// Long values are left out of the Change: they are Unchanged, a logical message has no
// content, and Long says so. An error that is no *DecodeError is the reader's.
func (d *Decoder) DecodeLong(lsn pglogrepl.LSN, r io.Reader, size int64) (*Change, error) {
	s := shortener{from: bufio.NewReader(r)}
	s.message()
	if s.err == nil {
		_, s.err = io.Copy(io.Discard, s.from)
	}
	if s.err != nil && !errors.Is(s.err, io.EOF) { // one that ends too early is Decode's affair
		return nil, fmt.Errorf("read a message of %d bytes: %w", size, s.err)
	}
	c, err := d.Decode(lsn, s.out)
	if err == nil {
		c.Long = size
	}
	return c, err
}

// Complete gives a Change of DecodeLong its values, out of the whole message. They point
// into that.
func Complete(c *Change, message []byte) error {
	d := New()
	switch {
	case c.Relation != nil:
		d.relations[c.Relation.OID] = c.Relation
		d.open = true
	case len(message) > 1:
		d.open = message[1]&1 != 0
	}
	whole, err := d.Decode(c.LSN, message)
	if err != nil {
		return err
	}
	c.New, c.Message.Prefix, c.Message.Content, c.Long = whole.New, whole.Message.Prefix, whole.Message.Content, 0
	return nil
}

// shortener copies a message without its long values. What it does not know it leaves to
// Decode, which refuses it.
type shortener struct {
	from *bufio.Reader
	out  []byte
	err  error
}

func (s *shortener) message() {
	switch kind := s.copy(1); kind {
	case 'I':
		s.copy(4)
		s.copy(1)
		s.tuple()
	case 'U', 'D':
		s.copy(4)
		marker := s.copy(1)
		s.tuple()
		if kind == 'U' && marker != 'N' {
			s.copy(1)
			s.tuple()
		}
	case 'M':
		s.copy(1 + 8)
		for s.err == nil && s.copy(1) != 0 { // the prefix
			if len(s.out) > prefixOffset+MaxPrefix {
				s.out = append(s.out, 0, 0, 0, 0, 0) // the end of the prefix, and no content
				return
			}
		}
		s.copy(4)
		if s.err == nil {
			clear(s.out[len(s.out)-4:])
		}
	}
}

// copy takes so many bytes, and gives the last.
func (s *shortener) copy(n int) byte {
	start := len(s.out)
	for range n {
		if s.err != nil {
			return 0
		}
		var b byte
		if b, s.err = s.from.ReadByte(); s.err == nil {
			s.out = append(s.out, b)
		}
	}
	if len(s.out) == start {
		return 0
	}
	return s.out[len(s.out)-1]
}

func (s *shortener) tuple() {
	s.copy(2)
	if s.err != nil {
		return
	}
	for range binary.BigEndian.Uint16(s.out[len(s.out)-2:]) {
		if kind := ValueKind(s.copy(1)); kind != Text && kind != Binary {
			continue
		}
		s.copy(4)
		if s.err != nil {
			return
		}
		at := len(s.out) - 4
		length := binary.BigEndian.Uint32(s.out[at:])
		if length <= keptValue && len(s.out)+int(length) <= keptValues {
			s.copy(int(length))
			continue
		}
		if _, s.err = io.CopyN(io.Discard, s.from, int64(length)); s.err == nil { // else Decode finds too little
			s.out = append(s.out[:at-1], byte(Unchanged))
		}
	}
}
