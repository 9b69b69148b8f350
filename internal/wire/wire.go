package wire

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/process"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/diagnose"
	"github.com/walpost/walpost/internal/diagnose/status"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/kafka/placement"
	"github.com/walpost/walpost/internal/observe/metrics"
	"github.com/walpost/walpost/internal/observe/tracing"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/audit"
	"github.com/walpost/walpost/internal/relay/health"
	"github.com/walpost/walpost/internal/relay/job"
	"github.com/walpost/walpost/internal/relay/snapshot"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/routing"
	"github.com/walpost/walpost/internal/source/shares"
	"github.com/walpost/walpost/internal/source/startup"
	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/internal/source/watch"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Options are what the configuration does not say.
type Options struct {
	// OutOfRoom is called at each look while the slot is in the guard's last stage; may be nil.
	OutOfRoom func()

	Config   *config.Config
	Metrics  map[string]*metrics.Metrics // from NewMetrics; they outlive the instance
	Stdout   io.Writer                   // of the stdout sink
	ReadFile func(path string) ([]byte, error)
	Outbox   *tables.Outbox
	// Dial takes the place of the dialer to the brokers; nil: it does not.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Log  *zap.Logger
	// RelayFlags completes the commands in the hints of the admin listener; nil: they stay.
	RelayFlags problem.Flags
	// Gatherer surveys the relay and announces its stalls, which needs RelayFlags; nil: neither is done.
	Gatherer *status.Gatherer
	// Spans receives the acknowledged records, and runs with the instance; nil: tracing is off.
	Spans *tracing.Exporter
	// InCommand says that the relay runs for a command, which waits for it.
	InCommand bool
}

// Instance is a relay, or the relays of several shares, ready to run once. Its exported fields supply its state.
type Instance struct {
	Snapshot func() health.Snapshot
	Live     func() error
	WALGuard func() *diagnose.WALGuard         // nil with shares
	Shares   map[string]func() health.Snapshot // nil without shares

	run   func(intake, hard context.Context) error
	spans *tracing.Exporter // nil: off
}

// New builds an instance. It connects to nothing; its errors are faults of the
// configuration.
func New(opt Options) (*Instance, error) {
	cfg, log := opt.Config, opt.Log
	connection.LogRenewalsTo(log)
	conn, err := connection.Postgres(cfg)
	if err != nil {
		return nil, err
	}
	if cfg.Postgres.Shares > 1 {
		return newWorker(opt, conn)
	}
	w, err := newWiring(opt, conn, newInstanceID(), opt.Metrics[cfg.Postgres.Slot])
	if err != nil {
		return nil, err
	}
	return &Instance{Snapshot: w.relay.Snapshot, Live: w.relay.Live, WALGuard: w.guard.Status, run: w.run, spans: opt.Spans}, nil
}

func newInstanceID() string { return strings.ReplaceAll(uuid.NewString(), "-", "")[:12] }

// NewMetrics returns the metrics of the slot, the cursor or each share, by name. They share one registry.
func NewMetrics(cfg *config.Config, version, revision string) map[string]*metrics.Metrics {
	all := make(map[string]*metrics.Metrics)
	names := checkpoint.Shares(cfg.Postgres.Slot, cfg.Postgres.Shares)
	for _, name := range names {
		all[name] = metrics.New(metrics.Options{Slot: name, Version: version, Revision: revision, NoTopics: !cfg.Admin.TopicNames, Beside: all[names[0]]})
	}
	return all
}

// newWiring builds one relay.
func newWiring(opt Options, conn *pgx.ConnConfig, instance string, m *metrics.Metrics) (_ *wiring, err error) {
	cfg, log := opt.Config, opt.Log
	outbox := opt.Outbox
	name := "walpost/" + cfg.Postgres.Slot + "/" + instance
	if cfg.Sink == config.SinkStdout {
		name = slot.Printer + cfg.Postgres.Slot + "/" + instance
	}
	w := &wiring{opt: opt, hosts: pg.NewHosts(conn, cfg.Postgres.Slot, name), name: name, outbox: outbox, metrics: m, noted: map[string]bool{}}
	translator, heartbeat, err := outbox.StreamTranslator(w.queryCatalog)
	if err != nil {
		return nil, err
	}
	w.translator = translator
	host, _ := os.Hostname() // it is only shown
	w.store = checkpoint.NewStore(w.hosts.Config(), cfg.Postgres.Slot, diagnose.WithHost(name, host))
	w.selector = outbox.Selector(cfg.Sink == config.SinkStdout, log)
	w.useOutbox()
	w.buildServices()
	w.logInvalidAttributes()
	options := relay.Options{
		SlotName: cfg.Postgres.Slot,
		Instance: instance,
		Source: relay.Source{
			Locate:           w.locate,
			Peers:            w.findPeers,
			CommitsElsewhere: w.servers.CommitsElsewhere,
			Follows:          w.hosts.Follows,
			Messages:         w.opt.Config.Messages(),
		},
		Findings:       w.jobs.Findings,
		NewSink:        w.sink,
		Initial:        w.initial,
		Backfill:       w.snapshots.Backfill(),
		BackfillWait:   cfg.Relay.BackfillWait,
		WaitOnLoss:     cfg.Kafka.OnLostRecords == config.LostWait,
		CountMissing:   w.lackingFunc(),
		CountMissingIn: w.lackingOfPartitionFunc(),
		KeepRows:       w.keepRows,
		PresentColumns: w.presentColumns,
		InDatabase:     w.inDatabase,
		Reuse:          w.reuse,
		NewerTopics:    &audit.NewerTopics{Store: w.store, Topics: outbox.Topics, Reader: w.backgroundReader},
		Timed:          outbox.Timed,
		Quarantine:     w.quarantine(),
		Predecessor:    w.snapshots.Predecessor,
		Narrow:         w.startup.Narrow,
		Topics:         outbox.Topics,
		CopyDetector:   w.servers.CopyDetector(func() *sink.Kafka { return w.kafka }),
		Store:          w.store,
		Translator:     translator,
		Connector:      outbox.Connector,
		Heartbeat:      heartbeat,
		Metrics:        m,
		DrainTimeout:   cfg.Relay.DrainTimeout,
		ConfirmNothing: w.confirmsNothing(),
		InitialOnly:    outbox.SnapshotMode == snapshot.ModeInitialOnly,
		Log:            log,
	}
	options.OnlyWalpostDeletes = cfg.Retention.OnlyWalpostDeletes
	if w.routing != nil {
		options.Source.BeforeTerm = w.routing.AdmitAndRecord
	}
	if outbox.HasPatterns {
		options.Selects = outbox.Selects
		options.FittingLayout = w.fittingLayout
	}
	if cfg.Source == config.SourcePoll {
		w.useCursor(&options, instance)
	} else {
		w.useSlot(&options)
	}
	if cfg.Sink == config.SinkKafka {
		w.placement = placement.NewWatcher(codec.Partitioner(cfg.Kafka.Partitioner), log)
		options.Placement = w.placement
		if !outbox.Connector && !cfg.IsSet("kafka.partitioner") {
			options.Admit = w.placement.Admit
		}
	}
	r, err := relay.New(options)
	if err != nil {
		return nil, err
	}
	w.relay = r
	w.jobs = job.Runner{Jobs: w.listJobs(), Role: w.role, InOutage: r.InOutage, Log: log}
	return w, nil
}

// Run relays until intake ends and everything is delivered, or hard ends.
func (i *Instance) Run(intake, hard context.Context) error {
	process.CollectEarly()
	var group errgroup.Group
	hard, stop := context.WithCancel(hard)
	group.Go(func() error { process.Processors(hard); return nil })
	if i.spans != nil {
		group.Go(func() error { i.spans.Run(hard); return nil })
	}
	group.Go(func() error {
		defer stop()
		return i.run(intake, hard)
	})
	return group.Wait()
}

// wiring makes the parts when the relay asks for them.
type wiring struct {
	opt         Options
	hosts       *pg.Hosts
	spare       pg.Spare
	name        string // application_name
	outbox      *tables.Outbox
	translator  route.Translator // the stream's
	selector    catalog.Selector // nil: the configuration names all tables
	metrics     *metrics.Metrics
	store       *checkpoint.Store
	servers     *topology.Follower
	snapshots   *snapshot.Reader
	startup     *startup.Checks
	routing     *routing.Watcher // nil: the relay delivers nothing
	relay       *relay.Relay
	slotMonitor *slot.Monitor
	slotFree    chan struct{}      // closed when the relay first finds the slot free; nil with polling
	kafka       *sink.Kafka        // nil: the sink is another one
	placement   *placement.Watcher // nil if kafka is

	jobs     job.Runner
	guard    *watch.Guard
	resurvey job.Signal      // sent when something that the survey checks has changed
	noted    map[string]bool // what the log has said about mappings
}

// buildServices makes the parts that work for the relay. They reach it through closures, because it is made after them.
func (w *wiring) buildServices() {
	cfg, log := w.opt.Config, w.opt.Log
	w.servers = topology.NewFollower(topology.Options{
		Config: cfg, Outbox: w.outbox, Hosts: w.hosts, Store: w.store, Application: w.name,
		ReadOnly: w.confirmsNothing(), Source: source.Of(cfg), Log: log,
		NoteGap: func(gap checkpoint.Gap) { w.relay.NoteGap(gap) },
		Moved: func(to *pgx.ConnConfig) {
			if w.slotMonitor != nil {
				w.slotMonitor.Move(to)
			}
		},
	})
	w.snapshots = &snapshot.Reader{
		Config: cfg, Translator: w.translator, Outbox: w.outbox, Hosts: w.hosts, Spare: &w.spare, Store: w.store, Application: w.name,
		ReadOnly: w.confirmsNothing(), Failed: w.servers.Failed, Log: log,
	}
	w.startup = &startup.Checks{
		Config: cfg, Outbox: w.outbox, Selector: w.selector, Hosts: w.hosts, Spare: &w.spare,
		Servers: w.servers, Store: w.store, Snapshots: w.snapshots, Application: w.name, ReadOnly: w.confirmsNothing(), Log: log,
	}
	w.resurvey = job.NewSignal()
	w.guard = &watch.Guard{Config: cfg, Metrics: w.metrics, Log: log, Changed: w.resurvey.Send, OutOfRoom: w.opt.OutOfRoom}
	if !w.confirmsNothing() {
		w.routing = &routing.Watcher{
			Config: cfg, Outbox: w.outbox, Hosts: w.hosts, Store: w.store, Application: w.name, InCommand: w.opt.InCommand, Log: log,
			Snapshot: func() health.Snapshot { return w.relay.Snapshot() }, Changed: w.resurvey.Send,
		}
	}
}

// locate implements relay.Source.Locate.
func (w *wiring) locate(ctx context.Context) error {
	if err := w.startup.Locate(ctx); err != nil || w.routing == nil {
		return err
	}
	return w.routing.Admit(ctx)
}

// initial implements relay.Options.Initial.
func (w *wiring) initial(ctx context.Context) (relay.Initial, error) {
	rows, err := w.snapshots.Initial(ctx)
	w.startup.NoteHolder(err)
	return rows, err
}

// confirmsNothing says that nothing is confirmed. What is printed is not delivered.
func (w *wiring) confirmsNothing() bool {
	return w.opt.Config.Sink == config.SinkStdout || w.outbox.ConfirmNone
}

func (w *wiring) sink(acked func([]sink.Ack)) (sink.Sink, error) {
	cfg := w.opt.Config
	if cfg.Sink == config.SinkStdout {
		return sink.NewStdout(w.opt.Stdout, acked), nil
	}
	opt, err := connection.SinkOptions(cfg, w.opt.ReadFile)
	if err != nil {
		return nil, err
	}
	opt.Dial, opt.Topics.Ask = w.opt.Dial, w.outbox.AskTopics && !cfg.Topics.Create
	opt.Topics.Groups = w.outbox.TopicGroups
	opt.AwaitRecovery, opt.Acked, opt.Observer, opt.Log, opt.LateAfter = true, acked, w.metrics, w.opt.Log, lateAfter
	s, err := sink.New(opt)
	if err != nil {
		return nil, err
	}
	w.kafka, w.startup.Kafka = s, s
	w.snapshots.UsedTopics = s.UsedTopics
	if w.routing != nil {
		w.routing.Kafka = s
	}
	if spans := w.opt.Spans; spans != nil {
		s.OnStored(func(r *sink.Record, offset int64) { spans.Add(r, offset, w.relay.CommitTime) })
	}
	if w.outbox.Template != "" && !strings.Contains(cfg.Topic, "<") {
		s.LookAhead([]string{cfg.Topic})
	}
	return s, nil
}

// lateAfter limits how old a record's time is. An event that is sent later than this after its commit gets the time of sending.
const lateAfter = 10 * time.Second

// ErrStopped is the cause with which intake ends.
var ErrStopped = shares.ErrStopped

// findPeers implements relay.Source.Peers. The warning about older rows follows it, because a peer may have published them.
func (w *wiring) findPeers(ctx context.Context, cluster string, first bool) ([]*checkpoint.Checkpoint, error) {
	peers, err := w.startup.Peers(ctx, cluster, first)
	if err == nil {
		w.snapshots.WarnOfOlderRows(ctx)
	}
	return peers, err
}
