package router

import (
	"strconv"
	"strings"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/sink"
)

// transactions makes the records of Debezium's PostgresTransactionMonitor: one where a
// transaction begins and one where it ends, with the number of its events.
type transactions struct {
	topic      string
	router     *Router
	key, value *kafkaconnect.Schema
	total      int64
	counts     []eventCount       // in the order of their first events
	message    kafkaconnect.Value // the block of the newest logical message
	buf        []byte
}

// eventCount is how many events a transaction has of a table.
type eventCount struct {
	table string
	n     int64
}

// messageCollection stands for the table of a logical message. Debezium has the address of an
// object there.
const messageCollection = "LOGICAL_DECODING_MESSAGE"

// transactionBlock is the schema of what an event says of its transaction.
func transactionBlock(early bool) *kafkaconnect.Schema {
	s := structure("event.block", true,
		field1("id", kafkaconnect.String, false), field1("total_order", kafkaconnect.Int64, false), field1("data_collection_order", kafkaconnect.Int64, false))
	if early {
		s.Name, s.Version = "", nil
	}
	return s
}

func (r *Router) newTransactions() (*transactions, error) {
	o := &r.opt
	count := structure("event.collection", true, field1("data_collection", kafkaconnect.String, false), field1("event_count", kafkaconnect.Int64, false))
	t := &transactions{
		topic: o.TransactionTopic, router: r,
		key: structure("io.debezium.connector.common.TransactionMetadataKey", false, field1("id", kafkaconnect.String, false)),
		value: structure("io.debezium.connector.common.TransactionMetadataValue", false,
			field1("status", kafkaconnect.String, false), field1("id", kafkaconnect.String, false), field1("event_count", kafkaconnect.Int64, true),
			kafkaconnect.Field{Name: "data_collections", Schema: &kafkaconnect.Schema{Type: kafkaconnect.Array, Optional: true, Elem: count}},
			field1("ts_ms", kafkaconnect.Int64, false)),
	}
	if o.Early {
		count.Name, count.Version, count.Optional, t.key.Version, t.value.Version = "", nil, false, nil, nil
		t.value.Fields = t.value.Fields[:len(t.value.Fields)-1]
	}
	if fault, hint := topicFault(t.topic); fault != "" {
		return nil, problem.New("topic.transaction: "+fault, hint)
	}
	if r.registered != nil {
		return t, nil // a trial would register the schemas, and need the registry
	}
	var rec sink.Record
	if _, err := t.record(&decoder.Change{Kind: decoder.KindBegin, Transaction: &decoder.Transaction{}}, &rec); err != nil {
		return nil, problem.New("provide.transaction.metadata: the converters cannot serialize transaction metadata: "+err.Error(),
			"set it to false, or give BinaryDataConverter a delegate.converter.type")
	}
	return t, nil
}

// observe begins to count again with each transaction, and counts its logical messages
// where they are published.
func (t *transactions) observe(c *decoder.Change, message bool) {
	switch {
	case c.Kind == decoder.KindBegin:
		t.total, t.counts = 0, t.counts[:0]
	case message && c.Transaction != nil:
		t.message = t.event(c, messageCollection)
	}
}

// ofMessage is the block of a logical message; null outside of a transaction.
func (t *transactions) ofMessage(c *decoder.Change) kafkaconnect.Value {
	if t == nil || c.Transaction == nil {
		return kafkaconnect.Value{}
	}
	return t.message
}

// event counts one, and gives what it says of its transaction; null without metadata.
func (t *transactions) event(c *decoder.Change, table string) kafkaconnect.Value {
	if t == nil || c.Transaction == nil {
		return kafkaconnect.Value{}
	}
	at := -1
	for i := range t.counts {
		if t.counts[i].table == table {
			at = i
		}
	}
	if at < 0 {
		at = len(t.counts)
		t.counts = append(t.counts, eventCount{table: strings.Clone(table)})
	}
	t.total++
	t.counts[at].n++
	lsn := uint64(c.LSN)
	if c.Kind == decoder.KindMessage {
		lsn = uint64(c.Message.LSN)
	}
	return kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{word(t.id(c, lsn)), whole64(t.total), whole64(t.counts[at].n)}}
}

// id names a transaction; since Debezium 2.0 with the place of what tells of it.
func (t *transactions) id(c *decoder.Change, lsn uint64) string {
	id := strconv.FormatUint(uint64(c.Transaction.XID), 10)
	if t.router.opt.Early {
		return id
	}
	return id + ":" + strconv.FormatUint(lsn, 10)
}

// Transaction makes the record of a transaction's begin or end; false when there are none,
// or a transform drops it. What rec points to is valid until the next call.
func (r *Router) Transaction(c *decoder.Change, rec *sink.Record) (bool, error) {
	if r.transactions == nil {
		return false, nil
	}
	made, err := r.transactions.record(c, rec)
	if err != nil {
		return false, &event.Reject{Table: "(transaction metadata)", LSN: c.Transaction.CommitLSN, Err: problem.New(err.Error(), problem.HintOr(err, "set provide.transaction.metadata to false")), Passing: passing(err)}
	}
	return made, nil
}

func (t *transactions) record(c *decoder.Change, rec *sink.Record) (bool, error) {
	now := t.router.opt.Now()
	status, lsn, count, tables := "BEGIN", uint64(c.LSN), kafkaconnect.Value{}, kafkaconnect.Value{}
	if c.Kind == decoder.KindCommit {
		status, lsn = "END", uint64(c.Transaction.EndLSN)
		count, tables = whole64(t.total), kafkaconnect.Value{Valid: true}
		kafkaconnect.HashOrder(t.counts, kafkaconnect.HashBuckets(len(t.counts), kafkaconnect.NewHashBuckets), func(c eventCount) string { return c.table })
		for _, c := range t.counts {
			tables.List = append(tables.List, kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{word(c.table), whole64(c.n)}})
		}
	}
	id := word(t.id(c, lsn))
	value := []kafkaconnect.Value{word(status), id, count, tables, whole64(c.Transaction.CommitTime.UnixMilli())}
	w := transform.Record{
		Topic: t.topic, Partition: transform.NoPartition, Millis: now.UnixMilli(),
		Key:   transform.Datum{Schema: t.key, Value: kafkaconnect.Value{Valid: true, List: []kafkaconnect.Value{id}}},
		Value: transform.Datum{Schema: t.value, Value: kafkaconnect.Value{Valid: true, List: value[:len(t.value.Fields)]}},
	}
	*rec = sink.Record{Headers: rec.Headers[:0], Partition: sink.ByKey, Tag: rec.Tag}
	made := false
	var err error
	t.buf, made, err = t.router.pass(&w, rec, t.buf)
	return made, err
}
