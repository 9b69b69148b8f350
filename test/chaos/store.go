package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
)

// What walpost.quarantine has counts like what Kafka has: each committed event is in one
// of the two, and in one only.

// replacedHeader marks an event that was published in another form.
const replacedHeader = "walpost-replaced"

// replacement is the form that the operator gives an event.
func replacement(version int) string { return fmt.Sprintf(`{"v": %d, "replaced": true}`, version) }

const replacedBecause = "replaced by the bench"

// readStore compares what it says with what is in Kafka.
func (j *judge) readStore(ctx context.Context) error {
	return j.bench.servers.query(ctx, func(db *pgx.Conn) error {
		rows, err := db.Query(ctx, `select event_id, state, `+releasing+`,
			coalesce(resolved_because = $2 or resolved_because = 'found in Kafka' and resolved_by is not null, false) from walpost.quarantine where slot = any($1) order by id`,
			j.bench.servers.stores(), replacedBecause)
		if err != nil {
			return err
		}
		for i := range j.truth.events {
			j.truth.events[i].kept = false
		}
		j.misplaced, j.stored, j.discarded = nil, 0, 0
		var row stored
		if _, err = pgx.ForEachRow(rows, []any{&row.id, &row.state, &row.releasing, &row.replaced}, func() error {
			j.inStore(&row)
			return nil
		}); err != nil {
			return err
		}
		return j.setAside(ctx, db)
	})
}

// setAside finds all that was ever in quarantine. The positions above may be confirmed before
// Kafka has it.
func (j *judge) setAside(ctx context.Context, db *pgx.Conn) error {
	rows, err := db.Query(ctx, `select event_id from set_aside`)
	if err != nil {
		return err
	}
	var id string
	_, err = pgx.ForEachRow(rows, []any{&id}, func() error {
		parsed, _ := uuid.Parse(id) // one that is none is no event's
		if at, ok := j.truth.byID[parsed]; ok {
			j.truth.events[at].refused = true
		}
		return nil
	})
	return err
}

// stored is an event as the quarantine has it.
type stored struct {
	id        string
	state     string
	releasing bool
	replaced  bool
}

func (j *judge) inStore(row *stored) {
	id, err := uuid.Parse(row.id)
	at, ok := j.truth.byID[id]
	if err != nil || !ok {
		j.misplaced = append(j.misplaced, fmt.Sprintf("event id %q is in quarantine, and was never committed", row.id))
		return
	}
	if row.state != "discarded" && j.wasGivenUp(row.id) {
		j.misplaced = append(j.misplaced, fmt.Sprintf("%s was discarded, and is %s", j.describe(at), row.state))
	}
	e := &j.truth.events[at]
	e.refused = true // a position above it may be confirmed before it is in Kafka
	j.stored++
	there := e.partition >= 0
	switch {
	case e.undone, j.truth.keys[e.key].kind == compacted && row.state == "published":
	case row.state != "published":
		e.kept = true
		if row.state == "discarded" {
			j.discarded++
		}
		if there && !row.releasing {
			j.misplaced = append(j.misplaced, fmt.Sprintf("%s is %s, and is in Kafka", j.describe(at), row.state))
		}
	case there && e.changed != row.replaced:
		j.misplaced = append(j.misplaced, fmt.Sprintf("%s was replaced: %v; in Kafka it is: %v", j.describe(at), row.replaced, e.changed))
	}
}

// gaveUp notes an event that an operator has discarded.
func (j *judge) gaveUp(id string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.givenUp[id] = true
}

func (j *judge) wasGivenUp(id string) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.givenUp[id]
}

// quarantine judges while the store has events, if it has some, and then has the
// operator release them.
func (b *bench) quarantine(ctx context.Context) error {
	held, err := b.operator.follow(ctx)
	if err != nil || held == 0 {
		return err
	}
	b.count("judged with events in quarantine")
	if !b.operated.Load() { // else gaps may explain what is missing
		if err := b.judge.look(ctx, false); err != nil {
			return err
		}
		b.note("%d events are in quarantine: %s", held, b.judge)
		if err := b.judge.verdict(); err != nil {
			return err
		}
	}
	return b.operator.release(ctx)
}

const (
	openEvents = `slot = any($1) and state in ('refused', 'behind', 'topic')`
	releasing  = `id in (select unnest(c.releasing) from walpost.checkpoint c where c.slot = any($1))`
	// followSQL counts what the relay releases by itself, and all that is held.
	followSQL = `select count(*) filter (where ` + releasing + ` or state = 'topic' or retry_at <= now()
		or state = 'behind' and not led), count(*)
		from (select id, state, retry_at, bool_or(state = 'refused') over (partition by topic, key) as led from walpost.quarantine where ` + openEvents + `) q`
)

// follow waits until what is released without an operator is gone, and says how much is
// left.
func (o *operator) follow(ctx context.Context) (held int, err error) {
	b := o.bench
	for deadline := time.Now().Add(b.opt.patience); ctx.Err() == nil; pause(ctx, 200*time.Millisecond) {
		var moving int
		asked := time.Now() // the answer is of this moment, however long it takes
		err := b.servers.query(ctx, func(db *pgx.Conn) error {
			return db.QueryRow(ctx, followSQL, b.servers.stores()).Scan(&moving, &held)
		})
		if err != nil || moving == 0 {
			return held, err
		}
		if asked.After(deadline) {
			return held, finding{fmt.Errorf("%d events in quarantine do not follow by themselves; the relay's last words:\n%s", moving, b.first.tail(20))}
		}
	}
	return held, context.Cause(ctx)
}

// release has events tried again that Kafka has refused, until none is left.
func (o *operator) release(ctx context.Context) error {
	b := o.bench
	for deadline := time.Now().Add(b.opt.patience); ctx.Err() == nil; {
		if err := o.decideAgain(ctx); err != nil {
			return err
		}
		o.command(ctx, "retry", "--all", "--wait", b.opt.patience.String()) // another may be refused since
		held, err := o.follow(ctx)
		if err != nil || held == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return finding{fmt.Errorf("%d events stay in quarantine; the relay's last words:\n%s", held, b.first.tail(20))}
		}
	}
	return context.Cause(ctx)
}

// newerInKafka is the reason of an event whose discard the database may have lost.
const newerInKafka = "newer_in_kafka"

// decideAgain discards those of such events that the operator has discarded before, and publishes the others.
func (o *operator) decideAgain(ctx context.Context) error {
	type asked struct{ Number, Event string }
	var list []asked
	err := o.bench.servers.query(ctx, func(db *pgx.Conn) error {
		rows, err := db.Query(ctx, `select coalesce(number, id)::text, event_id from walpost.quarantine
			where slot = any($1) and state = 'refused' and reason = $2 order by id`, o.bench.servers.stores(), newerInKafka)
		if err == nil {
			list, err = pgx.CollectRows(rows, pgx.RowToStructByPos[asked])
		}
		return err
	})
	wanted := []string{"--overwrite", "--wait", decisionWait}
	others := len(wanted)
	for _, a := range list {
		o.bench.count("the relay asks whether an event was discarded")
		if _, unwanted := o.unwanted.Load(a.Event); unwanted {
			o.discard(ctx, a.Number, a.Event)
		} else {
			wanted = append(wanted, a.Number)
		}
	}
	if len(wanted) > others {
		o.command(ctx, "retry", wanted...)
	}
	return err
}

// decisionWait is how long a command waits for the relay.
const decisionWait = "5s"

func (o *operator) discard(ctx context.Context, number, event string) {
	o.unwanted.Store(event, true)
	if o.command(ctx, "discard", number, "--wait", decisionWait, "--reason", "given up by the bench") {
		o.bench.judge.gaveUp(event)
	}
}

// command is "walpost quarantine". It may fail, as when another fault has the server or
// an event is refused again: what counts is what the store says afterwards.
func (o *operator) command(ctx context.Context, name string, flags ...string) (done bool) {
	o.bench.count("operator: walpost quarantine " + name)
	err := o.bench.servers.walpost(ctx, "quarantine", append([]string{name}, flags...)...)
	if err != nil {
		o.bench.note("%v", err)
	}
	return err == nil
}

// decide deals with one of the events that are refused now.
func (o *operator) decide(ctx context.Context, r *rand.Rand) error {
	var id, event string
	var version int
	err := o.bench.servers.query(ctx, func(db *pgx.Conn) error {
		err := db.QueryRow(ctx, `select id::text, event_id, (convert_from(value, 'UTF8')::json->>'v')::int from walpost.quarantine
			where slot = any($1) and state = 'refused' and reason <> '`+newerInKafka+`' and not `+releasing+` order by md5($2 || id) limit 1`, o.bench.servers.stores(), fmt.Sprint(r.Uint64())).Scan(&id, &event, &version)
		if errors.Is(err, pgx.ErrNoRows) {
			return nil
		}
		return err
	})
	if err != nil || id == "" {
		return err
	}
	switch r.IntN(3) {
	case 0:
		o.command(ctx, "retry", id, "--wait", decisionWait)
	case 1:
		o.discard(ctx, id, event)
	case 2:
		file := filepath.Join(o.bench.dir, "replacement")
		if err := os.WriteFile(file, []byte(replacement(version)), 0o600); err != nil {
			return err
		}
		o.command(ctx, "replace", id, "--wait", decisionWait, "--payload", file, "--reason", replacedBecause)
	}
	return nil
}
