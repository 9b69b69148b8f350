package column

import (
	"bytes"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// buildHStore does hstore, as JSON text or as a map.
func (c *codec) buildHStore() {
	if c.hstoreMap {
		c.schema = &kafkaconnect.Schema{Type: kafkaconnect.Map, Key: plain(kafkaconnect.String), Elem: optional(plain(kafkaconnect.String))}
		c.convert, c.zero = hstoreMap, kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{}}
		return
	}
	c.schema, c.convert, c.zero = named(kafkaconnect.String, nameJSON), hstoreJSON, words("{}")
}

// entry is a member of an hstore.
type entry struct {
	key, value []byte
	null       bool
}

// parseHStore reads "key"=>"value", "key"=>NULL and puts it into Java's order.
func parseHStore(s *Scratch, text []byte) ([]entry, error) {
	var entries []entry
	for len(text) > 0 {
		var e entry
		var ok bool
		if e.key, text, ok = quoted(s, text); !ok {
			return nil, errLost
		}
		if text, ok = bytes.CutPrefix(text, []byte("=>")); !ok {
			return nil, errLost
		}
		if rest, null := bytes.CutPrefix(text, []byte("NULL")); null {
			e.null, text = true, rest
		} else if e.value, text, ok = quoted(s, text); !ok {
			return nil, errLost
		}
		if err := s.Budget.Spend(2*kafkaconnect.ValueCost + escapeCost(e.key) + escapeCost(e.value)); err != nil {
			return nil, err
		}
		entries = append(entries, e)
		if len(text) == 0 {
			break
		}
		if text, ok = bytes.CutPrefix(text, []byte(", ")); !ok {
			return nil, errLost
		}
	}
	kafkaconnect.HashOrder(entries, kafkaconnect.HashBuckets(len(entries), kafkaconnect.NewHashBuckets), func(e entry) string { return string(e.key) })
	return entries, nil
}

// escapeCost is the most that kafkaconnect.QuoteChars writes for the control characters of a text.
func escapeCost(text []byte) (n int) {
	for _, c := range text {
		if c < ' ' {
			n += len(`\u0000`)
		}
	}
	return n
}

// quoted reads a string in quotes and returns the rest.
func quoted(s *Scratch, text []byte) (value, rest []byte, ok bool) {
	if len(text) == 0 || text[0] != '"' {
		return nil, nil, false
	}
	end := closingQuote(text, 0)
	if end < 0 {
		return nil, nil, false
	}
	return unescape(s, text[1:end]), text[end+1:], true
}

func hstoreMap(_ *codec, s *Scratch, text []byte) (kafkaconnect.Value, error) {
	entries, err := parseHStore(s, text)
	if err != nil {
		return kafkaconnect.Value{}, err
	}
	list := s.list(2 * len(entries))
	for i, e := range entries {
		list[2*i] = kafkaconnect.Value{Valid: true, Bytes: e.key}
		if !e.null {
			list[2*i+1] = kafkaconnect.Value{Valid: true, Bytes: e.value}
		}
	}
	return kafkaconnect.Value{Valid: true, List: list}, nil
}

func hstoreJSON(_ *codec, s *Scratch, text []byte) (kafkaconnect.Value, error) {
	entries, err := parseHStore(s, text)
	if err != nil {
		return kafkaconnect.Value{}, err
	}
	start := len(s.bytes)
	s.bytes = append(s.bytes, '{')
	for i, e := range entries {
		if i > 0 {
			s.bytes = append(s.bytes, ',')
		}
		s.bytes = append(kafkaconnect.QuoteChars(s.bytes, e.key), ':')
		if e.null {
			s.bytes = append(s.bytes, "null"...)
		} else {
			s.bytes = kafkaconnect.QuoteChars(s.bytes, e.value)
		}
	}
	s.bytes = append(s.bytes, '}')
	return s.text(start), nil
}
