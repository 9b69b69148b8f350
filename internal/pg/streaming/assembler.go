package streaming

import (
	"encoding/binary"
	"slices"

	"github.com/jackc/pglogrepl"
)

const (
	// budget bounds the memory of all open transactions together.
	budget = 8 << 20
	// overhead is what a held message or an open transaction is charged for its bookkeeping.
	overhead = 96
)

// The types and lengths of protocol 2's own messages: "Logical Replication Message Formats" in the PostgreSQL manual.
const (
	streamStart  = 'S'
	streamStop   = 'E'
	streamCommit = 'c'
	streamAbort  = 'A'

	headerLength = 1 + 4                        // type, xid
	startLength  = headerLength + 1             // whether it is the first block
	commitLength = headerLength + 1 + 8 + 8 + 8 // flags, commit LSN, end LSN, time
	abortLength  = headerLength + 4             // the subtransaction's xid
)

// Message is a message of protocol 1. Without Data it is a keepalive: every commit below LSN has been returned.
type Message struct {
	LSN  pglogrepl.LSN
	Data []byte
}

// transaction is a streamed transaction that has not ended.
type transaction struct {
	xid        uint32
	first      pglogrepl.LSN // of its first block
	held       []Message
	size       int
	rolledBack bool // one of its subtransactions was aborted
}

// Assembler holds the streamed transactions of one session until they end. It is not safe for concurrent use.
type Assembler struct {
	start      pglogrepl.LSN // of the session
	eagerBegin bool          // with protocol 1, the server sends Begin and Commit even if it publishes nothing between them

	open   map[uint32]*transaction
	block  *transaction // the owner of the current block; nil between blocks
	size   int
	newest pglogrepl.LSN // zero until the first block
}

// NewAssembler returns an Assembler for a session that begins at start, on a server of that server_version_num.
func NewAssembler(serverVersion int, start pglogrepl.LSN) *Assembler {
	return &Assembler{start: start, eagerBegin: serverVersion < 150000, open: make(map[uint32]*transaction)}
}

// Wants reports whether a pgoutput message belongs to a streamed transaction. All others are the same in both protocols.
func (a *Assembler) Wants(data []byte) bool {
	return a.block != nil || len(data) > 0 && (data[0] == streamStart || data[0] == streamStop || data[0] == streamCommit || data[0] == streamAbort)
}

// Add takes a message that the Assembler wants, and does not retain data. truncated means that data is only the message's beginning.
// At a commit, Add returns the transaction, which must be processed before any later message. An error is a *FallbackError,
// after which nothing of the session may be processed.
func (a *Assembler) Add(lsn pglogrepl.LSN, data []byte, truncated bool) ([]Message, error) {
	a.newest = max(a.newest, lsn)
	switch {
	case truncated:
		return nil, a.fallBack(TooLarge)
	case a.block != nil && len(data) == 1 && data[0] == streamStop:
		return nil, a.stopBlock(lsn)
	case len(data) < headerLength:
		return nil, a.fallBack(Unexpected)
	}
	xid := binary.BigEndian.Uint32(data[1:])
	switch {
	case a.block != nil:
		return nil, a.hold(xid, lsn, data)
	case data[0] == streamStart && len(data) == startLength:
		return nil, a.startBlock(xid, lsn, data[headerLength] == 1)
	case data[0] == streamCommit && len(data) == commitLength:
		return a.commit(xid, data)
	case data[0] == streamAbort && len(data) == abortLength:
		a.abort(xid, binary.BigEndian.Uint32(data[headerLength:]))
		return nil, nil
	}
	return nil, a.fallBack(Unexpected)
}

// Explain returns a *FallbackError if streaming may have caused the error that ended the session, and otherwise err.
// Inside a block even a transient error counts, because a walsender that crashes there may do so every time.
func (a *Assembler) Explain(err error, transient bool) error {
	if a.block != nil || a.newest > 0 && !transient {
		return &FallbackError{Reason: ServerError, LSN: a.newest, Cause: err}
	}
	return err
}

func (a *Assembler) startBlock(xid uint32, lsn pglogrepl.LSN, first bool) error {
	t, known := a.open[xid]
	switch {
	case first == known:
		return a.fallBack(Unexpected)
	case first:
		a.block = &transaction{xid: xid, first: lsn}
		a.open[xid] = a.block
		return a.charge(0)
	case t.rolledBack:
		return a.fallBack(SavepointRollback)
	}
	a.block = t
	return nil
}

// stopBlock takes the position of the block's last change. If that is older than the session, the server may have cut the block
// short at an aborted subtransaction that the reconnect made it spill. It then loses catalog changes and sends no abort.
func (a *Assembler) stopBlock(last pglogrepl.LSN) error {
	a.block = nil
	if last < a.start {
		return a.fallBack(Reconnect)
	}
	return nil
}

// hold copies a message of the current block, without its xid.
func (a *Assembler) hold(xid uint32, lsn pglogrepl.LSN, data []byte) error {
	switch data[0] {
	case 'O': // Origin has no xid, and the relay ignores it
		return nil
	case 'M':
		return a.fallBack(LogicalMessage)
	case 'I', 'U', 'D', 'T', 'R', 'Y':
	default:
		return a.fallBack(Unexpected)
	}
	if xid != a.block.xid {
		return a.fallBack(Subtransaction)
	}
	if err := a.charge(len(data)); err != nil {
		return err
	}
	a.block.held = append(a.block.held, Message{LSN: lsn, Data: slices.Concat(data[:1], data[headerLength:])})
	return nil
}

// charge counts memory of the current block's transaction against the budget.
func (a *Assembler) charge(bytes int) error {
	a.block.size += bytes + overhead
	a.size += bytes + overhead
	if a.size > budget {
		return a.fallBack(TooLarge)
	}
	return nil
}

// abort drops a transaction, or notes the abort of its subtransaction. That causes a fallback only if the transaction continues,
// because a complete rollback also aborts the subtransactions first. It does so even if no row is held: an outdated catalog
// hides the rows of a newly published table or partition.
func (a *Assembler) abort(xid, subxid uint32) {
	switch t := a.open[xid]; {
	case t == nil: // the server also aborts transactions of which it has sent nothing
	case subxid == xid:
		a.forget(t)
	default:
		t.rolledBack = true
	}
}

// commit returns a transaction as protocol 1 would have sent it.
func (a *Assembler) commit(xid uint32, data []byte) ([]Message, error) {
	t := a.open[xid]
	if t == nil {
		return nil, a.fallBack(Unexpected)
	}
	if t.rolledBack {
		return nil, a.fallBack(SavepointRollback)
	}
	a.forget(t)
	body := data[headerLength:] // the same as in Commit
	commitLSN := body[1:9]
	end := pglogrepl.LSN(binary.BigEndian.Uint64(body[9:17]))
	commitTime := body[17:]
	if len(t.held) == 0 && !a.eagerBegin {
		return []Message{{LSN: end}}, nil
	}
	begin := Message{LSN: t.first, Data: slices.Concat([]byte{'B'}, commitLSN, commitTime, data[1:headerLength])}
	// A delayed Begin has the position of the first row. Relation and Type have none.
	if row := slices.IndexFunc(t.held, func(m Message) bool { return m.LSN > 0 }); row >= 0 && !a.eagerBegin {
		begin.LSN = t.held[row].LSN
	}
	commit := Message{LSN: end, Data: slices.Concat([]byte{'C'}, body)}
	return slices.Concat([]Message{begin}, t.held, []Message{commit}), nil
}

func (a *Assembler) forget(t *transaction) {
	a.size -= t.size
	delete(a.open, t.xid)
}

func (a *Assembler) fallBack(reason Reason) error {
	return &FallbackError{Reason: reason, LSN: max(a.newest, a.start)}
}
