package event

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
)

// The binary form of an envelope is described in docs/reference/event-formats.md.
const (
	binaryForm = 1          // its first byte; no JSON begins so
	binaryHead = 1 + 16 + 8 // with the id and the time
	binaryHint = "write the byte 1, the id, the time, nine zero-terminated strings, and the payload, as specified in docs/reference/event-formats.md"
)

// readBinary makes the row of a message in the binary form. Of one that has a fault it reads what it can.
func (e *Envelope) readBinary(b []byte) (wrong *Reject) {
	if len(b) < binaryHead {
		return &Reject{Err: problem.New("too short for an event", binaryHint)}
	}
	id, at, rest := uuid.UUID(b[1:17]), time.UnixMicro(int64(binary.BigEndian.Uint64(b[17:]))), b[binaryHead:]
	for i := range members[:memberBytes] {
		m := &members[i]
		var text []byte
		switch m.kind {
		case asJSON:
			continue // the payload is what is left
		case asUUID:
			text = []byte(id.String())
		case asTime:
			text = at.UTC().AppendFormat(nil, time.RFC3339Nano)
		default:
			var ended bool
			if text, rest, ended = bytes.Cut(rest, []byte{0}); !ended {
				return &Reject{Column: m.name, Err: problem.New("has no terminating zero byte", binaryHint)}
			}
		}
		if len(text) == 0 {
			continue // as NULL
		}
		if data, fault := m.binaryColumn(text); fault == "" {
			e.row.New[i] = decoder.Value{Kind: decoder.Text, Data: data}
		} else if wrong == nil {
			wrong = &Reject{Column: m.name, Err: problem.New(fault, binaryHint)}
		}
	}
	e.row.New[memberPayload] = decoder.Value{Kind: decoder.Text, Data: rest}
	return wrong
}

// binaryColumn is column for a text that is not quoted.
func (m *member) binaryColumn(text []byte) (data []byte, wrong string) {
	switch {
	case len(text) > mostBesidePayload:
		return nil, tooLarge(text)
	case !utf8.Valid(text):
		return nil, "not UTF-8"
	case m.kind != asHeaders:
		return m.checked(text)
	case !json.Valid(text):
		return nil, "not JSON"
	}
	return inOrder(bytes.Trim(text, space))
}
