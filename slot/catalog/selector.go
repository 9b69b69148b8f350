package catalog

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// A Selector finds the outbox tables that a configuration selects by pattern, so that they can change while a relay
// runs. If active is set, the caller has the slot, and the Selector may add tables to the publication. Its error says that
// the catalog could not be read.
type Selector func(ctx context.Context, conn *pgx.Conn, active bool) (Matches, error)

// Matches are what a Selector has found.
type Matches struct {
	// Tables are the selected tables that are in the publication.
	Tables []Table
	// Waiting are the selected tables whose rows do not reach the stream.
	Waiting []WaitingTable
	// Err names selected tables that are not published or do not fit the mapping, and the remedy. It does not affect the others.
	Err error
}

// WaitingTable is a selected table whose rows do not reach the stream.
type WaitingTable struct {
	Table
	OID uint32
	// LastPublished is, in a Mark, the last check at which they did. It is nil if they never have.
	LastPublished *Looked `json:",omitempty"`
	// Attached are the table's attachments at that check, with which the check after its return compares.
	Attached *Attachments `json:",omitempty"`
}
