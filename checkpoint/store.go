package checkpoint

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/silence"
	"github.com/walpost/walpost/internal/pg"
)

// ErrNoStore means that walpost's tables cannot be used: they are missing or incomplete, the role lacks a privilege
// on them, or the server is read-only. The relay works without them.
var ErrNoStore = errors.New("no checkpoint table")

// ErrTakenOver means that nothing was written, because another relay has claimed the checkpoint.
var ErrTakenOver = errors.New("the checkpoint belongs to another relay")

// ErrGone means that nothing was written, because the claimed checkpoint no longer exists, as after an operator has
// dropped walpost's tables and run init.
var ErrGone = errors.New("the checkpoint was deleted, or its tables were recreated")

// Store is a relay's access to the tables of one slot. They are in the slot's own database, so they are backed up,
// restored and lost together with the WAL that they describe. A Store connects on demand. Its methods are safe for
// concurrent use, and run one at a time.
type Store struct {
	config       atomic.Pointer[pgx.ConnConfig]
	slot         string
	application  string
	polls        bool
	readsStandby atomic.Bool
	standbyWait  atomic.Pointer[standbyWait]
	references   references
	listener     silence.Listener

	mu         sync.Mutex
	conn       *pgx.Conn
	connConfig *pgx.ConnConfig
	lacking    []feature // of conn's server
	onlyServer string    // see Stay

	epoch     int64 // of this relay's claim: 0 before it, or lostClaim
	owner     string
	claimedOn string // the server that accepted the claim, as pg.ServerSQL identifies it
	released  bool   // a release has begun since the last save, possibly after the caller read its offsets

	// The latest writes to the quarantine since the claim. A database that lacks them was restored.
	lastDigest    string
	lastPublished int64
	verifiedOn    *pgx.Conn // the connection on which they were written or found
	wentBack      bool

	refusedAgain []int64 // the events of the current release that Keep has stored again
}

// lostClaim is the epoch of a Store whose claim the database has lost. It matches no checkpoint.
const lostClaim = -1

// NewStore returns a Store without connecting.
func NewStore(config *pgx.ConnConfig, slot, application string) *Store {
	s := &Store{slot: slot, application: application}
	s.Move(config)
	return s
}

// Move makes the following calls connect with another configuration.
func (s *Store) Move(config *pgx.ConnConfig) { s.config.Store(config) }

// FollowCursor makes the Store serve a polling relay. Call it before any other method.
func (s *Store) FollowCursor() { s.polls = true }

// ReadsStandby tells the Store whether the relay's positions come from a standby.
func (s *Store) ReadsStandby(is bool) { s.readsStandby.Store(is && !s.polls) }

// Stay restricts writes to the server that the relay polls, as pg.ServerSQL identifies it. A pooler can switch to
// another server unnoticed, where the same positions may belong to unpublished rows.
func (s *Store) Stay(server string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onlyServer = server
}

// Close closes the connection.
func (s *Store) Close(ctx context.Context) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disconnect(ctx)
}

// Borrow calls do with the connection if that is open and idle. It neither waits nor logs in.
func (s *Store) Borrow(ctx context.Context, do func(context.Context, *pgx.Conn) error) error {
	if !s.mu.TryLock() {
		return errors.New("the checkpoint's connection is busy")
	}
	defer s.mu.Unlock()
	if s.conn == nil || s.conn.IsClosed() {
		return net.ErrClosed
	}
	return do(ctx, s.conn)
}

// Lend is Borrow for a caller that needs an answer: it waits for the connection, and opens it if it is closed.
func (s *Store) Lend(ctx context.Context, do func(context.Context, *pgx.Conn) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.connect(ctx)
	if err != nil {
		return err
	}
	return do(ctx, s.conn)
}

func (s *Store) disconnect(ctx context.Context) {
	if s.conn != nil {
		_ = s.conn.Close(ctx)
		s.conn = nil
	}
}

// bind is the function bind with the Store's @slot and @epoch, in the variant that suits its server. Call it within do.
func (s *Store) bind(name string, a args) query {
	if a == nil {
		a = args{}
	}
	for _, template := range statements()[name] {
		if strings.Contains(template, "@slot") {
			a["slot"] = s.slot
		}
		if strings.Contains(template, "@epoch") {
			a["epoch"] = s.epoch
		}
	}
	return bind(name, a).without(s.lacking...)
}

// silenceLimit ends every call during which the server sends nothing, as when the connection or a synchronous standby is
// lost. It is above statement_timeout, and below the time after which a relay would blame Kafka for pending events.
const silenceLimit = 20 * time.Second

// do calls f with the connection. Each statement commits by itself, but behind a pooler all of f is one transaction.
// doing names the operation in errors.
func (s *Store) do(ctx context.Context, doing string, f func(context.Context, *pgx.Conn) error) error {
	defer s.listener.Add(ctx)()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := ctx.Err(); err != nil { // a failed call closes the connection, and the next login may be refused
		return fmt.Errorf("%s: %w", doing, s.explainTimeout(pg.Describe(err)))
	}
	ctx, stop := withCancelGrace(ctx)
	defer stop()
	ctx, cancel := silence.WithTimeout(ctx, silenceLimit)
	defer cancel()
	defer s.listener.Add(ctx)()
	err := s.connect(ctx)
	if err != nil {
		return s.explainTimeout(err)
	}
	switch err = classify(s.run(ctx, s.conn, f)); {
	case err == nil:
		return nil
	case errors.Is(err, ErrTakenOver):
		return fmt.Errorf("%s: %w", doing, err)
	case errors.Is(err, ErrNoStore):
		return problem.WithHint(fmt.Errorf("%s: %w", doing, err), accessHint(err, s.conn))
	}
	s.disconnect(context.WithoutCancel(ctx))
	return fmt.Errorf("%s: %w", doing, s.explainTimeout(pg.Describe(err)))
}

// cancelGrace is how long a call may go on after its context is cancelled. Ending a statement closes the connection, on
// which a stopping relay still has to save its last checkpoint.
const cancelGrace = 300 * time.Millisecond

// withCancelGrace returns a context that ends at ctx's deadline, or cancelGrace after its cancellation.
func withCancelGrace(ctx context.Context) (_ context.Context, stop func()) {
	delayed, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	unwatch := context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			_ = retry.Wait(delayed, cancelGrace) // it fails when the call has returned
		}
		cancel(ctx.Err())
	})
	return delayed, func() {
		unwatch()
		cancel(nil)
	}
}

// run calls f. Behind a pooler it does so in a transaction, which has the settings, including the lock timeout.
func (s *Store) run(ctx context.Context, conn *pgx.Conn, f func(context.Context, *pgx.Conn) error) error {
	if !pg.IsPooled(s.config.Load()) {
		return f(ctx, conn)
	}
	return pg.InTransaction(pg.OnWait(ctx, s.noteStandbyWait), conn, func() error { return f(ctx, conn) })
}

// fetch is Store.do for a function with a result.
func fetch[T any](ctx context.Context, s *Store, doing string, f func(context.Context, *pgx.Conn) (T, error)) (result T, err error) {
	err = s.do(ctx, doing, func(ctx context.Context, conn *pgx.Conn) error {
		result, err = f(ctx, conn)
		return err
	})
	return result, err
}

// newLongRead returns a batch for queries whose results grow with the quarantine. Only silence limits it.
// Behind a pooler that holds for the rest of do, which therefore must not write.
func newLongRead() *pg.Batch {
	var b pg.Batch
	b.Add(bind("allowLongRead", nil).sql(), nil, []any{nil, nil}, nil)
	return &b
}

// doJoins is do for statements that join the quarantine with a list.
func (s *Store) doJoins(ctx context.Context, doing string, f func(context.Context, *pgx.Conn) error) error {
	return s.do(ctx, doing, func(ctx context.Context, conn *pgx.Conn) error {
		return withoutNestedLoops(ctx, conn, func() error { return f(ctx, conn) })
	})
}

// withoutNestedLoops calls f with nested loops turned off. In a transaction, the setting does not outlast that.
func withoutNestedLoops(ctx context.Context, conn *pgx.Conn, f func() error) error {
	var lacking []feature
	if conn.PgConn().TxStatus() == 'I' {
		lacking = []feature{featureTransaction}
	}
	if _, err := conn.Exec(ctx, bind("disableNestedLoops", nil).without(lacking...).sql()); err != nil {
		return err
	}
	failed := f()
	_, err := conn.Exec(ctx, bind("enableNestedLoops", nil).without(lacking...).sql())
	return cmp.Or(failed, err)
}

func (s *Store) connect(ctx context.Context) error {
	config := s.config.Load()
	if s.conn != nil && !s.conn.IsClosed() && s.connConfig == config {
		return nil
	}
	s.disconnect(context.WithoutCancel(ctx))
	replanned := config.Copy()
	if replanned.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		replanned.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe // the quarantine's size changes too fast for cached plans
	}
	conn, err := pg.Connect(ctx, pg.Expiring(replanned), s.application)
	if err != nil {
		return err
	}
	lacking, err := s.configure(ctx, conn, pg.IsPooled(config))
	if err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return fmt.Errorf("prepare the checkpoint's connection: %w", pg.Describe(err))
	}
	if err := s.detectLostClaim(ctx, conn); err != nil {
		_ = conn.Close(context.WithoutCancel(ctx))
		return fmt.Errorf("check the checkpoint's owner: %w", pg.Describe(err))
	}
	s.conn, s.connConfig, s.lacking = conn, config, lacking
	pg.OnData(conn, s.listener.Restart)
	pg.KeepAlive(conn, &s.mu)
	for _, lock := range s.claimLock() {
		_ = lock.exec(ctx, conn)
	}
	return nil
}

// claimLock returns the statement that takes pg.ClaimLock, if the Store has claimed a slot's checkpoint. Its failure is
// ignored: without the lock, init warns of dropped tables instead of recording a gap.
func (s *Store) claimLock() []query {
	if s.epoch == 0 || s.polls || pg.IsPooled(s.connConfig) {
		return nil
	}
	return []query{bind("showClaim", args{"lock": pg.ClaimLock + s.slot})}
}

// configure applies the Store's settings to a direct connection, and returns the features that statements must do
// without. Polling uses no WAL function: Aurora, for one, refuses them without logical replication.
func (s *Store) configure(ctx context.Context, conn *pgx.Conn, pooled bool) (lacking []feature, err error) {
	settings := bind("configureSession", nil).sql()
	switch {
	case s.polls:
		lacking = []feature{featureWAL, featureWALFile}
	case pooled:
		lacking = probeFeatures(ctx, conn)
	default:
		// The probe shares the settings' round trip. Its refusal rolls them back.
		if _, err = conn.Exec(ctx, settings+";\n"+bind("probeWALFile", nil).sql()); !pg.IsRefusal(err) {
			return nil, err
		}
		lacking = []feature{featureWALFile}
	}
	if pooled {
		return lacking, nil
	}
	_, err = conn.Exec(ctx, settings)
	return lacking, err
}

// probeFeatures returns the features that the server refuses.
func probeFeatures(ctx context.Context, conn *pgx.Conn) (lacking []feature) {
	if answers, err := pg.Answers(ctx, conn, bind("probeWALFile", nil).sql()); err == nil && !answers {
		return []feature{featureWALFile}
	}
	return nil
}

// write runs a statement that counts whether the Store's claim still holds, and changes nothing if it does not.
func (s *Store) write(ctx context.Context, conn *pgx.Conn, q query) error {
	if s.epoch == 0 {
		return errors.New("cannot write the checkpoint before this relay has claimed it")
	}
	if err := s.checkOnlyServer(ctx, conn); err != nil {
		return err
	}
	// A description costs a round trip, but without it pgx sends bytes as hexadecimal text, which takes three times as long.
	q.described = q.hasBytes() && conn.Config().DescriptionCacheCapacity > 0 // the DSN can turn the cache off
	claims, err := one[int](ctx, conn, q)
	if err != nil || claims > 0 {
		return err
	}
	return s.claimError(ctx, conn)
}

type claimRow struct {
	Owner string
	Epoch int64
}

// claimError explains why a statement did not find the Store's claim.
func (s *Store) claimError(ctx context.Context, conn *pgx.Conn) error {
	switch last, err := one[claimRow](ctx, conn, s.bind("readClaim", nil)); {
	case errors.Is(err, pgx.ErrNoRows):
		return ErrGone
	case err != nil:
		return err
	case s.epoch == lostClaim:
		return fmt.Errorf("%w: the database has lost this relay's claim, for example in a restore, and %s has claimed it with epoch %d", ErrTakenOver, last.Owner, last.Epoch)
	default:
		return fmt.Errorf("%w: %s has claimed it with epoch %d, after this relay's epoch %d", ErrTakenOver, last.Owner, last.Epoch, s.epoch)
	}
}

// checkClaim fails if another relay has claimed the checkpoint after this one.
func (s *Store) checkClaim(ctx context.Context, conn *pgx.Conn) error {
	last, err := one[claimRow](ctx, conn, s.bind("readClaim", nil))
	if err != nil || s.epoch == 0 || last.Epoch == s.epoch {
		return err
	}
	return fmt.Errorf("%w: %s has claimed it", ErrTakenOver, last.Owner)
}

// detectLostClaim voids a claim that a new connection's database lacks. After a restore or failover has lowered the
// epoch, another relay can reach the same number, so the claim must never become valid again.
func (s *Store) detectLostClaim(ctx context.Context, conn *pgx.Conn) error {
	if s.epoch <= 0 {
		return nil
	}
	var last claimRow
	err := s.run(ctx, conn, func(ctx context.Context, conn *pgx.Conn) (err error) {
		last, err = one[claimRow](ctx, conn, s.bind("readClaim", nil))
		return err
	})
	switch {
	case errors.Is(err, pgx.ErrNoRows), errors.Is(err, ErrNoStore): // the next statement reports it
	case err != nil:
		return err
	case last.Epoch < s.epoch, last.Epoch == s.epoch && last.Owner != s.owner:
		s.epoch = lostClaim
	}
	return nil
}

// checkOnlyServer enforces Stay. The rest of the transaction runs on the same server.
func (s *Store) checkOnlyServer(ctx context.Context, conn *pgx.Conn) error {
	return checkServer(ctx, conn, s.onlyServer, "the server was restarted, or its address now points to another server", "no action is needed: the relay reconnects and continues")
}

// checkClaimedServer fails if the server was restarted, restored or replaced after the claim.
func (s *Store) checkClaimedServer(ctx context.Context, conn *pgx.Conn) error {
	return checkServer(ctx, conn, s.claimedOn, "the server was restarted or replaced during the backfill", "no action is needed: the relay repeats the backfill")
}

// checkServer returns a transient error unless want is empty or identifies conn's server.
func checkServer(ctx context.Context, conn *pgx.Conn, want, text, hint string) error {
	if want == "" {
		return nil
	}
	if server, err := one[string](ctx, conn, bind("readServer", nil)); err != nil || server == want {
		return err
	}
	return &pg.Error{Text: text, Fix: problem.Plain(hint), Err: net.ErrClosed}
}

// standbyWaitLasts is how long a wait is reported after it was seen. It spans the pause between two attempts.
const standbyWaitLasts = 15 * time.Second

// withSyncCommit calls f so that its writes also reach the synchronous standbys. After a timeout, the write has taken
// effect locally, and the next attempt checks again which standbys count.
func (s *Store) withSyncCommit(ctx context.Context, conn *pgx.Conn, f func(context.Context) error) error {
	if conn.PgConn().TxStatus() == 'T' { // behind a pooler, where the Store does not lower synchronous_commit
		return f(ctx)
	}
	ctx = pg.OnWait(ctx, s.noteStandbyWait)
	if _, _, err := inquireOne[string](ctx, conn, s.bind("enableSyncCommit", nil)); err != nil {
		return err
	}
	if err := f(ctx); err != nil {
		return err
	}
	s.standbyWait.Store(nil)
	_, err := conn.Exec(ctx, bind("disableSyncCommit", nil).sql())
	return err
}

// standbyWait is the latest observation of a commit that waits for a synchronous standby.
type standbyWait struct {
	at  time.Time
	why *pg.Error
}

func (s *Store) noteStandbyWait(why *pg.Error) { s.standbyWait.Store(&standbyWait{time.Now(), why}) }

// HeldBack returns an error while the Store's commits wait for a synchronous standby. It does not block.
func (s *Store) HeldBack() error {
	if wait := s.standbyWait.Load(); wait != nil && time.Since(wait.at) < standbyWaitLasts {
		return wait.why
	}
	return nil
}

// explainTimeout names the standby in a timeout, if this call's commit or the previous one's waited for it.
func (s *Store) explainTimeout(err error) error {
	why := s.HeldBack()
	if why == nil || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	return &pg.Error{Text: why.Error(), Fix: problem.RemedyOf(why), Err: errors.Join(why, err)}
}
