package tablescan

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Pass is one reading of some tables, which a later Snapshot can resume. A resumed Pass reads only rows that the first
// Snapshot saw, and leaves the others to the slot.
//
// Its position in a table is the number of unread rows, counted from the end, with a checksum of their row versions.
// A sort key would not do. An update, a rewrite or a reused transaction id makes an old row look new or moves it, and
// the slot does not bring such a row. The checksum proves that exactly the unread rows follow, in any order of a table.
type Pass struct {
	s        *Snapshot
	at       bookmark
	resumed  bool
	skip     map[uint32]int64 // the rows that an earlier attempt has read and that still exist, by OID
	inSlot   string           // the condition for rows that the slot may bring too
	overlaps bool
}

// bookmark is the stored position of a Pass.
type bookmark struct {
	Snapshot string            `json:"snapshot"` // the first attempt's, as xmin:xmax:xip
	Unread   map[uint32]*tally `json:"unread"`   // by OID
}

// tally identifies a set of row versions.
type tally struct {
	Rows     int64 `json:"rows"`
	Checksum int64 `json:"checksum"`
}

const (
	// rowVersionHash stays the same when a row is frozen or locked, and on a physical replica.
	rowVersionHash = "hashtidextended(ctid, pg_relation_filenode(tableoid)::bigint # (xmin::text::bigint << 32))"
	tallySQL       = "select count(*), coalesce(bit_xor(walpost_hash), 0) from (select " + rowVersionHash + " as walpost_hash from %s) versions"

	// slotHorizonSQL returns a transaction that is not newer than any which a slot will decode.
	slotHorizonSQL = "select coalesce(max(catalog_xmin::text), '') from pg_replication_slots where slot_name = $1"
)

// NewPass resumes at a Bookmark if the tables' unread rows are unchanged, and otherwise begins at the first row.
// The caller ensures that the slot has not moved since. oldest is the oldest transaction that the slot may bring, or
// empty if that is not known.
func (s *Snapshot) NewPass(ctx context.Context, tables []*catalog.Definition, from, oldest string) (_ *Pass, err error) {
	p := &Pass{s: s, skip: make(map[uint32]int64)}
	if p.inSlot, err = s.inSlotCondition(ctx, oldest); err != nil {
		return nil, err
	}
	if json.Unmarshal([]byte(from), &p.at) == nil {
		if p.resumed, err = p.seek(ctx, tables); err != nil || p.resumed {
			return p, err
		}
	}
	clear(p.skip)
	return p, p.begin(ctx, tables)
}

// inSlotCondition returns a condition that holds at least for the rows whose inserts the slot will decode.
func (s *Snapshot) inSlotCondition(ctx context.Context, oldest string) (string, error) {
	switch {
	case !s.opt.Existing:
		return "false", nil
	case oldest != "":
		return pg.WrittenAfter(oldest), nil
	}
	if err := s.conn.QueryRow(ctx, slotHorizonSQL, s.opt.Slot).Scan(&oldest); err != nil {
		return "", catalog.Describe("inspect the slot", err)
	}
	if oldest == "" {
		return "true", nil
	}
	return pg.RowAge("xmin") + " <= " + pg.Age(pg.QuoteLiteral(oldest)+"::xid"), nil
}

// begin tallies all rows. The rows of a user's query have no versions, so a Pass with one keeps no snapshot.
func (p *Pass) begin(ctx context.Context, tables []*catalog.Definition) error {
	p.at = bookmark{Unread: make(map[uint32]*tally)}
	if err := p.s.conn.QueryRow(ctx, "select pg_current_snapshot()::text").Scan(&p.at.Snapshot); err != nil {
		return catalog.Describe("take a snapshot", err)
	}
	for _, def := range tables {
		if hasQuery(def) {
			p.at.Snapshot = ""
			continue
		}
		rows := p.s.chosen(def)
		var all tally
		if err := rows.query(ctx, fmt.Sprintf(tallySQL, rows), &all.Rows, &all.Checksum); err != nil {
			return err
		}
		p.at.Unread[def.OID] = &all
	}
	return nil
}

// seek reports whether each table ends with its unread rows, and notes how many rows precede them.
func (p *Pass) seek(ctx context.Context, tables []*catalog.Definition) (bool, error) {
	if len(tables) != len(p.at.Unread) {
		return false, nil
	}
	for _, def := range tables {
		unread := p.at.Unread[def.OID]
		if unread == nil || hasQuery(def) {
			return false, nil
		}
		if *unread == (tally{}) {
			continue
		}
		rows := p.s.chosen(def).where(visibleIn(p.at.Snapshot))
		var found tally
		if err := rows.query(ctx, fmt.Sprintf(tallySQL, rows), &found.Rows, &found.Checksum); err != nil {
			return false, err
		}
		if found.Rows > unread.Rows {
			p.skip[def.OID] = found.Rows - unread.Rows
			rest, err := p.sorted(ctx, rows)
			if err != nil {
				return false, err
			}
			if err := rows.query(ctx, fmt.Sprintf(tallySQL, rest), &found.Rows, &found.Checksum); err != nil {
				return false, err
			}
		}
		if found != *unread {
			return false, nil
		}
	}
	return true, nil
}

// visibleIn returns the condition for rows that were committed in a snapshot of logical decoding. Such a snapshot also
// lists running subtransactions, and its xmax can be below its xmin, which the type pg_snapshot refuses.
func visibleIn(snapshot string) string {
	xmin, rest, _ := strings.Cut(snapshot, ":")
	xmax, running, _ := strings.Cut(rest, ":")
	newer := pg.WrittenSince(fmt.Sprintf("greatest(%s::xid8, %s::xid8)", pg.QuoteLiteral(xmin), pg.QuoteLiteral(xmax)))
	return fmt.Sprintf("not %s and xmin not in (select unnest(%s::xid8[])::xid)", newer, pg.QuoteLiteral("{"+running+"}"))
}

// sorted returns the SQL after FROM for the rows in a unique order, without those to skip.
func (p *Pass) sorted(ctx context.Context, rows rowSet) (string, error) {
	order, err := p.s.Order(ctx, rows.def)
	if !p.s.stateOf(rows.def).order.unique {
		order.By += ", tableoid, ctid"
	}
	return fmt.Sprintf("%s order by %s offset %d", rows, order.By, p.skip[rows.def.OID]), err
}

// Rows is Snapshot.Rows for the unread rows of one of the tables. A row counts as read once each has returned nil.
func (p *Pass) Rows(ctx context.Context, def *catalog.Definition, each func(row [][]byte, long *Long) error) error {
	if hasQuery(def) {
		p.overlaps = true
		return p.s.Rows(ctx, def, each)
	}
	unread := p.at.Unread[def.OID]
	if unread.Rows == 0 {
		return nil
	}
	rows := p.s.chosen(def)
	if p.resumed {
		rows = rows.where(visibleIn(p.at.Snapshot))
	}
	from, err := p.sorted(ctx, rows)
	if err != nil {
		return err
	}
	reader := newRowReader(p.s.conn, def, p.s.opt.LongRow)
	reader.extra = []string{rowVersionHash, "(" + p.inSlot + ")"}
	n := len(def.Columns)
	err = reader.readAll(ctx, from, func(row [][]byte, long *Long) error {
		hash, err := strconv.ParseInt(string(row[n]), 10, 64)
		if err != nil {
			return pg.WrongAnswer()
		}
		p.overlaps = string(row[n+1]) != "f"
		if err := each(row[:n], long); err != nil {
			return err
		}
		unread.Rows--
		unread.Checksum ^= hash
		return nil
	})
	if err == nil && p.resumed && *unread != (tally{}) {
		return &problem.Error{
			Kind: catalog.ErrInUse, Text: "the order of " + def.String() + " changed while the snapshot resumed",
			Fix: problem.Plain("no action is needed: the relay takes a new snapshot"),
		}
	}
	return err
}

// Resumed reports whether the Pass continues an earlier one.
func (p *Pass) Resumed() bool { return p.resumed }

// Overlaps reports whether the slot may also bring the row that Rows is passing to each.
func (p *Pass) Overlaps() bool { return p.overlaps }

// Remaining returns the number of rows that are left, or zero if a table has a query of its own.
func (p *Pass) Remaining() (rows uint64) {
	if p.at.Snapshot == "" {
		return 0
	}
	for _, unread := range p.at.Unread {
		rows += uint64(unread.Rows)
	}
	return rows
}

// Bookmark returns the position after the rows that were read, or "" if a table has a query of its own.
func (p *Pass) Bookmark() string {
	if p.at.Snapshot == "" {
		return ""
	}
	text, _ := json.Marshal(p.at) // strings and numbers cannot fail
	return string(text)
}
