package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/logging"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// NoteGap records a gap durably, also on synchronous standbys. If the same gap is open, it updates that one.
func (s *Store) NoteGap(ctx context.Context, g Gap) error {
	return s.do(ctx, "record a gap", func(ctx context.Context, conn *pgx.Conn) error {
		g.Detail = storable(conn, g.Detail)
		err := s.withSyncCommit(ctx, conn, func(ctx context.Context) error {
			if conn.PgConn().TxStatus() == 'T' {
				return NoteGap(ctx, conn, s.slot, g)
			}
			// Without its lost partitions, a gap would be backfilled with no row and closed.
			return pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return NoteGap(ctx, tx, s.slot, g) })
		})
		if err != nil || len(g.Lost) == 0 {
			return err
		}
		// With the old topic ids and last writes, the next relay would find the same loss again.
		topics := column(offsetList(g.Lost), func(o *partitionOffset) string { return o.Topic })
		return s.bind("forgetTopicIDs", args{"topics": topics}).execIfUsable(ctx, conn)
	})
}

// NoteGap records a gap on the caller's connection. If the same gap is open, it updates that one.
func NoteGap(ctx context.Context, db Executor, slot string, g Gap) (err error) {
	var offsets []byte
	if g.ID == 0 && len(g.Offsets) > 0 {
		if offsets, err = json.Marshal(offsetList(g.Offsets)); err != nil {
			return err
		}
	}
	err = bind("noteGap", args{
		"slot": slot, "from": g.From.String(), "to": g.To.String(), "reason": g.Reason, "detail": logging.Mask(g.Detail),
		"published_before": g.PublishedBefore, "lengthened": g.Lengthened, "new_tables": g.NewTables, "manual": g.Manual,
		"kafka_before": g.KafkaBefore, "kafka_after": g.KafkaAfter,
		"tables": notNull(g.Tables), "only": g.Only || g.Reason == TableUnknown, "partition": g.OfPartition, "offsets": string(offsets),
	}).exec(ctx, db)
	if err != nil || len(g.Lost) == 0 {
		return err
	}
	lost := offsetList(g.Lost)
	return bind("addLostPartitions", args{
		"slot":       slot,
		"topics":     column(lost, func(o *partitionOffset) string { return o.Topic }),
		"partitions": column(lost, func(o *partitionOffset) int32 { return o.Number }),
		"offsets":    column(lost, func(o *partitionOffset) int64 { return o.Offset }),
	}).exec(ctx, db)
}

// CloseGap closes a gap without a backfill. It returns false if no open gap has that id.
func CloseGap(ctx context.Context, db Executor, slot string, id int64, as Closing, note string) (closed bool, err error) {
	n, err := bind("closeGap", args{"slot": slot, "id": id, "as": string(as), "note": note}).affected(ctx, db)
	return n > 0, err
}

// gapRow is a result with some of a gap's fields.
type gapRow struct {
	Gap
	OffsetList                           []partitionOffset
	WantedAll                            bool
	WantedFrom, BackfillAt, BackfillFrom *time.Time
	BackfillOutcome                      *BackfillOutcome
	BackfillEvents, BackfillRows         *int64
	BackfillError                        *stored.Failure
	UnprovenTo                           pglogrepl.LSN
}

// decode assembles the gap in a row of listOpenGaps.
func (r *gapRow) decode() (Gap, error) {
	g := r.Gap
	g.Wanted = Wanted{From: zeroIfNull(r.WantedFrom).UTC(), All: r.WantedAll}
	if r.BackfillOutcome != nil {
		g.Backfill = Backfill{
			Outcome: *r.BackfillOutcome, At: zeroIfNull(r.BackfillAt), Published: r.BackfillEvents != nil, Events: zeroIfNull(r.BackfillEvents),
			Rows: zeroIfNull(r.BackfillRows), From: zeroIfNull(r.BackfillFrom), UnprovenTo: r.UnprovenTo, Error: r.BackfillError,
		}
	}
	g.Polled, g.Offsets = IsCursor(g.Slot), offsetMap(r.OffsetList)
	if g.Reason == KafkaLost {
		g.Losses = len(r.OffsetList)
	}
	if g.Backfill.LacksOnlyProof() && !g.Unproven() {
		g.Backfill = Backfill{} // the gap has grown, and needs another backfill
	}
	return g, nil
}

// OpenGaps returns the open gaps of a slot.
func OpenGaps(ctx context.Context, db Executor, slot string) ([]Gap, error) {
	gaps, err := allAs(ctx, db, bind("listOpenGaps", args{"slot": slot}), (*gapRow).decode)
	apart := needSeparateDecisions(gaps)
	for i := range gaps {
		gaps[i].Apart = apart
	}
	return gaps, err
}

// Gaps is OpenGaps for the Store's slot.
func (s *Store) Gaps(ctx context.Context) (gaps []Gap, err error) {
	return fetch(ctx, s, "read the gaps", func(ctx context.Context, conn *pgx.Conn) ([]Gap, error) { return OpenGaps(ctx, conn, s.slot) })
}

// ForeseeGap returns what a backfill needs of the gap that recreating the slot would open, without recording it.
// systemID is the server's.
func ForeseeGap(ctx context.Context, conn *pgx.Conn, slot, systemID string) (Gap, error) {
	gap := Gap{Slot: slot, Reason: SlotMissing}
	c, err := Read(ctx, conn, slot)
	if err != nil || c == nil {
		return gap, err
	}
	gap.From, gap.PublishedBefore, gap.Offsets = max(c.LSN, c.Began), c.PublishedBefore, c.Older
	if c.SystemID != "" && c.SystemID != systemID && !c.Original {
		gap.Reason, gap.PublishedBefore = AnotherCluster, ""
	}
	evidence, err := one[gapRow](ctx, conn, bind("readGapEvidence", args{"slot": slot}))
	gap.LastTransactions, gap.LastRows, gap.Copied = evidence.LastTransactions, evidence.LastRows, evidence.Copied
	return gap, err
}

// findGaps returns open and closed gaps, with the fields that Gap.Same and Gap.Unpublished need. condition is one of
// the statement's parameters begins_at, reaches and contains.
func (s *Store) findGaps(ctx context.Context, conn *pgx.Conn, reason, condition string, at pglogrepl.LSN) ([]Gap, error) {
	q := s.bind("findGaps", args{"reason": reason, "begins_at": nil, "reaches": nil, "contains": nil})
	q.args[condition] = at.String()
	return allAs(ctx, conn, q, func(r *gapRow) (Gap, error) { return r.Gap, nil })
}

// Forgotten returns those of the gaps that the database has neither as open nor as closed.
func (s *Store) Forgotten(ctx context.Context, gaps []Gap) (list []Gap, err error) {
	return fetch(ctx, s, "check for gaps", func(ctx context.Context, conn *pgx.Conn) (forgotten []Gap, err error) {
		for _, g := range gaps {
			found, err := s.findGaps(ctx, conn, g.Reason, "begins_at", g.From)
			if err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(found, g.Same) {
				forgotten = append(forgotten, g)
			}
		}
		return forgotten, nil
	})
}

// Covered reports whether the same gap is recorded, open or closed, with this end or a later one.
func (s *Store) Covered(ctx context.Context, g Gap) (covered bool, err error) {
	return fetch(ctx, s, "check for gaps", func(ctx context.Context, conn *pgx.Conn) (bool, error) {
		found, err := s.findGaps(ctx, conn, g.Reason, "reaches", g.To)
		return slices.ContainsFunc(found, g.Same), err
	})
}

// Unpublished returns the open and closed publication_changed gaps that contain a position.
func (s *Store) Unpublished(ctx context.Context, at pglogrepl.LSN) (gaps []Gap, err error) {
	return fetch(ctx, s, "check for a period without a publication", func(ctx context.Context, conn *pgx.Conn) ([]Gap, error) {
		return s.findGaps(ctx, conn, PublicationChanged, "contains", at)
	})
}

// LeftOut reports whether a table had more columns before transaction xid than that transaction's rows have in the
// stream. A changed publication may then have hidden the others.
func (s *Store) LeftOut(ctx context.Context, xid, table uint32, columns int) (hidden bool, err error) {
	return fetch(ctx, s, "check for unpublished columns", func(ctx context.Context, conn *pgx.Conn) (bool, error) {
		return one[bool](ctx, conn, bind("hadMoreColumns", args{"table": int64(table), "xid": strconv.FormatUint(uint64(xid), 10), "columns": columns}))
	})
}

// AsideSince describes the events from a position on that the slot has passed and Kafka lacks. ids are those in
// quarantine, up to 10,000. end is a position after them and after the open gaps, or zero if there are neither.
func AsideSince(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN) (ids []string, end pglogrepl.LSN, err error) {
	row, err := one[struct {
		IDs []string
		End pglogrepl.LSN
	}](ctx, conn, bind("readUndelivered", args{"slot": slot, "from": from.String()}))
	switch {
	case errors.Is(err, ErrNoStore): // the relay could not quarantine anything
		return nil, 0, nil
	case err != nil:
		return nil, 0, pg.Describe(err)
	case len(row.IDs) > 0:
		row.End++ // an event's position is where its commit record begins
	}
	return row.IDs, row.End, nil
}

func gapIDs(gaps []Gap) []int64 { return column(gaps, func(g *Gap) int64 { return g.ID }) }

// RequestRefill stores an operator's request to backfill gaps, which the running relay or the next one carries out. It
// returns how many of them are open and can be backfilled.
func RequestRefill(ctx context.Context, db Executor, slot string, gaps []Gap, wanted Wanted) (int64, error) {
	return bind("requestBackfill", args{"slot": slot, "ids": gapIDs(gaps), "all": wanted.All, "from": nullIfZero(wanted.From)}).affected(ctx, db)
}

// RequestAutoRefill requests a backfill of the gaps that are Refillable.
func (s *Store) RequestAutoRefill(ctx context.Context) error {
	return s.do(ctx, "request a backfill", func(ctx context.Context, conn *pgx.Conn) error {
		gaps, err := OpenGaps(ctx, conn, s.slot)
		if err != nil {
			return err
		}
		gaps = slices.DeleteFunc(gaps, func(g Gap) bool { return !g.Refillable() })
		return s.bind("requestAutomaticBackfill", args{"ids": gapIDs(gaps)}).exec(ctx, conn)
	})
}

// Refilling stores how many rows the backfill has read, for the operator who waits.
func (s *Store) Refilling(ctx context.Context, rows int64) error {
	return s.do(ctx, "record the backfill's progress", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("saveBackfillProgress", args{"rows": rows}).exec(ctx, conn)
	})
}

// RefillFailed stores why a backfill left these gaps open, and withdraws their request. If a gap of all tables is given alone and
// with Only, the failure concerns just the given Entries: they get a gap of their own, and the request stays.
func (s *Store) RefillFailed(ctx context.Context, gaps []Gap, b Backfill) error {
	return s.do(ctx, "record why the backfill left gaps open", func(ctx context.Context, conn *pgx.Conn) error {
		if len(gaps) == 1 && gaps[0].Only && len(gaps[0].Entries) > 0 {
			g := gaps[0]
			split, err := one[bool](ctx, conn, s.bind("splitGap", args{
				"id": g.ID, "tables": g.Entries, "backfill": b.encode(conn),
				"detail": "the backfill of gap " + strconv.FormatInt(g.ID, 10) + " left out table " + stored.TableName(g.Entries[0]),
			}))
			if split || err != nil {
				return err
			}
		}
		if b.LacksOnlyProof() {
			if err := s.checkBackfilledServer(ctx, conn, gaps); err != nil {
				return err
			}
		}
		return s.bind("failBackfill", args{
			"ids": gapIDs(gaps), "unproven": column(gaps, unprovenAt), "backfill": b.encode(conn), "published": b.Published,
			"ends": column(gaps, func(g *Gap) string { return g.To.String() }),
		}).exec(ctx, conn)
	})
}

// Refilled closes requested or unproven gaps whose events are published. It fails if the server has changed since the claim: a
// restored one can have other rows, and lack what the backfill has quarantined.
func (s *Store) Refilled(ctx context.Context, gaps []Gap, b Backfill) error {
	return s.do(ctx, "close the gaps", func(ctx context.Context, conn *pgx.Conn) error {
		if err := s.checkBackfilledServer(ctx, conn, gaps); err != nil {
			return err
		}
		if b.Outcome == Declared {
			return s.closeOnDeclaration(ctx, conn, gaps, b)
		}
		_, err := closeBackfilled(ctx, conn, s.slot, gaps, b.encode(conn), Closing(b.Outcome), b.Proof)
		return err
	})
}

// closeBackfilled returns the ids of the gaps that it has closed. backfill has the columns to change, as JSON.
func closeBackfilled(ctx context.Context, db Executor, slot string, gaps []Gap, backfill string, as Closing, note string) ([]int64, error) {
	var end pglogrepl.LSN
	for _, g := range gaps {
		end = max(end, g.To)
	}
	return all[int64](ctx, db, bind("closeBackfilledGaps", args{
		"slot": slot, "ids": gapIDs(gaps), "losses": column(gaps, func(g *Gap) int { return g.Losses }), "unproven": column(gaps, unprovenAt),
		"end": end.String(), "backfill": backfill, "as": string(as), "note": note,
	}))
}

// Filled is the period of a backfill that has published, whether or not it closed its gap. Its records have timestamps
// between From and To. Noted is when the gap was recorded.
type Filled struct{ Noted, From, To time.Time }

// FilledGaps returns the periods of a slot's backfills.
func FilledGaps(ctx context.Context, db Executor, slot string) ([]Filled, error) {
	return all[Filled](ctx, db, bind("listBackfills", args{"slot": slot}))
}

// GivenUp is a gap that an operator has closed without a backfill.
type GivenUp struct {
	ID     int64     `json:"id"`
	Noted  time.Time `json:"noted_at"`
	By     string    `json:"by"`
	Reason string    `json:"reason"`
}

// GivenUpSince returns the gaps that were given up at or after a time.
func GivenUpSince(ctx context.Context, db Executor, slot string, since time.Time) ([]GivenUp, error) {
	return all[GivenUp](ctx, db, bind("listGivenUpGaps", args{"slot": slot, "since": since}))
}

// Closed is how a gap was closed.
type Closed struct {
	ClosedAs       Closing
	ClosedNote     string
	BackfillEvents *int64
	BackfillFrom   *time.Time
}

// LastClosed returns how the slot's last gap was closed.
func LastClosed(ctx context.Context, db Executor, slot string) (Closed, error) {
	return one[Closed](ctx, db, bind("readLastClosing", args{"slot": slot}))
}
