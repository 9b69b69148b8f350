package connectorconfig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/walpost/walpost/internal/base/problem"
)

const jsonHint = `a connector is {"name": …, "config": {key: value, …}} or the map of keys and values alone`

const jsonFaults = "check quotes and commas; JSON has no comments"

// jsonReader reads a document into nodes, and knows the lines.
type jsonReader struct {
	name string
	data []byte
	dec  *json.Decoder
	// keyBytes counts the dotted keys that flatten would build.
	keyBytes int
}

// readJSON reads one document.
func readJSON(name string, data []byte) (*node, error) {
	if !utf8.Valid(data) {
		return nil, notUTF8(name)
	}
	r := &jsonReader{name: name, data: data, dec: json.NewDecoder(bytes.NewReader(data))}
	r.dec.UseNumber()
	n, err := r.value(0, 0)
	if err != nil {
		return nil, err
	}
	if _, err := r.dec.Token(); !errors.Is(err, io.EOF) {
		return nil, &Error{Text: fmt.Sprintf("%s:%d: unexpected text after the object", r.name, r.line()), Fix: problem.Plain("put one connector in one file")}
	}
	return n, nil
}

func (r *jsonReader) line() int {
	return 1 + bytes.Count(r.data[:r.dec.InputOffset()], []byte("\n"))
}

// syntax says where the file stops being JSON. The parser's text may quote one
// character and no more. The tokenizer does not know the place; the check of a
// whole document does.
func (r *jsonReader) syntax(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return &Error{Text: fmt.Sprintf("%s:%d: unexpected end of file inside the object", r.name, r.line()), Fix: problem.Plain("check for a truncated file or a missing }")}
	}
	line := r.line()
	var whole json.RawMessage
	if s, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(r.data, &whole)); ok {
		line, err = 1+bytes.Count(r.data[:min(max(s.Offset-1, 0), int64(len(r.data)))], []byte("\n")), s
	}
	return &Error{Text: fmt.Sprintf("%s:%d: not valid JSON: %v", r.name, line, err), Fix: problem.Plain(jsonFaults)}
}

// value reads the next value, with all that is in it.
func (r *jsonReader) value(depth, keyBytes int) (*node, error) {
	if r.keyBytes += keyBytes; r.keyBytes > maxTreeBytes {
		return nil, expandsTooFar(r.name, r.line())
	}
	if depth > maxDepth {
		return nil, &Error{Text: fmt.Sprintf("%s:%d: nested too deeply", r.name, r.line()), Fix: problem.Plain(jsonHint)}
	}
	t, err := r.dec.Token()
	if err != nil {
		return nil, r.syntax(err)
	}
	n := &node{line: r.line()}
	switch v := t.(type) {
	case string:
		n.text = v
	case json.Number:
		n.text = v.String()
	case bool:
		n.text = fmt.Sprint(v)
	case nil:
		n.kind = nullNode
	case json.Delim:
		n.kind = listNode
		if v == '{' {
			n.kind = objectNode
		}
		for r.dec.More() {
			var m member
			if n.kind == objectNode {
				key, err := r.dec.Token()
				if err != nil {
					return nil, r.syntax(err)
				}
				m.key, m.line = fmt.Sprint(key), r.line()
			}
			if m.value, err = r.value(depth+1, keyBytes+len(m.key)); err != nil {
				return nil, err
			}
			if n.kind == objectNode {
				n.keys = append(n.keys, m)
			} else {
				n.list = append(n.list, m.value)
			}
		}
		if _, err := r.dec.Token(); err != nil {
			return nil, r.syntax(err)
		}
	}
	return n, nil
}
