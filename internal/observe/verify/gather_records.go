package verify

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/dedup"
	"github.com/walpost/walpost/internal/pg"
)

const (
	recordBatchSize  = 8_000   // suspect records that are looked up together
	recordBatchBytes = 8 << 20 // of their ids and keys
	maxTextBytes     = 4096    // that a finding keeps of a key, or of an id that no table has
	maxReplayBytes   = 64      // that a finding keeps of a replay's name; walpost's own names are shorter
)

// eachRecord calls visit with the evidence on each suspect record, which it gathers in batches.
func (g *gatherer) eachRecord(ctx context.Context, records *sorter, visit func(*recordEvidence)) error {
	cursor := recordCursor{kafka: g.opt.Kafka}
	batch := make([]recordEvidence, 0, min(records.count, recordBatchSize))
	var bytes int
	var done int64
	err := records.drain(func(suspect *entry) error {
		done++
		at := g.inv.records.position(suspect.at)
		rec, err := cursor.fetch(ctx, at)
		if err != nil {
			return err
		}
		if rec == nil {
			visit(&recordEvidence{vanished: true})
			return nil
		}
		e := recordEvidence{entry: *suspect}
		g.describe(&e.finding, at, rec)
		if e.is(unloggedReplay) {
			name := codec.HeaderValue(rec.Headers, dedup.ReplayHeader)
			e.finding.Run = string(name[:min(len(name), maxReplayBytes)])
		}
		batch = append(batch, e)
		bytes += len(e.finding.ID) + len(e.finding.Key)
		if len(batch) == recordBatchSize || bytes > recordBatchBytes {
			err = g.lookUp(ctx, batch, visit)
			clear(batch)
			batch, bytes = batch[:0], 0
			g.opt.Show("records looked up", done, records.count)
		}
		return err
	})
	if err != nil || len(batch) == 0 {
		return err
	}
	return g.lookUp(ctx, batch, visit)
}

// lookUp adds what the database knows about a batch of records, and visits each.
func (g *gatherer) lookUp(ctx context.Context, batch []recordEvidence, visit func(*recordEvidence)) error {
	ids := make([]string, len(batch))
	for i, e := range batch {
		ids[i] = e.finding.ID
	}
	ids, err := pg.Holdable(ctx, g.opt.Conn, ids) // any producer of the topic can choose them
	if err != nil {
		return err
	}
	inTables, err := g.opt.InTables(ctx, ids)
	if err != nil {
		return err
	}
	if err := g.quarantine.load(ctx, g.opt); err != nil {
		return err
	}
	notes, err := readKafkaOnly(ctx, g.opt.Conn, g.opt.Slot, ids)
	if err != nil {
		return err
	}
	for i := range batch {
		e := &batch[i]
		certain, noted := notes[g.inv.records.position(e.at)]
		e.kafkaOnly = certain
		e.maybeKafkaOnly = noted && !certain
		e.hasRow = inTables[e.finding.ID]
		e.decisions = g.quarantine.all(e.finding.ID)
		e.hasLedgerLine = g.inv.ledger.byHour[e.hour] != nil
		e.ledgerCovers = g.inv.ledger.covers(&e.entry)
		e.sharedTopics = g.opt.Shared
		if e.gap > 0 && !e.is(replayed) {
			e.gapNoted = g.inv.records.summarizer.backfills[e.gap-1].Noted
		}
		if !e.known() {
			e.finding.ID = shortened(e.finding.ID)
		}
		visit(e)
	}
	return nil
}

// describeFindings fetches the records of the findings that have only a place so far.
func (g *gatherer) describeFindings(ctx context.Context, findings []Finding) error {
	for i, f := range findings {
		if described := f.Offset >= 0 || f.Table != "" || f.Kind == Unproven; described {
			continue
		}
		at := g.inv.records.position(f.at)
		cursor := recordCursor{kafka: g.opt.Kafka}
		rec, err := cursor.fetch(ctx, at)
		if err != nil {
			return err
		}
		g.describe(&findings[i], at, rec)
	}
	return nil
}

// describe copies a record's position and identity to a finding. rec is nil if Kafka has removed the record.
func (g *gatherer) describe(f *Finding, at position, rec *dedup.Record) {
	f.Topic = at.Topic
	f.Partition = at.Number
	f.Offset = at.offset
	if rec == nil {
		return
	}
	f.ID = string(eventID(g.opt.Translator, rec.Headers))
	f.Key = shortened(rec.Key)
	f.Time = rec.Time
	if year := f.Time.UTC().Year(); year < 0 || year > 9999 { // JSON cannot represent it
		f.Time = time.Time{}
	}
}

// shortened returns a copy of at most maxTextBytes.
func shortened[T string | []byte](text T) string {
	if len(text) > maxTextBytes {
		return string(text[:maxTextBytes]) + "..."
	}
	return string(text)
}

// recordCursor fetches records at ascending positions, so that one response from Kafka serves many.
type recordCursor struct {
	kafka Kafka
	rest  []dedup.Record
}

// fetch returns the record at a position, or nil if Kafka has removed it.
func (c *recordCursor) fetch(ctx context.Context, at position) (_ *dedup.Record, err error) {
	for len(c.rest) > 0 && (c.rest[0].At() != at.Partition || c.rest[0].Offset < at.offset) {
		c.rest = c.rest[1:]
	}
	if len(c.rest) == 0 {
		c.rest = nil // an empty slice would keep the previous response in memory during the fetch
		c.rest, err = c.kafka.ScanAt(ctx, at.Partition, at.offset)
	}
	if err != nil || len(c.rest) == 0 || c.rest[0].Offset != at.offset {
		return nil, err
	}
	return &c.rest[0], nil
}
