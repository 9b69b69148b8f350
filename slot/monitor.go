package slot

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// MonitorOptions say what to look at.
type MonitorOptions struct {
	Config      *pgx.ConnConfig
	Slot        string
	Publication string
	Tables      []catalog.Table
	Select      catalog.Selector // finds further outbox tables at each look; may be nil
	Application string           // application_name; default "walpost/<slot>/monitor"
	Interval    time.Duration    // between two looks; default 10 s
	Connector   bool             // the tables are those of a Debezium connector
	// Primary is how far the primary was that a standby follows, and when that was read. May be nil,
	// and zero where it is not known. It must not wait.
	Primary func() (pglogrepl.LSN, time.Time)
	Watcher Watcher
	Log     *zap.Logger
	Now     func() time.Time
}

// Watcher is what a Monitor calls, from the goroutine of Run. Each function may be nil.
type Watcher struct {
	// Broken is called once when the publication does not publish the tables any more, and only on a definite answer.
	Broken func(error)
	// Changed is called when it does again, or has been changed, also when that was taken back between two looks.
	Changed func(PublicationChange)
	// Compared returns the Link of each partition, by OID, whose comparison with Kafka has ended. The monitor calls it before
	// it reads the catalog, so a partition that still has this link was attached during the whole comparison.
	Compared func() map[uint32]int64
	// Shutdown is called when the server shuts down: when it ends our session for that, or when it cannot end our
	// stream because we do not read.
	Shutdown func()
}

// Observation is what one look at PostgreSQL found.
type Observation struct {
	At   time.Time
	Took time.Duration
	Info *Info // the newest known, also when Err is set; nil before the first
	Err  error // the look failed; nothing is known that is newer than Info
	// Published and PublicationErr are the newest definite answer: at most one
	// of them is set.
	Published      *catalog.Published
	PublicationErr error
	SelectionErr   error // see Matches.Err
	Failures       int   // looks in a row that failed
	// ChangesKnownTo is a position of the WAL. All changes of the publication before it are known, and
	// were reported.
	ChangesKnownTo pglogrepl.LSN
	// Good is the newest look at which the publication was as expected; nil: there was none.
	Good *Info
}

// Monitor looks at slot, publication and tables at intervals, on an ordinary
// connection of its own. Between two looks it waits on that connection, so that
// it learns of a shutdown of the server at once: a walsender gets no such word
// and would hold a fast shutdown up.
type Monitor struct {
	opt         MonitorOptions
	log         *zap.Logger
	now         func() time.Time
	requests    chan request
	serverMoved chan struct{} // a token: the connection is not to the relay's server
	follower    follower      // its loop's
	awaited     awaitedWAL    // its loop's

	mu             sync.Mutex
	latest         Observation
	expected       *catalog.Published
	lastGood       *Info              // of the newest look at which the publication was as expected
	openChange     *PublicationChange // reported, but transactions from that time are still open
	unpublished    []uint32           // expected tables that were seen outside of the publication; its loop's
	brokenReported bool
	wake           context.CancelFunc // ends the wait of the session; nil while it works
}

// request is work for the monitor's connection.
type request struct {
	ctx  context.Context // of the caller
	do   func(context.Context, *pgx.Conn) error
	done chan<- error // has room for one
}

// errAskAgain answers a request during which the connection broke.
var errAskAgain = errors.New("the monitoring connection was lost")

// NewMonitor makes a Monitor; Run makes it work.
func NewMonitor(opt MonitorOptions) *Monitor {
	if opt.Application == "" {
		opt.Application = "walpost/" + opt.Slot + "/monitor"
	}
	if opt.Interval <= 0 {
		opt.Interval = 10 * time.Second
	}
	if opt.Log == nil {
		opt.Log = zap.NewNop()
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	m := &Monitor{opt: opt, log: opt.Log, now: opt.Now, requests: make(chan request, 16), serverMoved: make(chan struct{}, 1)}
	m.opt.Config = bounded(opt.Config)
	return m
}

// Latest is the newest observation; At is zero before the first.
func (m *Monitor) Latest() Observation {
	m.mu.Lock()
	defer m.mu.Unlock()
	o := m.latest
	o.Good = m.lastGood
	return o
}

// PublicationChange says that the publication is right again, after it was wrong for a
// while, or may have been wrong; or that it has changed without a loss, as when a new table
// has taken the place of another one.
type PublicationChange struct {
	Err error // what was seen of the change; nil: the tables of before have lost nothing, and there may be new ones
	// Before is the last look before the change, After the end of the WAL when the change had been seen.
	// Rows that were committed in between may be missing from the stream. Transactions
	// that were open at the change may commit such rows later. So the change is reported
	// once more, with a later end, when they have ended.
	Before *Info
	After  pglogrepl.LSN
	Now    *catalog.Published

	// Again says that the change was reported before.
	Again bool

	newest uint64 // the first transaction that began after it; 0: not known yet
}

// Expect sets what the publication was when streaming began, and what was read just
// before it. From then on every difference that loses rows is told once. The monitor looks at
// once, while the relay still waits for Kafka: the first row needs that look. A nil p ends the comparison, and
// an earlier change is not reported again.
func (m *Monitor) Expect(p *catalog.Published, before *Info) {
	m.mu.Lock()
	m.expected, m.lastGood, m.brokenReported, m.latest.ChangesKnownTo = p, before, false, 0
	if p == nil {
		m.openChange = nil
	}
	m.mu.Unlock()
	select {
	case m.requests <- request{context.Background(), m.lookUnlessKnown(1), make(chan error, 1)}:
		m.wakeUp()
	default: // LookBehind asks
	}
}

// connectPatience is how long a new connection may take with all addresses and ways to encrypt. connect_timeout
// counts for each of them. The relay counts as hung when nothing has come from here for three minutes.
const connectPatience = 2 * time.Minute

// Run looks until ctx ends and then returns its cause. It reconnects for ever.
func (m *Monitor) Run(ctx context.Context) error {
	for failures := 0; ; {
		started := m.now()
		connecting, cancel := context.WithTimeout(ctx, connectPatience)
		conn, err := pg.Connect(connecting, pg.Expiring(m.settings()), m.opt.Application)
		cancel()
		if err == nil {
			failures, err = 0, m.session(ctx, conn)
			closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
			_ = conn.Close(closing)
			cancel()
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if errors.Is(err, errMoved) {
			continue
		}
		m.failed(started, err)
		if m.opt.Watcher.Shutdown != nil && pg.IsShutdown(err) {
			m.opt.Watcher.Shutdown()
		}
		if !m.pause(ctx, failures) {
			return context.Cause(ctx)
		}
		failures++
	}
}

// pause backs off, with jitter, and at most for the interval. It is false when
// ctx ended.
func (m *Monitor) pause(ctx context.Context, failures int) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(retry.Jittered(retry.Doubled(250*time.Millisecond, min(5*time.Second, m.opt.Interval), failures))):
		return true
	case <-m.serverMoved:
		return true
	}
}

// session looks and waits until the connection is gone, which is its error, or
// ctx ended. Waiting requests come first: on a slow server, every look may time out and close the connection.
func (m *Monitor) session(ctx context.Context, conn *pgx.Conn) error {
	if len(m.serverMoved) > 0 {
		return errMoved
	}
	if err := m.serve(ctx, conn); err != nil {
		return err
	}
	for {
		if err := m.look(ctx, conn); err != nil && conn.IsClosed() {
			return err
		}
		if err := m.wait(ctx, conn); err != nil {
			return err
		}
	}
}

// look makes one observation. Its error has been recorded unless the connection
// is closed.
func (m *Monitor) look(ctx context.Context, conn *pgx.Conn) error {
	// statement_timeout is kept by the server, which may be out of reach.
	ctx, cancel := context.WithTimeout(ctx, 3*monitorTimeout)
	defer cancel()
	started := m.now()
	failed := func(err error) error {
		if !conn.IsClosed() {
			m.failed(started, err)
		}
		return err
	}
	info, err := m.inspectWithStandbys(ctx, conn)
	if err != nil {
		return failed(err)
	}
	if err := m.follow(ctx, conn, info); err != nil {
		return failed(err)
	}
	c, published, pubErr := m.checkCoverage(ctx, conn, info)
	if _, definite := catalog.Definite(pubErr); pubErr != nil && !definite {
		return failed(pubErr)
	}
	if published != nil {
		published.SystemID = info.SystemID
	}
	if pubErr != nil {
		if err := m.findUnpublished(ctx, conn); err != nil {
			return failed(err)
		}
	}
	lengthened, err := m.closeOpenChange(ctx, conn, info, c.Before, pubErr)
	if err != nil {
		return failed(err)
	}
	if lengthened != nil {
		m.opt.Watcher.Changed(*lengthened)
	}
	change, err := m.compare(ctx, conn, info, c.Before, published, pubErr)
	if err != nil {
		return failed(err)
	}
	m.mu.Lock()
	m.latest = Observation{At: m.now(), Took: m.now().Sub(started), Info: info, Published: published, PublicationErr: pubErr, ChangesKnownTo: m.latest.ChangesKnownTo}
	m.latest.SelectionErr = c.Selection.Err
	// The server cuts a long application_name off.
	ours := info.HolderApplication != "" && strings.HasPrefix(m.opt.Application, info.HolderApplication)
	ending := info.HolderEnding && ours && m.opt.Watcher.Shutdown != nil
	tell := pubErr != nil && m.mustTell(info)
	if tell {
		m.brokenReported = true
	}
	m.mu.Unlock()
	if tell {
		m.opt.Watcher.Broken(pubErr)
	}
	if info.SyncStandby && ours {
		m.opt.Log.Warn(SyncStandbyText, zap.String("hint", SyncStandbyHint))
	}
	if change != nil {
		m.opt.Watcher.Changed(*change)
		m.mu.Lock()
		if m.expected == published {
			m.lastGood = info // not before: until then the relay writes down the publication of before, with its last look
		}
		m.mu.Unlock()
	}
	if ending {
		m.opt.Watcher.Shutdown()
	}
	m.mu.Lock()
	if m.expected == c.Before || m.expected == published { // else Expect was called meanwhile, and has asked for another look
		m.latest.ChangesKnownTo = info.CurrentLSN
	}
	m.mu.Unlock()
	return nil
}

// checkCoverage checks the tables that are configured, selected or expected.
func (m *Monitor) checkCoverage(ctx context.Context, conn *pgx.Conn, info *Info) (catalog.Coverage, *catalog.Published, error) {
	c := catalog.Coverage{Publication: m.opt.Publication, Named: m.opt.Tables, Connector: m.opt.Connector, Complete: !m.opt.Connector}
	m.mu.Lock()
	c.Before = m.expected
	c.BeforeAt = m.lastGood.Looked()
	m.mu.Unlock()
	if m.opt.Watcher.Compared != nil {
		c.Compared = m.opt.Watcher.Compared()
	}
	streams := c.Before != nil && !c.Before.IsElsewhere(info.SystemID)
	c.NoHistory = !streams
	published, err := c.SelectAndCheck(ctx, conn, m.opt.Select, streams)
	return c, published, err
}

// mustTell says whether a publication that is wrong concerns the relay, which does not know of it yet.
// The caller holds mu.
func (m *Monitor) mustTell(info *Info) bool {
	if m.opt.Watcher.Broken == nil || m.brokenReported {
		return false
	}
	return m.expected != nil && !m.expected.IsElsewhere(info.SystemID) && len(m.serverMoved) == 0 // of the same server
}

// compares reports whether a look that began with expected can be compared with it.
func (m *Monitor) compares(info *Info, expected *catalog.Published, pubErr error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return expected != nil && expected == m.expected && pubErr == nil && m.opt.Watcher.Changed != nil && !expected.IsElsewhere(info.SystemID)
}

// compare says whether the publication was something else since the last look.
func (m *Monitor) compare(ctx context.Context, conn *pgx.Conn, info *Info, expected, published *catalog.Published, pubErr error) (*PublicationChange, error) {
	m.mu.Lock()
	good, told := m.lastGood, m.brokenReported
	m.mu.Unlock()
	if !m.compares(info, expected, pubErr) {
		return nil, nil
	}
	changed := expected.Changed(published)
	replaced := catalog.Replaced(changed)
	for _, was := range expected.Tables {
		// Rows may have been written to the table while it was not published. It was dropped or
		// renamed since, so the relay cannot find them.
		if slices.Contains(m.unpublished, was.OID) && !slices.ContainsFunc(published.Tables, func(t catalog.PublishedTable) bool { return t.OID == was.OID }) {
			replaced = append(replaced, was.Table)
			changed = catalog.AppendCause(&problem.Error{
				Kind: catalog.ErrTable, Text: fmt.Sprintf("table %s was removed from publication %q, and then dropped or renamed", was.Table, published.Name),
				Fix: catalog.ChangedHint, Err: &catalog.ReplacedError{Tables: replaced},
			})
		}
	}
	m.unpublished = nil
	if changed == nil && told {
		changed = &problem.Error{Kind: catalog.ErrPublication, Text: "publication " + strconv.Quote(m.opt.Publication) + " did not publish the outbox tables for a while", Fix: catalog.ChangedHint}
	}
	var change *PublicationChange
	if changed != nil || published.Mark() != expected.Mark() {
		after, newest, err := now(ctx, conn)
		if err != nil {
			return nil, err
		}
		change = &PublicationChange{Err: changed, Before: good, After: after, Now: published, newest: newest}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case changed != nil:
		m.expected, m.brokenReported, m.openChange = published, false, change
	case m.expected != expected:
		return nil, nil // a new session has set it meanwhile
	case change != nil:
		m.expected = published
	default:
		m.expected, m.lastGood = published, info
	}
	return change, nil
}

const unpublishedSQL = `
select array(select c.oid from pg_class c
  where c.oid = any ($1) and c.relkind = 'r' and not c.relispartition
    and not exists (select from %s t join pg_publication p on p.oid = t.pubid
                     where p.pubname = $2 and p.pubinsert and t.relid = c.oid))`

// findUnpublished finds outbox tables that exist and are not published.
func (m *Monitor) findUnpublished(ctx context.Context, conn *pgx.Conn) error {
	m.mu.Lock()
	expected := m.expected
	m.mu.Unlock()
	if expected == nil {
		return nil
	}
	tables := expected.OIDs()
	var now []uint32
	if err := conn.QueryRow(ctx, fmt.Sprintf(unpublishedSQL, pg.PublishedTables(conn)), tables, m.opt.Publication).Scan(&now); err != nil {
		return catalog.Describe("check for tables that are not published", err)
	}
	m.unpublished = append(m.unpublished, now...)
	slices.Sort(m.unpublished)
	m.unpublished = slices.Compact(m.unpublished)
	return nil
}

// writtenLSN is the end of the WAL, also on a standby, which refuses to say what is inserted.
const writtenLSN = `(case when pg_is_in_recovery() then pg_last_wal_replay_lsn() else pg_current_wal_insert_lsn() end)::text`

// now is the end of the WAL, and the next transaction id. A snapshot's xmax is only one above the newest transaction
// that has ended, and newer ones may be open. The function age counts from the next id, and needs none for itself.
func now(ctx context.Context, conn *pgx.Conn) (end pglogrepl.LSN, next uint64, err error) {
	var text string
	const sql = `select ` + writtenLSN + `, x::text::bigint + age(x::xid) from pg_snapshot_xmax(pg_current_snapshot()) x`
	if err = pg.InquireRow(ctx, conn, sql).Scan(&text, &next); err == nil {
		end, err = pglogrepl.ParseLSN(text)
	}
	if err != nil {
		return 0, 0, catalog.Describe("read the end of the WAL", err)
	}
	return end, next, nil
}

// Outlast makes the monitor report a change again when all transactions that are open now
// have ended.
func (m *Monitor) Outlast(change PublicationChange) {
	m.mu.Lock()
	m.openChange = &change
	m.mu.Unlock()
}

// closeOpenChange gives the open change with its real end, when its transactions have ended; else nil.
func (m *Monitor) closeOpenChange(ctx context.Context, conn *pgx.Conn, info *Info, expected *catalog.Published, pubErr error) (*PublicationChange, error) {
	m.mu.Lock()
	last := m.openChange
	m.mu.Unlock()
	if last == nil || !m.compares(info, expected, pubErr) {
		return nil, nil
	}
	if last.newest == 0 {
		_, newest, err := now(ctx, conn)
		last.newest = newest
		return nil, err
	}
	if oldest, err := strconv.ParseUint(info.OldestXID, 10, 64); err != nil || oldest < last.newest {
		return nil, nil
	}
	end, _, err := now(ctx, conn) // the last commits may not be on the disk yet, and lie behind info.CurrentLSN
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	m.openChange = nil
	m.mu.Unlock()
	told := *last
	told.After, told.Again = end, true
	return &told, nil
}

func (m *Monitor) failed(started time.Time, err error) {
	m.mu.Lock()
	m.latest.At, m.latest.Took = m.now(), m.now().Sub(started)
	m.latest.Err = err
	m.latest.Failures++
	// A login that has never worked fails for the stream too, which reports it with a hint.
	first := m.latest.Failures == 1 && (m.latest.Info != nil || !pgerrcode.IsInvalidAuthorizationSpecification(pg.SQLState(err)))
	m.mu.Unlock()
	if first {
		m.log.Warn("PostgreSQL monitoring query failed", zap.Error(err))
	}
}

// wait lets the interval pass and answers requests meanwhile. Its error is why
// the connection or ctx ended.
func (m *Monitor) wait(ctx context.Context, conn *pgx.Conn) error {
	interval, cancel := context.WithTimeout(ctx, m.opt.Interval)
	defer cancel()
	for pingAt := time.Now().Add(pg.PingInterval); ; {
		idle, cancel := context.WithDeadline(interval, pingAt)
		err := m.waitForServer(idle, conn)
		if idle.Err() != nil && interval.Err() == nil && !conn.IsClosed() {
			err, pingAt = pg.Ping(ctx, conn), time.Now().Add(pg.PingInterval)
		}
		cancel()
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if len(m.serverMoved) > 0 {
			return errMoved
		}
		if conn.IsClosed() {
			return catalog.Describe("monitor the server", err)
		}
		if err := m.serve(ctx, conn); err != nil {
			return err
		}
		if interval.Err() != nil {
			return nil
		}
	}
}

// waitForServer reads from the connection, on which the server only speaks to
// end it, until ctx or a request ends the wait. Both leave the connection as it
// was.
func (m *Monitor) waitForServer(ctx context.Context, conn *pgx.Conn) error {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	m.mu.Lock()
	m.wake = cancel
	m.mu.Unlock()
	defer func() {
		m.mu.Lock()
		m.wake = nil
		m.mu.Unlock()
	}()
	if len(m.requests) > 0 || len(m.serverMoved) > 0 {
		return nil // it came before wake was there
	}
	_, err := conn.WaitForNotification(waiting)
	return err
}

// serve answers what has been asked. An error is that of the connection.
func (m *Monitor) serve(ctx context.Context, conn *pgx.Conn) error {
	for {
		select {
		case r := <-m.requests:
			if r.ctx.Err() != nil {
				continue
			}
			err := r.do(ctx, conn)
			if err != nil && conn.IsClosed() {
				r.done <- errAskAgain
				return err
			}
			r.done <- err
		default:
			return nil
		}
	}
}

// Root names the topmost partitioned table of a relation, like the function of
// that name, on the monitor's connection. It waits while there is none.
func (m *Monitor) Root(ctx context.Context, relOID uint32) (root catalog.Table, published, ok bool, err error) {
	var found struct { // read only after an answer: without one, Run may still write it
		root          catalog.Table
		published, ok bool
	}
	err = m.Borrow(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		ctx, cancel := context.WithTimeout(ctx, monitorTimeout+time.Second)
		defer cancel()
		found.root, found.published, found.ok, err = catalog.Root(ctx, conn, m.opt.Publication, relOID)
		return err
	})
	if err != nil {
		return catalog.Table{}, false, false, err
	}
	return found.root, found.published, found.ok, nil
}

// LookBehind returns when every change of the publication is told that was committed before
// that position. It waits while there is no connection.
func (m *Monitor) LookBehind(ctx context.Context, at pglogrepl.LSN) error {
	if m.knows(at) {
		return nil
	}
	return m.Borrow(ctx, m.lookUnlessKnown(at))
}

func (m *Monitor) knows(at pglogrepl.LSN) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.latest.ChangesKnownTo >= at
}

// lookUnlessKnown is a request for a look. Another look may come before its turn, and make it needless.
func (m *Monitor) lookUnlessKnown(at pglogrepl.LSN) func(context.Context, *pgx.Conn) error {
	return func(ctx context.Context, conn *pgx.Conn) error {
		if m.knows(at) {
			return nil
		}
		return m.look(ctx, conn)
	}
}

// wakeUp makes Run see a request.
func (m *Monitor) wakeUp() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.wake != nil {
		m.wake()
	}
}

// Borrow has Run call do on its connection, and on the next one if that breaks.
func (m *Monitor) Borrow(ctx context.Context, do func(context.Context, *pgx.Conn) error) error {
	done := make(chan error, 1)
	for {
		select {
		case m.requests <- request{ctx, do, done}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		m.wakeUp()
		select {
		case err := <-done:
			if !errors.Is(err, errAskAgain) {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// The text and the hint for a server that takes the relay for a synchronous standby.
const (
	SyncStandbyText = "the server takes the relay for a synchronous standby: every commit in the cluster waits until Kafka has the events before it"
	SyncStandbyHint = "name the standbys in synchronous_standby_names instead of using *, and reload the server"
)
