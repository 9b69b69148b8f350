package router

import (
	"encoding/base64"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// messages makes the records of Debezium's LogicalDecodingMessageMonitor.
type messages struct {
	topic              string
	mode               string // binary.handling.mode
	alone              bool   // there is no block of the transaction
	source             *source
	key, value         *kafkaconnect.Schema
	prefix             []kafkaconnect.Value
	list               []kafkaconnect.Value // the value
	message            []kafkaconnect.Value // a part of it
	content            []byte
	prefixes           []*javaregex.Regexp
	others             bool // messages whose prefix matches none of prefixes are meant
	keyBytes, valBytes []byte
}

func newMessages(o *Options, source *source) (*messages, error) {
	mode := strings.ToLower(javaTrim(o.Modes.Binary))
	content := kafkaconnect.Bytes
	if mode == "base64" || mode == "base64-url-safe" || mode == "hex" {
		content = kafkaconnect.String
	}
	m := &messages{
		topic: o.TopicPrefix + ".message", mode: mode, alone: o.before(3, 0), source: source, others: o.OtherPrefixes,
		key:    structure("io.debezium.connector.postgresql.MessageKey", false, field1("prefix", kafkaconnect.String, true)),
		value:  structure("io.debezium.connector.postgresql.MessageValue", false, field1("op", kafkaconnect.String, false), field1("ts_ms", kafkaconnect.Int64, true)),
		prefix: make([]kafkaconnect.Value, 1), message: make([]kafkaconnect.Value, 2),
		keyBytes: []byte{}, valBytes: []byte{},
	}
	var err error
	if m.prefixes, err = patterns("message.prefix.include.list, message.prefix.exclude.list", o.MessagePrefixes); err != nil {
		return nil, err
	}
	body := structure("io.debezium.connector.postgresql.Message", false, field1("prefix", kafkaconnect.String, true), field1("content", content, true))
	add := func(name string, s *kafkaconnect.Schema) {
		m.value.Fields = append(m.value.Fields, kafkaconnect.Field{Name: name, Schema: s})
	}
	if o.Early {
		body.Version, m.value.Version, m.key.Version = nil, nil, nil
	}
	if add("source", source.schema); !m.alone {
		add("transaction", transactionBlock(false))
	}
	add("message", body)
	return m, nil
}

// SelectsMessages reports whether message.prefix.include.list asks for logical messages.
func (o *Options) SelectsMessages() bool { return len(o.MessagePrefixes) > 0 && !o.OtherPrefixes }

// wants says whether the lists select a message.
func (m *messages) wants(c *decoder.Change) bool {
	match := slices.ContainsFunc(m.prefixes, func(re *javaregex.Regexp) bool { return re.MatchWhole(c.Message.Prefix) })
	return len(m.prefixes) == 0 || match != m.others
}

// Observe tells the Router of every change that the stream has, as far as it
// concerns other records than those of events.
func (r *Router) Observe(c *decoder.Change) {
	r.source.observe(c)
	if r.transactions != nil {
		r.transactions.observe(c, r.messages != nil && c.Kind == decoder.KindMessage && r.messages.wants(c))
	}
}

// Message makes a record of a logical message; false when there are no topics for
// them. What rec points to is valid until the next call, and no longer than c.
func (r *Router) Message(c *decoder.Change, rec *sink.Record) (made bool, err error) {
	m := r.messages
	if m == nil || c.Kind != decoder.KindMessage || !m.wants(c) {
		return false, nil
	}
	defer r.rejectPanic(&err, func(text, hint string) *event.Reject { return m.reject(c, text, hint) })
	now := r.opt.Now()
	*rec = sink.Record{Topic: m.topic, Partition: sink.ByKey, Headers: rec.Headers[:0], Time: now, Tag: rec.Tag}
	m.fill(c, now, r.transactions.ofMessage(c))
	if r.chained() {
		w := transform.Record{
			Topic: m.topic, Partition: transform.NoPartition, Millis: now.UnixMilli(),
			Key: transform.Datum{Schema: m.key, Value: kafkaconnect.Value{Valid: true, List: m.prefix}}, Value: transform.Datum{Schema: m.value, Value: kafkaconnect.Value{Valid: true, List: m.list}},
		}
		if m.valBytes, made, err = r.pass(&w, rec, m.valBytes); err != nil {
			return false, m.failed(c, err)
		}
		return made, nil
	}
	r.address(m.topic)
	if rec.Key, m.keyBytes, err = whole(r.opt.Key, m.keyBytes, m.key, kafkaconnect.Value{Valid: true, List: m.prefix}); err == nil {
		rec.Value, m.valBytes, err = whole(r.opt.Value, m.valBytes, m.value, kafkaconnect.Value{Valid: true, List: m.list})
	}
	r.number(rec)
	if err == nil {
		if fault, hint := topicFault(m.topic); fault != "" {
			return false, m.reject(c, fault, hint)
		}
		return true, nil
	}
	return false, m.failed(c, err)
}

func (m *messages) failed(c *decoder.Change, err error) error {
	reject := m.reject(c, err.Error(), problem.HintOr(err, "set message.prefix.exclude.list to .*"))
	reject.Passing = passing(err)
	reject.SchemaRefused = isSchemaRefused(err)
	return reject
}

func (m *messages) reject(c *decoder.Change, text, hint string) *event.Reject {
	r := &event.Reject{Table: "(logical message " + strconv.Quote(c.Message.Prefix) + ")", LSN: c.Message.LSN, Err: problem.New(text, hint)}
	if c.Transaction != nil {
		r.LSN = c.Transaction.CommitLSN
	}
	return r
}

// fill sets what differs from one message to the next.
func (m *messages) fill(c *decoder.Change, now time.Time, transaction kafkaconnect.Value) {
	m.prefix[0] = word(c.Message.Prefix)
	m.message[0], m.message[1] = m.prefix[0], kafkaconnect.Value{Valid: true, Bytes: m.encode(c.Message.Content)}
	m.list = append(m.list[:0], word("m"), whole64(now.UnixMilli()), m.source.fill(c.Transaction, uint64(c.Message.LSN), "", "", now))
	if !m.alone {
		m.list = append(m.list, transaction)
	}
	m.list = append(m.list, kafkaconnect.Value{Valid: true, List: m.message})
}

func (m *messages) encode(content []byte) []byte {
	switch m.mode {
	case "base64":
		m.content = base64.StdEncoding.AppendEncode(m.content[:0], content)
	case "base64-url-safe":
		m.content = base64.URLEncoding.AppendEncode(m.content[:0], content)
	case "hex":
		m.content = hex.AppendEncode(m.content[:0], content)
	default:
		return content
	}
	return m.content
}
