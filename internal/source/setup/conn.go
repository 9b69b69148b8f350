package setup

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Conn has the connections of one run. They differ if the DSN asks for a standby and also names the primary: the
// standby gets the slot, and receives everything else through the WAL.
type Conn struct {
	primary  *pgx.Conn
	slotHost *pgx.Conn

	config      *pgx.ConnConfig // leads to slotHost
	application string
	version     int
	notGranted  error // the server's last warning that a GRANT had no effect
}

// Connect connects to the server that a relay would read from, and to its primary.
func Connect(ctx context.Context, cfg *pgx.ConnConfig, d Desired) (*Conn, error) {
	c := &Conn{application: "walpost/" + d.Slot + "/init"}
	cfg = cfg.Copy()
	cfg.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		if notice.Code == pgerrcode.PrivilegeNotGranted {
			c.notGranted = (*pgconn.PgError)(notice)
		}
	}
	slotName := d.Slot
	if d.polls() {
		slotName = ""
	}
	c.config = pg.Newest(ctx, cfg, slotName, c.application)
	conn, err := pg.Connect(ctx, c.config, c.application)
	if err != nil {
		return nil, err
	}
	c.primary = conn
	c.slotHost = conn
	var standby bool
	if err := conn.QueryRow(ctx, serverSQL).Scan(&c.version, &standby, nil); err != nil {
		c.Close(ctx)
		return nil, failed("query the server", err)
	}
	if standby && !d.polls() { // without the primary, everything but the slot must exist
		if primary, err := pg.Connect(ctx, pg.Primary(cfg), c.application); err == nil {
			c.primary = primary
		}
	}
	return c, nil
}

// borrow wraps another command's connection for reading.
func borrow(conn *pgx.Conn) *Conn { return &Conn{primary: conn, slotHost: conn} }

// Close closes the connections.
func (c *Conn) Close(ctx context.Context) {
	_ = c.primary.Close(context.WithoutCancel(ctx))
	_ = c.slotHost.Close(context.WithoutCancel(ctx))
}

// reconnectWithoutTimeouts lifts the role's timeouts. A concurrent build cannot use SET LOCAL, and a pooler would
// pass SET on to the application, so they are startup parameters. A pooler may refuse those.
func (c *Conn) reconnectWithoutTimeouts(ctx context.Context) error {
	c.Close(ctx)
	unlimited := c.config.Copy()
	unlimited.RuntimeParams["statement_timeout"] = "0"
	unlimited.RuntimeParams["lock_timeout"] = "0"
	unlimited.RuntimeParams["default_transaction_read_only"] = "off"
	if c.version >= 170000 {
		unlimited.RuntimeParams["transaction_timeout"] = "0"
	}
	conn, err := pg.Connect(ctx, unlimited, c.application)
	if err != nil {
		conn, err = pg.Connect(ctx, c.config, c.application)
	}
	if err == nil {
		c.primary = conn
		c.slotHost = conn
	}
	return err
}

// checkReplication tries a replication connection, because managed services grant that privilege in ways that no
// catalog shows. Only a definite denial is an error.
func (c *Conn) checkReplication(ctx context.Context) error {
	conn, err := pg.ConnectReplication(ctx, pg.ReplicationConfig(c.config, c.application))
	if err == nil {
		return conn.Close(ctx)
	}
	if pg.SQLState(err) != pgerrcode.InsufficientPrivilege {
		return context.Cause(ctx)
	}
	denial := pg.Describe(err)
	return &problem.Error{
		Kind: catalog.ErrDenied, Text: denial.Text, Err: denial,
		Fix: denial.Remedy().Or("or have an administrator run the output of %q", walpost.InitPrint),
	}
}

// createSlot creates a slot. A standby must first replay the publication, and then needs the primary to log its
// running transactions, which an idle primary would not do by itself.
func (c *Conn) createSlot(ctx context.Context, options slot.CreateOptions, replace bool) (start pglogrepl.LSN, err error) {
	create := func() (pglogrepl.LSN, error) {
		if replace { // at the last moment, because Patroni recreates a missing slot
			if err := slot.Drop(ctx, c.slotHost, options.Name); err != nil {
				return 0, err
			}
		}
		return slot.Create(ctx, c.slotHost, options)
	}
	if c.primary == c.slotHost {
		return create()
	}
	if err := c.awaitReplay(ctx); err != nil {
		return 0, err
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		start, err = create()
	}()
	slot.LogRunning(ctx, c.primary, done)
	return start, err
}

func (c *Conn) awaitReplay(ctx context.Context) error {
	var end string
	if err := c.primary.QueryRow(ctx, "select pg_current_wal_flush_lsn()::text").Scan(&end); err != nil {
		return failed("read the end of the primary's WAL", err)
	}
	for reported := time.Now(); ; {
		var replayed bool
		err := c.slotHost.QueryRow(ctx, "select pg_last_wal_replay_lsn() >= $1::pg_lsn", end).Scan(&replayed)
		if err != nil || replayed {
			return failed("wait for the standby", err)
		}
		if time.Since(reported) > pg.LongWait {
			reported = time.Now()
			pg.TellWait(ctx, slot.Lagging(ctx, c.slotHost))
		}
		if err := retry.Wait(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// explainStandby names the steps that a read-only server has refused. It returns other errors unchanged.
func explainStandby(err error, steps []Step) error {
	if pg.SQLState(err) != pgerrcode.ReadOnlySQLTransaction {
		return err
	}
	var missing []string
	for _, s := range steps {
		if s.State == Created || s.State == Upgraded {
			missing = append(missing, s.Name+" "+s.Object)
		}
	}
	return needsPrimary("only the primary can create or change: "+strings.Join(missing, ", "), errors.Unwrap(err))
}

func needsPrimary(why string, cause error) error {
	if cause != nil {
		why += ": " + cause.Error()
	}
	return &problem.Error{
		Kind: catalog.ErrServer, Err: cause,
		Text: "the server is a standby, and " + why,
		Fix:  problem.Plain("name the primary in --dsn as well as the standby"),
	}
}
