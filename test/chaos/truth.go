package main

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/fnv"

	"github.com/google/uuid"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/testkit/topic"
)

// event is one that was committed, and where its first copy is in Kafka.
type event struct {
	id        uuid.UUID
	key       int // index into truth.keys
	version   int
	commit    mark
	xid       uint32
	ordinal   uint32
	value     uint64 // hash of the payload
	partition int32  // -1: not seen
	offset    int64
	writer    topic.Producer
	undone    bool // the database does not have it any more
	shown     bool // missing in Kafka, and walpost said so
	late      bool // missing until recover published it after newer ones
	again     bool // came again after one that was late
	refused   bool // it was in quarantine
	kept      bool // in quarantine now, or given up there
	changed   bool // it was published in another form, which an operator has given it
}

// truth is what PostgreSQL has committed, in commit order, as the judge's own
// slot tells it.
type truth struct {
	events []event
	byID   map[uuid.UUID]int
	keys   []aggregate
	byKey  map[aggregate]int
	newest []int // newest version by key
	commit mark  // of the newest transaction
	undone int
}

func newTruth() *truth {
	return &truth{byID: map[uuid.UUID]int{}, byKey: map[aggregate]int{}}
}

func hash(b []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(b)
	return h.Sum64()
}

// read takes what has been committed since the last time.
func (t *truth) read(ctx context.Context, s *servers) error {
	// A slot gives what is on the disk, and some writers do not wait for that. This commit does.
	if err := s.query(ctx, func(db *pgx.Conn) error {
		_, err := db.Exec(ctx, `insert into foreign_traffic (pad) values ('flush')`)
		return err
	}); err != nil {
		return err
	}
	for {
		n := 0
		d := decoder.New()
		err := s.once(ctx, func(db *pgx.Conn) error {
			rows, err := db.Query(ctx, `select lsn::text, data from pg_logical_slot_get_binary_changes($1, null, 50000,
				'proto_version', '1', 'publication_names', $2)`, judgeSlot, judgeSlot)
			if err != nil {
				return err
			}
			var lsn string
			var data []byte
			_, err = pgx.ForEachRow(rows, []any{&lsn, &data}, func() error {
				n++
				at, err := pglogrepl.ParseLSN(lsn)
				if err != nil {
					return err
				}
				c, err := d.Decode(at, data)
				if err != nil {
					return err
				}
				if c.Kind != decoder.KindInsert || uint64(c.Transaction.CommitLSN) <= t.commit.lsn {
					if c.Kind == decoder.KindCommit {
						t.commit.lsn = max(t.commit.lsn, uint64(c.Transaction.CommitLSN))
					}
					return nil // after a crash the slot gives again what it gave before
				}
				return t.add(c)
			})
			return err
		})
		if err != nil {
			return fmt.Errorf("read the judge's slot: %w", err)
		}
		if n == 0 {
			return nil
		}
	}
}

func (t *truth) add(c *decoder.Change) error {
	e := event{commit: mark{t.commit.era, uint64(c.Transaction.CommitLSN)}, xid: c.Transaction.XID, ordinal: c.Ordinal, partition: -1}
	var a aggregate
	for i, column := range c.Relation.Columns {
		data := c.New[i].Data
		switch column.Name {
		case "event_id":
			id, err := uuid.ParseBytes(data)
			if err != nil {
				return fmt.Errorf("event id %q: %w", data, err)
			}
			e.id = id
		case "aggregate_type":
			a.kind = string(data)
		case "aggregate_id":
			a.id = string(data)
		case "payload":
			var p struct{ V int }
			if err := json.Unmarshal(data, &p); err != nil {
				return fmt.Errorf("payload %q: %w", data, err)
			}
			e.version, e.value = p.V, hash(data)
		}
	}
	key, ok := t.byKey[a]
	if !ok {
		key = len(t.keys)
		t.byKey[a] = key
		t.keys = append(t.keys, a)
		t.newest = append(t.newest, 0)
	}
	e.key = key
	// What the judge itself rests on.
	if e.version != t.newest[key]+1 {
		return fmt.Errorf("the bench is broken: version %d of %v comes after %d", e.version, a, t.newest[key])
	}
	t.newest[key] = e.version
	if _, ok := t.byID[e.id]; ok {
		return fmt.Errorf("the bench is broken: event %s was written twice", e.id)
	}
	t.byID[e.id] = len(t.events)
	t.events = append(t.events, e)
	return nil
}

// compare checks the truth against the tables: the slot is PostgreSQL's word, but
// the decoder that read it is ours.
func (t *truth) compare(ctx context.Context, s *servers, thorough bool) error {
	if thorough {
		ids, err := s.outbox(ctx)
		if err != nil {
			return err
		}
		return t.contains(ids)
	}
	n, err := s.outboxSize(ctx)
	if err == nil && n != len(t.events)-t.undone {
		err = fmt.Errorf("the tables have %d events, the judge's slot gave %d", n, len(t.events)-t.undone)
	}
	return err
}

// contains says which event of the tables the truth does not have.
func (t *truth) contains(ids map[uuid.UUID]struct{}) error {
	for id := range ids {
		if i, ok := t.byID[id]; !ok || t.events[i].undone {
			return fmt.Errorf("event %s is in the table, and the judge's slot did not give it", id)
		}
	}
	return nil
}

// leap begins an era: the truth is now what the tables have of it. All that was
// committed before had to be read.
func (t *truth) leap(ctx context.Context, s *servers, era int) error {
	ids, err := s.outbox(ctx)
	if err != nil {
		return err
	}
	return t.keep(ids, era)
}

func (t *truth) keep(ids map[uuid.UUID]struct{}, era int) error {
	clear(t.newest)
	for i := range t.events {
		e := &t.events[i]
		if _, ok := ids[e.id]; !ok && !e.undone {
			e.undone = true
			t.undone++
		}
		if !e.undone {
			t.newest[e.key] = max(t.newest[e.key], e.version)
		}
	}
	t.commit = mark{era: era}
	return t.contains(ids)
}
