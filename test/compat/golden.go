package main

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"
)

// compareAll runs corpora through walpost, as many at a time as there are lanes,
// prints a line for each as it ends and a total, and says how many failed.
func compareAll(ctx context.Context, p *product, all []*corpus, verbose bool, out io.Writer) (failed int, err error) {
	began := time.Now()
	var mu sync.Mutex // guards out and counts
	var counts tally
	err = p.servers.inLanes(ctx, len(all), func(ctx context.Context, l *lane, i int) error {
		r, err := p.run(ctx, l, all[i])
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v := verdictOrError(all[i], r, err)
		mu.Lock()
		defer mu.Unlock()
		counts.add(v)
		_, err = io.WriteString(out, v.report(all[i].name, verbose))
		return err
	})
	if err != nil {
		return counts.different, err
	}
	_, err = fmt.Fprintf(out, "%d corpora: %s (%.0f s)\n", counts.total(), &counts, time.Since(began).Seconds())
	return counts.different, err
}

// report returns the verdict's line, followed by both sides of the first differences if verbose.
func (v verdict) report(name string, verbose bool) string {
	text := fmt.Sprintf("%-8s %-28s %s\n", v.likeness(), name, v.how)
	if verbose {
		for i := range min(len(v.diffs), 3) {
			text += fmt.Sprintf("  %s\n", &v.diffs[i])
		}
	}
	return text
}

// importAll writes corpora in our form.
func importAll(all []*corpus, into string) error {
	for _, c := range all {
		if err := c.save(into); err != nil {
			return fmt.Errorf("corpus %s: %w", c.name, err)
		}
	}
	return nil
}
