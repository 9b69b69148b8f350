package dedup

// maxOpenBytes is the memory for the records of one partition's open transactions.
const maxOpenBytes = 8 << 20

// openTransactions buffers the records of a partition's transactions until they end. The zero value is empty.
type openTransactions struct {
	byProducer map[int64]*transaction
	bytes      int
}

type transaction struct {
	firstOffset, count int64
	records            []Record
	bytes              int
	overflowed         bool // its records did not fit, and must be read again if it commits
}

// add buffers a copy of a record. If that exceeds maxOpenBytes, it drops all records of that transaction.
func (o *openTransactions) add(r *Record) {
	tx := o.byProducer[r.Producer.ID]
	if tx == nil {
		if o.byProducer == nil {
			o.byProducer = make(map[int64]*transaction)
		}
		tx = &transaction{firstOffset: r.Offset}
		o.byProducer[r.Producer.ID] = tx
	}
	if tx.count++; tx.overflowed {
		return
	}
	size := r.Memory()
	if o.bytes+size > maxOpenBytes {
		o.bytes -= tx.bytes
		tx.records, tx.bytes, tx.overflowed = nil, 0, true
		return
	}
	kept := *r
	kept.Record = r.Clone()
	tx.records, tx.bytes, o.bytes = append(tx.records, kept), tx.bytes+size, o.bytes+size
}

// end removes and returns a producer's transaction, or nil if none of its records was seen.
func (o *openTransactions) end(producer int64) *transaction {
	tx := o.byProducer[producer]
	if tx != nil {
		delete(o.byProducer, producer)
		o.bytes -= tx.bytes
	}
	return tx
}

// count returns the number of records in the transactions, whether or not they are buffered.
func (o *openTransactions) count() (n int64) {
	for _, tx := range o.byProducer {
		n += tx.count
	}
	return n
}
