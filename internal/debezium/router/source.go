package router

import (
	"strconv"
	"time"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Places in the source block of Debezium 3.6.
const (
	sourceVersion = iota
	sourceConnector
	sourceName
	sourceMillis
	sourceSnapshot
	sourceDatabase
	sourceSequence
	sourceMicros
	sourceNanos
	sourceSchema
	sourceTable
	sourceXID
	sourceLSN
	sourceXmin
	sourceOrigin
	sourceOriginLSN
	sourceFields
)

// source makes the block that says where a change event or a logical message comes
// from.
type source struct {
	schema     *kafkaconnect.Schema
	list       []kafkaconnect.Value
	fields     []int                // the places that the emulated version has; nil: all
	some       []kafkaconnect.Value // the block with these
	commitLSN  uint64               // end of the newest transaction; 0: none was seen
	commitTime time.Time            // of the newest transaction
	sequence   []byte
}

func word(s string) kafkaconnect.Value { return kafkaconnect.Value{Valid: true, Bytes: []byte(s)} }

func whole64(n int64) kafkaconnect.Value { return kafkaconnect.Value{Valid: true, Int: n} }

func newSource(o *Options) *source {
	never := word("false")
	one := int32(1)
	snapshot := &kafkaconnect.Schema{
		Type: kafkaconnect.String, Optional: true, Name: "io.debezium.data.Enum", Version: &one, Default: &never,
		Parameters: []kafkaconnect.Parameter{{Name: "allowed", Value: "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental"}},
	}
	s := &source{
		schema: structure("io.debezium.connector.postgresql.Source", false,
			field1("version", kafkaconnect.String, false), field1("connector", kafkaconnect.String, false), field1("name", kafkaconnect.String, false),
			field1("ts_ms", kafkaconnect.Int64, false), kafkaconnect.Field{Name: "snapshot", Schema: snapshot}, field1("db", kafkaconnect.String, false),
			field1("sequence", kafkaconnect.String, true), field1("ts_us", kafkaconnect.Int64, true), field1("ts_ns", kafkaconnect.Int64, true),
			field1("schema", kafkaconnect.String, false), field1("table", kafkaconnect.String, false), field1("txId", kafkaconnect.Int64, true),
			field1("lsn", kafkaconnect.Int64, true), field1("xmin", kafkaconnect.Int64, true), field1("origin", kafkaconnect.String, true),
			field1("origin_lsn", kafkaconnect.Int64, true)),
		list: make([]kafkaconnect.Value, sourceFields),
	}
	s.list[sourceVersion], s.list[sourceConnector] = word(o.Version), word(connectorName)
	s.list[sourceName], s.list[sourceDatabase] = word(o.TopicPrefix), word(o.DatabaseName)
	if o.before(3, 0) {
		snapshot.Parameters = []kafkaconnect.Parameter{{Name: "allowed", Value: "true,last,false,incremental"}}
	}
	if o.before(3, 1) {
		s.schema.Version = nil
	}
	if o.before(3, 5) {
		all := s.schema.Fields
		s.schema.Fields = nil
		for i, field := range all {
			if i >= sourceOrigin || o.before(2, 6) && (i == sourceMicros || i == sourceNanos) {
				continue
			}
			s.schema.Fields, s.fields = append(s.schema.Fields, field), append(s.fields, i)
		}
	}
	return s
}

// observe is told of every change that the stream has: the block names the transaction
// before.
func (s *source) observe(c *decoder.Change) {
	if c.Transaction == nil {
		return
	}
	s.commitTime = c.Transaction.CommitTime
	if c.Kind == decoder.KindCommit {
		s.commitLSN = uint64(c.Transaction.EndLSN)
	}
}

// fill gives the block of a change at lsn, valid until the next call.
func (s *source) fill(t *decoder.Transaction, lsn uint64, schema, table string, now time.Time) kafkaconnect.Value {
	s.list[sourceXID] = kafkaconnect.Value{}
	if t != nil {
		s.commitTime = t.CommitTime
		s.list[sourceXID] = whole64(int64(t.XID))
	} else {
		s.commitLSN = lsn // it is its own transaction, and committed before it is sent
	}
	at := s.commitTime
	if at.IsZero() {
		at = now
	}
	s.list[sourceMillis], s.list[sourceMicros], s.list[sourceNanos] = whole64(at.UnixMilli()), whole64(at.UnixMicro()), whole64(at.UnixNano())
	s.list[sourceSchema], s.list[sourceTable] = word(schema), word(table)
	s.list[sourceLSN] = whole64(int64(lsn))
	s.sequence = append(s.sequence[:0], '[')
	if s.commitLSN == 0 {
		s.sequence = append(s.sequence, "null"...)
	} else {
		s.sequence = appendQuoted(s.sequence, s.commitLSN)
	}
	s.sequence = append(s.sequence, ',')
	s.sequence = append(appendQuoted(s.sequence, lsn), ']')
	s.list[sourceSequence] = kafkaconnect.Value{Valid: true, Bytes: s.sequence}
	if s.fields == nil {
		return kafkaconnect.Value{Valid: true, List: s.list}
	}
	s.some = s.some[:0]
	for _, i := range s.fields {
		s.some = append(s.some, s.list[i])
	}
	return kafkaconnect.Value{Valid: true, List: s.some}
}

func appendQuoted(b []byte, n uint64) []byte {
	return append(strconv.AppendUint(append(b, '"'), n, 10), '"')
}
