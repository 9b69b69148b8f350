package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// both runs a configuration through walpost and then through Debezium.
type both struct {
	product *product
	peer    *peer
	lane    *lane
}

func (b *both) run(ctx context.Context, in *corpus) (*corpus, *run, error) {
	in.outcome.Java, in.outcome.Debezium = b.peer.java, b.peer.version
	r, err := b.product.run(ctx, b.lane, in)
	if err != nil {
		return nil, nil, fmt.Errorf("run of walpost: %w", err)
	}
	recorded, err := b.peer.run(ctx, b.lane, in, expectation{r.counts, r.stopped()})
	if err != nil {
		return nil, nil, fmt.Errorf("run of Debezium: %w", err)
	}
	return recorded, r, nil
}

func (o *options) runDifferential(ctx context.Context, dir string, out io.Writer) (failed int, err error) {
	s, err := startServers(ctx, o.pg, o.lanes, o.log)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	p, err := startPeer(ctx, s, s.lanes[0], o, filepath.Join(dir, "debezium"))
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, p.close(context.WithoutCancel(ctx))) }()
	return o.compareRandom(ctx, &product{binary: o.binary, servers: s}, p, out)
}

// compareRandom prints a line for each configuration, and both sides of its first differences.
func (o *options) compareRandom(ctx context.Context, ours *product, theirs *peer, out io.Writer) (failed int, err error) {
	began := time.Now()
	var mu sync.Mutex // guards out and the counts
	var counts tally
	total := 0
	err = ours.servers.inLanes(ctx, o.configs, func(ctx context.Context, l *lane, number int) error {
		if o.names != "" && !slices.Contains(o.selected(), strconv.Itoa(number)) {
			return nil
		}
		b, g := &both{ours, theirs, l}, generate(o.seed, number, o.rows, o.debezium)
		recorded, r, err := b.run(ctx, g.corpus())
		if err == nil && o.keep != "" {
			err = recorded.save(o.keep)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v, records, smallest := verdictOrError(recorded, r, err), 0, ""
		if err == nil {
			records = len(recorded.records)
			if !v.pass && o.shrink {
				smallest, v = b.shrink(ctx, g, v, o.log)
			}
		}
		mu.Lock()
		defer mu.Unlock()
		counts.add(v)
		total += records
		_, err = io.WriteString(out, v.report(g.name, true)+smallest)
		return err
	})
	if err != nil {
		return counts.different, err
	}
	_, err = fmt.Fprintf(out, "Debezium %s, seed %d, %d configurations of %d rows, %d records of Debezium's: %s (%.0f s)\n",
		theirs.version, o.seed, counts.total(), o.rows, total, &counts, time.Since(began).Seconds())
	return counts.different, err
}

// shrink makes a failing configuration smaller as long as it fails: to one row, and
// without what does not matter. It returns it as a file, with its verdict.
func (b *both) shrink(ctx context.Context, g *generated, v verdict, log func(string, ...any)) (string, verdict) {
	tries := 0
	smaller := func(change func(*generated)) bool {
		if tries++; tries > 40 || ctx.Err() != nil {
			return false
		}
		next := *g
		next.config = map[string]string{}
		for k, val := range g.config {
			next.config[k] = val
		}
		next.rows, next.places, next.columns = slices.Clone(g.rows), slices.Clone(g.places), slices.Clone(g.columns)
		change(&next)
		recorded, r, err := b.run(ctx, next.corpus())
		if err != nil {
			log("shrink: %v", err)
			return false
		}
		found := verdictOf(recorded, r)
		if found.pass {
			return false
		}
		*g, v = next, found
		return true
	}
	for _, id := range suspects(v) {
		i := slices.IndexFunc(g.rows, func(r row) bool {
			return strings.Contains(id, r.id) || strings.Contains(id, strings.Replace(r.id, "100", "200", 1))
		})
		if i >= 0 && smaller(func(n *generated) { n.rows = n.rows[i : i+1] }) {
			break
		}
	}
	for n := len(g.rows) / 2; len(g.rows) > 1 && n > 0; {
		half := n
		if !smaller(func(x *generated) { x.rows = x.rows[:half] }) && !smaller(func(x *generated) { x.rows = x.rows[half:] }) {
			break
		}
		n = len(g.rows) / 2
	}
	for i := 0; i < len(g.places); {
		if !smaller(func(n *generated) { n.places = slices.Delete(n.places, i, i+1) }) {
			i++
		}
	}
	for _, key := range sortedKeys(g.config) {
		if strings.HasPrefix(key, routerPrefix) && !strings.Contains(key, ".field.event.") && key != routerPrefix+"type" && key != routerPrefix+"route.by.field" ||
			strings.Contains(key, ".mode") && !strings.Contains(key, "publication") && key != "snapshot.mode" || strings.Contains(key, "converter.") {
			smaller(func(n *generated) { delete(n.config, key) })
		}
	}
	c := g.corpus()
	connector, err := indented(c.connector.Config)
	if err != nil {
		connector = err.Error()
	}
	return c.table + c.rows + connector, v
}

// suspects are the event ids of the records that differ.
func suspects(v verdict) []string {
	var ids []string
	for _, d := range v.diffs {
		for _, r := range []*record{d.want, d.got} {
			if r != nil && !slices.Contains(ids, r.id()) && len(ids) < 3 {
				ids = append(ids, r.id())
			}
		}
	}
	return ids
}
