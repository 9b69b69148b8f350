package verify

import (
	"context"
	"strings"
	"time"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/quarantine"
	"github.com/walpost/walpost/sink"
)

// gatherer queries PostgreSQL and Kafka for the evidence on suspects. It decides nothing, and its caches serve all passes.
type gatherer struct {
	opt        *Options
	inv        *inventory
	db         *tableReader
	topics     *topicCache
	quarantine quarantineIndex
}

// rows returns the evidence on a batch of suspect rows.
func (g *gatherer) rows(ctx context.Context, batch []suspectRow) ([]*rowEvidence, error) {
	if err := g.quarantine.load(ctx, g.opt); err != nil {
		return nil, err
	}
	unseen := make(map[place]suspectRow, len(batch))
	ctids := make(map[int][]string) // by heap
	for _, s := range batch {
		unseen[s.row] = s
		ctids[s.row.container()] = append(ctids[s.row.container()], `"`+s.row.ctid()+`"`)
	}
	var found, vanished []*rowEvidence
	for heap, list := range ctids {
		more, err := g.reread(ctx, heap, list, unseen)
		if err != nil {
			return nil, err
		}
		found = append(found, more...)
	}
	for _, s := range unseen {
		if s.kind != "" { // otherwise its record has matched
			vanished = append(vanished, &rowEvidence{suspectRow: s, vanished: true})
		}
	}
	return append(vanished, found...), g.addTopics(ctx, found)
}

// reread fetches suspect rows of one heap by their ctids, and removes those that it finds from unseen.
func (g *gatherer) reread(ctx context.Context, heap int, ctids []string, unseen map[place]suspectRow) (list []*rowEvidence, _ error) {
	h := g.inv.rows.heaps[heap]
	t, err := g.db.open(ctx, h.table)
	if err != nil {
		return nil, err
	}
	source := g.opt.Translator.Tables()[h.source]
	decisions := g.quarantine.decisions
	discards := make(map[*rowEvidence]quarantine.Row) // looked up afterwards, when the connection is free
	where := " where tableoid = " + h.oid + " and ctid = any ('{" + strings.Join(ctids, ",") + "}'::tid[])"
	err = g.db.each(ctx, t, where, func(row *outboxRow) error {
		at := rowPlace(heap, row.ctid)
		e := &rowEvidence{
			suspectRow: unseen[at], id: string(row.id), table: t.def.String(), age: rowAge{h.table, row.order, at},
			written: row.written, rejected: row.rejected, unconfirmed: row.unconfirmed, failsCondition: row.failsCondition,
			partition: -1, relayStart: g.inv.start.at, moreToRead: !g.inv.records.complete(),
		}
		e.decision = g.quarantine.newest(e.id, h.source)
		g.quarantine.noteRow(e.id)
		delete(unseen, at)
		list = append(list, e)
		if row.rejected {
			return nil
		}
		e.topic = row.record.Topic
		e.key = string(row.record.Key)
		e.partition = row.record.Partition
		e.timestamp = row.record.Time
		e.tombstone = row.record.Value == nil
		if name := (checkpoint.EventName{Table: source, ID: e.id}); e.kind == Missing && e.decision.discarded() && decisions.Knows(name) {
			discards[e] = decisions.Row(name, &t.maker.Change, row.record).Clone()
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for e, row := range discards {
		discard, err := decisions.LookupOrDrop(ctx, checkpoint.DecisionReader{Conn: g.opt.Conn, Slot: g.opt.Slot}, row)
		if err != nil {
			return nil, pg.Describe(err)
		}
		if !discard.Applies() { // the application has written another event with this id
			e.decision = decision{}
		}
	}
	return list, nil
}

// addTopics adds the description of each row's topic. A replaced event belongs where the operator sent it.
func (g *gatherer) addTopics(ctx context.Context, list []*rowEvidence) error {
	var names []string
	for _, e := range list {
		if d := e.decision; e.replaced && d.published() {
			e.topic = d.topic
			e.key = d.key
			e.partition = d.partition
			e.rejected = false
			e.unconfirmed = false
		}
		maybeHidden := e.kind == Missing && !g.inv.records.spans.lists(e.topic)
		if maybeHidden || e.kind == WrongTopic {
			names = append(names, e.topic)
		}
	}
	return g.topics.attach(ctx, names, list)
}

// retention returns the further evidence on missing rows, and resolves their partitions. It is separate from rows so
// that only the topics of unexplained rows are described.
func (g *gatherer) retention(ctx context.Context, list []*rowEvidence) ([]retentionEvidence, error) {
	records := g.inv.records
	truncatedTopics := make(map[string]bool)
	for p, span := range records.spans {
		truncatedTopics[p.Topic] = truncatedTopics[p.Topic] || span.Cut
	}
	names := make([]string, len(list))
	evidence := make([]retentionEvidence, len(list))
	for i, e := range list {
		if first := records.spans[dedup.Partition{Topic: e.topic}]; first != nil && e.partition == sink.ByKey {
			e.partition = g.opt.Partitioner.Partition([]byte(e.key), first.Count)
		} else if first != nil {
			e.partition = sink.Resolve(e.partition, []byte(e.key), first.Count)
		}
		p := dedup.Partition{Topic: e.topic, Number: e.partition}
		names[i] = e.topic
		evidence[i] = retentionEvidence{
			span: records.spans[p], truncated: records.truncated[p], topicTruncated: truncatedTopics[e.topic],
			knownRecent: g.opt.Since != "", now: time.Now(),
		}
	}
	return evidence, g.topics.attach(ctx, names, list)
}
