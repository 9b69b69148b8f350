package setup

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// State is what Observe has found. Each field named unfit holds the verdict of checks that the relay makes too.
type State struct {
	server      serverState
	roles       map[string]bool // the roles that exist, and whether each may replicate
	lockout     *lockout
	own         ownTablesState
	readers     otherReaders
	tables      map[catalog.Table]tableState
	publication publicationState
	slot        slotState
	polling     pollingState
	others      []neighbour
}

type serverState struct {
	version int
	standby bool // no primary was reached
	user    string
	unfit   error
}

// observer fills a State. Each of its methods is in the file of the object that it reads.
type observer struct {
	*Conn
	Desired
	State
}

// Observe reads the state of the database, and changes nothing. It stops early if the server, the schema walpost or
// the slot is unusable, which Plan then refuses.
func Observe(ctx context.Context, conn *Conn, d Desired) (*State, error) {
	o := &observer{Conn: conn, Desired: d}
	reads := []func(context.Context) error{o.readRoles, o.readServer}
	if d.hasOwnTables() {
		reads = append(reads, o.readLockout, o.readOwnTables, o.readOtherReaders)
	}
	if d.polls() {
		reads = append(reads, o.readTables, o.readPolling, o.readNeighbours)
	} else {
		reads = append(reads, o.readSlot, o.readNeighbours, o.readTables, o.readPublication, o.findRecreated)
	}
	for _, read := range reads {
		if err := read(ctx); err != nil {
			return nil, err
		}
		if o.server.refusal() != nil || o.lockout != nil || o.slot.unfit != nil {
			break
		}
	}
	return &o.State, nil
}

const serverSQL = `select current_setting('server_version_num')::integer, pg_is_in_recovery(), current_user`

func (o *observer) readServer(ctx context.Context) error {
	s := &o.server
	if !o.polls() {
		_, s.unfit = slot.CheckServer(ctx, o.slotHost)
	}
	return failed("query the server", o.primary.QueryRow(ctx, serverSQL).Scan(&s.version, &s.standby, &s.user))
}

// refusal returns why the server cannot have any source, or nil.
func (s serverState) refusal() error {
	if s.unfit == nil && s.version > 0 && s.version < 130000 { // polling needs pg_snapshot and xid8
		return newError(catalog.ErrServer, "PostgreSQL 13 or later is needed", "upgrade the server")
	}
	return s.unfit
}

// CheckPolled returns why a relay cannot poll this server, or nil.
func CheckPolled(ctx context.Context, conn *pgx.Conn) error {
	o := observer{Conn: borrow(conn), Desired: Desired{Source: Window}}
	if err := o.readServer(ctx); err != nil {
		return err
	}
	p := planner{Desired: o.Desired, State: o.State}
	return p.checkServer()
}

// CheckTables returns the plan's refusal of the outbox tables, or nil.
func CheckTables(ctx context.Context, conn *pgx.Conn, d Desired) error {
	o := observer{Conn: borrow(conn), Desired: d}
	if err := o.readTables(ctx); err != nil {
		return err
	}
	p := planner{Desired: d, State: o.State}
	return p.planTables()
}
