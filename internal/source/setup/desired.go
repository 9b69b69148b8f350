package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Source is how a relay reads events.
type Source uint8

// The values of Source.
const (
	Slot     Source = iota // rows, through a replication slot
	Messages               // logical messages, through a replication slot
	Window                 // rows, by polling their transaction ids
	Marks                  // rows, by polling a mark column; the table is never altered
)

// OlderRows is what becomes of the rows that precede a new slot or cursor.
type OlderRows uint8

// The values of OlderRows.
const (
	Skip          OlderRows = iota
	Ask                     // status and the relay report them until an operator decides
	SnapshotFirst           // the relay publishes them before it streams
	SnapshotOnly            // the relay publishes nothing else, and needs no slot
)

// Desired describes an installation.
type Desired struct {
	Source     Source
	Slot       string // the name of the slot or cursor
	MarkColumn string
	Shares     int  // the number of cursors among which Marks divides the aggregates
	Failover   bool // standbys synchronize the slot, from PostgreSQL 17 on
	OlderRows  OlderRows
	Switches   bool   // a cursor publishes the events before the new slot, so there is no gap
	Topic      string // the topic template, if it is known
	Connector  bool   // the configuration is a Debezium connector's

	Tables         []catalog.Table
	Patterns       bool // the relay selects further tables later, so Tables may be empty
	CreateTables   bool
	Payload        string // the payload type of a new table; the default is jsonb
	CheckByTrigger bool   // a new table gets a trigger instead of check constraints

	Publication      string
	KeepPublication  bool               // it must exist, and is not changed
	WiderPublication bool               // it may publish more than the inserts into Tables
	Change           *PublicationChange // if set, it replaces walpost's own statement

	Checkpoint     bool // a slot gets walpost's own tables, which polling always has
	Copy, Original bool // the operator declares the database a clone, or the original

	Relays, Writers []string // the roles that get privileges
	ConnectorUser   string   // without Relays, this role gets privileges on walpost's new tables
	Deletes         bool     // the relay deletes published rows

	// The remaining fields are optional.
	Wait time.Duration // how long a new slot waits for open transactions
	// OtherPublication, if it exists, takes the place of Publication in a script.
	OtherPublication string

	RelayFlags problem.Flags // completes the commands in notes
	CheckTable func(*catalog.Definition) error
	CheckIDs   func(context.Context, *pgx.Conn, *catalog.Definition) error
	Progress   func(string)               // announces a long step
	Confirm    func(*problem.Error) error // gets a warning before any change, and can cancel the run
}

// PublicationChange creates or extends the publication as a connector or a pattern requires.
type PublicationChange struct {
	Statement string
	Note      string
}

func (d Desired) polls() bool        { return d.Source == Window || d.Source == Marks }
func (d Desired) hasOwnTables() bool { return d.Checkpoint || d.polls() }
func (d Desired) snapshots() bool    { return d.OlderRows == SnapshotFirst || d.OlderRows == SnapshotOnly }
func (d Desired) payload() string    { return cmp.Or(d.Payload, Payloads[0]) }

// names returns the name of the slot or cursor, or those of the cursor's shares.
func (d Desired) names() []string { return checkpoint.Shares(d.Slot, d.Shares) }

// validate refuses what no database could satisfy.
func (d Desired) validate() error {
	switch {
	case !slices.Contains(Payloads[:], d.payload()):
		return &pg.Error{
			Text: fmt.Sprintf("%q is not a supported payload type", d.Payload),
			Fix:  problem.Plain("choose one of " + strings.Join(Payloads[:], ", ")),
		}
	case d.polls() && len(d.Tables) != 1:
		return errors.New("polling requires exactly one table")
	case d.polls():
		return nil
	case d.Publication == "" || len(d.Publication) > 63:
		return newError(catalog.ErrPublication, fmt.Sprintf("%q is not a valid publication name", d.Publication),
			"use a name of 1 to 63 bytes")
	case len(d.Tables) == 0 && d.Source == Slot && !d.Patterns:
		return newError(catalog.ErrTable, "no outbox table is configured", "name one with --table")
	}
	return slot.CheckName(d.Slot)
}
