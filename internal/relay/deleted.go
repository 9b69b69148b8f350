package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/retry"
	"github.com/walpost/walpost/internal/shell"
	"github.com/walpost/walpost/slot"
)

// deletedInterval is how often deleted rows are counted.
const deletedInterval = 10 * time.Second

// deletions keeps in the database how many rows had been deleted from the outbox tables when
// everything was published. The relay closes a gap only if no rows were deleted since.
type deletions struct {
	countedAt time.Time
	counted   checkpoint.Deletions // At is zero when it is kept
	newest    []string             // rows that were read before transactions ended that are in running
	running   []string
	kept      []string // of newest, last
}

// askedAgain is when it is looked whether these transactions have ended.
const askedAgain = 2 * time.Second

// rows decides whether the newest rows can be kept with what was counted now: as long as a
// transaction runs that was there when they were read, it may have given lower numbers to its rows.
func (d *deletions) rows(newest []string) {
	switch {
	case d.counted.Lately:
	case d.newest == nil:
		if !slices.Equal(newest, d.kept) {
			d.newest, d.running = newest, d.counted.Running
		}
	case d.counted.Ended(d.running):
		d.counted.Newest, d.kept, d.newest = d.newest, d.newest, nil
	}
}

// forget is for when another server may be there, which counts otherwise.
func (d *deletions) forget() { d.counted.At, d.newest, d.kept = 0, nil, nil }

// numberedBy finds the columns with the numbers of the rows.
func (r *recovery) numberedBy(ctx context.Context) func(table string) string {
	return func(table string) string {
		if r.opt.GrowingColumn == nil {
			return ""
		}
		column, known := r.numbers[table]
		if !known {
			var err error
			if column, err = r.opt.GrowingColumn(ctx, table); err != nil {
				r.log.Debug("not known which column grows", zap.String("table", table), zap.Error(err))
				return ""
			}
			if r.numbers == nil {
				r.numbers = make(map[string]string)
			}
			r.numbers[table] = column
		}
		return column
	}
}

// countDeleted counts, and keeps the number when the mark has reached the end of the WAL of that time,
// and it is known that the publication gave everything until then.
func (r *recovery) countDeleted(ctx context.Context) {
	d := &r.deletions
	now := r.publication.current()
	if !r.confirmer.onProvenStream() || r.confirmer.publicationError() != nil || now == nil {
		d.forget()
		return
	}
	if r.gaps.unwritten() || !r.advancedKept(ctx) {
		return // a gap begins with the number of before
	}
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	var err error
	switch {
	case d.counted.At > 0 && r.tracker.Mark() >= d.counted.At && r.monitor.Latest().ChangesKnownTo >= d.counted.At:
		if err = r.opt.Store.KeepDeleted(ctx, d.counted); err == nil {
			d.counted.At = 0
		}
	case d.counted.At == 0 && (r.now().Sub(d.countedAt) >= deletedInterval || d.newest != nil && r.now().Sub(d.countedAt) >= askedAgain):
		d.countedAt = r.now()
		newest := r.recent.rows.numbered(r.opt.Translator.Tables(), r.numberedBy(ctx))
		if d.counted, err = r.opt.Store.Deleted(ctx, now.OIDs()); err == nil {
			d.rows(newest)
		}
		if d.counted.Lately {
			d.counted.At = 0 // the number before it holds
		}
	}
	if err != nil {
		r.log.Debug("deleted rows not counted", zap.Error(err))
	}
}

// evidence says whether the tables still have everything that was written since the gaps began:
// either proof tells by what that is known, or doubt tells what may be missing. older says that
// rows from before the gaps were found.
//
// No table or partition of the gap may have been dropped, detached, truncated, swapped or left out of the
// configuration; partitions that walpost's cleanup dropped do not count. Then there are two proofs:
//
//   - The server's delete counter is valid, and has counted nothing but walpost's cleanup of published rows.
//   - No deletion by others was ever seen, and the rows' sequence numbers have no hole (slot.Snapshot.Holes). This is
//     needed where the counter was reset or may be late, or where the table may have been truncated and reloaded.
//
// The counter errs in both directions. PostgreSQL 14 misses an application's first deletions while
// that session stays idle. A period with track_counts off is seen only by a running relay, and so is a partition
// that was created and dropped again. Two concurrent inserts of one id with "on conflict do nothing"
// count as a deletion, which leaves the gap open.
func (r *Relay) evidence(ctx context.Context, gaps []checkpoint.Gap, from Missing, kept slot.Kept, older bool) (proof string, doubt *slot.Error, err error) {
	missing := func(format string, args ...any) (string, *slot.Error, error) {
		return "", &slot.Error{
			Text:     fmt.Sprintf(format, args...),
			HintText: `nothing tells whether rows were deleted before they were published: compare with what the application knows, then "walpost recover --give-up REASON"`,
		}, nil
	}
	if doubt := from.Emptied(); doubt != nil {
		return "", doubt, nil
	}
	var replaced, others, inserts []string
	for _, gap := range gaps {
		replaced, others = append(replaced, gap.Replaced...), append(others, gap.Others...)
	}
	if replaced = unique(replaced); len(replaced) > 0 {
		for _, name := range replaced {
			inserts = append(inserts, "insert into "+name+" overriding user value select * from THAT_TABLE")
		}
		doubt := &slot.Error{
			Text:     "what was written to another table that had the name " + strings.Join(replaced, " or ") + " for a while is not among them",
			HintText: "if there is such a table, publish its rows: " + strings.Join(inserts, "; ") + `; then "walpost recover --give-up REASON"`,
		}
		if len(others) > 0 {
			doubt.Text += ": " + strings.Join(unique(others), ", ") + " may have had that name"
		}
		if !slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.Reason != checkpoint.PublicationChanged }) {
			doubt.HintText = "if that table was in the publication, the stream may have brought its rows: look in Kafka first, and leave those out; " + doubt.HintText
		}
		return "", doubt, nil
	}
	switch waited, unpublished := droppedTables(gaps); {
	case len(waited) > 0 && slices.ContainsFunc(gaps, (checkpoint.Gap).FromDump):
		return missing("a gap was open before %s came from a dump, and nothing tells any more whether rows of that gap were deleted or dropped: they may be missing", strings.Join(waited, ", "))
	case len(waited) > 0 && reasonsOf(gaps).published:
		return missing("an earlier table %s was dropped, and the events of its rows may be missing", strings.Join(waited, ", "))
	case len(waited) > 0:
		return missing("what waited in %s when it was dropped is missing", strings.Join(waited, ", "))
	case len(unpublished) > 0 && !decided(gaps):
		return missing("%s was dropped: if it had left the publication before, what was written to it in between is missing", strings.Join(unpublished, ", "))
	}
	for _, gap := range gaps {
		if len(gap.Younger) > 0 {
			if doubt, err := unread(ctx, gap.Younger[0], "is younger than the gap", from); err != nil || doubt != nil {
				return "", doubt, err
			}
			return missing("%s is younger than the gap, and what was written to another table that had its name before may be missing", strings.Join(gap.Younger, ", "))
		}
	}
	is, tables := reasonsOf(gaps), from.Tables()
	if doubt, err := r.partitionsGone(ctx, gaps, tables, is.published); err != nil || doubt != nil {
		return "", doubt, err
	}
	if doubt, err := r.unconfigured(ctx, gaps, from); err != nil || doubt != nil {
		return "", doubt, err
	}
	if is.forgotten {
		return missing("nothing tells how many rows were deleted, because that was in walpost's tables, too: they may be missing")
	}
	// Rows that were published are from after those of any table that had the name before.
	if !older && len(tables) > 0 && slices.ContainsFunc(gaps, (checkpoint.Gap).FromDump) {
		if doubt, err := unread(ctx, tables[0].String(), "came from a dump", from); err != nil || doubt != nil {
			return "", doubt, err
		}
	}
	if !kept.All && !kept.Whole && !older {
		return missing("what was deleted from it may be missing")
	}
	n, err := r.deletedSince(ctx, &gaps[0], tables, is.published)
	switch {
	case err != nil:
		return "", nil, err
	case !n.counts:
		return missing("the server does not count deleted rows, because track_counts is off for it, for this database or for a role: some may be missing")
	case !n.known && !kept.All && !older:
		return missing("what was deleted from it may be missing")
	case n.known && n.rows > 0:
		return missing("%d rows were deleted since the gap began, and may be missing", n.rows)
	case is.published && n.deletes:
		return missing("rows were deleted after they were published, and may be missing now")
	case n.known && n.busy == "" && !kept.Reloaded && !(n.silent && n.deletes):
		return "the server has counted no deleted row since the gap began", nil, nil
	case !n.known && (n.deletes || kept.Counted && !older):
		return missing("nothing tells how many rows were deleted since the gap began, because the server has begun to count anew, as after a crash, a promotion or a restore, or did not count: they may be missing")
	}
	// No deletion is known, and the server's number is no proof: it has begun anew, a session has not added to it yet, or TRUNCATE has passed it by.
	recent := gaps[0].Recent
	if !kept.Sampled {
		recent = nil
	}
	err = from.Holes(ctx, recent, is.published)
	if lacking, ok := errors.AsType[*slot.Error](err); ok && errors.Is(err, slot.ErrTable) {
		switch {
		case n.known && kept.Reloaded:
			lacking = &slot.Error{Text: "the table may have been truncated and filled again, which the server does not count; " + lacking.Text, HintText: lacking.HintText}
		case n.known && n.busy == "":
			lacking = &slot.Error{Text: "rows are deleted from the table, and PostgreSQL 14 does not count what an idle session has deleted last; " + lacking.Text, HintText: lacking.HintText}
		case n.known:
			lacking = &slot.Error{
				Text:     "the session with PID " + n.busy + " is in a long transaction, and has not told the server yet whether it has deleted rows before",
				HintText: `when that transaction has ended, "walpost recover"; to end it: select pg_terminate_backend(` + n.busy + `)`,
			}
		}
		return "", lacking, nil
	}
	return "the rows that were published last before the gap are there, and the numbers that a sequence has given to the rows since have no hole but what it skips in a crash or a promotion (up to 32 rows that were deleted right before that would not show), or short ones where the application has often rolled inserts back before", nil, err
}

// unconfigured names a table of the gaps that may have rows from since they began, and is not read: another configuration has named it.
// A partition can have the name of its table there, and a table from a dump has another OID. What another slot reads since
// before the gap is missing there alone.
func (r *Relay) unconfigured(ctx context.Context, gaps []checkpoint.Gap, from Missing) (*slot.Error, error) {
	read := make(map[string]bool)
	for _, def := range from.Tables() {
		read[strconv.FormatUint(uint64(def.OID), 10)], read[def.String()], read[streamedAs(def)] = true, true, true
	}
	for _, gap := range gaps {
		for _, entry := range gap.Entries {
			oid, name, _ := strings.Cut(entry, " ")
			if oid == "0" || read[oid] || read[name] {
				continue
			}
			above, err := from.Above(ctx, name)
			if err != nil {
				return nil, err
			}
			if read[above] {
				continue
			}
			others, err := r.otherSlots(ctx, entry)
			if err != nil {
				return nil, err
			}
			others = slices.DeleteFunc(others, func(o checkpoint.OtherSlot) bool { return !o.Reads })
			if slices.ContainsFunc(others, func(o checkpoint.OtherSlot) bool { return o.Since <= gap.From }) {
				continue
			}
			if gap.Asked {
				r.log.Info("looking for new rows in a table that the relay does not read, for some minutes at most; new events wait meanwhile", zap.String("table", name))
			}
			written, known, err := from.Written(ctx, oid, name, gap.Asked)
			if err != nil {
				return nil, err
			}
			if known && !written {
				continue
			}
			doubt := &slot.Error{
				Text:     "the relay does not read " + name + ", which was an outbox and may have rows from since the gap began: its configuration does not name it",
				HintText: "name it there (--table " + shell.Quote(name) + `), restart walpost, and call "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first); if all its rows were published, or nobody wants them: "walpost recover --give-up REASON"`,
			}
			if !known { // all its events may be old, and gone from Kafka: named, it would publish them again
				doubt.Text += "; the relay could not look at its rows in time, or has no right to"
				doubt.HintText = `"walpost recover" looks at all of them, and new events wait meanwhile, for some minutes at most; the relay's role needs the right to read ` + name +
					`. If all its rows were published, or nobody wants them: "walpost recover --give-up REASON"`
			}
			if !known && gap.Asked { // it would take as long again
				doubt.HintText = "look yourself whether it has rows from since the gap began, which stops no events: " + newRowsSQL(name, checkpoint.OldestOf(gaps)) +
					`; if it has none, or all of these were published, or nobody wants them: "walpost recover --give-up REASON"; if some are missing, name the table in the configuration (--table ` + shell.Quote(name) +
					`), restart walpost, and call "walpost recover", which publishes all its rows that Kafka lacks (--plan shows them first)`
			}
			if len(others) > 0 { // naming it here, too, would publish all its events twice
				doubt.Text += "; the relay with " + checkpoint.RelayFlags(others[0].Slot) + " reads it now"
				doubt.HintText = `if that relay has published all its rows from since the gap began, or nobody wants them: "walpost recover --give-up REASON"`
			}
			return doubt, nil
		}
	}
	return nil, nil
}

// newRowsSQL looks for rows that a transaction or later ones have written.
func newRowsSQL(table, xid string) string {
	if t, err := slot.ParseTable(table); err == nil { // the name comes from walpost.gap
		table = t.String()
	} else {
		table = pg.QuoteIdent(table)
	}
	if xid == "" {
		return "select exists (select from " + table + ")"
	}
	return "select exists (select from " + table + " where " + pg.WrittenSince(pg.QuoteLiteral(xid)+"::xid8") + ")"
}

// unread names the tables that may have had the name of an outbox table, while no relay looked.
// why says what makes that possible.
func unread(ctx context.Context, name, why string, from Missing) (*slot.Error, error) {
	tables, err := from.Unread(ctx)
	if err != nil || len(tables) == 0 {
		return nil, err
	}
	var names, inserts []string
	for _, t := range tables {
		names = append(names, t.String())
		inserts = append(inserts, "insert into "+name+" overriding user value select * from "+t.String())
	}
	return &slot.Error{
		Text:     name + " " + why + ", and " + strings.Join(names, ", ") + " may have had its name before: it is published, has the columns of an outbox, and was not read",
		HintText: "if nobody has published its rows, do it: " + strings.Join(inserts, "; ") + `; then "walpost recover --give-up REASON"`,
	}, nil
}

// partitionsGone says which partitions may have taken rows with them that were not published. For
// events that were published once, those count, too, that walpost itself has dropped.
func (r *Relay) partitionsGone(ctx context.Context, gaps []checkpoint.Gap, tables []*slot.Definition, published bool) (*slot.Error, error) {
	call, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	gone, err := r.opt.Store.GonePartitions(call, oidsOf(tables))
	if err != nil {
		return nil, err
	}
	var attach, dropped, emptied []string
	unknown := false
	for _, g := range gone {
		switch {
		case !slices.ContainsFunc(gaps, func(gap checkpoint.Gap) bool { return gap.ID == g.Gap }), g.Cleaned && !published:
		case g.Name == "":
			unknown = true
		case g.Detached:
			attach = append(attach, "alter table "+g.Parent+" attach partition "+g.Name+" for values ...")
		case g.Emptied:
			emptied = append(emptied, g.Name)
		default:
			dropped = append(dropped, g.Name)
		}
	}
	doubt := &slot.Error{HintText: `nothing tells whether all their rows were published: compare with what the application knows, then "walpost recover --give-up REASON"`}
	switch {
	case len(attach) > 0:
		doubt.Text = "partitions were detached, and their rows are not among them"
		doubt.HintText = "attach them again, with the bounds that they had: " + strings.Join(unique(attach), "; ") + `; then "walpost recover". If all their rows were published: "walpost recover --give-up REASON"`
	case len(dropped) > 0:
		doubt.Text = "partitions were dropped, and rows may be missing with them: " + strings.Join(unique(dropped), ", ")
	case len(emptied) > 0:
		doubt.Text = "partitions were truncated, or written anew, and rows may be missing: " + strings.Join(unique(emptied), ", ")
	case unknown:
		doubt.Text = "nothing tells which partitions there were when the gap began, and one that is gone may have had rows"
	case published && slices.ContainsFunc(gaps, func(gap checkpoint.Gap) bool { return gap.PartitionsDropped }) &&
		slices.ContainsFunc(tables, func(def *slot.Definition) bool { return def.Partitioned }):
		doubt.Text = "partitions were dropped, or written anew, after their rows were published: these may be missing now"
	default:
		return nil, nil
	}
	return doubt, nil
}

func unique(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}

func oidsOf(tables []*slot.Definition) []uint32 {
	oids := make([]uint32, len(tables))
	for i, def := range tables {
		oids[i] = def.OID
	}
	return oids
}

// deletedRows is what the server's statistics say of the time since a gap began.
type deletedRows struct {
	counts  bool   // the server counts deleted rows
	known   bool   // it has not begun to count anew since
	rows    int64  // deleted since, where that is known
	deletes bool   // rows are deleted at all
	busy    string // PID of a session that may have deleted rows which are not counted yet; empty: there is none
	silent  bool   // an idle session may have, too
}

// deletedSince waits until the server has counted what other sessions have deleted, and what walpost has deleted
// before the gap was refilled. With cleaned, walpost's own cleanup counts for deletes.
func (r *Relay) deletedSince(ctx context.Context, gap *checkpoint.Gap, tables []*slot.Definition, cleaned bool) (n deletedRows, err error) {
	var busy []string // at the first look
	for began, first := r.now(), true; ; first = false {
		call, cancel := context.WithTimeout(ctx, checkpointTimeout)
		d, err := r.opt.Store.Deleted(call, oidsOf(tables))
		cancel()
		if first {
			busy = d.Busy
		}
		n = deletedRows{counts: d.In != "", deletes: gap.Deletes || d.Rows > 0 || cleaned && d.Cleaned > 0, busy: d.StillBusy(busy), silent: d.Silent}
		n.rows, n.known = gap.DeletedSince(d)
		n.known = n.known && !gap.FromDump() // the number is of other tables, also on a server from the same disk image
		enough := !n.counts ||
			n.deletes && !n.known || // nothing to compare with
			n.rows > 0 || d.All
		if err != nil || enough && !d.Lately || r.now().Sub(began) > checkpoint.CountedWithin {
			return n, err
		}
		if err := retry.Wait(ctx, 500*time.Millisecond); err != nil {
			return n, err
		}
	}
}

// decided says that an operator has looked, and named the rows that are wanted.
func decided(gaps []checkpoint.Gap) bool {
	return slices.ContainsFunc(gaps, func(g checkpoint.Gap) bool { return g.Wanted.All || !g.Wanted.From.IsZero() })
}
