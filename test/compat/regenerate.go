package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/walpost/walpost/internal/testkit/debezium"
)

// placeholder stands for a run's id in a file, so that recording again changes
// nothing that has not changed.
const placeholder = "00000000-0000-7000-8000-000000000000"

// runRegenerate runs the inputs of corpora through Debezium.
func (o *options) runRegenerate(ctx context.Context, dir string) (err error) {
	all, err := loadAll(o.regenerate, o.selected())
	if err != nil {
		return err
	}
	// Debezium 1.x has other keys, and so corpora of its own.
	all = slices.DeleteFunc(all, func(c *corpus) bool { return isBefore(c.outcome.Debezium, 2) && !isBefore(o.debezium, 2) })
	lanes := min(o.lanes, len(all))
	if lanes == 0 {
		return errors.New("these corpora need -debezium " + debezium.LastOfOne)
	}
	if isBefore(o.debezium, 2, 4) { // it has no custom.metric.tags
		lanes = 1
	}
	s, err := startServers(ctx, o.pg, lanes, o.log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	p, err := startPeer(ctx, s, s.lanes[0], o, filepath.Join(dir, "debezium"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close(context.WithoutCancel(ctx))) }()
	return s.inLanes(ctx, len(all), func(ctx context.Context, l *lane, i int) error {
		c := all[i]
		c.connector.Config = inDialect(c.connector.Config, o.debezium)
		counts := append(make([]int, len(c.stages())-1), len(c.records))
		recorded, err := p.run(ctx, l, c, expectation{counts, c.outcome.State != stateRunning})
		if err != nil {
			return fmt.Errorf("corpus %s: %w", c.name, err)
		}
		fmt.Printf("%-28s %s, %d records\n", c.name, recorded.outcome.State, len(recorded.records))
		return recorded.save(o.out)
	})
}
