package verify

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/google/uuid"
	"github.com/jackc/pgerrcode"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/socket"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// heap is where rows are: an outbox table, or a partition of one.
type heap struct {
	oid    string
	table  int    // number of the table in Options.Tables
	source uint32 // number of the table in the Translator's list
}

// The place of a row in an entry is its heap, its block and its number there; that of a record
// its partition and its offset.
const (
	blockShift = 16
	heapShift  = 48
)

// maxClockSkew is how far the relay's clock may be before the server's, which tells when a gap was filled.
const maxClockSkew = 5 * time.Second

// table is an outbox table as it is read.
type table struct {
	def     *slot.Definition
	source  uint32
	maker   *rows.Maker
	written string // empty: nothing tells
	columns []string
	record  sink.Record
}

// found is what a row makes.
type found struct {
	*sink.Record
	id      []byte
	odd     bool // no record
	none    bool // none is meant to come from it
	written time.Time
	order   int64
	ordered bool
	heap    []byte // its OID
	place   []byte // ctid
	behind  bool   // it is not known to be published
	unmet   bool   // it does not meet the table's snapshot_condition
}

const settings = `set statement_timeout = 0; set row_security = off; set idle_in_transaction_session_timeout = 0; set default_transaction_read_only = on`

func (r *comparison) open(ctx context.Context, i int) (*table, error) {
	def := r.Tables[i]
	maker, index, err := rows.ConfiguredMaker(ctx, r.Translator, def, r.Were)
	if err != nil {
		return nil, err
	}
	t := &table{def: def, source: uint32(index), maker: maker}
	written, err := slot.WrittenAt(ctx, r.Conn, def, r.TimeColumn)
	if e, ok := errors.AsType[*slot.Error](err); ok && e.Kind == slot.ErrTable && (r.Whole || r.Since != "" || r.deletions[i].emptied()) {
		written, err = "null::timestamptz", nil
	} else {
		t.written = written
	}
	if err != nil {
		return nil, err
	}
	growing, err := slot.Growing(ctx, r.Conn, def)
	if err != nil {
		return nil, err
	}
	order := "null"
	for _, c := range def.Columns {
		t.columns = append(t.columns, pg.QuoteIdent(c.Name))
		if c.Name != growing {
			continue
		}
		switch c.Type {
		case "bigint", "integer", "smallint":
			order = pg.QuoteIdent(c.Name) + "::bigint"
		case "timestamp with time zone", "timestamp without time zone":
			order = "(date_part('epoch', " + slot.Finite(pg.QuoteIdent(c.Name)) + ") * 1000000)::bigint"
		}
	}
	behind := "true"
	if r.PublishedBefore != "" {
		behind = pg.WrittenAfter(r.PublishedBefore)
	}
	unmet := "(" + cmp.Or(r.conditions[def.OID], "true") + ") is not true"
	t.columns = append(t.columns, "(date_part('epoch', "+slot.Finite(written)+") * 1000000)::bigint", order, "tableoid", "ctid", behind, unmet)
	return t, nil
}

// read gives the rows that where selects. The value that each gets is valid only during that call.
func (r *comparison) read(ctx context.Context, t *table, where string, each func(*found) error) error {
	n := len(t.def.Columns)
	var f found // one for all rows
	take := func(row [][]byte, long *slot.Long) (failed error) {
		if len(row) < len(t.columns) || len(row[n+4]) == 0 {
			return pg.WrongAnswer()
		}
		f = found{Record: &t.record, heap: row[n+2], place: row[n+3], behind: row[n+4][0] == 't', unmet: string(row[n+5]) == "t"}
		if micros, err := parseInt(row[n]); err == nil {
			f.written = time.UnixMicro(micros)
		}
		if row[n+1] != nil {
			f.order, failed = parseInt(row[n+1])
			f.ordered = true
		}
		if failed == nil {
			if failed = r.make(t, row[:n], long, &f); failed == nil {
				failed = each(&f)
			}
		}
		return failed
	}
	if r.oneByOne {
		return slot.EachRow(ctx, r.Conn, t.def, t.columns, where, take)
	}
	from := pg.QuoteQualified(t.def.Schema, t.def.Name)
	if !t.def.Partitioned {
		from = "only " + from
	}
	rows := r.Conn.PgConn().ExecParams(ctx, "select "+strings.Join(t.columns, ", ")+" from "+from+where, nil, nil, nil, nil)
	var failed error
	for failed == nil && rows.NextRow() {
		failed = take(rows.Values(), nil)
	}
	if failed != nil {
		_ = r.Conn.Close(context.WithoutCancel(ctx)) // the rest would have to be read
		return failed
	}
	if _, err := rows.Close(); slot.Unprintable(err) {
		return err
	} else if err != nil {
		if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
			return &slot.Error{
				Kind: slot.ErrDenied, Text: "read " + t.def.String(), SQLState: pgerrcode.InsufficientPrivilege, Err: err,
				HintText: "grant select on " + pg.QuoteQualified(t.def.Schema, t.def.Name) + " to this role; under row-level security it needs bypassrls",
			}
		}
		return pg.Describe(err)
	}
	return nil
}

// parseInt is strconv.ParseInt, and faster for the usual numbers.
func parseInt(text []byte) (n int64, err error) {
	usual := len(text) > 0 && len(text) <= 18
	for _, c := range text {
		n, usual = 10*n+int64(c-'0'), usual && c-'0' <= 9
	}
	if !usual {
		return strconv.ParseInt(string(text), 10, 64)
	}
	return n, nil
}

// make does what the relay does.
func (r *comparison) make(t *table, row [][]byte, long *slot.Long, f *found) error {
	t.maker.Change.Transaction.CommitTime = f.written
	publish, err := t.maker.Record(row, long, &t.record)
	if reject, ok := errors.AsType[*event.Reject](err); ok && !reject.Passing {
		f.odd, f.id = true, []byte(reject.EventID)
		return nil
	}
	f.id, f.none = r.idOf(&t.record), !publish
	return err
}

// readRows reads the ledger and the tables. It pauses cleanup first, until the connection is closed.
func (r *comparison) readRows(ctx context.Context) error {
	if _, err := r.Conn.Exec(ctx, settings); err != nil {
		return pg.Describe(err)
	}
	if err := retention.Pause(ctx, r.Conn); err != nil {
		return pg.Describe(err)
	}
	if err := r.readLedger(ctx); err != nil {
		return err
	}
	if err := r.readDeletions(ctx); err != nil {
		return err
	}
	if err := r.readSnapshotConditions(ctx); err != nil {
		return err
	}
	err := r.readTables(ctx)
	if slot.Unprintable(err) { // one row: the others are read without it
		r.rows.close()
		r.rows, r.heaps, r.oneByOne = newSorter(r.TempDir, byID), nil, true
		err = r.readTables(ctx)
	}
	if err == nil {
		err = r.readForms(ctx)
	}
	if err != nil {
		return err
	}
	return r.rows.finish() // some are looked at again at the end
}

// awaitRows waits until the rows that were read are published.
func (r *comparison) awaitRows(ctx context.Context) error {
	if r.Confirmed == nil {
		return nil
	}
	point, err := r.Confirmed(ctx)
	if point != "" {
		r.PublishedBefore = point
	}
	return err
}

func (r *comparison) readTables(ctx context.Context) error {
	var n int64
	heaps := make(map[string]uint64)
	defer socket.ReadInBulk(r.Conn.PgConn().Conn(), false)
	for i := range r.Tables {
		t, err := r.open(ctx, i)
		if err != nil {
			return err
		}
		if r.readAt, err = ServerTime(ctx, r.Conn); err != nil {
			return err
		}
		var terms []string
		if t.written != "" && !r.From.IsZero() {
			terms = append(terms, pg.NotBefore(t.written, r.From.Add(-r.Margin)))
		}
		if t.written != "" && !r.To.IsZero() && !r.Whole {
			terms = append(terms, pg.Before(t.written, r.To.Add(r.Margin)))
		}
		where := ""
		if len(terms) > 0 {
			where = " where " + strings.Join(terms, " and ")
			// A row without a time may be of any. Only the server forgets the times of commits, and those are old.
			if r.From.IsZero() || !slot.IsCommitTime(t.written) {
				where += " or " + t.written + " is null or " + t.written + " in ('infinity', '-infinity')"
			}
		}
		if r.Since != "" {
			where = " where " + pg.WrittenAfter(r.Since)
		}
		if err := r.read(ctx, t, where, func(f *found) error {
			if n++; n%10_000 == 0 {
				socket.ReadInBulk(r.Conn.PgConn().Conn(), !r.oneByOne)
				r.Show("rows read", n, 0)
			}
			number := uint64(len(r.heaps) - 1)
			ok := len(r.heaps) > 0 && r.heaps[number].oid == string(f.heap) // as nearly always
			if !ok {
				number, ok = heaps[string(f.heap)]
			}
			if !ok {
				number = uint64(len(r.heaps))
				heaps[string(f.heap)], r.heaps = number, append(r.heaps, heap{string(f.heap), i, t.source})
			}
			if f.none {
				return nil
			}
			if r.Since != "" && !f.written.IsZero() && (r.oldest.IsZero() || f.written.Before(r.oldest)) {
				r.oldest = f.written
			}
			e, err := r.rows.next()
			if err == nil {
				r.row(e, f, number)
			}
			return err
		}); err != nil {
			return err
		}
	}
	return nil
}

// readForms adds what operators have published in the place of events of the rows.
func (r *comparison) readForms(ctx context.Context) error {
	sources := r.Translator.Tables()
	err := checkpoint.EachChanged(ctx, r.Conn, r.Slot, func(q *checkpoint.Quarantined) error {
		source := slices.Index(sources, q.Table)
		if source < 0 {
			return nil
		}
		r.forms = true
		e := entry{id: retention.Hash([]byte(q.EventID)), at: uint64(q.ID), kind: uint32(source), topic: r.topic(q.Topic), key: hashOf(q.Key), value: valueOf([]byte(q.EventID), q.Value), flags: form}
		if q.Partition != sink.ByKey {
			e.flags |= fixed
		}
		return r.rows.add(e)
	})
	if pg.IsMissingTable(err) {
		return nil // there is no quarantine
	}
	return err
}

// changed makes rows stand for what operators have published in the place of their events. The newest
// form counts.
func (r *comparison) changed(rows []entry) []entry {
	for _, f := range rows {
		if f.flags&form == 0 {
			continue
		}
		for i := range rows {
			row := &rows[i]
			if row.flags&form != 0 || r.heaps[row.at>>heapShift].source != f.kind {
				continue
			}
			if row.topic != f.topic || row.key != f.key {
				row.flags &^= ordered // it came there after newer ones
			}
			if row.topic != f.topic || row.key != f.key || row.value != f.value || row.flags&odd != 0 {
				row.flags |= changed
			}
			row.topic, row.key, row.value = f.topic, f.key, f.value
			row.flags = row.flags&^(odd|fixed) | f.flags&fixed | formed
		}
	}
	return slices.DeleteFunc(rows, func(e entry) bool { return e.flags&form != 0 })
}

// spot is the place of a row in an entry.
func (f *found) spot(heap uint64) uint64 {
	var block, number uint64
	for _, c := range f.place { // (block,number)
		switch {
		case c == ',':
			block, number = number, 0
		case c >= '0' && c <= '9':
			number = 10*number + uint64(c-'0')
		}
	}
	return heap<<heapShift | block<<blockShift | number
}

// includes reports whether a row must have a record. Without a range, that is every row except those that are still
// settling: they were written just now, and are not known to be published.
func (r *comparison) includes(f *found) bool {
	switch {
	case r.Since != "":
		return true
	case f.written.IsZero(): // what was committed since the start is left out
		return !f.behind || r.Behind
	case r.Whole && (!f.behind || f.written.After(r.readAt.Add(maxClockSkew))):
		return true
	}
	return r.within(f.written)
}

// row fills in the empty entry of a row.
func (r *comparison) row(e *entry, f *found, heap uint64) {
	e.at = f.spot(heap)
	if r.includes(f) {
		e.flags |= inside
		r.report.Later = r.report.Later || r.Whole && !r.within(f.written)
	}
	if f.odd {
		if e.id, e.flags = retention.Hash(f.id), e.flags|odd; len(f.id) == 0 {
			e.id = xxhash.Sum64(f.place) + heap
		}
		return
	}
	if int(r.lastTopic) >= len(r.names) || r.names[r.lastTopic] != f.Topic {
		r.lastTopic = r.topic(f.Topic)
	}
	e.id, e.topic = retention.Hash(f.id), r.lastTopic
	e.key, e.value, e.order = hashOf(f.Key), valueOf(f.id, f.Value), f.order
	if !isUUID(f.id) { // a sequence may give it to another event, which says the same
		e.slice = uint32(f.written.UnixMicro())
	}
	if f.ordered {
		e.flags |= ordered
	}
	if f.Partition != sink.ByKey {
		e.flags |= fixed
	}
}

// isUUID takes the usual form by its hyphens: no sequence gives such an id.
func isUUID(id []byte) bool {
	if len(id) == 36 && id[8] == '-' && id[13] == '-' && id[18] == '-' && id[23] == '-' {
		return true
	}
	_, err := uuid.ParseBytes(id)
	return err == nil
}

// recordsFrom is the time from which on the topics are read first: a row that Since names can be older than From.
func (r *comparison) recordsFrom() time.Time {
	from := r.From
	if !r.oldest.IsZero() && r.oldest.Before(from) {
		from = r.oldest
	}
	return from.Add(-r.Margin)
}

// readRecords is Kafka's side.
func (r *comparison) readRecords(ctx context.Context) (err error) {
	if r.filled, err = checkpoint.FilledGaps(ctx, r.Conn, r.Slot); err != nil {
		return err
	}
	r.ofRows = len(r.names)
	scan := dedup.ScanOptions{
		Topics: func(name string) bool { return r.has(name) || r.Topics != nil && r.Topics(name) },
		Show:   func(done, of int64) { r.Show("records read", done, of) },
	}
	if r.Timed && !r.From.IsZero() {
		scan.From = r.recordsFrom()
	}
	// The first record with a later time ends the reading, and its writer chooses that time. So a time in the future ends none.
	if end := r.To.Add(r.Margin); r.Timed && !r.To.IsZero() && end.Before(time.Now()) {
		scan.To, r.beyond = end, append(r.beyond, dedup.ScanOptions{From: end})
	}
	r.spans, err = r.scan(ctx, scan, func(*entry) bool { return true })
	r.noteCut(r.spans)
	return err
}

func (r *comparison) noteCut(spans map[dedup.Partition]*dedup.Span) {
	for p, span := range spans {
		if span.Cut {
			r.cut[p] = true
		}
	}
}

// readBeyond reads those records of a part beyond the window that belong to events in it.
func (r *comparison) readBeyond(ctx context.Context, part dedup.ScanOptions) error {
	hours := make(map[uint32]bool)
	for _, b := range r.ledger {
		if b.short() {
			hours[hour(b.line.Slice)] = true
		}
	}
	topics := make(map[string]bool)
	for number := range r.sought.topics {
		topics[r.names[number]] = true
	}
	part.Topics = func(name string) bool {
		return topics[name] || len(hours) > 0 && (r.has(name) || r.Topics != nil && r.Topics(name))
	}
	part.Show = func(done, of int64) { r.Show("records read beyond the window", done, of) }
	spans, err := r.scan(ctx, part, func(e *entry) bool { return e.flags&inside != 0 || hours[e.slice] || r.sought.has(e) })
	r.noteCut(spans)
	return err
}

// scan adds the records that are wanted.
func (r *comparison) scan(ctx context.Context, opt dedup.ScanOptions, wanted func(*entry) bool) (map[dedup.Partition]*dedup.Span, error) {
	opt.Partitioner = r.Partitioner
	rooms := sync.Pool{New: func() any { return new([]entry) }}
	spans, err := r.Kafka.Scan(ctx, opt, func(list []dedup.Record) error {
		if len(list) == 0 {
			return nil
		}
		r.mu.Lock()
		p := list[0].At()
		number, ok := r.places[p]
		if !ok {
			number = uint64(len(r.partitions))
			r.places[p], r.partitions = number, append(r.partitions, p)
		}
		r.mu.Unlock()
		topic := r.topic(p.Topic)
		room := rooms.Get().(*[]entry)
		defer rooms.Put(room)
		*room = slices.Grow(*room, len(list))
		entries := *room
		var asked bool
		for i := range list {
			more := append(entries, entry{})
			switch e := &more[len(entries)]; {
			case !r.scanned(e, &list[i], number, topic):
				r.withoutID(&list[i], topic)
			case wanted(e):
				if e.flags&replay != 0 {
					if err := r.checkRun(ctx, e, &list[i], &asked); err != nil {
						return pg.Describe(err)
					}
				}
				entries = more
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.report.Records += int64(len(entries))
		return r.records.add(entries...)
	})
	if err != nil {
		return nil, err
	}
	for _, span := range spans {
		if span.Larger > 0 {
			r.report.Other["records that are too large when decompressed"] += span.Larger
		}
		if span.Uncommitted > 0 {
			r.report.Other["records of aborted or open Kafka transactions"] += span.Uncommitted
		}
	}
	return spans, r.records.finish()
}

// withoutID is for a record that is no event. It is a finding in a topic that is only for the events of the rows.
// A tombstone is none: with it an operator deletes a key from a compacted topic.
func (r *comparison) withoutID(s *dedup.Record, topic uint16) {
	if !r.within(s.Time) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Shared || r.Beside || s.Value == nil || int(topic) >= r.ofRows {
		r.report.Other["records without an id"]++
		return
	}
	r.history.add(Unknown, s.Time)
	if r.foreigners++; len(r.foreign) < r.Limit {
		r.foreign = append(r.foreign, Finding{Kind: Unknown, Topic: s.Topic, Partition: s.Partition, Offset: s.Offset, Key: shortened(s.Key), Time: s.Time})
	}
}

func (r *comparison) has(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, ok := r.number[name]
	return ok
}

// scanned fills in the empty entry of a record. It is false for one that is no event.
func (r *comparison) scanned(e *entry, s *dedup.Record, partition uint64, topic uint16) bool {
	id := r.idOfScanned(s)
	if id == nil {
		return false
	}
	e.id, e.key, e.value = retention.Hash(id), hashOf(s.Key), valueOf(id, s.Value)
	e.at, e.slice, e.topic = partition<<heapShift|uint64(s.Offset), hour(retention.SliceOf(id)), topic
	if r.within(s.Time) {
		e.flags |= inside
	}
	var late, replayed, version []byte
	for i := range slices.Backward(s.Headers) { // the first of a name counts
		switch h := &s.Headers[i]; h.Name {
		case checkpoint.LateHeader:
			late = h.Value
		case dedup.ReplayHeader:
			replayed = h.Value
		case "aggregate_version":
			version = h.Value
		}
	}
	// An event that had been discarded comes after newer ones of its key.
	if s.Key != nil && late == nil {
		e.flags |= keyed
	}
	if s.Home {
		e.flags |= home
	}
	for i, g := range r.filled {
		if !s.Time.Before(g.From) && !s.Time.After(g.To.Add(maxClockSkew)) {
			e.gap = uint32(i + 1)
		}
	}
	if replayed != nil {
		e.flags, e.gap = e.flags|replay, uint32(s.Time.Unix())
	}
	if version != nil {
		if n, err := strconv.ParseInt(string(version), 10, 64); err == nil {
			// Another aggregate can have the same key, and counts its own versions.
			e.order, e.flags, e.kind = n, e.flags|ordered, uint32(hashOf(header(s.Headers, "aggregate_type")))
		}
	}
	return true
}
