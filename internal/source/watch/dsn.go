package watch

import (
	"context"
	"time"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
)

// DSN returns the job that checks every two seconds whether postgres.dsn_file names another address than at the start.
// The relay does not follow it, because another server needs the checks of a start.
func DSN(initial string, read func() string) job.Job {
	last, used := initial, targetOf(initial)
	named := used
	run := func(context.Context, *job.Turn) ([]health.Finding, error) {
		if dsn := read(); dsn != "" && dsn != last {
			if target := targetOf(dsn); target != "" { // otherwise another program is writing the file
				last, named = dsn, target
			}
		}
		if named == used || used == "" {
			return nil, nil
		}
		f := health.FindingOf(health.DSNChanged,
			problem.New("postgres.dsn_file names "+named+", but the relay still uses "+used, "restart the relay: it rereads only credentials and TLS files"))
		return []health.Finding{f}, nil
	}
	return job.Job{Name: "dsn", When: job.Always, Every: 2 * time.Second, DuringDrain: true, Run: run}
}

// targetOf returns the servers and database of a DSN, or "" if it is invalid.
func targetOf(dsn string) string {
	parsed, err := config.ParseDSNWithoutKey(dsn)
	if err != nil {
		return ""
	}
	return pg.Target(parsed)
}
