package retention

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// Kept says why a row stays.
type Kept string

// The reasons, in the order in which they are looked for.
const (
	Undated     Kept = "undated"     // nothing tells when it was written
	Young       Kept = "young"       // it is not old enough yet
	InGap       Kept = "gap"         // it may be missing in Kafka
	Unpublished Kept = "unpublished" // not known to be published, or not confirmed by another reader
	Last        Kept = "last"        // the newest published row, as a proof
	Quarantined Kept = "quarantined"
	Held        Kept = "held"       // by walpost.hold
	Unfinished  Kept = "unfinished" // it does not meet Table.Condition
)

// Reasons lists them.
var Reasons = []Kept{Undated, Young, InGap, Unpublished, Last, Quarantined, Held, Unfinished}

// NoTime is the reason of Undated rows in words, and NoTimeHint what mends it.
const (
	NoTime     = "their time column is null"
	NoTimeHint = "fill in the time column, or set retention.time_column to another column"
)

const deletable = "deletable"

// rule says which rows of a table may go. The lists are ages of transactions: a row stays unless its
// transaction is older than all of them.
type rule struct {
	published, gaps, last []string
	// blocked says why nothing is known to be published; empty: something is.
	blocked string
	hint    *problem.Remedy
	// slow is the slot that has published or confirmed the least; empty: it is the relay's own. before is its
	// transaction id, and idle what to do if that slot is not needed any more.
	slow   string
	idle   *problem.Remedy
	before uint64
	gap    *problem.Remedy
	// pendingPartitions and gapPartitions are the OIDs of the partitions that await a comparison with Kafka, or have a gap.
	pendingPartitions, gapPartitions []uint32
	// without are relays for which no row is kept.
	without []without
}

// without is a relay whose slot is gone. unpublished is a condition: it is not known to have published a row.
type without struct{ slot, unpublished string }

// unpublished is an SQL array that says of a row which of these relays may not have published it.
func (r *rule) unpublished() string {
	terms := make([]string, len(r.without))
	for i, w := range r.without {
		terms[i] = w.unpublished
	}
	return "array[" + strings.Join(terms, ", ") + "]::boolean[]"
}

// waits adds what a reader of the table has published or confirmed.
func (r *rule) waits(name, before string, idle *problem.Remedy) {
	r.published = append(r.published, full(before))
	if n, err := strconv.ParseUint(before, 10, 64); err == nil && (len(r.published) == 1 || n < r.before) {
		r.slow, r.before, r.idle = name, n, idle
	}
}

// look finds that out. The order matters: what a relay has published is read before the
// gaps, and the publication after that. If it was changed in between, it is not what the relay
// has noted; and before a relay notes a new one, it has noted the gap.
func (s *Sweeper) look(ctx context.Context, t *Table) (r rule, err error) {
	list, err := s.facts.publishersOf(ctx, t.Def)
	if err != nil {
		return r, err
	}
	gaps, err := checkpoint.GapsOfTable(ctx, s.Conn, t.Def.OID, t.Def.String())
	if err != nil {
		return r, err
	}
	if len(list) == 0 || list[0].Slot != s.Slot {
		list = append([]checkpoint.Publisher{{Slot: s.Slot}}, list...)
	}
	pollers, err := checkpoint.PollersOf(ctx, s.Conn, t.Def.Table.String())
	if err != nil {
		return r, err
	}
	for _, p := range pollers {
		gone := problem.Do("if cursor %s is no longer used: delete from walpost.poll_cursor where source = %s", p.Source, pg.QuoteLiteral(p.Source))
		if p.MarkColumn == "" {
			gone = problem.Do("if cursor %s is no longer used: %q", p.Source, walpost.SlotDropWhy.For(checkpoint.RelayFlags(p.Source)))
		}
		undecided, err := checkpoint.Undecided(ctx, s.Conn, p.Source)
		if err != nil {
			return r, err
		}
		if r.blocked, r.hint = unpolled(&p, undecided); r.blocked != "" {
			if p.Source != s.Slot {
				r.hint = r.hint.OrElse(gone)
			}
			return r, nil
		}
		r.waits(s.other(p.Source), p.PublishedBefore, gone)
	}
	for i := range list {
		p := &list[i]
		if p.InDoubt == "" && slices.ContainsFunc(pollers, func(polled checkpoint.Polled) bool { return polled.Source == p.Slot }) {
			err := catalog.CheckPolledSince(ctx, s.Conn, p.Publication)
			if unchecked, definite := catalog.Definite(err); definite {
				r.blocked, r.hint = unchecked.Text, unchecked.Remedy()
				return r, nil
			} else if err != nil {
				return r, err
			}
			continue // its cursor tells the rest
		}
		if p.Gone {
			ages := []string{full(p.PublishedBefore)}
			if r.without = append(r.without, without{p.Slot, youngerThan(ages)}); !p.Began || p.PublishedBefore == "" {
				r.without[len(r.without)-1].unpublished = "true"
			}
			continue
		}
		why, hint := s.unproven(p)
		if why == "" && checkpoint.IsCursor(p.Slot) {
			why, hint = "cursor "+p.Slot+" does not exist", problem.Do("%q recreates it", walpost.Init.For(checkpoint.RelayFlags(p.Slot)))
		}
		left := false
		if why == "" {
			if left, err = s.publishes(ctx, p, t, &r); err != nil {
				if _, definite := catalog.Definite(err); !definite {
					return r, err
				}
				why, hint = err.Error(), problem.Do("the relay of slot %s checks this automatically", p.Slot).
					Or("if it persists, check that its role has SELECT on the table, and run %q for that slot", walpost.Status)
			}
		}
		if why != "" {
			if r.blocked, r.hint = why, hint; p.Slot != s.Slot {
				r.hint = r.hint.OrElse(idle(p))
			}
			return r, nil
		}
		r.waits(s.other(p.Slot), p.PublishedBefore, idle(p))
		if p.Last != "" && !left {
			r.last = append(r.last, short(p.Last))
		}
	}
	for _, g := range gaps {
		r.gap = problem.Do("gap %d of slot %s: %q shows how to close it", g.ID, g.Slot, walpost.Status.For(checkpoint.RelayFlags(g.Slot)))
		if g.Slot != s.Slot {
			r.gap = r.gap.Or(ifRetired)
		}
		if partition := g.Partition(); partition != 0 {
			r.gapPartitions = append(r.gapPartitions, partition)
			continue
		}
		if g.PublishedBefore == "" {
			r.blocked, r.hint = "all rows may be missing in Kafka", r.gap
			return r, nil
		}
		r.gaps = append(r.gaps, full(g.PublishedBefore))
		if last, known := g.LastTransactions[t.Def.String()]; known {
			r.last = append(r.last, short(last))
		}
	}
	return r, s.otherReaders(ctx, &r)
}

// other is the name of another slot, and empty for that of the relay.
func (s *Sweeper) other(name string) string {
	if name == s.Slot {
		return ""
	}
	return name
}

// idle says what to do if another relay is not needed any more.
func idle(p *checkpoint.Publisher) *problem.Remedy {
	if p.NoSlot {
		return problem.Do("if slot %s is no longer used: delete from walpost.checkpoint where slot = %s", p.Slot, pg.QuoteLiteral(p.Slot))
	}
	return problem.Do("if slot %s is no longer used: %q", p.Slot, walpost.SlotDropNamed.With(p.Slot))
}

// ifRetired extends the hint for another slot's gap.
const ifRetired = "if that slot is no longer used, see docs/operator-commands.md#when-a-gap-closes"

// The hints for rows that predate the slot or the cursor. Cleanup keeps all rows until an operator has decided on them.
var (
	OlderThanSlotHint = problem.Do("start the relay once with --snapshot initial to publish them, after the newer events that Kafka already has").
				Or("for the alternative (--snapshot none), see docs/configuration.md#rows-that-exist-before-init")
	OlderThanCursorHint = problem.If("no relay has polled yet", "start it with --snapshot initial to publish them").
				Else("Otherwise publish them with %q, and then start the relay once with --snapshot none", walpost.ReplayTo)
)

// nobodyDecided keeps all rows: nothing tells the older ones from those that are published.
const nobodyDecided = "an operator must decide whether to publish the rows that are older than "

// unpolled says why a cursor does not tell what is published.
func unpolled(p *checkpoint.Polled, undecided bool) (why string, hint *problem.Remedy) {
	switch {
	case p.PublishedBefore == "":
		return "cursor " + p.Source + " was created in another database", problem.Do(`see "Another database" in docs/polling.md`)
	case !p.Used: // the first relay decides whether the rows from before the cursor are events
		return "no relay has polled with cursor " + p.Source + " yet, and the first one may publish older rows, too",
			problem.Do("start %q", walpost.Run.For(checkpoint.RelayFlags(p.Source)))
	case undecided:
		return nobodyDecided + "cursor " + p.Source, OlderThanCursorHint
	}
	return "", nil
}

// unproven says why a relay's checkpoint does not tell what is published.
func (s *Sweeper) unproven(p *checkpoint.Publisher) (why string, hint *problem.Remedy) {
	of := ""
	if p.Slot != s.Slot {
		of = " " + checkpoint.RelayFlags(p.Slot)
	}
	runs := problem.Do("start %q", walpost.Run.For(of)).Or("if it is already running, check %q", walpost.Status.For(of))
	switch {
	case p.InDoubt != "":
		return "cannot determine whether this database is a clone: " + p.InDoubt, problem.Do(`run %q, or use "--copy" if it is a clone`, walpost.InitOriginal.For(of))
	case p.Snapshot == checkpoint.SnapshotBegun, s.Initial && p.Slot == s.Slot && (p.Snapshot == checkpoint.SnapshotNone || p.Snapshot == checkpoint.SnapshotUndecided):
		return "the rows from before slot " + p.Slot + " are still to be published", runs
	case p.Snapshot == checkpoint.SnapshotUndecided:
		return nobodyDecided + "slot " + p.Slot, OlderThanSlotHint
	case !p.Knows || !p.Began:
		return "no relay has published events of this table from slot " + p.Slot, runs
	case p.PublishedBefore == "":
		return "slot " + p.Slot + " has no record yet of which rows were published", problem.Do("no action is needed: cleanup starts after more events are published")
	}
	return "", nil
}

// publishes says whether the publication is as that relay has seen it last. left says that the table is not one of
// another relay's any more: what that relay has published tells of the rows from before, and no later ones come to it.
// It adds the partitions that the relay has yet to compare to r.
func (s *Sweeper) publishes(ctx context.Context, p *checkpoint.Publisher, t *Table, r *rule) (left bool, err error) {
	known := s.facts.markOf(ctx, p)
	if known.unchanged[t.Def.OID] {
		return false, nil
	}
	def, mark := t.Def, known.mark
	var now *catalog.Published
	err = (&Table{Def: def, checked: t.checked}).work(false).Do(ctx, s.Conn, func(pgx.Tx) (err error) { // it may read the first rows
		now, err = catalog.CheckPublicationSince(ctx, s.Conn, mark, []catalog.Table{def.Table})
		return err
	})
	if _, definite := catalog.Definite(err); definite && p.Slot != s.Slot && mark.Lacks(def.OID) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	for _, partition := range now.PendingPartitions() {
		r.pendingPartitions = append(r.pendingPartitions, partition.OID)
	}
	return false, now.Unchanged(mark)
}

// otherReaders adds what readers of other tools have confirmed, for which it may wait a little.
func (s *Sweeper) otherReaders(ctx context.Context, r *rule) error {
	before, slow, err := checkpoint.ReadersConfirmed(ctx, s.Conn, s.Slot)
	for end := s.now().Add(s.Wait); err == nil && slow != "" && s.now().Before(end); {
		// The pair that was taken first, or a moment ago, is confirmed soon.
		again := ""
		if err = s.pause(ctx, waitStep); err == nil {
			again, slow, err = checkpoint.ReadersConfirmed(ctx, s.Conn, s.Slot)
		}
		if again != before {
			before = again
			break
		}
	}
	if err != nil || slow == "" {
		return err
	}
	const hint = "let the slot's consumer catch up; if it is retired, see docs/operator-commands.md#drain-and-drop"
	if before == "" {
		r.slow, r.idle = slow, problem.Plain(hint)
		r.blocked, r.hint = "slot "+slow+", which may read this table too, has not confirmed it", problem.Plain(hint)
		return nil
	}
	r.waits(slow, before, problem.Plain(hint))
	return nil
}

// full and short are the ages of transaction ids with and without their epoch, as SQL.
func full(xid string) string  { return pg.AgeOf(pg.QuoteLiteral(xid) + "::xid8") }
func short(xid string) string { return pg.Age(pg.QuoteLiteral(xid) + "::xid") }

// youngerThan is a condition: the row's transaction is as old as one of them, or younger. The
// subquery is evaluated once.
func youngerThan(ages []string) string {
	if len(ages) == 0 {
		return "false"
	}
	return pg.RowAge("xmin") + " <= (select " + oldest(ages) + ")"
}

func oldest(ages []string) string { return "greatest(" + strings.Join(ages, ", ") + ")" }

// inPartitions is a condition: row t is in one of the partitions.
func inPartitions(oids []uint32) string {
	terms := []string{"false"}
	for _, oid := range oids {
		terms = append(terms, fmt.Sprintf("t.tableoid = '%d'", oid))
	}
	return strings.Join(terms, " or ")
}

// fate is an SQL expression: what becomes of a row, which is named t. $1 is since when rows are
// young.
func (r *rule) fate(t *Table) string {
	published := youngerThan(r.published)
	if r.blocked != "" {
		published = "true"
	}
	return `case when ` + t.Written + ` is null then '` + string(Undated) + `'
       when ` + t.Written + ` >= $1 then '` + string(Young) + `'
       when ` + youngerThan(r.gaps) + ` or ` + inPartitions(r.gapPartitions) + ` then '` + string(InGap) + `'
       when ` + published + ` or ` + inPartitions(r.pendingPartitions) + ` then '` + string(Unpublished) + `'
       when ` + youngerThan(r.last) + ` then '` + string(Last) + `'
       when exists (select from walpost.quarantine q where q.state in ('refused', 'behind', 'topic') and q.event_id = ` + t.id() + `) or ` + nameless(t) + ` then '` + string(Quarantined) + `'
       when exists (select from walpost.hold h where (h.until is null or h.until > now()) and ` + covered(t) + `) then '` + string(Held) + `'
       when ` + cmp.Or(t.Condition, "true") + ` is not true then '` + string(Unfinished) + `'
       else '` + deletable + `' end`
}

// nameless is a condition: the quarantine has records of the table without the id of their event. Any row can be theirs. Records beside
// the events never have one, and can have the name of the table, too.
func nameless(t *Table) string {
	if !t.NoID {
		return "false"
	}
	return "exists (select from walpost.quarantine q where q.state in ('refused', 'behind', 'topic') and q.event_id = '' and not q.is_row and q.source_table = " + pg.QuoteLiteral(t.Def.Table.String()) + ")"
}
