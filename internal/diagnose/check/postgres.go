package check

import (
	"cmp"
	"context"
	"crypto/tls"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/config/connection"
	"github.com/walpost/walpost/internal/debezium"
	"github.com/walpost/walpost/internal/kafka/kafkafacts"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay"
	"github.com/walpost/walpost/internal/relay/poll"
	"github.com/walpost/walpost/internal/source"
	"github.com/walpost/walpost/internal/source/setup"
	"github.com/walpost/walpost/internal/source/topology"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

const (
	// application differs from every relay's name, so that no relay takes the check for another instance.
	application = "walpost/check"

	connectTimeout  = 5 * time.Second  // unless the DSN has one
	postgresSilence = 30 * time.Second // without a completed query
)

// database gathers the facts about PostgreSQL. A check that cannot run leaves its outcome at the zero value.
type database struct {
	cfg     *config.Config
	source  source.Source
	outbox  *tables.Outbox
	mapping mappingChecks
	hosts   *pg.Hosts
	conn    *pgx.Conn
	facts   PostgresFacts

	beforeUpgrade bool
	upgrade       UpgradeFacts

	tables     []catalog.Table
	unselected error // a selected table is not published
	info       *slot.Info
	systemID   string
	stored     *checkpoint.Checkpoint
	topics     *topics

	hasPublication bool
}

func newDatabase(opt Options) (*database, error) {
	cfg := opt.Config
	at, err := connection.Postgres(cfg)
	if err != nil {
		return nil, err
	}
	at.ConnectTimeout = cmp.Or(at.ConnectTimeout, connectTimeout)
	d := &database{cfg: cfg, source: source.Of(cfg), hosts: pg.NewHosts(at, cfg.Postgres.Slot, application), beforeUpgrade: opt.BeforeUpgrade}
	d.facts = newFacts(cfg)
	d.facts.Now = time.Now()
	allow, err := route.NewAllow(cfg.Topics.Allow)
	d.topics = &topics{allow: allow, sampled: cfg.Messages()}
	if opt.Connector != nil {
		options := *opt.Connector
		options.Application, options.Look = application, true
		d.outbox, d.mapping = debezium.NewOutbox(options), &connectorChecks{database: d, options: options}
		return d, err
	}
	d.outbox, d.mapping = tables.Own(cfg), ownChecks{d}
	d.topics.matches = d.outbox.Topics
	if !strings.Contains(cfg.Topic, "<") {
		d.topics.names, d.topics.sampled = []string{cfg.Topic}, true
	}
	return d, d.outbox.Validate()
}

func (d *database) gather(ctx context.Context) {
	ctx, cancel := silence.WithTimeout(ctx, max(postgresSilence, 3*d.hosts.All().ConnectTimeout))
	defer cancel()
	err := d.hosts.Locate(ctx)
	if err == nil {
		d.conn, err = pg.Connect(ctx, d.hosts.Config(), application)
	}
	if err != nil {
		d.facts.Connection = err
		return
	}
	defer func() { _ = d.conn.Close(ctx) }()
	if err := d.describeSession(ctx); err != nil {
		d.facts.Connection = pg.Describe(err)
		return
	}
	for _, step := range []func(context.Context){d.checkServer, d.checkTables, d.checkMapping, d.checkPrivileges, d.checkOwnTables, d.checkOtherReaders, d.checkSource, d.checkOlderRows, d.checkSnapshot, d.checkGuards, d.sampleTopics, d.compareWithRelay} {
		if step(ctx); d.conn.IsClosed() {
			d.facts.Connection = &problem.Error{Text: "the connection to PostgreSQL broke or timed out during the check", Fix: problem.Plain("check the server's log, and run the check again")}
			return
		}
	}
}

const sessionSQL = `select current_user, current_database(), current_setting('server_version'), current_setting('wal_level'), pg_is_in_recovery()`

func (d *database) describeSession(ctx context.Context) error {
	f, at := &d.facts, d.hosts.Config()
	if !pg.IsPooled(at) { // behind a pooler, the setting would reach other clients
		if _, err := d.conn.Exec(ctx, "set default_transaction_read_only = on"); err != nil {
			return err
		}
	}
	socket := d.conn.PgConn().Conn()
	f.Address = socket.RemoteAddr().String()
	if secure, ok := socket.(*tls.Conn); ok {
		f.TLSVersion = tls.VersionName(secure.ConnectionState().Version)
	}
	f.ServerChain, f.ClientChain = pg.Certificates(d.conn)
	return d.conn.QueryRow(ctx, sessionSQL).Scan(&f.Role, &f.Database, &f.Version, &f.WALLevel, &f.Standby)
}

func outcome(err error) Outcome { return Outcome{Ran: true, Err: err} }

func (d *database) checkServer(ctx context.Context) {
	if d.facts.Polls {
		d.facts.Server = outcome(setup.CheckPolled(ctx, d.conn))
		d.systemID, _ = poll.SystemID(ctx, d.conn) // it only completes the names of the ACLs
	} else {
		d.systemID, d.info = d.checkSlotServer(ctx)
	}
}

// firstShare is the name of the slot or cursor, or that of the cursor's first share.
func (d *database) firstShare() string {
	return checkpoint.Shares(d.cfg.Postgres.Slot, d.cfg.Postgres.Shares)[0]
}

// newStore returns a store of the first share, which the caller must close.
func (d *database) newStore() *checkpoint.Store {
	return checkpoint.NewStore(d.hosts.Writable(), d.firstShare(), application)
}

// wanted names what the relay of this database uses in Kafka. Before init, only the prefix of the IDs is final.
func (d *database) wanted() kafkafacts.Wanted {
	name, stored := d.firstShare(), cmp.Or(d.stored, &checkpoint.Checkpoint{})
	systemID := cmp.Or(d.systemID, stored.SystemID)
	return kafkafacts.Wanted{
		Topics: d.topics.names, Matches: d.topics.matches,
		TransactionalID: relay.TransactionalID(systemID, name, stored),
		Group:           topology.Group(systemID, stored.DatabaseID, stored.Installation, name),
	}
}
