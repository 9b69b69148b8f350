package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgerrcode"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// CreateCursor creates walpost.poll_cursor, which takes the place of a slot for a polling relay.
var CreateCursor = pollingSchema[0]

// CreateWorkers creates walpost.poll_worker, through which instances divide a cursor's shares.
var CreateWorkers = pollingSchema[1]

var pollingSchema = splitStatements(readSQL("sql/schema/polling.sql"))

// Leased is an SQL condition on walpost.poll_cursor: an instance has the lease. A lease lasts 10 seconds, so one that
// ends much later was taken while the clock was wrong, and is void. That test uses clock_timestamp, because another
// instance may have renewed its lease since this transaction began.
const Leased = `(lease_until > now() and lease_until <= clock_timestamp() + interval '20 seconds')`

// AnewSQL returns the end of a WITH statement that inserts a polling cursor under the name "made". It records a gap
// if that cursor replaces an earlier one.
func AnewSQL() string { return bind("noteRecreatedCursor", nil).sql() }

// IsCursor reports whether a name is that of a polling cursor, and not of a slot.
func IsCursor(name string) bool { return stored.Source(name).IsCursor() }

// RelayFlags returns the command-line flags that select the relay of a slot or cursor.
func RelayFlags(slot string) string {
	flags := "--slot " + shell.Quote(stored.Source(slot).Slot())
	if _, _, of := ShareOf(slot); of > 1 {
		flags += " --shares " + strconv.Itoa(of)
	}
	if IsCursor(slot) {
		return "--source poll " + flags
	}
	return flags
}

// Cursor is the progress and lease of a polling relay.
type Cursor struct {
	Outbox     string
	Owner      string // the instance that took the lease last
	Held       bool   // the lease is valid
	LeaseUntil time.Time
	Windows    int // the number of windows that are being published
	// WindowAge is how long the oldest of them has been open. Only the relay that has the lease sets it.
	WindowAge time.Duration
	Epoch     int64
	// Published is a snapshot in which every visible row is published or predates the cursor. It is empty if the cursor
	// came from a dump.
	Published string
}

// ReadCursor returns a cursor, or nil if there is none.
func ReadCursor(ctx context.Context, conn *pgx.Conn, source string) (*Cursor, error) {
	row, err := one[struct {
		Cursor
		Lease *time.Time
	}](ctx, conn, bind("readCursor", args{"source": source}).plainErrors())
	switch {
	case errors.Is(err, pgx.ErrNoRows), pg.IsMissingTable(err):
		return nil, nil
	case err != nil:
		return nil, err
	}
	row.LeaseUntil = zeroIfNull(row.Lease)
	return &row.Cursor, nil
}

// Cursors returns the names of all cursors. If the role cannot read them, it returns those that have a checkpoint,
// whose relays may only be stopped.
func Cursors(ctx context.Context, db Executor) (names []string, err error) {
	names, err = all[string](ctx, db, bind("listCursors", nil))
	if pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
		names, err = all[string](ctx, db, bind("listCursorCheckpoints", nil))
	}
	if pg.IsMissingTable(err) { // no relay has ever polled
		return nil, nil
	}
	return names, err
}

// IdleCursors returns the names of the cursors that have had no lease for a minute, or whose relay gave it back at
// shutdown. It returns none if the role cannot read them.
func IdleCursors(ctx context.Context, db Executor) (names []string, err error) {
	names, err = all[string](ctx, db, bind("listIdleCursors", nil).plainErrors())
	if pg.IsMissingTable(err) || pg.SQLState(err) == pgerrcode.InsufficientPrivilege {
		return nil, nil
	}
	return names, err
}

// Polled is the progress of one cursor of a table.
type Polled struct {
	Source string
	// PublishedBefore is a transaction id: what older transactions wrote is published or predates the cursor. It is
	// empty if the cursor came from a dump.
	PublishedBefore string
	Used            bool // a relay has taken the lease
	MarkColumn      string
}

// PollersOf returns the cursors of a table.
func PollersOf(ctx context.Context, conn *pgx.Conn, table string) ([]Polled, error) {
	list, err := all[Polled](ctx, conn, bind("listCursorsOfTable", args{"table": table}).plainErrors())
	if err != nil && !pg.IsMissingTable(err) {
		return nil, pg.Describe(err)
	}
	return list, nil
}

// Shares returns the names of a cursor's shares, such as walpost.poll.2of4. A share is a cursor for some of a table's
// aggregates, with its own lease, checkpoint, quarantine and gaps. An undivided cursor is its only share.
func Shares(cursor string, of int) []string {
	if of <= 1 {
		return []string{cursor}
	}
	names := make([]string, of)
	for i := range names {
		names[i] = stored.ShareName(cursor, i+1, of)
	}
	return names
}

// ShareOf parses the name of a share. Any other name is share 1 of 1.
func ShareOf(name string) (cursor string, share, of int) { return stored.Source(name).Share() }

// Unfinished returns a share of the same cursor that still has open events or gaps from another number of shares, or "".
func Unfinished(ctx context.Context, conn *pgx.Conn, name string) (other string, err error) {
	cursor, _, _ := ShareOf(name)
	return one[string](ctx, conn, bind("findUnfinishedShare", args{"share": name, "cursor": cursor}))
}

// WorkerSilence is how long an instance counts as present after its heartbeat. It is shorter than a lease.
const WorkerSilence = 5 * time.Second

// Worker is an instance's heartbeat.
type Worker struct {
	Instance string
	Host     string
	Topic    string             // its topic template
	Excluded bool               // it takes no share, because it has seen a rival
	Troubles map[string]Trouble // by share
}

// Name identifies the instance for an operator.
func (w Worker) Name() string {
	if w.Host == "" {
		return "instance " + w.Instance
	}
	return "instance " + w.Instance + " on " + w.Host
}

// Trouble is why the relay of a share is not ready.
type Trouble struct {
	Reason    string        `json:"reason"`
	Detail    string        `json:"detail"`
	Hint      string        `json:"hint"`
	HintSteps problem.Steps `json:"hint_steps,omitempty"`
}

// Workers is one instance's view of all instances that divide a cursor's shares.
type Workers struct {
	Count  int      // how many there are
	Place  int      // how many of them joined before this one
	Owners []string // the instance that has each share's lease, or ""
	// Rival is an instance with another topic template that takes precedence. Its Instance is empty if there is none.
	Rival Worker
}

// Attend stores an instance's heartbeat, and returns its view of the instances that have the same shares.
func Attend(ctx context.Context, conn *pgx.Conn, shares []string, we Worker) (w Workers, err error) {
	type result struct {
		Count, Place  int
		Owners, Rival []string
	}
	troubles, _ := json.Marshal(we.Troubles) // strings cannot fail
	var row result
	err = pg.InTransaction(ctx, conn, func() (err error) {
		row, err = one[result](ctx, conn, bind("saveHeartbeat", args{
			"source": shares[0], "shares": shares, "instance": we.Instance, "host": printableASCII(we.Host), "topic": we.Topic, "excluded": we.Excluded,
			"troubles": printableASCII(string(logging.MaskJSON(troubles))), "silence_seconds": int(WorkerSilence.Seconds()),
		}).plainErrors())
		return err
	})
	w = Workers{Count: row.Count, Place: row.Place, Owners: row.Owners}
	if len(row.Rival) == 3 {
		w.Rival = Worker{Instance: row.Rival[0], Host: row.Rival[1], Topic: row.Rival[2]}
	}
	if err == nil && (w.Count < 1 || len(w.Owners) != len(shares)) {
		err = pg.WrongAnswer()
	}
	return w, err
}

// printableASCII returns a text that a database of any encoding can store.
func printableASCII(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r > '~' {
			return '?'
		}
		return r
	}, text)
}

// ReadWorker returns the host and the troubles of an instance's last heartbeat.
func ReadWorker(ctx context.Context, conn *pgx.Conn, instance string) (w Worker, err error) {
	row, err := one[struct{ Instance, Host, Troubles string }](ctx, conn, bind("readWorker", args{"instance": instance}).plainErrors())
	if err != nil {
		return w, err
	}
	w = Worker{Instance: row.Instance, Host: row.Host}
	err = json.Unmarshal([]byte(row.Troubles), &w.Troubles)
	return w, err
}

// Depart deletes an instance's heartbeat, so that the others take over its shares at once.
func Depart(ctx context.Context, conn *pgx.Conn, shares []string, instance string) error {
	return pg.InTransaction(ctx, conn, func() error {
		return bind("deleteWorker", args{"source": shares[0], "instance": instance}).plainErrors().exec(ctx, conn)
	})
}
