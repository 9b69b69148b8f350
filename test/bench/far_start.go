package main

import (
	"context"

	"github.com/walpost/walpost/internal/testkit/proxy"
)

func (f *farBench) measureStarts(ctx context.Context) error {
	if !f.opt.wants(partStart) {
		return nil
	}
	line, err := proxy.New(f.pg.Addr())
	if err != nil {
		return err
	}
	defer line.Close()
	kinds := []string{firstStart, afterKill}
	for range f.opt.runs {
		near := make(map[string]float64)
		for _, l := range []link{{partStart, 0, partitions}, startLink} {
			line.Delay(l.oneWay())
			err := f.trial(ctx, l, f.initSlot, func(name string) error {
				for _, kind := range kinds {
					v := values{}
					if err := f.timeStart(ctx, kind, name, f.startOwn(line.Addr()), v); err != nil {
						return err
					}
					if l != startLink {
						near[kind] = v[colMillis]
						continue
					}
					v[colNearMillis], v[colRoundTrips] = near[kind], (v[colMillis]-near[kind])/float64(l.rtt)
					f.starts.add(kind, byKafka, v)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
