package wire

import (
	"context"
	"sync"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/source/cleanup"
	"github.com/walpost/walpost/internal/source/watch"
)

// listJobs returns the jobs that this configuration runs beside the relay.
func (w *wiring) listJobs() []job.Job {
	cfg, delivers := w.opt.Config, !w.confirmsNothing()
	jobs := []job.Job{w.servers.FailoverJob()}
	if read := cfg.Reread("postgres.dsn"); read != nil {
		jobs = append(jobs, watch.DSN(cfg.Postgres.DSN, read))
	}
	if m := w.slotMonitor; m != nil {
		jobs = append(jobs, w.guard.Job(m.Latest), w.servers.StandbysJob(m.Latest, w.reportStandbys))
		if !w.outbox.Updates && !cfg.Messages() {
			jobs = append(jobs, watch.Updates(cfg, w.outbox.Adopted, m, w.opt.Log))
		}
	}
	if t := w.outbox; t.HeartbeatInterval > 0 && t.HeartbeatQuery != "" {
		jobs = append(jobs, watch.Heartbeat(w.servers, t.HeartbeatQuery, t.HeartbeatInterval))
	}
	if r := w.routing; r != nil {
		jobs = append(jobs, r.RecordJob(), r.CompareJob())
	}
	if delivers && (cfg.Retention.Published > 0 || cfg.Retention.PartitionsAhead > 0) {
		c := &cleanup.Job{
			Config: cfg, Outbox: w.outbox, Hosts: w.hosts, Application: w.name, Metrics: w.metrics, Log: w.opt.Log,
			Session: w.servers.Session, Snapshot: w.relay.Snapshot, WALIsScarce: w.guard.WALIsScarce,
		}
		jobs = append(jobs, c.Periodic())
	}
	if g := w.opt.Gatherer; g != nil {
		if delivers {
			jobs = append(jobs, g.SurveyJob(w.relay.Snapshot, w.resurvey))
		}
		if g.Config.Postgres.Shares <= 1 { // an instance with shares records its faults in a table
			jobs = append(jobs, g.StallJob(w.relay.Snapshot, w.opt.RelayFlags, w.openConnections()))
		}
	}
	return jobs
}

// openConnections returns lenders of the connections that the relay keeps open.
func (w *wiring) openConnections() []pg.Lender {
	open := []pg.Lender{w.store.Borrow}
	if w.slotMonitor != nil {
		open = append(open, w.queryCatalog)
	}
	return open
}

// role returns this instance's current role.
func (w *wiring) role() job.Role {
	switch {
	case w.servers.IsActive():
		return job.Active
	case w.relay.WaitsForSlot():
		return job.Standby
	}
	return job.Detached
}

// reportStandbys passes the number of standbys with a problem to the metrics and the survey.
func (w *wiring) reportStandbys(wrong *int) {
	if w.metrics.StandbysSeen(wrong); wrong != nil && *wrong > 0 {
		w.resurvey.Send()
	}
}

// run runs the relay with its jobs, and the sink's two helpers, which are not periodic.
func (w *wiring) run(intake, hard context.Context) error {
	defer w.spare.Close()
	var helpers sync.WaitGroup
	defer helpers.Wait()
	hard, stop := context.WithCancel(hard)
	defer stop()
	if w.kafka != nil {
		helpers.Go(func() { w.warmUp(hard) })
		helpers.Go(func() { w.placement.Run(hard, w.kafka.Client()) })
	}
	return w.jobs.Run(intake, hard, w.relay.Run)
}
