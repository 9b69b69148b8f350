package rows

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Coming is an event that the slot will send.
type Coming struct {
	Commit    pglogrepl.LSN
	Ordinal   uint32
	Committed time.Time
	Record    sink.Record // good until the next one comes
	EventID   string
	// Err says why the row makes no record. Record has its place then, if it has one.
	Err error
}

// Peek passes each the events that a relay with this configuration will read next, until each returns false or ctx
// ends. The slot does not move; see slot.Preview.
func Peek(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig, application string, t route.Translator, messages bool, each func(*Coming) (more bool, err error)) (slot.Previewed, error) {
	return peek(ctx, cfg, at, application, t, messages, false, each)
}

// PeekTopics is Peek for callers that need only each record's topic, which is cheaper.
func PeekTopics(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig, application string, t route.Translator, messages bool, each func(*Coming) (more bool, err error)) (slot.Previewed, error) {
	return peek(ctx, cfg, at, application, t, messages, true, each)
}

// peek is Peek. With topicsOnly, an event may have nothing but its record's topic.
func peek(ctx context.Context, cfg *config.Config, at *pgx.ConnConfig, application string, t route.Translator, messages bool, topicsOnly bool, each func(*Coming) (more bool, err error)) (slot.Previewed, error) {
	defer route.BindRegistry(ctx, t, nil)()
	p := peeking{translator: t, decoder: decoder.New(), plans: make(map[*decoder.Relation]compiled), topicsOnly: topicsOnly}
	p.stored = Remaking{Translator: t, Connect: func(ctx context.Context) (*pgx.Conn, func(), error) {
		conn, err := pg.Connect(ctx, at, application)
		return conn, func() { _ = conn.Close(ctx) }, err
	}}
	return slot.Preview(ctx, slot.PreviewOptions{
		Config: at, Application: application, Slot: cfg.Postgres.Slot, Publication: cfg.Postgres.Publication, Messages: messages,
		LongMessage: int(cfg.Relay.MaxEventBytes),
	}, func(m *slot.Message) (bool, error) {
		c, err := Decode(p.decoder, m)
		if err != nil {
			return false, err
		}
		if o, ok := p.translator.(route.Observer); ok {
			o.Observe(c)
		}
		next, err := p.event(ctx, c)
		if next == nil || err != nil {
			return err == nil, err
		}
		return each(next)
	})
}

type peeking struct {
	translator route.Translator
	stored     Remaking // compiles rows that may be older than a column
	decoder    *decoder.Decoder
	plans      map[*decoder.Relation]compiled
	topicsOnly bool
	next       Coming
}

type compiled struct {
	plan route.Plan // nil: of a table that is no outbox, or err
	err  error      // the outbox table makes no records
}

// Decode decodes a message of the slot, including one that is too long to hold in memory.
func Decode(d *decoder.Decoder, m *slot.Message) (*decoder.Change, error) {
	if m.Rest == nil {
		return d.Decode(m.WALStart, m.Data)
	}
	return d.DecodeLong(m.WALStart, io.MultiReader(bytes.NewReader(m.Data), m.Rest), m.Size)
}

func (p *peeking) compile(ctx context.Context, rel *decoder.Relation) compiled {
	c, known := p.plans[rel]
	if !known {
		c.plan, c.err = p.stored.compileStored(ctx, rel)
		if _, outbox := p.translator.Lookup(rel.Namespace, rel.Name); !outbox {
			c.err = nil
		}
		p.plans[rel] = c
	}
	return c
}

// event returns the event that a change makes, or nil.
func (p *peeking) event(ctx context.Context, c *decoder.Change) (*Coming, error) {
	n := &p.next
	*n = Coming{Ordinal: c.Ordinal, Record: sink.Record{Headers: n.Record.Headers[:0]}}
	if t := c.Transaction; t != nil {
		n.Commit, n.Committed = t.CommitLSN, t.CommitTime
	}
	publish := false
	var by any // what was to make the record
	switch {
	case c.Kind == decoder.KindMessage:
		if c.Transaction == nil {
			n.Commit = rowchange.AlonePosition(c)
		}
		publish, n.Err = p.translator.Message(c, &n.Record)
		if c.Long > 0 && (publish || n.Err != nil) {
			n.Err = rowchange.TooLarge(c, nil)
		}
		by = p.translator
	case c.Kind == decoder.KindInsert, c.Kind == decoder.KindUpdate && p.translator.Updates():
		made := p.compile(ctx, c.Relation)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if plan, ok := made.plan.(route.TopicPlan); ok && p.topicsOnly && c.Long == 0 {
			if n.Record.Topic, ok = plan.Topic(c); ok {
				return n, nil
			}
		}
		n.Err = made.err
		if made.plan == nil {
			break
		}
		if c.Long > 0 {
			publish, n.Err = rowchange.LongRow(c, made.plan, &n.Record)
		} else {
			publish, n.Err = made.plan.Record(c, &n.Record)
		}
		by = made.plan
	}
	if n.Err != nil && by != nil {
		n.Record = sink.Record{}
		if placed, ok := by.(route.PlacedPlan); ok {
			n.Record.Topic, n.Record.Key, _ = placed.Place(c)
		}
	}
	if reject, ok := errors.AsType[*event.Reject](n.Err); ok {
		n.EventID = reject.EventID
	}
	if n.EventID == "" {
		n.EventID = route.EventID(p.translator, n.Record.Headers)
	}
	if !publish && n.Err == nil {
		return nil, nil
	}
	return n, nil
}
