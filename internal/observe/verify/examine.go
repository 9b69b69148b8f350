package verify

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/internal/relay/retention"
	"github.com/walpost/walpost/sink"
)

// So many records are looked up together, and so many bytes of their ids and keys.
const (
	lookedUpAtOnce = 10_000
	bytesAtOnce    = 8 << 20
)

// longestNamed is how much of a record's key a finding keeps, and of an id that no table has.
const longestNamed = 4096

// longestRun is how much of a replay's name a finding keeps. walpost's own names are shorter.
const longestRun = 64

// about gives the newest decision on an event of a table.
func about(list []decision, source uint32) decision {
	for _, d := range list {
		if d.source < 0 || d.source == int(source) {
			return d
		}
	}
	return decision{}
}

// examineRows looks at rows again that have no record, or another one than they make: an operator
// may have decided on them.
func (r *comparison) examineRows(ctx context.Context) error {
	if len(r.doubts) == 0 {
		return nil
	}
	if err := r.readQuarantine(ctx); err != nil {
		return err
	}
	places, doubts := make(map[uint64][]string), make(map[uint64]doubt)
	for _, d := range r.doubts {
		n := d.at >> heapShift
		places[n] = append(places[n], fmt.Sprintf(`"(%d,%d)"`, d.at>>blockShift&(1<<32-1), d.at&(1<<blockShift-1)))
		doubts[d.at] = d
	}
	r.doubts = r.doubts[:0]
	type again struct {
		Finding
		behind, odd bool
		formed      bool
		unmet       bool
		topic, key  string // of the row
		source      uint32
		last        bool
		subject     *quarantine.Row // nil: the id alone tells whether a decision applies
	}
	store, sources := checkpoint.DecisionReader{Conn: r.Conn, Slot: r.Slot}, r.Translator.Tables()
	decisions := r.quarantine.decisions
	seen := make(map[uint64]bool)
	var list []again
	var ids []string
	for n, at := range places {
		h := r.heaps[n]
		t, err := r.open(ctx, h.table)
		if err != nil {
			return err
		}
		if err := r.read(ctx, t, " where tableoid = "+h.oid+" and ctid = any ('{"+strings.Join(at, ",")+"}'::tid[])", func(f *found) error {
			d := doubts[f.spot(n)]
			seen[d.at] = true
			of := again{source: h.source, last: d.last, Finding: Finding{Kind: d.kind, ID: string(f.id), Partition: -1, Offset: -1, Time: f.written, at: d.rec, row: rowAge{h.table, f.order, f.spot(n)}}, behind: f.behind, odd: f.odd, formed: d.formed, unmet: f.unmet}
			if !f.odd {
				of.topic, of.key, of.stamp, of.valueless = f.Topic, string(f.Key), f.Record.Time, f.Value == nil
				if name := (checkpoint.EventName{Table: sources[h.source], ID: of.ID}); decisions.Knows(name) {
					of.subject = new(decisions.Row(name, &t.maker.Change, f.Record).Clone())
				}
			}
			if d.kind == Missing {
				of.Table, of.Topic = t.def.Table.String(), of.topic
				if !f.odd {
					of.Key, of.Partition = string(f.Key), f.Partition
				}
			}
			r.quarantine.noteRow(of.ID)
			list, ids = append(list, of), append(ids, of.ID)
			return nil
		}); err != nil {
			return err
		}
	}
	for at, d := range doubts {
		if !seen[at] && d.kind != "" {
			r.report.unproven(Finding{Kind: Unproven, Why: WhyGone, Partition: -1, Offset: -1, Time: r.From, Until: r.To, Deleted: 1})
		}
	}
	known := r.quarantine.decided(ids)
	var topics, own []string
	for i := range list {
		if f := &list[i]; f.Kind == Missing {
			topics = append(topics, f.topic, about(known[f.ID], f.source).topic)
		} else if f.Kind == WrongTopic {
			own = append(own, f.topic)
		}
	}
	if err := r.lookAt(ctx, own); err != nil {
		return err
	}
	if err := r.lookForUnread(ctx, topics); err != nil {
		return err
	}
	var lost []Finding
	for i := range list {
		f := &list[i]
		d, missing := about(known[f.ID], f.source), f.Kind == Missing
		if f.subject != nil && missing && d.state == string(checkpoint.StateDiscarded) {
			decided, err := decisions.LookupOrDrop(ctx, store, *f.subject)
			if err != nil {
				return pg.Describe(err)
			}
			if !decided.Applies() { // the application has written another event with this id
				d = decision{}
			}
		}
		if f.formed && d.state == string(checkpoint.StatePublished) {
			f.topic, f.odd, f.behind = d.topic, false, false
			if missing {
				f.Topic, f.Key, f.Partition = d.topic, d.key, d.partition
			}
		}
		dated := r.firstRun != nil && !f.Time.IsZero()
		switch {
		case f.Kind == "", !f.formed && d.state == string(checkpoint.StatePublished) && d.by != "": // the quarantine has not stored the form that was published
			r.report.settle("replaced", d.by, d.reason)
		case missing && d.state == string(checkpoint.StateDiscarded):
			r.report.settle("discarded", d.by, d.reason)
		case missing && d.state != "" && d.state != string(checkpoint.StatePublished):
			r.report.settle("quarantined", "", "")
		case f.unmet && dated && f.Time.Before(*r.firstRun) && f.Kind != WrongTopic:
			r.report.settle("excluded", "", "")
		case missing && f.behind:
			f.Kind = Pending
			r.report.add(f.Finding, r.Limit)
		case missing && r.topics[f.topic].Hidden:
			r.untold = hidden(f.topic)
		case len(r.beyond) > 0 && !f.odd:
			r.sought.add(retention.Hash([]byte(f.ID)), r.topic(f.topic))
		case missing && f.unmet && !dated:
			r.report.unproven(Finding{Kind: Unproven, Why: WhyUntimed, Partition: -1, Offset: -1, Time: r.From, Until: r.To, Deleted: 1})
		case missing && f.last:
			f.Last = true
			if err := r.addReplay(ctx, f.Finding); err != nil {
				return err
			}
		case missing:
			f.formedRow = f.formed
			lost = append(lost, f.Finding)
		case f.Kind == WrongTopic && !f.formed && r.topics[f.topic].Compacted: // a replay must not put it behind a newer one
			f.Topic, f.Key = f.topic, f.key
			if err := r.addRemoved(&f.Finding); err != nil {
				return err
			}
		default:
			if err := r.addReplay(ctx, f.Finding); err != nil {
				return err
			}
		}
	}
	return r.settleMissing(ctx, lost)
}

// addReplay notes a finding that a replay mends.
func (r *comparison) addReplay(ctx context.Context, f Finding) error {
	again, err := r.begunAgain(ctx, f.row.table)
	if again || f.row.order == 0 { // the numbers do not tell the order, or there are none
		f.row.order = f.Time.UnixMicro()
	}
	r.report.add(f, r.Limit)
	r.history.add(f.Kind, f.Time)
	return err
}

// examine looks at what is left.
func (r *comparison) examine(ctx context.Context) error {
	if err := r.examineExtra(ctx); err != nil {
		return err
	}
	for _, f := range r.foreign {
		r.report.add(f, r.Limit)
	}
	if more := r.foreigners - int64(len(r.foreign)); more > 0 {
		r.report.Counts[Unknown] += more
	}
	r.report.nameOldest(r.Limit)
	r.report.HistoryEnd = r.history.end()
	for i := range r.report.Findings {
		f := &r.report.Findings[i]
		if f.Offset >= 0 || f.Table != "" || f.Kind == Unbalanced || f.Kind == Unproven {
			continue
		}
		if err := r.describe(ctx, f); err != nil {
			return err
		}
	}
	// These were found in the order of the keys' hashes, which is another one in each process.
	byHash := func(f *Finding) bool { return f.Kind == WrongPartition || f.Kind == OutOfOrder || f.Kind == Late }
	slices.SortStableFunc(r.report.Findings, func(a, b Finding) int {
		if a.Kind != b.Kind || !byHash(&a) {
			return slices.Index(Kinds, a.Kind) - slices.Index(Kinds, b.Kind)
		}
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	return nil
}

// describe reads the record of a finding.
func (r *comparison) describe(ctx context.Context, f *Finding) error {
	p, offset := r.placeOf(f.at)
	f.Topic, f.Partition, f.Offset = p.Topic, p.Number, offset
	list, err := r.Kafka.ScanAt(ctx, p, offset)
	if err != nil || len(list) == 0 || list[0].Offset != offset { // it may be gone since
		return err
	}
	r.name(f, &list[0])
	return nil
}

func (r *comparison) placeOf(at uint64) (dedup.Partition, int64) {
	return r.partitions[at>>heapShift], int64(at & (1<<heapShift - 1))
}

func (r *comparison) name(f *Finding, s *dedup.Record) {
	f.ID, f.Key, f.Time = string(r.idOfScanned(s)), shortened(s.Key), s.Time
	if year := f.Time.UTC().Year(); year < 0 || year > 9999 { // JSON has no such time
		f.Time = time.Time{}
	}
}

// shortened is a copy of at most longestNamed bytes.
func shortened[T string | []byte](text T) string {
	if len(text) > longestNamed {
		return string(text[:longestNamed]) + "..."
	}
	return string(text)
}

// settleMissing tells what Kafka has removed from what never was there.
func (r *comparison) settleMissing(ctx context.Context, list []Finding) error {
	var names []string
	for _, f := range list {
		if f.Topic != "" {
			names = append(names, f.Topic)
		}
	}
	if err := r.lookAt(ctx, names); err != nil {
		return err
	}
	for _, f := range list {
		if first := r.spans[dedup.Partition{Topic: f.Topic}]; first != nil && f.Partition == sink.ByKey {
			f.Partition = r.Partitioner.Partition([]byte(f.Key), first.Count)
		} else if first != nil {
			f.Partition = sink.Resolve(f.Partition, []byte(f.Key), first.Count)
		}
		expired, err := r.expired(&f)
		switch {
		case err != nil:
			r.untold = err
		case r.ageless(&f):
			r.report.unproven(Finding{Kind: Unproven, Why: WhyUntimed, Partition: -1, Offset: -1, Time: r.From, Until: r.To, Deleted: 1})
		case expired:
			r.report.settle("expired", "", "")
		case r.topics[f.Topic].Compacted:
			if err := r.addRemoved(&f); err != nil {
				return err
			}
		default:
			if err := r.addReplay(ctx, f); err != nil {
				return err
			}
		}
	}
	return nil
}

// expired says whether the topic has removed the event's record, if it had one: it removes old records, and this one
// is older than it keeps them.
// An operator who deletes records moves the partition's start, too. That proves nothing: the event may never have been there.
func (r *comparison) expired(f *Finding) (bool, error) {
	span, info := r.spans[dedup.Partition{Topic: f.Topic, Number: f.Partition}], r.topics[f.Topic]
	if span == nil || f.stamp.IsZero() {
		return false, nil
	}
	if !span.Cut {
		return r.moved(f, span) && info.Keeps > 0 && time.Since(f.stamp) > info.Keeps, nil
	}
	before := !span.First.IsZero() && f.stamp.Before(span.First)
	if info.Unknown != nil && (before || span.First.IsZero()) {
		return false, &problem.Error{
			Text:     fmt.Sprintf("cannot determine the retention of topic %s, or whether the missing records have expired: %s", f.Topic, info.Unknown),
			HintText: "grant DESCRIBE_CONFIGS on the topic to walpost's principal, or use --from to compare only the period that the topic still retains",
			Err:      info.Unknown,
		}
	}
	return info.Keeps > 0 && time.Since(f.stamp) > info.Keeps || info.Bounded && before, nil
}

// moved says that partitions may have been added to the topic since the event was published: the one where its key belongs now has
// had no record so early, and another one has removed old records.
func (r *comparison) moved(f *Finding, home *dedup.Span) bool {
	if !home.Whole || !home.First.IsZero() && !f.stamp.Before(home.First) {
		return false
	}
	for p, span := range r.spans {
		if p.Topic == f.Topic && span.Cut {
			return true
		}
	}
	return false
}

// ageless says that nothing tells whether the topic has removed the event's record, or never had it: the row has no time.
func (r *comparison) ageless(f *Finding) bool {
	info := r.topics[f.Topic]
	return f.stamp.IsZero() && r.Since == "" && r.cut[dedup.Partition{Topic: f.Topic, Number: f.Partition}] && (info.Keeps > 0 || info.Bounded || info.Unknown != nil)
}

// lookAt finds out what topics keep.
func (r *comparison) lookAt(ctx context.Context, names []string) error {
	var unseen []string
	for _, name := range names {
		if _, ok := r.topics[name]; !ok {
			unseen, r.topics[name] = append(unseen, name), dedup.TopicInfo{}
		}
	}
	if len(unseen) == 0 {
		return nil
	}
	infos, err := r.Kafka.DescribeTopics(ctx, unseen)
	for name, info := range infos {
		r.topics[name] = info
	}
	return err
}

const kafkaOnlySQL = `select topic, partition, log_offset, uncertain from walpost.kafka_only where slot = $1 and event_id = any ($2)`

// examineExtra looks at records without a row, and at copies. A row may be older than what was
// read, or lost.
func (r *comparison) examineExtra(ctx context.Context) error {
	if err := r.extra.finish(); err != nil {
		return err
	}
	extra, err := r.extra.reader()
	if err != nil {
		return err
	}
	var answer []dedup.Record // of Kafka, from the last record on
	var records []entry
	var list []Finding
	size := 0 // of the list
	for n := int64(0); extra.peek() != nil; n++ {
		e, err := extra.pop()
		if err != nil {
			return err
		}
		p, offset := r.placeOf(e.at)
		for len(answer) > 0 && (answer[0].At() != p || answer[0].Offset < offset) {
			answer = answer[1:]
		}
		if len(answer) == 0 {
			if answer, err = r.Kafka.ScanAt(ctx, p, offset); err != nil {
				return err
			}
		}
		f := Finding{Kind: Unknown, Topic: p.Topic, Partition: p.Number, Offset: offset}
		if len(answer) == 0 || answer[0].Offset != offset {
			r.report.settle("expired", "", "") // since it was read
			continue
		}
		r.name(&f, &answer[0])
		if e.flags&claimed != 0 {
			run := header(answer[0].Headers, dedup.ReplayHeader)
			f.Kind, f.Run = UnknownReplay, string(run[:min(len(run), longestRun)])
		}
		size += len(f.ID) + len(f.Key)
		if records, list = append(records, e), append(list, f); len(list) == lookedUpAtOnce || size > bytesAtOnce {
			if err := r.lookUp(ctx, records, list); err != nil {
				return err
			}
			clear(list)
			records, list, size = records[:0], list[:0], 0
			r.Show("records looked up", n+1, r.extra.count)
		}
	}
	return r.lookUp(ctx, records, list)
}

// lookUp says what there is to say of records, whose findings are in list.
func (r *comparison) lookUp(ctx context.Context, records []entry, list []Finding) error {
	if len(list) == 0 {
		return nil
	}
	ids := make([]string, len(list))
	for i := range list {
		ids[i] = list[i].ID
	}
	ids, err := pg.Holdable(ctx, r.Conn, ids) // any producer of the topic can choose them
	if err != nil {
		return err
	}
	inTables, err := r.InTables(ctx, ids)
	if err != nil {
		return err
	}
	if err := r.readQuarantine(ctx); err != nil {
		return err
	}
	decided := r.quarantine.decided(ids)
	// By their places: a sequence may have given their ids to other events since.
	type place struct {
		dedup.Partition
		offset int64
	}
	lost, uncertain := make(map[place]bool), make(map[place]bool)
	rows, err := r.Conn.Query(ctx, kafkaOnlySQL, r.Slot, ids)
	if err == nil {
		var at place
		var maybe bool
		_, err = pgx.ForEachRow(rows, []any{&at.Topic, &at.Number, &at.offset, &maybe}, func() error {
			lost[at], uncertain[at] = !maybe, maybe
			return nil
		})
	}
	if err != nil && !pg.IsMissingTable(err) {
		return pg.Describe(err)
	}
	for i, f := range list {
		e, at := &records[i], place{dedup.Partition{Topic: f.Topic, Number: f.Partition}, f.Offset}
		known := inTables[f.ID] || decided[f.ID] != nil
		// Only the ledger can account for the deleted row of an event that was published from quarantine.
		deleted := known && !inTables[f.ID] && decided[f.ID][0].state == string(checkpoint.StatePublished)
		if !known {
			f.ID = shortened(f.ID)
		}
		switch {
		case e.flags&claimed != 0:
			if !r.Shared || e.flags&copied != 0 || known { // else it may be a replay of others
				r.report.add(f, r.Limit)
			}
		case lost[at]:
			r.report.settle("kafka_only", "", "")
		case e.flags&(copied|inside) == copied:
			r.cleaned(e).copy(e, f, r.Limit)
		case e.wrong() != "" && (e.flags&copied == 0 || e.slice != 0 || r.cleaned(e) == nil): // else it may be of a deleted row that had this id
			f.Kind = e.wrong()
			r.report.add(f, r.Limit)
		case e.flags&copied != 0 && e.gap > 0 && e.wrong() == "":
			r.report.settle("repeated", "", "the gap of "+r.filled[e.gap-1].Noted.UTC().Format("2006-01-02 15:04:05")+" was filled")
		case e.flags&copied != 0 && e.wrong() == "" && slices.ContainsFunc(decided[f.ID], func(d decision) bool { return d.topic == f.Topic && d.state == string(checkpoint.StatePublished) }):
			r.report.settle("repeated", "", "they were published from quarantine")
		case e.flags&copied != 0:
			f.Kind = Doubled
			if b := r.cleaned(e); b != nil {
				b.copy(e, f, r.Limit)
			} else {
				r.report.add(f, r.Limit)
			}
		case deleted && r.slices[e.slice] != nil:
			r.slices[e.slice].add(e)
		case known:
		case uncertain[at]:
			r.report.settle("kafka_only", "", "")
		case r.slices[e.slice] != nil:
			r.slices[e.slice].add(e) // its row may be among those that were deleted
		default:
			if e.slice == 0 {
				f.Wider = r.deleted
			}
			r.report.add(f, r.Limit)
		}
	}
	return nil
}
