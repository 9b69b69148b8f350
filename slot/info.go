package slot

import (
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/slot/catalog"
)

// Info is what pg_replication_slots and its surroundings say of one slot.
// Pointers are nil where the server says NULL, where its version has no such
// column or where the role may not see it.
type Info struct {
	Name      string
	Exists    bool
	Plugin    string
	SlotType  string // "logical" or "physical"
	Database  string
	Temporary bool
	TwoPhase  bool

	Active            bool
	ActivePID         *int32
	HolderApplication string // of the active pid, as pg_stat_activity shows it
	HolderAddress     string
	// SyncStandby says that the server takes the relay for a synchronous standby: every
	// commit waits for it.
	SyncStandby bool
	// MayWaitForRelay says that synchronous_standby_names can match a relay. Unlike SyncStandby, every role can see that.
	MayWaitForRelay bool
	// HolderEnding says that the active session was told to end and cannot: its
	// client does not read. The process that told it waits. That can be the
	// checkpointer, when the slot is to be invalidated. Then the server makes no
	// checkpoint until the client has gone.
	HolderEnding bool

	RestartLSN        *pglogrepl.LSN
	ConfirmedFlushLSN *pglogrepl.LSN
	WALStatus         string // reserved, extended, unreserved, lost; "" when NULL
	InvalidationCause string // 17 and later
	SafeWALBytes      *int64
	LimitBytes        *int64 // max_slot_wal_keep_size; nil when unlimited
	Failover          *bool
	Synced            *bool
	// BeyondWAL says that a primary has not written the slot's position yet. The slot comes from another history.
	BeyondWAL bool

	// CurrentLSN is pg_current_wal_lsn, or the replay position of a standby.
	CurrentLSN pglogrepl.LSN
	// OldestXID is a transaction id: every older transaction had ended before
	// CurrentLSN was read. None from NextXID on had.
	OldestXID     string
	NextXID       string
	LagBytes      *int64 // CurrentLSN - ConfirmedFlushLSN; where Follow was told more, from there
	RetainedBytes *int64 // CurrentLSN - RestartLSN

	// PrimaryLSN is how far the primary of a standby was; zero: not known, or it is one itself.
	PrimaryLSN pglogrepl.LSN
	Standstill *Standstill    // nil: the standby moves, or has all
	HeldBack   *problem.Error // a standby of synchronized_standby_slots lags, so the server sends nothing; only a Monitor sets it

	ServerTime    time.Time
	ServerVersion int // server_version_num
	InRecovery    bool
	SystemID      string
	RestartPinner *Pinner // the oldest transaction that holds RestartLSN back
	// Unaged is the oldest transaction of another role, where this role may not see how old it is. It may have just begun. It is
	// looked for only without a RestartPinner.
	Unaged         *Pinner
	OtherSlotsMax  *int64 // retained bytes of the largest other slot
	OtherSlot      string // name of the other slot with the most retained bytes
	ArchiverFailed *bool
	// UnarchivedBytes are after the file that could not be archived; nil: archiving works, or
	// nothing tells.
	UnarchivedBytes *int64
	WALKeepBytes    int64 // wal_keep_size
	SegmentBytes    int64 // wal_segment_size
	// IdleTimeout is idle_replication_slot_timeout with its unit; empty: there is none.
	IdleTimeout string
}

// Looked returns the moment at which the slot was inspected, or nil for a nil Info.
func (i *Info) Looked() *catalog.Looked {
	if i == nil {
		return nil
	}
	return &catalog.Looked{LSN: i.CurrentLSN, OldestXID: i.OldestXID, NextXID: i.NextXID}
}

// OmitsAttached reports whether the server may omit the rows of an attached partition. It is false for a nil Info.
func (i *Info) OmitsAttached() bool { return i != nil && catalog.OmitsAttached(i.ServerVersion) }

// IdleRisk says that the server gives the slot up when no relay reads it for some time; nil: it does not.
func (i *Info) IdleRisk() *problem.Error {
	if i == nil || i.IdleTimeout == "" {
		return nil
	}
	return &problem.Error{
		Kind: catalog.ErrServer,
		Text: "PostgreSQL invalidates the slot if no relay streams from it for " + i.IdleTimeout + " (idle_replication_slot_timeout)",
		Fix:  problem.Plain("set it to 0, or to longer than a relay could ever be stopped or stalled, and reload the server; use max_slot_wal_keep_size to protect the disk"),
	}
}

// Pinner is the session or prepared transaction that keeps restart_lsn back.
type Pinner struct {
	PID         int32
	Application string
	Age         time.Duration
	Prepared    string // gid, for a prepared transaction
	Database    string // of the transaction
}
