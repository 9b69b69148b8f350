package rowchange

import (
	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/decoder"
)

// AlonePosition stands for the commit LSN of a message outside a transaction. PostgreSQL names such a message by the end of
// its WAL record, and a transaction by the start of its commit record. Where a commit follows the message, both have one LSN, and
// the transaction's first event would count as submitted. The last byte of the message's record is its own.
func AlonePosition(c *decoder.Change) pglogrepl.LSN { return c.Message.LSN - 1 }
