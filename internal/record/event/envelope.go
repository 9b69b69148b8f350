package event

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
)

// MessagePrefix is that of the logical messages which are events.
const MessagePrefix = "outbox"

// messageTable stands for the table in what is said of a message.
const messageTable = `(logical message "` + MessagePrefix + `")`

// memberKind says how a member of an envelope becomes the text that its column would have.
type memberKind uint8

const (
	asText memberKind = iota
	asUUID
	asTime
	asWhole
	asJSON
	asHeaders
	asBytes // into the place of the payload
)

type member struct {
	name   string
	typ    uint32
	kind   memberKind
	needed bool
	most   int64 // characters of a text, or the greatest number
}

// members are the columns of the table that walpost init makes, as far as a writer fills them, and
// after them the other form of the payload. The limits are those of the table. The binary form has the texts in this order.
var members = [...]member{
	{"event_id", 2950, asUUID, true, 0},
	{"aggregate_type", 25, asText, true, 200},
	{"aggregate_id", 25, asText, true, 1024}, // bytes
	{"aggregate_version", oidInt8, asWhole, false, 1<<63 - 2},
	{"event_type", 25, asText, true, 255},
	{"schema_version", 23, asWhole, false, 1<<31 - 1},
	{"payload", oidJSON, asJSON, true, 0},
	{"occurred_at", oidTimestamptz, asTime, true, 0},
	{"tenant_id", 25, asText, false, 255},
	{"traceparent", 25, asText, false, 512},
	{"tracestate", 25, asText, false, 512},
	{"headers", oidJSONB, asHeaders, false, 0},
	{"payload_base64", 0, asBytes, false, 0},
}

const (
	memberPayload = 6
	memberSchema  = 5
	memberBytes   = len(members) - 1 // it has no column
)

// Envelope makes events of logical messages. It reads each as the row that has the same content, so
// that the records are the same. It is not safe for concurrent use.
type Envelope struct {
	plan *Plan
	row  decoder.Change
	seen [len(members)]bool
	// decoded is the room for payload_base64. Large messages in a row share it, so that no two payloads are in memory.
	decoded []byte
}

// NewEnvelope makes one that adds the headers of t.
func NewEnvelope(t Table) (*Envelope, error) {
	rel := &decoder.Relation{Name: MessagePrefix}
	for _, m := range members[:memberBytes] {
		rel.Columns = append(rel.Columns, decoder.Column{Name: m.name, TypeOID: m.typ, TypeMod: -1})
	}
	t.Name, t.Table = messageTable, MessagePrefix
	mapper, err := NewMapper([]Table{t})
	if err != nil {
		return nil, err
	}
	plan, err := mapper.Compile(rel, 0)
	if err != nil {
		return nil, err
	}
	return &Envelope{plan: plan, row: decoder.Change{Kind: decoder.KindInsert, Relation: rel, New: make([]decoder.Value, len(rel.Columns))}}, nil
}

// IsEvent says whether a logical message is meant to be an event.
func IsEvent(c *decoder.Change) bool {
	return c.Kind == decoder.KindMessage && c.Message.Prefix == MessagePrefix
}

// Event fills ev from a logical message. What ev points to is valid until the next call, and no
// longer than c. The error is a *Reject.
func (e *Envelope) Event(c *decoder.Change, ev *Event) error {
	wrong := e.read(c)
	if wrong == nil {
		return e.plan.Event(&e.row, ev)
	}
	e.plan.Aggregate(&e.row, ev)
	wrong.Table, wrong.EventID, wrong.LSN = messageTable, string(ev.ID), c.Message.LSN
	if c.Transaction != nil {
		wrong.LSN = c.Transaction.CommitLSN
	}
	return wrong
}

// Aggregate fills what a message says of its aggregate, also where the rest of it makes no event.
func (e *Envelope) Aggregate(c *decoder.Change, ev *Event) {
	_ = e.read(c)
	e.plan.Aggregate(&e.row, ev)
}

const envelopeHint = `write {"event_id": …, "aggregate_type": …, "aggregate_id": …, "event_type": …, "payload": …, "occurred_at": …} as specified in docs/reference/event-formats.md`

// read makes the row of a message. Of one that has a fault it reads what it can.
func (e *Envelope) read(c *decoder.Change) (wrong *Reject) {
	clear(e.seen[:])
	if cap(e.decoded) > 2*len(c.Message.Content) {
		e.decoded = nil
	}
	for i := range e.row.New {
		e.row.New[i] = decoder.Value{Kind: decoder.Null}
	}
	e.row.Transaction, e.row.LSN = c.Transaction, c.Message.LSN
	if b := c.Message.Content; len(b) > 0 && b[0] == binaryForm {
		wrong = e.readBinary(b)
	} else {
		wrong = e.readJSON(b)
	}
	switch {
	case wrong != nil:
		return wrong
	case c.Transaction == nil:
		return &Reject{
			Err: problem.New("not transactional, so it would be published even after a rollback",
				"call pg_logical_emit_message with true as its first argument, and discard this message"),
		}
	}
	for i := range members {
		if members[i].needed && e.row.New[i].Kind == decoder.Null {
			return &Reject{Column: members[i].name, Err: problem.New("missing, but required for an event", envelopeHint)}
		}
	}
	if e.row.New[memberSchema].Kind == decoder.Null {
		e.row.New[memberSchema] = decoder.Value{Kind: decoder.Text, Data: []byte("1")}
	}
	return nil
}

func (e *Envelope) readJSON(b []byte) (wrong *Reject) {
	switch {
	case !utf8.Valid(b):
		return &Reject{Err: problem.New("not UTF-8", "if the database has another encoding, use convert_to(…, 'UTF8')")}
	case !json.Valid(b):
		return &Reject{Err: problem.New("not JSON", envelopeHint)}
	}
	b = bytes.TrimLeft(b, space)
	if b[0] != '{' {
		return &Reject{Err: problem.New("not a JSON object", envelopeHint)}
	}
	eachMember(b, func(quoted, value []byte) {
		name := quoted[1 : len(quoted)-1]
		if len(quoted) <= mostEscaped { // a longer one is no member, however it is spelt
			name = unquoted(quoted)
		}
		if bad := e.member(name, value); wrong == nil {
			wrong = bad
		}
	})
	return wrong
}

func (e *Envelope) member(name, value []byte) *Reject {
	i := slices.IndexFunc(members[:], func(m member) bool { return m.name == string(name) })
	if i < 0 {
		return &Reject{Column: strconv.Quote(string(name[:min(len(name), 100)])), Err: problem.New("not a known event field", envelopeHint+"; put additional data in headers or payload")}
	}
	m := &members[i]
	refuse := func(text string) *Reject { return &Reject{Column: m.name, Err: problem.New(text, envelopeHint)} }
	if e.seen[i] {
		return refuse("appears twice")
	}
	e.seen[i] = true
	if value[0] == 'n' && m.kind != asJSON {
		return nil // as NULL
	}
	if m.kind == asBytes {
		i = memberPayload
	}
	if (m.kind == asBytes || m.kind == asJSON) && e.row.New[i].Kind != decoder.Null {
		return refuse("conflicts with another payload field")
	}
	column := m.column
	if m.kind == asBytes {
		column = e.fromBase64
	}
	data, wrong := column(value)
	if wrong != "" {
		return refuse(wrong)
	}
	e.row.New[i] = decoder.Value{Kind: decoder.Text, Data: data}
	return nil
}

// column gives the text of the column that would hold the value.
func (m *member) column(value []byte) (data []byte, wrong string) {
	if len(value) > mostBesidePayload && m.kind != asJSON { // before anything is copied
		return nil, tooLarge(value)
	}
	switch m.kind {
	case asJSON:
		return value, ""
	case asHeaders:
		return inOrder(value)
	}
	text, wrong := scalar(value)
	if wrong != "" {
		return nil, wrong
	}
	return m.checked(text)
}

// checked gives the text as its column would print it.
func (m *member) checked(text []byte) (data []byte, wrong string) {
	switch m.kind {
	case asUUID:
		id, err := uuid.ParseBytes(text)
		if err != nil || len(text) != 36 {
			return nil, "not a UUID"
		}
		return []byte(id.String()), ""
	case asTime:
		at, ok := parseTimestamp(text)
		if !ok || len(text) < 20 || !bytes.ContainsAny(text[19:], "Z+-") {
			return nil, "not a timestamp with a UTC offset, such as 2026-12-02T05:14:00.123Z"
		}
		return at.Round(time.Microsecond).AppendFormat(nil, "2006-01-02 15:04:05.999999+00"), ""
	case asWhole:
		n, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil || n < 1 || n > m.most {
			return nil, fmt.Sprintf("not a whole number from 1 to %d", m.most)
		}
		return strconv.AppendInt(nil, n, 10), ""
	}
	size := utf8.RuneCount(text)
	if m.name == "aggregate_id" {
		size = len(text)
	}
	switch {
	case int64(size) > m.most:
		return nil, fmt.Sprintf("longer than %d", m.most)
	case m.name == "aggregate_type" && bytes.ContainsFunc(text, func(r rune) bool { return !topicRune(r) }):
		return nil, "has characters other than A-Z a-z 0-9 . _ -"
	}
	return text, ""
}

func topicRune(r rune) bool {
	return 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("._-", r)
}

// mostEscaped bounds a string whose escapes are resolved in copies of it. The longest text of a member has
// 1024 bytes, and an escape takes at most six for each.
const mostEscaped = 8 << 10

// scalar gives the text of a string, or of a whole number: many languages write an id as one.
func scalar(value []byte) (text []byte, wrong string) {
	if value[0] != '"' {
		if len(value) > len("-9223372036854775808") { // before it is copied
			return nil, "not a string"
		}
		if _, err := strconv.ParseInt(string(value), 10, 64); err != nil {
			return nil, "not a string"
		}
		return value, ""
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1], ""
	}
	if len(value) > mostEscaped {
		return nil, fmt.Sprintf("too long: it has %d bytes", len(value))
	}
	var s string
	if err := json.Unmarshal(value, &s); err != nil {
		return nil, "not a string"
	}
	const replaced = "\uFFFD" // what is made of a surrogate that stands alone
	written := bytes.Count(value, []byte(replaced)) + bytes.Count(bytes.ToLower(value), []byte(`\ufffd`))
	if strings.IndexByte(s, 0) >= 0 || strings.Count(s, replaced) > written {
		return nil, "has an escape that PostgreSQL cannot store as text"
	}
	return []byte(s), ""
}

// fromBase64 gives the payload of a member payload_base64.
func (e *Envelope) fromBase64(value []byte) (data []byte, wrong string) {
	var text []byte
	if value[0] == '"' {
		text = value[1 : len(value)-1]
	} else if text, wrong = scalar(value); wrong != "" {
		return nil, wrong
	}
	if size := base64.StdEncoding.DecodedLen(len(text)); e.decoded == nil || cap(e.decoded) < size {
		e.decoded = make([]byte, 0, size)
	}
	data, ok := appendBase64(e.decoded, text)
	if !ok {
		return nil, "not base64"
	}
	return data, ""
}

// appendBase64 decodes base64 from the inside of a valid JSON string. It resolves escapes piece by piece, so that there is no copy of the text.
func appendBase64(data, text []byte) (_ []byte, ok bool) {
	var err error
	if bytes.IndexByte(text, '\\') < 0 {
		data, err = base64.StdEncoding.AppendDecode(data, text)
		return data, err == nil
	}
	piece := make([]byte, 0, 1024) // a multiple of 4
	for i := 0; i < len(text); i++ {
		c := text[i]
		if c == '\\' {
			switch i++; text[i] {
			case '/':
				c = '/'
			case 'n', 'r':
				continue
			case 'u':
				var code [2]byte
				if _, err = hex.Decode(code[:], text[i+1:i+5]); err != nil || code[0] != 0 {
					return nil, false
				}
				c, i = code[1], i+4
			default:
				return nil, false
			}
		}
		if c == '\n' || c == '\r' { // base64 may have lines
			continue
		}
		if len(piece) == cap(piece) {
			if data, err = base64.StdEncoding.AppendDecode(data, piece); err != nil || piece[len(piece)-1] == '=' { // nothing follows the padding
				return nil, false
			}
			piece = piece[:0]
		}
		piece = append(piece, c)
	}
	data, err = base64.StdEncoding.AppendDecode(data, piece)
	return data, err == nil
}

// inOrder gives the members of headers the order that jsonb has: by length, then by bytes. Of two
// with one name the last counts.
func inOrder(value []byte) (data []byte, wrong string) {
	if MeansNoHeaders(value) {
		return emptyObject, ""
	}
	if value[0] != '{' {
		return nil, "not a JSON object"
	}
	type pair struct{ name, quoted, value []byte }
	var list []pair
	places := make(map[string]int)
	eachMember(value, func(quoted, value []byte) {
		name := unquoted(quoted)
		if i, there := places[string(name)]; there {
			list[i].value = value
		} else if len(list) <= mostMembers {
			places[string(name)] = len(list)
			list = append(list, pair{name, quoted, value})
		}
	})
	if len(list) > mostMembers {
		return nil, tooManyMembers
	}
	slices.SortFunc(list, func(a, b pair) int {
		return cmp.Or(cmp.Compare(len(a.name), len(b.name)), bytes.Compare(a.name, b.name))
	})
	data = append(make([]byte, 0, len(value)), '{')
	for i, p := range list {
		if i > 0 {
			data = append(data, ',')
		}
		data = append(append(append(data, p.quoted...), ':'), p.value...)
	}
	return append(data, '}'), ""
}

const space = " \t\r\n"

// unquoted gives the text of a valid JSON string. It copies only one that has escapes.
func unquoted(quoted []byte) []byte {
	if bytes.IndexByte(quoted, '\\') >= 0 {
		var s string
		if json.Unmarshal(quoted, &s) == nil {
			return []byte(s)
		}
	}
	return quoted[1 : len(quoted)-1]
}

// eachMember gives the members of an object, each name as it is written. b is valid JSON, and begins with it.
func eachMember(b []byte, give func(quoted, value []byte)) {
	for at := 1; ; {
		at += len(b[at:]) - len(bytes.TrimLeft(b[at:], space+","))
		if b[at] == '}' {
			return
		}
		end := endOfValue(b, at)
		name := b[at:end]
		at = end + len(b[end:]) - len(bytes.TrimLeft(b[end:], space+":"))
		end = endOfValue(b, at)
		give(name, b[at:end])
		at = end
	}
}

// endOfValue gives the place after a value of valid JSON.
func endOfValue(b []byte, at int) int {
	depth := 0
	for i := at; i < len(b); i++ {
		switch b[i] {
		case '"':
			for i++; b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
			continue
		case '}', ']':
			depth--
			if depth < 0 {
				return i // after a number or a word
			}
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return i
			}
			continue
		default:
			continue
		}
		if depth == 0 {
			return i + 1
		}
	}
	return len(b)
}
