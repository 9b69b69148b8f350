package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/admin"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/metrics"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot"
)

// Options are what the configuration does not say.
type Options struct {
	// OutOfRoom is called at each look while the slot is in the guard's last stage; may be nil.
	OutOfRoom func()

	Config   *config.Config
	Version  string
	Revision string
	Stdout   io.Writer // of the stdout sink
	ReadFile func(path string) ([]byte, error)
	// Translation takes the place of the configuration's own tables and topic; nil:
	// it does not.
	Translation *Translation
	// Dial takes the place of the dialer to the brokers; nil: it does not.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	Log  *zap.Logger
	// CompleteHint completes the commands in the hints of the admin listener; nil: they stay.
	CompleteHint func(hint string) string
}

// Translation says what makes records, and how the relay begins.
type Translation struct {
	Translator route.Translator
	Tables     []slot.Table
	// Selected are Tables with those that the Translator has adopted since; nil: it adopts none.
	Selected func() []slot.Table
	Fits     func(*decoder.Relation) error // says why rows of a table make no records
	Messages bool                          // logical messages make records too
	// IDColumn is the column of a table with the event's id; empty: it has none.
	IDColumn func(*decoder.Relation) string
	// EventID reads it from a record; nil: it is the header id as it stands.
	EventID func(*sink.Record) []byte
	NoID    bool // records can be without it, so that nothing tells which events are in Kafka
	Timed   bool // no record's time is before its commit
	// SnapshotMode is one of Debezium's: no_data, initial, initial_only, always,
	// when_needed. Empty leaves it to the configuration.
	SnapshotMode string
	// SnapshotSelects are queries for the rows of the first snapshot, by schema.table.
	SnapshotSelects map[string]string
	Failover        bool // for a slot that is made
	ConfirmNone     bool // the slot stays where it is
	DropsSlot       bool // after a clean stop, so that it is missing at the start
	// Delivered says in which topics another tool has published from the slot
	// before, and its Records how far to look back where the records' timestamps
	// mean something else than when; nil: none has.
	Delivered *sink.Since
	// Named are the topics of the rows that are in the tables; nil: they are not known.
	Named func(context.Context, []*slot.Definition) (map[string]bool, error)
	// Topics says in which topics events can be; nil: Delivered does.
	Topics func(name string) bool
	// Published says whether another tool has published the rows from before the
	// slot, whether that is known, and why; nil: it is not.
	Published func(context.Context) (published, known bool, why string)
	// Heartbeat is a record that is sent now and then, with a query beside it; may
	// be nil, and empty.
	Heartbeat      *relay.Heartbeat
	HeartbeatQuery string
	AskTopics      bool // let a broker make missing topics, if it is set to
	// Again makes another Translator like this one.
	Again func(context.Context) (route.Translator, error)
}

// Instance is a relay with its admin listener, ready to run.
type Instance struct {
	run      func(intake, hard context.Context) error
	snapshot func() relay.Snapshot
	admin    *admin.Server // nil: off
}

// New builds an instance. It connects to nothing; its errors are faults of the
// configuration.
func New(opt Options) (*Instance, error) {
	cfg, log := opt.Config, opt.Log
	tokenLog.Store(log)
	conn, err := Postgres(cfg)
	if err != nil {
		return nil, err
	}
	conn = pg.Renewed(conn, cfg.Reread("postgres.dsn"))
	if cfg.Postgres.Shares > 1 {
		return newWorker(opt, conn)
	}
	w, err := newWiring(opt, conn, newInstanceID(), newMetrics(opt, cfg.Postgres.Slot, nil))
	if err != nil {
		return nil, err
	}
	i := &Instance{run: w.run, snapshot: w.relay.Snapshot}
	if cfg.Admin.Listen != "" {
		if i.admin, err = admin.New(admin.Options{
			Listen: cfg.Admin.Listen, Snapshot: w.relay.Snapshot, Live: w.relay.Live, Metrics: w.metrics, Log: log, CompleteHint: opt.CompleteHint, WALGuard: w.guarded.Load,
		}); err != nil {
			return nil, err
		}
	}
	return i, nil
}

func newInstanceID() string { return strings.ReplaceAll(uuid.NewString(), "-", "")[:12] }

func newMetrics(opt Options, slot string, beside *metrics.Metrics) *metrics.Metrics {
	return metrics.New(metrics.Options{Slot: slot, Version: opt.Version, Revision: opt.Revision, NoTopics: !opt.Config.Admin.TopicNames, Beside: beside})
}

// newWiring builds one relay.
func newWiring(opt Options, conn *pgx.ConnConfig, instance string, m *metrics.Metrics) (_ *wiring, err error) {
	cfg, log := opt.Config, opt.Log
	translation := opt.Translation
	if translation == nil {
		if translation, err = OwnTranslation(cfg); err != nil {
			return nil, err
		}
	}
	if translation.Topics == nil && translation.Delivered != nil {
		translation.Topics = translation.Delivered.Topics
	}
	name := "walpost/" + cfg.Postgres.Slot + "/" + instance
	if cfg.Sink == config.SinkStdout {
		name = slot.Printer + cfg.Postgres.Slot + "/" + instance
	}
	w := &wiring{opt: opt, hosts: pg.NewHosts(conn, cfg.Postgres.Slot, name), name: name, translation: translation, metrics: m, look: make(chan struct{}, 1)}
	w.store = checkpoint.NewStore(w.hosts.Config(), cfg.Postgres.Slot, name)
	w.useOutbox()
	options := relay.Options{
		SlotName:         cfg.Postgres.Slot,
		Instance:         instance,
		Locate:           w.locate,
		CommitsElsewhere: w.commitsElsewhere,
		Follows:          w.hosts.Follows,
		Cleanup:          w.uncleaned,
		Open:             w.open,
		NewSink:          w.sink,
		NewMonitor:       w.monitor,
		Initial:          w.initial,
		Backfill:         w.backfillSource(),
		Messages:         w.opt.Config.Messages(),
		CountMissing:     w.lackingFunc(),
		KeepRows:         w.keepRows,
		InDatabase:       w.inDatabase,
		Timed:            translation.Timed,
		Quarantine:       w.quarantine(),
		Predecessor:      func() *sink.Since { return w.delivered },
		Narrow:           w.narrow,
		Topics:           translation.Topics,
		CopyDetector:     &copyDetector{wiring: w},
		Store:            w.store,
		Translator:       translation.Translator,
		Heartbeat:        translation.Heartbeat,
		Metrics:          m,
		DrainTimeout:     cfg.Relay.DrainTimeout,
		ConfirmNothing:   w.confirmsNothing(),
		InitialOnly:      translation.SnapshotMode == modeInitialOnly,
		Log:              log,
	}
	switch cfg.Source {
	case config.SourcePoll:
		w.polls(&options, instance)
	case config.SourceMessage: // no table has the events
		options.Initial, options.Backfill, options.CountMissing = nil, nil, nil
	}
	r, err := relay.New(options)
	if err != nil {
		return nil, err
	}
	w.relay, w.staleGaps = r, make(map[int32]checkpoint.Gap)
	return w, nil
}

// OwnTranslation is what walpost's own configuration says.
func OwnTranslation(cfg *config.Config) (*Translation, error) {
	router, err := route.New(route.Options{Topic: cfg.Topic, Allow: cfg.Topics.Allow})
	if err != nil {
		return nil, err
	}
	again := func(context.Context) (route.Translator, error) {
		t, err := OwnTranslation(cfg)
		if err != nil {
			return nil, err
		}
		return t.Translator, nil
	}
	if cfg.Messages() {
		messages, err := route.NewMessages(router)
		if err != nil {
			return nil, err
		}
		return &Translation{Translator: messages, Messages: true, Failover: true, Topics: router.Reaches, Timed: true, Again: again}, nil
	}
	mapper, err := event.NewMapper(EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil, err
	}
	return &Translation{
		Translator: route.NewRows(mapper, router), Tables: SlotTables(cfg.Postgres.Tables), Fits: Fits(mapper, router),
		Failover: true, IDColumn: IDColumn(mapper), Topics: router.Reaches,
		Timed: !slices.ContainsFunc(cfg.Postgres.Tables, func(t config.Table) bool { return t.Columns.Timestamp != "" }),
		Again: again,
	}, nil
}

// Run relays until intake ends and everything is delivered, or hard ends.
func (i *Instance) Run(intake, hard context.Context) error {
	CollectEarly()
	var group errgroup.Group
	hard, stop := context.WithCancel(hard)
	intake, stopIntake := context.WithCancelCause(intake)
	defer stopIntake(nil)
	group.Go(func() error { Processors(hard); return nil })
	group.Go(func() error {
		defer stop()
		return i.run(intake, hard)
	})
	if i.admin != nil {
		group.Go(func() error {
			err := i.admin.Run(hard)
			if err != nil {
				stopIntake(err)
				stop()
			}
			return err
		})
	}
	return group.Wait()
}

// Snapshot tells how things are.
func (i *Instance) Snapshot() relay.Snapshot { return i.snapshot() }

// run runs the relay, and what runs as long as it does.
func (w *wiring) run(intake, hard context.Context) error {
	cfg := w.opt.Config
	beside := []func(context.Context){w.watch}
	if cfg.Source != config.SourcePoll { // a cursor holds no WAL back
		beside = append(beside, w.guard, w.lookAtStandbys)
	}
	if w.translation.Heartbeat != nil && w.translation.HeartbeatQuery != "" {
		beside = append(beside, w.heartbeatQuery)
	}
	var cleanup func(context.Context)
	if (cfg.Retention.Published > 0 || cfg.Retention.PartitionsAhead > 0) && !w.confirmsNothing() {
		cleanup = w.cleanup
	}
	return runBeside(intake, hard, w.relay, cleanup, beside...)
}

// runBeside runs a relay. beside ends with it, and cleanup, which may be nil, already with its intake.
func runBeside(intake, hard context.Context, r *relay.Relay, cleanup func(context.Context), beside ...func(context.Context)) error {
	var all sync.WaitGroup
	defer all.Wait()
	hard, stop := context.WithCancel(hard)
	defer stop()
	intake, stopIntake := context.WithCancel(intake)
	defer stopIntake()
	for _, f := range beside {
		all.Go(func() { f(hard) })
	}
	if cleanup != nil {
		all.Go(func() { cleanup(intake) })
	}
	return r.Run(intake, hard)
}

// wiring makes the parts when the relay asks for them.
type wiring struct {
	opt            Options
	hosts          *pg.Hosts
	name           string // application_name
	translation    *Translation
	metrics        *metrics.Metrics
	store          *checkpoint.Store
	slotMonitor    *slot.Monitor
	kafka          *sink.Kafka                    // nil: the sink is another one
	stream         atomic.Pointer[session]        // the newest
	look           chan struct{}                  // has room for one; see lookNow
	primary        atomic.Pointer[written]        // nil: not known, or not asked
	stage          atomic.Int32                   // a guard.Stage
	guarded        atomic.Pointer[admin.WALGuard] // nil before the first look
	cleanupBlocked atomic.Pointer[kept]           // nil: the last cleanup came to its end
	stays          atomic.Pointer[pg.Error]
	// partitionsBlocked is nil where there are all partitions for times to come.
	partitionsBlocked atomic.Pointer[kept]
	relay             *relay.Relay
	compared          map[pg.Server]bool       // old primaries as they were then, and whether they had events; for watch alone
	undecided         atomic.Bool              // the last Locate has found two primaries
	onlyStale         atomic.Bool              // the last attempt at a session has found only an old primary
	staleGaps         map[int32]checkpoint.Gap // by timeline; for watch alone
	oldHasEvents      atomic.Bool              // one of them has, or is not compared yet
	migration         atomic.Int32             // see migrate
	topicNoted        bool                     // the topic template
	// delivered is found out before the first session.
	delivered *sink.Since
	noted     sync.Map        // the tables whose mapping the log has described
	olderTold sync.Once       // the log has told of rows from before the slot
	named     map[string]bool // the topics of the rows that a snapshot reads; nil: not known
}

func (w *wiring) open(ctx context.Context, begin slot.Begin, expected *slot.Published) (relay.Stream, error) {
	p := &w.opt.Config.Postgres
	at := w.hosts.Config()
	s, err := slot.Open(ctx, slot.StreamOptions{
		Config: at, Slot: p.Slot, Publication: p.Publication, Application: w.name,
		Begin: begin, Tables: w.translation.Tables, Expected: expected, Fits: w.fits,
		Connector: w.opt.Translation != nil, Messages: w.translation.Messages, Unmoved: w.confirmsNothing(),
		Check: func(ctx context.Context, conn *pgx.Conn) error {
			return CheckOwner(ctx, conn, w.opt.Config, w.translation.Tables)
		},
		LongMessage:    int(w.opt.Config.Relay.MaxEventBytes),
		StatusInterval: p.StatusInterval, ConfirmInterval: p.ConfirmInterval, Log: w.opt.Log,
	})
	if err != nil {
		w.failed(at, err)
		return nil, err // not a typed nil in the interface
	}
	if err := w.noteTopic(ctx); err != nil {
		s.Abort()
		return nil, err
	}
	w.streams(at, s)
	return s, nil
}

// CheckOwner refuses a slot that is for another outbox.
func CheckOwner(ctx context.Context, conn *pgx.Conn, cfg *config.Config, tables []slot.Table) error {
	mark, err := checkpoint.Publication(ctx, conn, cfg.Postgres.Slot)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return nil
	}
	if err != nil {
		return pg.Describe(err)
	}
	return slot.CheckOwner(ctx, conn, cfg.Postgres.Slot, mark, cfg.Postgres.Publication, tables)
}

// confirmsNothing says that nothing is confirmed. What is printed is not delivered.
func (w *wiring) confirmsNothing() bool {
	return w.opt.Config.Sink == config.SinkStdout || w.translation.ConfirmNone
}

func (w *wiring) monitor(watcher relay.Watcher) relay.Monitor {
	p := &w.opt.Config.Postgres
	m := slot.NewMonitor(slot.MonitorOptions{
		Config: w.hosts.Config(), Slot: p.Slot, Publication: p.Publication, Tables: w.translation.Tables,
		Application: w.name, Connector: w.opt.Translation != nil, Interval: p.PollInterval, Log: w.opt.Log,
		Primary: w.primaryWas,
	})
	m.OnPublicationBroken(watcher.Broken)
	m.OnPublicationChanged(watcher.Changed)
	m.OnServerShutdown(watcher.Shutdown)
	w.slotMonitor = m
	return m
}

func (w *wiring) sink(acked func([]sink.Ack)) (sink.Sink, error) {
	cfg := w.opt.Config
	if cfg.Sink == config.SinkStdout {
		return sink.NewStdout(w.opt.Stdout, acked), nil
	}
	opt, err := SinkOptions(cfg, w.opt.ReadFile)
	if err != nil {
		return nil, err
	}
	opt.Dial, opt.Topics.Ask = w.opt.Dial, w.translation.AskTopics && !cfg.Topics.Create
	opt.AwaitRecovery, opt.Acked, opt.Observer, opt.Log, opt.LateAfter = true, acked, w.metrics, w.opt.Log, lateAfter
	s, err := sink.New(opt)
	if err != nil {
		return nil, err
	}
	w.kafka = s
	if w.opt.Translation == nil && !strings.Contains(cfg.Topic, "<") {
		s.LookAhead([]string{cfg.Topic})
	}
	return s, nil
}

// lateAfter limits how old a record's time is. An event that is sent later than this after its commit gets the time of sending.
const lateAfter = 10 * time.Second

// SinkOptions are those of the configuration.
func SinkOptions(cfg *config.Config, readFile func(path string) ([]byte, error)) (sink.Options, error) {
	security, err := Security(cfg, readFile)
	if err != nil {
		return sink.Options{}, err
	}
	security.Reread = cfg.Reread("kafka.sasl.password")
	return sink.Options{
		Brokers:         cfg.Kafka.Brokers,
		ClientID:        cfg.Kafka.ClientID,
		Security:        security,
		Compression:     cfg.Kafka.Compression,
		LimitBytes:      int64(cfg.Relay.InFlightBytes),
		MaxBatchBytes:   int(cfg.Kafka.MaxBatchBytes),
		MaxRequestBytes: int(cfg.Kafka.MaxRequestBytes),
		RefuseOversize:  cfg.IsSet("kafka.max_request_bytes"),
		RequestTimeout:  cfg.Kafka.RequestTimeout,
		Topics: sink.TopicPolicy{
			Create: cfg.Topics.Create, Most: cfg.Topics.CreateLimit, Partitions: cfg.Topics.Partitions,
			ReplicationFactor: cfg.Topics.ReplicationFactor, Configs: cfg.Topics.Configs,
		},
	}, nil
}

// Security of the connections to the brokers, with the files that are named.
func Security(all *config.Config, readFile func(path string) ([]byte, error)) (sink.Security, error) {
	cfg := &all.Kafka
	tlsConfig, err := cfg.TLS.ClientConfig(readFile)
	if err != nil {
		return sink.Security{}, fmt.Errorf("kafka.tls: %w", err)
	}
	reread := func() *tls.Config {
		now, err := cfg.TLS.ClientConfig(readFile)
		if err != nil {
			return nil // it is being replaced
		}
		return now
	}
	return sink.Security{
		TLS: tlsConfig, RereadTLS: reread, OAuth: kafkaOAuth(all, readFile),
		Mechanism: cfg.SASL.Mechanism, Username: cfg.SASL.Username, Password: cfg.SASL.Password,
	}, nil
}

// SlotTables are the configured tables as the catalog names them.
func SlotTables(configured []config.Table) []slot.Table {
	list := make([]slot.Table, len(configured))
	for i, t := range configured {
		list[i] = slot.Table{Schema: t.Schema, Name: t.Name}
	}
	return list
}

// EventTables are the configured tables with their mapping.
func EventTables(configured []config.Table) []event.Table {
	list := make([]event.Table, len(configured))
	for i, t := range configured {
		list[i] = event.Table{Name: t.String(), Schema: t.Schema, Table: t.Name, Columns: event.Columns(t.Columns)}
		for _, h := range t.Headers {
			list[i].Headers = append(list[i].Headers, event.HeaderColumn(h))
		}
	}
	return list
}

// CheckTable says of a table in the catalog whether it is an outbox. It is nil where there is none.
func CheckTable(cfg *config.Config) (func(*slot.Definition) error, error) {
	if cfg.Messages() {
		return nil, nil
	}
	t, err := OwnTranslation(cfg)
	if err != nil {
		return nil, err
	}
	return func(def *slot.Definition) error { return checkDefinition(def, t.Fits, cfg.Postgres.Publication) }, nil
}

// Unpublished are the generated columns from which events would have something, if PostgreSQL published
// them. It does from 18 on, where the publication says so.
func Unpublished(ctx context.Context, conn *pgx.Conn, cfg *config.Config) (columns []string, err error) {
	mapper, err := event.NewMapper(EventTables(cfg.Postgres.Tables))
	if err != nil {
		return nil, err
	}
	for _, t := range SlotTables(cfg.Postgres.Tables) {
		def, err := slot.FindTable(ctx, conn, t)
		if err != nil {
			return nil, err
		}
		index, ok := mapper.Lookup(t.Schema, t.Name)
		if def == nil || !ok {
			continue
		}
		first := len(def.Columns)
		def.Columns = append(def.Columns, def.Generated...)
		plan, err := mapper.Compile(relay.RelationOf(def), index)
		if err != nil {
			continue // the log has said why
		}
		for i, c := range def.Generated {
			if plan.Uses(first + i) {
				columns = append(columns, c.Name+" of "+t.String())
			}
		}
	}
	return columns, nil
}

// Fits says of a relation what the mapper would say of its first row.
func Fits(mapper *event.Mapper, router *route.Router) func(*decoder.Relation) error {
	return func(rel *decoder.Relation) error {
		index, ok := mapper.Lookup(rel.Namespace, rel.Name)
		if !ok {
			return fmt.Errorf("table %s is not configured", slot.Table{Schema: rel.Namespace, Name: rel.Name})
		}
		plan, err := mapper.Compile(rel, index)
		if err != nil {
			return err
		}
		return router.Check(mapper.Tables()[index].Name, plan)
	}
}

// FitsDefinition asks the same of a table in the catalog.
func FitsDefinition(fits func(*decoder.Relation) error) func(*slot.Definition) error {
	return func(def *slot.Definition) error { return checkDefinition(def, fits, "") }
}

// ErrStopped is the cause with which intake ends: after a signal, or when a worker stops the relay of a share.
var ErrStopped = errors.New("asked to stop")
