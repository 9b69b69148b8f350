package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/registry"
)

const (
	// patience is how long a run may take to do what it should.
	patience = 2 * time.Minute
	// recordedRegistry is where the schema registry was when corpora were recorded.
	recordedRegistry = "http://127.0.0.1:28081"
	// settled is how long nothing may come after what is not told.
	settled = 300 * time.Millisecond
)

// product runs corpora through walpost.
type product struct {
	binary   string
	servers  *servers
	debezium string // the version that walpost is to behave as; empty: that of each corpus
	plans    bool   // asks takeover --plan about each configuration that has run
}

// run runs a corpus in a lane.
func (p *product) run(ctx context.Context, l *lane, c *corpus) (r *run, err error) {
	dir, err := os.MkdirTemp("", "walpost-compat-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := l.clear(ctx); err != nil {
		return nil, err
	}
	d, err := p.servers.newDatabase(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.drop(context.WithoutCancel(ctx))) }()
	if err := d.execute(ctx, c.table); err != nil {
		return nil, err
	}
	schemas := registry.Start(c.outcome.Registry)
	defer schemas.Close()
	connector := connectorFile{c.connector.Name, located(d.rewritten(c.connector.Config), schemas)}
	began := time.Now()
	var args []string
	if version := cmp.Or(p.debezium, c.outcome.Debezium); version != "" {
		args = append(args, "--debezium-version", version)
	}
	var w *walpost
	for {
		if w, err = startWalpost(p.binary, dir, c.outcome.Java, connector, l.brokers(), args...); err != nil {
			return nil, err
		}
		r, err = p.follow(ctx, l, d, w, c)
		err = errors.Join(err, w.close(context.WithoutCancel(ctx)))
		if err == nil && p.plans && !r.refused {
			err = w.plan(ctx)
		}
		if err != nil || slices.Contains(args, reproduce) || !r.refused || !strings.Contains(r.reason, reproduceHint) {
			break
		}
		// A run of its own: nothing has been published.
		args = append(args, reproduce)
		_ = os.Remove(w.file("walpost.log"))
	}
	if err != nil {
		return nil, err
	}
	if slices.Contains(args, reproduce) {
		r.notes = append(r.notes, "with "+reproduce)
	}
	r.began, r.ended = began.UnixMilli(), time.Now().UnixMilli()
	r.schemas = registered(schemas)
	// The database has a name of its own for each run.
	for i := range r.records {
		r.records[i].Value = renamed(r.records[i].Value, d.name, c.connector.Config["database.dbname"])
	}
	return r, nil
}

// located gives a configuration the registry of its run.
func located(config map[string]string, r *registry.Registry) map[string]string {
	for key, value := range config {
		config[key] = strings.ReplaceAll(value, recordedRegistry, r.URL)
	}
	return config
}

func registered(r *registry.Registry) []schema {
	var all []schema
	for _, s := range r.Schemas() {
		all = append(all, schema{s.Group, s.Artifact, s.Type, s.Text})
	}
	return all
}

// follow lets it run until it has delivered everything, holds, or has ended.
func (p *product) follow(ctx context.Context, l *lane, d *database, w *walpost, c *corpus) (*run, error) {
	r := &run{}
	ended := func() bool {
		if !w.running() {
			r.refused, r.reason = true, w.why()
		}
		return r.refused
	}
	err := testkit.AwaitFor(ctx, patience, 200*time.Millisecond, "walpost to read its slot", func() (bool, error) {
		if ended() {
			return true, nil
		}
		if _, held := w.holds(ctx); held { // at a row of the snapshot
			return true, nil
		}
		return d.streaming(ctx)
	})
	if err != nil {
		return nil, errors.Join(err, errors.New(proc.Tail(w.file("walpost.log"), 15)))
	}
	if r.refused {
		r.records, err = l.records(ctx)
		return r, err
	}
	for _, stage := range c.stages() {
		if err := d.execute(ctx, stage); err != nil {
			return nil, err
		}
		end, err := d.end(ctx)
		if err != nil {
			return nil, err
		}
		err = testkit.AwaitFor(ctx, patience, 200*time.Millisecond, "walpost to confirm everything", func() (bool, error) {
			if ended() {
				return true, nil
			}
			var h hold
			if h, r.held = w.holds(ctx); r.held {
				r.reason, r.lane = h.why, h.lane
				return h.still, nil
			}
			return d.confirmed(ctx, end)
		})
		if err != nil {
			return nil, errors.Join(err, errors.New(proc.Tail(w.file("walpost.log"), 15)))
		}
		if r.held {
			r.records, err = l.quiet(ctx, settled)
		} else {
			r.records, err = l.records(ctx)
		}
		if err != nil {
			return nil, err
		}
		r.counts = append(r.counts, len(r.records))
		if r.stopped() {
			break
		}
	}
	if !r.refused && !r.held {
		if err := w.stop(ctx); err != nil {
			r.notes = append(r.notes, "at its stop: "+err.Error())
		}
	}
	return r, nil
}

// renamed gives a text the database's name that the corpus has.
func renamed(value []byte, from, to string) []byte {
	if bytes.HasPrefix(value, []byte{0}) {
		return value // Avro, with the length of the name before it
	}
	if to == "" || !bytes.Contains(value, []byte(from)) {
		return value // nil stays nil
	}
	return bytes.ReplaceAll(value, []byte(from), []byte(to))
}

// quiet are the records, once no more have come for a time.
func (l *lane) quiet(ctx context.Context, silence time.Duration) ([]record, error) {
	before := -1
	since := time.Now()
	for {
		count, err := l.count(ctx)
		if err != nil {
			return nil, err
		}
		if count != before {
			before, since = count, time.Now()
		} else if time.Since(since) >= silence {
			return l.records(ctx)
		}
		if err := retry.Wait(ctx, silence/2); err != nil {
			return nil, err
		}
	}
}
