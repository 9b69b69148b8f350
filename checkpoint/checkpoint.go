package checkpoint

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/failpoint"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Partition is a partition of a Kafka topic.
type Partition = codec.Partition

// Producer is a Kafka producer id with its epoch.
type Producer = codec.Producer

// Write identifies a record in a partition.
type Write = codec.Write

// Checkpoint is what a relay leaves for its successor. sql/schema/relay.sql describes the columns behind it.
type Checkpoint struct {
	SystemID     string
	Timeline     int32
	LSN          pglogrepl.LSN // the low-water mark
	KafkaCluster string        // the cluster that the offsets belong to
	// Offsets has every partition that the slot's relays may have written to. Their records below these offsets are
	// at or below LSN.
	Offsets map[Partition]int64
	// Writes has the last own record below an offset of Offsets, where that is known.
	Writes map[Partition]Write
	// Exact reports that no event before LSN has a record at or after Offsets, and that the slot has passed no event after
	// LSN. A loaded value is that of ExactEpoch; see IsExactIn. A Save without an LSN keeps the stored value if Exact is set.
	Exact bool
	// Foreign are partitions without events of this slot, whose offsets Save deletes. None may be in Offsets.
	Foreign []Partition
	// Older are offsets that precede all records of the transactions from PublishedBefore on. Only Load sets them.
	Older map[Partition]int64
	// Producers may have written after Offsets. It is empty if they are not known.
	Producers []Producer
	// InFlightBytes is the largest buffer of the relays that have published events after LSN. It is zero if that is
	// not known, or if they did not all publish in the stream's order. It is stored only with Producers.
	InFlightBytes int64
	// Publication is the fingerprint of the publication and its outbox tables at the relay's last check.
	Publication string
	// Tables are or were outboxes of the slot, each as "oid schema.name" with its configured name. Save replaces the
	// whole list, unless it is nil.
	Tables []string
	// Ahead is how many bytes beyond LSN the slot may be confirmed before the next save. It is zero after a clean
	// shutdown, and nil if it is not known.
	Ahead *int64
	// LastTransactions has the id of the transaction that was published last from each table. Load does not set it.
	LastTransactions map[string]string
	// Unpublished is the age of the oldest event that may be unpublished. If it is nil, Save keeps the stored time.
	Unpublished *time.Duration
	// OnlyKafkaChanged limits a fresh Save to the offsets: the stored position and transaction ids still hold.
	OnlyKafkaChanged bool

	// Save ignores the remaining fields.

	// TopicIDs are the ids in KafkaCluster of the topics that have records. See KeepTopicIDs.
	TopicIDs map[string]string
	// SavedAt is the time of the last save, or zero.
	SavedAt time.Time
	// Owner is the instance that claimed the checkpoint last.
	Owner string
	// PublishedBefore is a transaction id, or empty: what older transactions wrote is published or predates the slot.
	PublishedBefore string
	// Began is where the slot begins, if that is known and nothing has been published from it.
	Began pglogrepl.LSN
	// WentBack reports that the database lacks this process's latest writes to the quarantine.
	WentBack bool
	// Epoch is the number of claims. It is zero if no relay has used the slot.
	Epoch int64
	// ExactEpoch is the epoch of the last relay that has stored Exact, or zero.
	ExactEpoch int64
	// Gaps are the open gaps.
	Gaps []Gap
	// Original reports that the checkpoint is known not to come from a dump. The database may have been upgraded or
	// copied as files.
	Original bool
	// DatabaseID is a random id that all slots of a database and its clones share. Old checkpoints have none.
	DatabaseID string
	// Installation is empty, except in a database that an operator has declared a clone.
	Installation string
	// InDoubt is why this database may be a clone. No relay starts unless it is empty.
	InDoubt string
	// Role is the role that the last relay logged in as.
	Role string
	// InVain is what the last relay found missing in Kafka. See Store.WaitedInVain.
	InVain []string
	// CompareTo is set until the events that only Kafka has are listed. See Store.CompareTo.
	CompareTo pglogrepl.LSN
	// Advanced is set while a relay checks whether something else advanced the slot. See Store.NoteAdvanced.
	Advanced *Gap
	// Snapshot is the result of Store.Snapshot.
	Snapshot Snapshot
	// SnapshotProgress is the document of Store.NoteSnapshotProgress, or empty.
	SnapshotProgress string
}

// Position returns LSN, or zero if c is nil.
func (c *Checkpoint) Position() pglogrepl.LSN {
	if c == nil {
		return 0
	}
	return c.LSN
}

// Claims returns Epoch, or zero if c is nil.
func (c *Checkpoint) Claims() int64 {
	if c == nil {
		return 0
	}
	return c.Epoch
}

// IsExactIn reports whether the relay with this epoch has left exact offsets. c may be nil.
func (c *Checkpoint) IsExactIn(epoch int64) bool { return c != nil && c.Exact && c.ExactEpoch == epoch }

// Known reports whether the slot has existed, so that events may be missing if it is gone. c may be nil.
func (c *Checkpoint) Known() bool { return c != nil && (c.LSN > 0 || c.PublishedBefore != "") }

// producerEntries returns the value of the column producers.
func (c *Checkpoint) producerEntries() []string {
	entries := column(c.Producers, func(p *Producer) string { return stored.FormatProducer(p.ID, p.Epoch) })
	return stored.WithInFlight(entries, c.InFlightBytes)
}

// checkpointRow is the result of loadCheckpoint.
type checkpointRow struct {
	Checkpoint
	Saved              *time.Time
	ProducerEntries    []string
	AdvancedJSON       *string
	UnpublishedSeconds *float64
	HasGaps            bool
}

type offsetRow struct {
	Partition
	LogOffset, OlderOffset int64
	TopicID                stored.TopicID
	Write                  []int64 // the offset and the producer id, or nil
}

// Read returns the checkpoint of a slot, or nil if there is none.
func Read(ctx context.Context, conn *pgx.Conn, slot string) (*Checkpoint, error) {
	return readAfter(ctx, conn, slot)
}

// readAfter is Read with statements that precede it in the same round trip.
func readAfter(ctx context.Context, conn *pgx.Conn, slot string, before ...query) (*Checkpoint, error) {
	var row *checkpointRow
	read := func() error {
		var b pg.Batch
		for _, q := range before {
			b.Add(q.sql(), []any{q.args}, []any{nil}, nil)
		}
		queue(&b, bind("loadCheckpoint", args{"slot": slot}), func(r *checkpointRow) error {
			row, r.Offsets, r.Older = r, map[Partition]int64{}, map[Partition]int64{}
			return nil
		})
		queue(&b, bind("loadOffsets", args{"slot": slot}), func(o *offsetRow) error {
			if row != nil {
				row.addOffset(o)
			}
			return nil
		})
		return classify(b.Run(ctx, conn))
	}
	err := pg.Savepoint(ctx, conn, read)
	if row == nil && errors.Is(err, ErrNoStore) {
		exists, unreadable := one[bool](ctx, conn, bind("checkpointExists", args{"slot": slot}))
		if unreadable == nil && !exists {
			err = nil // without a checkpoint, the other tables do not matter
		}
	}
	if err == nil && row != nil && row.HasGaps {
		row.Gaps, err = OpenGaps(ctx, conn, slot)
	}
	if err != nil || row == nil {
		return nil, err
	}
	return row.decode()
}

func (c *Checkpoint) addOffset(o *offsetRow) {
	c.Offsets[o.Partition], c.Older[o.Partition] = o.LogOffset, o.OlderOffset
	if len(o.Write) == 2 {
		if c.Writes == nil {
			c.Writes = make(map[Partition]Write)
		}
		c.Writes[o.Partition] = Write{Offset: o.Write[0], ProducerID: o.Write[1]}
	}
	if id, ok := o.TopicID.In(c.KafkaCluster); ok {
		if c.TopicIDs == nil {
			c.TopicIDs = make(map[string]string)
		}
		c.TopicIDs[o.Topic] = id
	}
}

func (r *checkpointRow) decode() (*Checkpoint, error) {
	c := &r.Checkpoint
	c.SavedAt = zeroIfNull(r.Saved)
	if r.UnpublishedSeconds != nil {
		c.Unpublished = new(time.Duration(*r.UnpublishedSeconds * float64(time.Second)))
	}
	for _, entry := range r.ProducerEntries {
		id, epoch, err := stored.ParseProducer(entry)
		if err != nil {
			return nil, err
		}
		c.Producers = append(c.Producers, Producer{ID: id, Epoch: epoch})
	}
	c.InFlightBytes = stored.ParseInFlight(r.ProducerEntries)
	if r.AdvancedJSON != nil {
		var a advance
		if err := json.Unmarshal([]byte(*r.AdvancedJSON), &a); err != nil {
			return nil, err
		}
		c.Advanced = &Gap{
			From: a.From, To: a.To, Reason: SlotMoved, PublishedBefore: a.PublishedBefore, NotedAt: a.NotedAt, Offsets: offsetMap(a.Offsets),
			Promoted: a.Promoted, PromotedIn: a.PromotedIn,
		}
	}
	return c, nil
}

// Load returns the checkpoint, or nil if there is none.
func (s *Store) Load(ctx context.Context) (*Checkpoint, error) {
	return fetch(ctx, s, "load checkpoint", func(ctx context.Context, conn *pgx.Conn) (*Checkpoint, error) {
		c, err := Read(ctx, conn, s.slot)
		if c != nil {
			err = s.detectLostWrites(ctx, conn)
			c.WentBack = s.wentBack
		}
		return c, err
	})
}

// Claim takes the checkpoint over and returns it. From then on, no earlier relay can save it. of supplies Ahead,
// and the history and Kafka cluster if the checkpoint has none. owner names this relay for operators.
func (s *Store) Claim(ctx context.Context, of Checkpoint, owner string) (*Checkpoint, error) {
	return s.ClaimAfter(ctx, AnyEpoch, of, owner)
}

// AnyEpoch makes ClaimAfter unconditional.
const AnyEpoch int64 = -1

// ClaimAfter is Claim for a caller that has read the checkpoint with this epoch, or zero if there was none. If the
// checkpoint has another epoch, it changes nothing and returns ErrTakenOver.
func (s *Store) ClaimAfter(ctx context.Context, epoch int64, of Checkpoint, owner string) (*Checkpoint, error) {
	type result struct {
		Epoch  int64
		Unused bool
		Server string
	}
	return fetch(ctx, s, "claim checkpoint", func(ctx context.Context, conn *pgx.Conn) (*Checkpoint, error) {
		if err := failpoint.Fail("checkpoint.before-claim"); err != nil {
			return nil, err
		}
		if err := s.checkOnlyServer(ctx, conn); err != nil {
			return nil, err
		}
		claim := func(cleaned bool) (result, error) {
			return one[result](ctx, conn, s.bind("claim", args{
				"system_id": of.SystemID, "timeline": of.Timeline, "kafka_cluster": of.KafkaCluster, "owner": owner, "ahead": of.Ahead, "cleaned": cleaned,
				"after": epoch,
			}))
		}
		claimed, err := claim(false)
		if errors.Is(err, pgx.ErrNoRows) {
			err = s.prepareClaim(ctx, conn, epoch, of.SystemID)
			if err == nil {
				claimed, err = claim(true)
			}
		}
		if errors.Is(err, pgx.ErrNoRows) { // the row has changed between the statements
			return nil, ErrTakenOver
		}
		if err != nil {
			return nil, err
		}
		s.epoch, s.owner, s.claimedOn = claimed.Epoch, owner, claimed.Server
		if err := failpoint.Fail("checkpoint.after-claim"); err != nil {
			return nil, err
		}
		s.lastDigest, s.lastPublished, s.wentBack = "", 0, false
		if claimed.Unused {
			if _, err := s.bind("beginCounting", nil).inquire(ctx, conn, func(q query) error { return q.execIfUsable(ctx, conn) }); err != nil {
				return nil, err
			}
		}
		// A new snapshot shows what was saved while the claim waited.
		lock := s.claimLock()
		c, err := readAfter(ctx, conn, s.slot, lock...)
		if lock != nil && pg.IsRefusal(err) {
			return Read(ctx, conn, s.slot)
		}
		return c, err
	})
}

// prepareClaim clears what a checkpoint from another cluster or a dump must lose before it is claimed. It returns
// ErrTakenOver instead if the claim would fail because of its epoch.
func (s *Store) prepareClaim(ctx context.Context, conn *pgx.Conn, epoch int64, systemID string) error {
	if epoch != AnyEpoch {
		last, err := one[claimRow](ctx, conn, s.bind("readClaim", nil))
		if err != nil {
			return err
		}
		if last.Epoch != epoch {
			return fmt.Errorf("%w: %s has claimed it", ErrTakenOver, last.Owner)
		}
	}
	if err := s.bind("forgetForeignPositions", args{"system_id": systemID}).execIfUsable(ctx, conn); err != nil {
		return err
	}
	return s.bind("forgetDumpedAdvance", nil).execIfUsable(ctx, conn)
}

// Save stores c durably. Partitions that c lacks keep their offsets, and neither the position nor an offset goes
// back. With fresh, c replaces the position and all offsets.
//
// After another relay's claim, Save writes nothing and returns ErrTakenOver. A relay that was frozen must not add a
// partition that its successor has not scanned.
func (s *Store) Save(ctx context.Context, c Checkpoint, fresh bool) error {
	offsets := offsetList(c.Offsets)
	var unpublished *float64
	if c.Unpublished != nil {
		unpublished = new(c.Unpublished.Seconds())
	}
	return s.do(ctx, "save checkpoint", func(ctx context.Context, conn *pgx.Conn) error {
		if err := failpoint.Fail("checkpoint.before-save"); err != nil {
			return err
		}
		lsn, err := s.checkPosition(ctx, conn, c.LSN)
		if err != nil {
			return err
		}
		values := args{
			"system_id": c.SystemID, "timeline": c.Timeline, "lsn": lsn.String(), "kafka_cluster": c.KafkaCluster, "fresh": fresh,
			"publication": c.Publication, "tables": c.Tables, "ahead": c.Ahead, "last_transactions": jsonObject(c.LastTransactions), "unpublished": unpublished,
			"fresh_position":     fresh && !c.OnlyKafkaChanged,
			"producers":          c.producerEntries(),
			"topics":             column(offsets, func(o *partitionOffset) string { return o.Topic }),
			"partitions":         column(offsets, func(o *partitionOffset) int32 { return o.Number }),
			"offsets":            column(offsets, func(o *partitionOffset) int64 { return o.Offset }),
			"foreign_topics":     column(c.Foreign, func(p *Partition) string { return p.Topic }),
			"foreign_partitions": column(c.Foreign, func(p *Partition) int32 { return p.Number }),
			"exact":              c.Exact && lsn == c.LSN && !s.released,
			"write_offsets":      column(offsets, func(o *partitionOffset) int64 { return c.writeIn(o.Partition).Offset }),
			"write_producers":    column(offsets, func(o *partitionOffset) int64 { return c.writeIn(o.Partition).ProducerID }),
		}
		result, err := one[struct{ Saved, ShiftDue bool }](ctx, conn, s.bind("save", values))
		if err != nil {
			return err
		}
		if !result.Saved {
			return s.claimError(ctx, conn)
		}
		s.released = false
		if s.polls { // in the same transaction, since a polling relay's connection counts as pooled
			if err := s.bind("saveCursorProgress", nil).exec(ctx, conn); err != nil {
				return err
			}
		}
		if result.ShiftDue || s.polls { // the cursor's progress may have made it due
			if err := s.bind("shiftOffsets", nil).exec(ctx, conn); err != nil {
				return err
			}
		}
		return failpoint.Fail("checkpoint.after-save")
	})
}

// writeIn returns a partition's last write. Its offset is negative if none is known.
func (c *Checkpoint) writeIn(p Partition) Write {
	write, known := c.Writes[p]
	if !known {
		write.Offset = -1
	}
	return write
}

// checkPosition returns the position that Save may store on conn's server: mark, or zero to keep the stored one.
func (s *Store) checkPosition(ctx context.Context, conn *pgx.Conn, mark pglogrepl.LSN) (pglogrepl.LSN, error) {
	if err := s.checkOnlyServer(ctx, conn); err != nil || s.polls {
		return mark, err
	}
	// A primary that is behind its standby was restored or promoted early. It will give these positions to other
	// transactions, which would count as published (I1).
	if s.readsStandby.Load() {
		end, err := one[pglogrepl.LSN](ctx, conn, bind("readInsertPosition", nil))
		if err != nil {
			return 0, err
		}
		if mark > end {
			return 0, &pg.Error{Text: fmt.Sprintf("the standby has sent WAL up to %s, but the primary's WAL ends at %s", mark, end)}
		}
	}
	if s.verifiedOn != conn {
		if err := s.detectLostWrites(ctx, conn); err != nil {
			return 0, err
		}
		s.verifiedOn = conn
	}
	if s.wentBack && s.checkClaimedServer(ctx, conn) != nil {
		return 0, nil // the mark would vouch for quarantined events that a restore has removed
	}
	return mark, nil
}

// WaitedInVain stores what the relay found missing in Kafka, such as a coordinator, so that the next start waits less.
func (s *Store) WaitedInVain(ctx context.Context, what []string) error {
	return s.do(ctx, "record the unavailable Kafka resources", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("saveInVain", args{"entries": what}))
	})
}

// advance is the gap in the column advanced.
type advance struct {
	From, To        pglogrepl.LSN
	PublishedBefore string
	NotedAt         time.Time
	Offsets         []partitionOffset
	Promoted        bool
	PromotedIn      string `json:",omitempty"`
}

// NoteAdvanced stores the gap that there is if an operator or another tool has advanced the slot, while the relay
// compares those events with Kafka. nil clears it.
func (s *Store) NoteAdvanced(ctx context.Context, gap *Gap) error {
	var document *string
	if gap != nil {
		text, err := json.Marshal(advance{gap.From, gap.To, gap.PublishedBefore, gap.NotedAt, offsetList(gap.Offsets), gap.Promoted, gap.PromotedIn})
		if err != nil {
			return err
		}
		document = new(string(text))
	}
	return s.do(ctx, "record that the slot may have been advanced externally", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("saveAdvance", args{"gap": document}))
	})
}

// partitionOffset is an element of the JSON lists of offsets.
type partitionOffset struct {
	Partition
	Offset int64
}

func offsetList(offsets map[Partition]int64) (list []partitionOffset) {
	for p, offset := range offsets {
		list = append(list, partitionOffset{p, offset})
	}
	return list
}

// offsetMap is the inverse of offsetList. A partition's last entry counts.
func offsetMap(list []partitionOffset) map[Partition]int64 {
	offsets := make(map[Partition]int64, len(list))
	for _, o := range list {
		offsets[o.Partition] = o.Offset
	}
	return offsets
}

// WrittenUpTo returns a WAL position after everything that the Store has written.
func (s *Store) WrittenUpTo(ctx context.Context) (pglogrepl.LSN, error) {
	return s.readPosition(ctx, bind("readFlushPosition", nil))
}

// StandbysNeed is WrittenUpTo if logical slots wait for standbys (synchronized_standby_slots), and otherwise zero.
func (s *Store) StandbysNeed(ctx context.Context) (pglogrepl.LSN, error) {
	return s.readPosition(ctx, bind("readPositionForStandbys", nil))
}

func (s *Store) readPosition(ctx context.Context, q query) (pglogrepl.LSN, error) {
	return fetch(ctx, s, "read the end of the WAL", func(ctx context.Context, conn *pgx.Conn) (pglogrepl.LSN, error) {
		return one[pglogrepl.LSN](ctx, conn, q)
	})
}

// PublishedBefore returns Checkpoint.PublishedBefore, or "" if there is no checkpoint.
func PublishedBefore(ctx context.Context, db Executor, slot string) (xid string, err error) {
	return oneOrZero[string](ctx, db, bind("readPublishedBefore", args{"slot": slot}))
}

// KafkaInUse returns the id of the Kafka cluster to which the slot's current relay publishes, or "" until that relay
// has saved it.
func KafkaInUse(ctx context.Context, db Executor, slot string) (string, error) {
	cluster, err := oneOrZero[string](ctx, db, bind("readKafkaInUse", args{"slot": slot}))
	return cluster, ignoreRefusedSessions(err)
}

// Late returns the time before which everything is published, if the slot's current relay is more than five minutes
// behind, and otherwise zero. began is false if that relay has not saved yet, in which case no event need be waiting.
func Late(ctx context.Context, db Executor, slot string) (since time.Time, began bool, err error) {
	row, err := oneOrZero[struct {
		Since time.Time
		Began bool
	}](ctx, db, bind("readLateness", args{"slot": slot}))
	return row.Since, row.Began, ignoreRefusedSessions(err)
}

// ignoreRefusedSessions drops the error of a server that refuses to show its sessions.
func ignoreRefusedSessions(err error) error {
	if pg.IsRefusal(err) && !errors.Is(err, ErrNoStore) {
		return nil
	}
	return err
}
