package relay

import (
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/route"
)

// env is what all parts of a relay have. None of them changes it.
type env struct {
	opt Options
	log *zap.Logger
	now func() time.Time
}

// assemble makes the parts of a relay. A part uses those that stand before it here. Of a later
// one it gets single methods: its fields say which.
func assemble(e *env) (*Relay, error) {
	r := &Relay{
		env: e, tracker: checkpoint.NewTracker(0), status: newStatus(e), gaps: &gaps{env: e}, copies: &copyCheck{env: e},
		stopping: make(chan struct{}, 1), maybeAdvanced: make(chan struct{}, 1),
		publication: new(publication), quarantine: new(quarantine), recovery: new(recovery), pump: new(pump), // filled in below
	}
	tables := newOutboxes()
	r.confirmer = &confirmer{env: e, tracker: r.tracker, limit: r.recovery.limit, progress: make(chan struct{}, 1)}
	r.monitor = e.opt.NewMonitor(Watcher{Broken: r.confirmer.publicationBroken, Changed: r.publication.changed, Shutdown: r.serverStopping})
	var err error
	if r.sink, err = e.opt.NewSink(r.acked); err != nil {
		return nil, err
	}
	r.backlog = &backlog{env: e, tracker: r.tracker, monitor: r.monitor, status: r.status, confirmer: r.confirmer}
	*r.publication = publication{
		env: e, monitor: r.monitor, status: r.status, gaps: r.gaps, confirmer: r.confirmer, recovery: r.recovery,
		mended: make(chan struct{}, 1),
	}
	*r.quarantine = quarantine{
		env: e, tracker: r.tracker, status: r.status, confirmer: r.confirmer, compare: &r.recovery.compare, recovery: r.recovery, pumpState: r.pump.state,
		releaseSettled: make(chan struct{}, 1), topics: make(map[string]*topicPause), probed: make(map[string]time.Time), flowing: make(map[string]bool),
	}
	r.quarantine.sink, _ = r.sink.(quarantiningSink)
	r.refills = &refills{
		env: e, tracker: r.tracker, monitor: r.monitor, tables: tables, gaps: r.gaps, publication: r.publication,
		quarantineFull: r.quarantine.full.Load, recovery: r.recovery,
	}
	*r.recovery = recovery{
		env: e, tracker: r.tracker, monitor: r.monitor, status: r.status, backlog: r.backlog, confirmer: r.confirmer, publication: r.publication,
		gaps: r.gaps, refills: r.refills, copies: r.copies, quarantine: r.quarantine, tables: tables,
		sinkStatus: r.sink.Status, resetPositions: r.resetPositions,
		takeover: make(chan error, 1), restart: make(chan error), writeLock: newMutex(), turnLock: newMutex(),
	}
	r.recovery.sink, _ = r.sink.(recoverer)
	*r.pump = pump{
		env: e, tracker: r.tracker, sink: r.sink, monitor: r.monitor, status: r.status, backlog: r.backlog, confirmer: r.confirmer,
		publication: r.publication, gaps: r.gaps, refills: r.refills, quarantine: r.quarantine, recovery: r.recovery,
		decoder: decoder.New(), tables: tables,
	}
	r.pump.send = r.pump.sendRecord
	r.pump.observer, _ = e.opt.Translator.(route.Observer)
	if extras, ok := e.opt.Translator.(route.Extras); ok && extras.HasExtras() {
		r.pump.extras = extras
	}
	r.pump.waitsForServer.Store(true)
	return r, nil
}
