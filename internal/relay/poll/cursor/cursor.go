// Package cursor reads and writes a session's row of walpost.poll_cursor, under a lease.
// Every claim raises the row's epoch and every write checks it, so a former owner can change nothing (O5).
package cursor

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// ErrAnotherServer ends a session whose transaction ids may mean nothing to the server that has answered.
var ErrAnotherServer = fmt.Errorf("PostgreSQL was restarted, or its address now points to another server: %w", slot.ErrClosed)

// processStart is the origin of the lease's deadline on the monotonic clock.
var processStart = time.Now()

// Cursor is a claimed cursor. Once a session runs, Row, Conn and Save may be used only inside Locked.
type Cursor struct {
	Conn      *pgx.Conn
	Name      string
	Owner     string
	Lease     time.Duration
	Unmoved   bool // the session only reads, and takes no lease
	ServerNow func() time.Time

	Row
	Server string // the result of pg.ServerSQL at the claim
	Epoch  int64
	// Tally is stored with the next write. It is nil until a reader has counted, and may be set without the lock.
	Tally atomic.Pointer[Tally]

	mu       sync.Mutex
	closed   bool
	deadline atomic.Int64 // of the lease, since processStart
	saved    atomic.Pointer[Saved]
}

// Saved describes the last write of a cursor.
type Saved struct {
	At       time.Time
	Position int64
	Windows  int
	Oldest   time.Time // when the first window was opened, or the first entry became the first; zero without either
}

const claimSQL = `
update walpost.poll_cursor
   set owner = $4, epoch = epoch + 1, lease_until = now() + $5 * interval '1 millisecond',
       done_snapshot = case when epoch = 0 and $2 then $3::pg_snapshot else done_snapshot end,
       done_at = case when epoch = 0 and $2 then 'epoch' else done_at end
 where source = $1 and (not ` + checkpoint.Leased + ` or owner = $4)
returning ` + pg.ServerSQL + `, epoch, done_snapshot::text, done_at,
       position, window_end::text[], window_at, window_seq, window_position, marks`

const peekSQL = `
select ` + pg.ServerSQL + `, epoch, case when epoch = 0 and $2 then $3 else done_snapshot::text end,
       case when epoch = 0 and $2 then 'epoch' else done_at end,
       position, window_end::text[], window_at, window_seq, window_position, marks
  from walpost.poll_cursor where source = $1`

// Claim loads the row and takes the lease, or returns pgx.ErrNoRows if another instance has it.
// With initial, a cursor that was never used starts before the table's oldest row.
func (c *Cursor) Claim(ctx context.Context, initial bool) error {
	c.Renewed(time.Now())
	if c.Unmoved {
		return c.load(c.Conn.QueryRow(ctx, peekSQL, c.Name, initial, string(Origin)))
	}
	return c.load(c.Conn.QueryRow(ctx, claimSQL, c.Name, initial, string(Origin), c.Owner, c.Lease.Milliseconds()))
}

// InUseError returns the error for a lease that another instance has. The owner is empty if it is unknown.
func (c *Cursor) InUseError(owner string) error {
	return &problem.Error{
		Kind: catalog.ErrInUse, Text: fmt.Sprintf("instance %s has the lease of cursor %q", cmp.Or(owner, "(unknown)"), c.Name),
		Fix: problem.Plain("another instance is relaying; this one takes over when it stops, or within " + c.Lease.String() + " if it crashes"),
	}
}

// Locked runs f with exclusive use of the cursor, unless that is closed or released.
func (c *Cursor) Locked(f func() error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return slot.ErrClosed
	}
	return f()
}

// Close interrupts a write that is under way, and prevents further ones.
func (c *Cursor) Close() {
	_ = c.Conn.PgConn().Conn().Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}

// Save is Write with a timeout, so that a silent server cannot keep the cursor locked.
// If first is not nil, it runs before the write in the same transaction, which it may roll back.
func (c *Cursor) Save(ctx context.Context, release bool, first func(context.Context)) error {
	ctx, cancel := context.WithTimeout(ctx, c.Lease/2)
	defer cancel()
	c.closed = release
	if first == nil {
		return c.Write(ctx, release)
	}
	// The row is not locked yet: first can take long, and a query that renews the lease would have to wait.
	err := c.exec(ctx, "begin; select from walpost.poll_cursor where "+c.ownedSQL())
	if err == nil {
		first(ctx)
		err = c.Write(ctx, release)
	}
	if err != nil && c.inTransaction() {
		_, _ = c.Conn.Exec(ctx, "rollback")
	}
	return err
}

// Write makes the row durable, and renews or releases the lease.
func (c *Cursor) Write(ctx context.Context, release bool) error {
	leaseUntil := c.leaseEndSQL()
	if release {
		leaseUntil = "'-infinity'"
	}
	sent := time.Now()
	if err := c.exec(ctx, c.updateSQL(c.Tally.Load(), leaseUntil, c.ownedSQL())); err != nil {
		return err
	}
	if c.inTransaction() {
		if _, err := c.Conn.Exec(ctx, "commit"); err != nil {
			return pg.Describe(err)
		}
	}
	c.Renewed(sent)
	c.NoteSaved()
	return nil
}

// NoteSaved updates what Saved returns.
func (c *Cursor) NoteSaved() {
	previous := c.Saved()
	saved := Saved{At: time.Now(), Position: max(previous.Position, c.Position), Windows: len(c.Windows), Oldest: previous.Oldest}
	switch {
	case len(c.Windows) > 0:
		saved.Oldest = c.Windows[0].End.At
	case len(c.Entries) == 0:
		saved.Oldest = time.Time{}
	case previous.Oldest.IsZero() || c.Position > previous.Position:
		saved.Oldest = c.ServerNow()
	}
	c.saved.Store(&saved)
}

// Saved describes the last write, without waiting for one that is under way.
func (c *Cursor) Saved() Saved { return *c.saved.Load() }

// Renew extends the lease without writing the row.
func (c *Cursor) Renew(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, c.Lease/2)
	defer cancel()
	sent := time.Now()
	err := c.exec(ctx, c.RenewSQL())
	if err == nil {
		c.Renewed(sent)
	}
	return err
}

// RenewSQL returns the statement that extends the lease. It changes no row if the lease is lost.
func (c *Cursor) RenewSQL() string {
	return fmt.Sprintf("update walpost.poll_cursor set lease_until = %s where %s", c.leaseEndSQL(), c.ownedSQL())
}

// Renewed records that a statement which was sent at the given time has extended the lease.
func (c *Cursor) Renewed(sent time.Time) {
	c.deadline.Store(max(c.deadline.Load(), int64(sent.Sub(processStart)+c.Lease)))
}

// LeaseLeft returns how long the lease lasts at least.
func (c *Cursor) LeaseLeft() time.Duration {
	return time.Duration(c.deadline.Load()) - time.Since(processStart)
}

// leaseEndSQL avoids now(), because the transaction may have begun long ago.
func (c *Cursor) leaseEndSQL() string {
	return fmt.Sprintf("clock_timestamp() + %d * interval '1 millisecond'", c.Lease.Milliseconds())
}

// ownedSQL returns the condition that nobody has claimed the cursor since, and that the server is the same.
func (c *Cursor) ownedSQL() string {
	return fmt.Sprintf("source = %s and epoch = %d and %s = %s", pg.QuoteLiteral(c.Name), c.Epoch, pg.ServerSQL, pg.QuoteLiteral(c.Server))
}

func (c *Cursor) inTransaction() bool { return c.Conn.PgConn().TxStatus() != 'I' }

// exec runs statements in one round trip. The last one must find the cursor's row by ownedSQL.
func (c *Cursor) exec(ctx context.Context, sql string) error {
	results, err := c.Conn.PgConn().Exec(ctx, pg.Writing+"; "+pg.LocalSettings+"; select "+pg.ServerSQL+"; "+sql).ReadAll()
	switch {
	case err != nil:
		return pg.Describe(err)
	case len(results) < 3 || len(results[2].Rows) == 0 || len(results[2].Rows[0]) == 0:
		return pg.WrongAnswer()
	case string(results[2].Rows[0][0]) != c.Server:
		return ErrAnotherServer
	case results[len(results)-1].CommandTag.RowsAffected() == 0:
		return c.InUseError("")
	}
	return nil
}
