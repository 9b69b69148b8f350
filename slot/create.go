package slot

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

const requirementsSQL = `
select current_setting('server_version_num')::int, current_setting('server_version'),
       current_setting('wal_level'), pg_is_in_recovery()`

const capacitySQL = `
select (select count(*) from pg_replication_slots), current_setting('max_replication_slots')::int`

// CheckServer says whether the server can have the slot of a relay, and gives
// its server_version_num. It looks at no privilege.
func CheckServer(ctx context.Context, conn *pgx.Conn) (version int, err error) {
	var b pg.Batch
	check := AddServerCheck(&b, conn)
	if err := b.Run(ctx, conn); err != nil {
		return 0, catalog.Describe("query the server", err)
	}
	if check.Err != nil {
		return 0, check.Err
	}
	return check.version, nil
}

// ServerCheck is the result of CheckServer in a batch. Err is nil until the server has answered.
type ServerCheck struct {
	Err     error
	version int
}

// AddServerCheck adds the query of CheckServer to a batch for conn.
func AddServerCheck(b *pg.Batch, conn *pgx.Conn) *ServerCheck {
	check := &ServerCheck{}
	var name, level string
	var standby bool
	b.Add(requirementsSQL, nil, []any{&check.version, &name, &level, &standby}, func() error {
		conn.PgConn().CustomData()[catalog.VersionKey] = check.version
		check.Err = judgeServer(check.version, name, level, standby)
		return nil
	})
	return check
}

func judgeServer(version int, name, level string, standby bool) error {
	switch {
	case version < oldestVersion:
		return &problem.Error{
			Kind: catalog.ErrServer,
			Text: "PostgreSQL " + name + " is too old",
			Fix:  problem.Plain("upgrade to 14 or later"),
		}
	case standby && version < 160000:
		return &problem.Error{
			Kind: catalog.ErrServer,
			Text: "the server is a standby, and PostgreSQL " + name + " does not support logical decoding on a standby",
			Fix:  problem.Plain("remove target_session_attrs from --dsn and connect to the primary; decoding on a standby needs PostgreSQL 16 or later"),
		}
	case level != "logical" && (level != "replica" || version < 190000): // from 19 on, a logical slot raises effective_wal_level
		return &problem.Error{
			Kind: catalog.ErrServer,
			Text: "wal_level is " + strconv.Quote(level) + ", and logical replication needs \"logical\"",
			Fix: problem.SQL("alter system set wal_level = logical").Warn(", then restart the server").
				Or("on a managed service, use the provider's parameter instead"),
		}
	}
	return nil
}

// CheckCapacity says whether one more slot can be made.
func CheckCapacity(ctx context.Context, conn *pgx.Conn) error { return CheckFree(ctx, conn, 1) }

// CheckFree says whether so many more slots can be made.
func CheckFree(ctx context.Context, conn *pgx.Conn, slots int) error {
	var used, limit int
	if err := conn.QueryRow(ctx, capacitySQL).Scan(&used, &limit); err != nil {
		return catalog.Describe("count slots", err)
	}
	if used+slots <= limit {
		return nil
	}
	e := noFreeSlot(used, limit)
	if slots > 1 {
		e.Text = fmt.Sprintf("%d free replication slots are needed: %d of %d are used (max_replication_slots)", slots, used, limit)
	}
	return e
}

func noFreeSlot(used, limit int) *problem.Error {
	return &problem.Error{
		Kind: catalog.ErrServer,
		Text: fmt.Sprintf("no replication slot is free: %d of %d are used (max_replication_slots)", used, limit),
		Fix:  problem.Plain(moreSlotsHint),
	}
}

// DefaultWait is how long open transactions are waited for, unless the caller says it.
const DefaultWait = 30 * time.Second

// CreateOptions say what slot to make.
type CreateOptions struct {
	Name string
	// Failover lets standbys synchronize the slot; 17 and later.
	Failover bool
	// Standby says that the server is one. Its slots begin where the primary says which
	// transactions are running: pg_log_standby_snapshot makes it do that.
	Standby bool
	// Wait bounds how long open transactions are waited for. Default 30 s.
	Wait time.Duration
	// WaitFlag is the flag that sets Wait, for a hint; empty: there is none.
	WaitFlag string
	// Patient says that the caller will try again. When the time is over, Create then
	// returns an ErrInUse.
	Patient bool
}

const setTimeoutsSQL = `select set_config('lock_timeout', $1, false), set_config('statement_timeout', $1, false)`

// CreateSQL is the statement that Create runs on a server of that version. From
// there on the WAL is kept.
func CreateSQL(name string, failover bool, version int) string {
	if failover && version >= 170000 {
		return "select lsn::text from pg_create_logical_replication_slot(" + pg.QuoteLiteral(name) +
			", 'pgoutput', temporary => false, twophase => false, failover => true)"
	}
	return "select lsn::text from pg_create_logical_replication_slot(" + pg.QuoteLiteral(name) + ", 'pgoutput')"
}

// Create makes the slot and gives the position from which it decodes. The
// publication must exist before: pgoutput looks it up as of the WAL position
// that it decodes. The server waits until every transaction that was open
// before has ended.
func Create(ctx context.Context, conn *pgx.Conn, opt CreateOptions) (pglogrepl.LSN, error) {
	if err := CheckName(opt.Name); err != nil {
		return 0, err
	}
	version, err := CheckServer(ctx, conn)
	if err != nil {
		return 0, err
	}
	if opt.Wait <= 0 {
		opt.Wait = DefaultWait
	}
	if _, err := conn.Exec(ctx, setTimeoutsSQL, strconv.FormatInt(opt.Wait.Milliseconds(), 10)); err != nil {
		return 0, catalog.Describe("create slot "+strconv.Quote(opt.Name), err)
	}
	// Else the server goes on making the slot after a command was interrupted. Some systems do not have this setting.
	if conn.PgConn().TxStatus() == 'I' {
		_, _ = conn.Exec(ctx, "set client_connection_check_interval = '1s'")
	}
	var lsn string
	stop := NameOpenTransaction(ctx, conn.Config(), "")
	err = conn.QueryRow(ctx, CreateSQL(opt.Name, opt.Failover && !opt.Standby, version)).Scan(&lsn)
	if stop(); err != nil {
		if err = DescribeCreation(ctx, conn, opt, err); opt.Patient {
			err = AsPassing(err)
		}
		return 0, err
	}
	at, err := pglogrepl.ParseLSN(lsn)
	if err != nil {
		return 0, catalog.Describe("create slot "+strconv.Quote(opt.Name), err)
	}
	return at, nil
}

// ErrOpenTransaction says that PostgreSQL makes no slot and no snapshot yet. It waits for the transactions of all databases.
var ErrOpenTransaction = errors.New("PostgreSQL is waiting for an open transaction before it creates a slot or a snapshot")

// NameOpenTransaction is pg.WhileWaiting for such a wait. It asks a server on a connection of its own. where is empty, or OnPrimary if a standby waits.
func NameOpenTransaction(ctx context.Context, server *pgx.ConnConfig, where string) (stop func()) {
	cfg := unprepared(server)
	return pg.WhileWaiting(ctx, func(ctx context.Context) *pg.Error {
		aside, err := pg.Connect(ctx, cfg, cfg.RuntimeParams["application_name"])
		if err != nil {
			return nil
		}
		defer func() { _ = aside.Close(context.WithoutCancel(ctx)) }()
		return waitedFor(ctx, aside).waitError(where)
	})
}

// waitError says that the transaction is waited for; nil: there is none. where names another server than the one that waits.
func (p *Pinner) waitError(where string) *pg.Error {
	if p == nil {
		return nil
	}
	return &pg.Error{
		Err: ErrOpenTransaction, Text: ErrOpenTransaction.Error() + ": " + p.name() + where,
		Fix: problem.Plain("walpost continues when the transaction finishes; to end it" + where + ": " + p.End()),
	}
}

// OnPrimary names the primary in a text about a standby's wait.
const OnPrimary = " on the primary"

// waitedFor is the transaction that explains a wait of some seconds; nil: none is known.
func waitedFor(ctx context.Context, conn *pgx.Conn) *Pinner {
	var found Info
	var b pg.Batch
	found.addTransactionQueries(&b, 0)
	_ = b.Inquire(ctx, conn) // the wait then has no explanation
	if oldest := found.RestartPinner; found.Unaged == nil || oldest != nil && oldest.Age >= time.Second {
		return oldest
	}
	return found.Unaged
}

// DescribeCreation explains why the server has not created a slot.
func DescribeCreation(ctx context.Context, conn *pgx.Conn, opt CreateOptions, err error) error {
	doing := "create slot " + strconv.Quote(opt.Name)
	pe, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || pg.IsPluginRefused(err) {
		return catalog.Describe(doing, err)
	}
	e := &problem.Error{Kind: catalog.ErrServer, Text: doing, Err: err}
	switch pe.Code {
	case pgerrcode.InsufficientPrivilege:
		e.Kind = catalog.ErrDenied
		e.Fix = problem.Do("alter role %s replication (on a managed service, grant the provider's replication role), or have an administrator run the output of %q",
			pg.QuoteIdent(conn.Config().User), walpost.InitPrint)
		if lacking := pg.CheckDefaultRole(ctx, conn); lacking != nil {
			e.Text += ": " + lacking.Text
			e.Fix = lacking.Remedy()
		}
	case pgerrcode.DuplicateObject:
		e.Kind = catalog.ErrInUse
		e.Fix = problem.Do("another session created the slot at the same time; run the command again")
	case pgerrcode.ConfigurationLimitExceeded:
		var used, limit int
		if conn.QueryRow(ctx, capacitySQL).Scan(&used, &limit) != nil {
			break
		}
		return noFreeSlot(used, limit)
	case pgerrcode.ObjectNotInPrerequisiteState:
		if opt.Standby && strings.Contains(pe.Message, "wal_level") {
			e.Err = &catalog.Cause{SQLState: pe.Code} // the server's message would mislead
			e.Text = doing + `: decoding on a standby also requires wal_level "logical" on its primary`
			e.Fix = problem.Do("on the primary: alter system set wal_level = logical, then restart it; run this again when the standby has caught up")
		}
	case pgerrcode.LockNotAvailable, pgerrcode.QueryCanceled:
		e.Err = &catalog.Cause{SQLState: pe.Code}
		e.Text = fmt.Sprintf("%s: waited %s for open transactions to end", doing, opt.Wait)
		e.Fix = problem.Do("wait for those transactions or terminate them, then run the command again")
		if opt.Standby {
			e.Fix = problem.Do("on the primary, end any long-running transaction in pg_stat_activity and run select pg_log_standby_snapshot(), " +
				"then run the command again").
				Or("If --dsn also lists the primary, walpost identifies the transaction and calls the function automatically")
		}
		if oldest := waitedFor(ctx, conn); oldest != nil {
			e.Text += "; the oldest is " + oldest.describe()
			e.Fix = problem.Plain(oldest.hint())
		}
		if opt.WaitFlag != "" {
			e.Fix = e.Remedy().Then("%s sets a longer wait", opt.WaitFlag)
		}
		if opt.Standby && paused(ctx, conn) {
			lags := Lagging(ctx, conn)
			e.Text = doing + ": " + lags.Text
			e.Fix = lags.Remedy().Then("then run the command again")
		}
	}
	return catalog.AppendCause(e)
}

func (p *Pinner) describe() string {
	if p.Age == 0 { // see Info.Unaged
		return p.name()
	}
	return fmt.Sprintf("%s, %s old", p.name(), p.Age.Round(time.Second))
}

func (p *Pinner) name() string {
	if p.Prepared != "" {
		return fmt.Sprintf("the prepared transaction %q", p.Prepared)
	}
	who := fmt.Sprintf("PID %d", p.PID)
	if p.Application != "" {
		who += " (" + p.Application + ")"
	}
	return "the transaction of " + who
}

func (p *Pinner) hint() string {
	if p.Prepared != "" {
		return p.End() + "; then run the command again"
	}
	return "wait for the transaction or terminate it (" + p.End() + "), then run the command again"
}

// End says what ends the transaction. A prepared one can only be ended in its database. It may be a part of one that other
// databases have committed: only who coordinates them knows.
func (p *Pinner) End() string {
	if p.Prepared == "" {
		return fmt.Sprintf("select pg_terminate_backend(%d)", p.PID)
	}
	name := pg.QuoteLiteral(p.Prepared)
	return "check the application's transaction manager: if it has committed the other participants, commit prepared " + name + ", otherwise rollback prepared " + name +
		", in database " + pg.QuoteIfNeeded(p.Database)
}

// LogRunning makes a primary log which transactions are running, again and again, until done is closed. A standby makes no slot and
// no snapshot before, and a quiet primary seldom does it by itself. The standby then waits for those transactions, and cannot name them.
// So after pg.LongWait this names one that has lasted as long, or else says that the role may not make the primary log.
func LogRunning(ctx context.Context, primary *pgx.Conn, done <-chan struct{}) {
	var before *Pinner // the oldest transaction at the last look
	for began := time.Now(); ; {
		_, err := primary.Exec(ctx, "select pg_log_standby_snapshot()")
		var open *Pinner
		if time.Since(began) > pg.LongWait {
			now := waitedFor(ctx, primary)
			if now != nil && (now.Age > pg.LongWait || now.Age == 0 && before != nil && *now == *before) {
				open = now
			}
			before = now
		}
		if open != nil {
			pg.TellWait(ctx, open.waitError(OnPrimary))
		} else if pg.SQLState(err) == pgerrcode.InsufficientPrivilege && time.Since(began) > pg.LongWait {
			pg.TellWait(ctx, &pg.Error{
				Text: "the standby cannot create a slot or a snapshot until the primary logs its running transactions, and this role lacks the privilege to request that",
				Fix: problem.Do("walpost continues automatically, usually within 30 seconds").
					Or("To avoid the wait, run on the primary: grant execute on function pg_log_standby_snapshot() to %s",
						pg.QuoteIdent(primary.Config().User)),
			})
		}
		select {
		case <-done:
			return
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// AsPassing says of a wait for open transactions that was given up that it can be
// begun again: they end some time.
func AsPassing(err error) error {
	state := catalog.SQLState(err)
	if e, ok := catalog.Definite(err); ok && (state == pgerrcode.LockNotAvailable || state == pgerrcode.QueryCanceled) {
		e.Kind = catalog.ErrInUse
	}
	return err
}

// CheckSnapshotCapacity is CheckCapacity for a slot that is copied from a temporary one.
func CheckSnapshotCapacity(ctx context.Context, conn *pgx.Conn) error {
	var used, limit int
	if err := conn.QueryRow(ctx, capacitySQL).Scan(&used, &limit); err != nil {
		return catalog.Describe("count slots", err)
	}
	if used+2 <= limit {
		return nil
	}
	e := noFreeSlot(used, limit)
	e.Text = fmt.Sprintf("a snapshot needs two free replication slots, one of them temporarily: %d of %d are used (max_replication_slots)", used, limit)
	return e
}
