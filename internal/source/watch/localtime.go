package watch

import (
	"context"
	"sync"
	"time"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/zone"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// LocalTime returns the job that stores what the detector finds, and then calls saved. It also runs with
// retention.time_zone, because a command elsewhere may lack that setting.
func LocalTime(detector *zone.Detector, hosts *pg.Hosts, application, slotName string, saved func()) job.Job {
	var pending sync.Map // of *zone.Mismatch
	wake := job.NewSignal()
	detector.Found = func(m zone.Mismatch) {
		pending.Store(&m, nil)
		wake.Send()
	}
	save := func(ctx context.Context, m *zone.Mismatch) error {
		conn, err := pg.Connect(ctx, hosts.Writable(), application)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
		return m.Save(ctx, conn, slotName)
	}
	run := func(ctx context.Context, _ *job.Turn) ([]health.Finding, error) {
		for m := range pending.Range {
			if err := save(ctx, m.(*zone.Mismatch)); err != nil {
				return nil, err
			}
			pending.Delete(m)
			saved()
		}
		return nil, nil
	}
	return job.Job{Name: "local time", When: job.Always, Every: time.Minute, Timeout: time.Minute, Wake: wake, Optional: true, Run: run}
}
