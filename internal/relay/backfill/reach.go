package backfill

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/shell"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/slot/catalog"
)

// outOfReach returns a doubt if events of the gaps may be in a table or partition that the snapshot does
// not have, because it was dropped, detached, truncated, swapped or left out of the configuration.
func (j *Job) outOfReach(ctx context.Context) (*problem.Error, error) {
	for _, doubt := range []*problem.Error{j.rows.Refused(j.Selection), j.rows.Emptied(j.Selection), j.swappedTables(), j.droppedTables()} {
		if doubt != nil {
			return doubt, nil
		}
	}
	for _, check := range []func(context.Context) (*problem.Error, error){j.youngerTables, j.gonePartitions, j.unconfiguredTables} {
		if doubt, err := check(ctx); err != nil || doubt != nil {
			return doubt, err
		}
	}
	if j.historyLost() {
		return ask("walpost cannot determine how many rows were deleted, because the count was lost with walpost's tables: events may be missing"), nil
	}
	// Rows from before the gap are newer than those of any table that had the name earlier.
	if j.fromDump() && len(j.tables) > 0 && !(Evidence{Tables: j.tables}).anchored() {
		return j.namesakes(ctx, j.tables[0].def.String(), "came from a dump")
	}
	return nil, nil
}

// withBeyond adds the doubt about the records that only the stream delivers. beyond is Rows.Beyond. A gap that is
// limited to some tables or topics does not concern them.
func (v Verdict) withBeyond(beyond string) Verdict {
	if beyond == "" || !slices.ContainsFunc(v.Gaps, func(g checkpoint.Gap) bool { return !Limited(g) && g.Reason != checkpoint.KafkaLost }) {
		return v
	}
	doubt := &problem.Error{
		Text: "the connector also publishes " + beyond + ", which walpost cannot backfill: those of the gap may be missing",
		Fix: problem.Do("compare their topics with the application's data, and have the application write again what is missing").
			Or("then close the gap with %q", walpost.GiveUp),
	}
	if v.Doubt != nil && !v.Unproven() { // giving up answers both doubts, so the operator must see both
		v.Doubt = &problem.Error{Text: v.Doubt.Text + "; " + doubt.Text, Fix: v.Doubt.Remedy()}
		return v
	}
	return Verdict{Gaps: v.Gaps, Summary: v.Summary, Doubt: doubt}
}

// swappedTables is the doubt about another table that had an outbox's name for a while.
func (j *Job) swappedTables() *problem.Error {
	var replaced, others, inserts []string
	for _, gap := range j.Gaps {
		replaced, others = append(replaced, gap.Replaced...), append(others, gap.Others...)
	}
	if replaced = unique(replaced); len(replaced) == 0 {
		return nil
	}
	for _, name := range replaced {
		inserts = append(inserts, "insert into "+name+" overriding user value select * from THAT_TABLE")
	}
	doubt := &problem.Error{
		Text: "any event written to another table that had the name " + strings.Join(replaced, " or ") + " for a while was not backfilled",
		Fix:  problem.If("there is such a table", "publish its rows: %s", strings.Join(inserts, "; ")).Or("then %q", walpost.GiveUp),
	}
	if len(others) > 0 {
		doubt.Text += ": " + strings.Join(unique(others), ", ") + " may have had that name"
	}
	if j.SlotIntact() {
		doubt.Fix = doubt.Fix.Prefix("if that table was in the publication, its rows may have been streamed: check Kafka first, and leave those out; ")
	}
	return doubt
}

// droppedTables is the doubt about the tables of the gaps that were dropped. The catalog shows neither whether one had
// left the publication before, nor whether further tables have had its name.
func (j *Job) droppedTables() *problem.Error {
	var waited, unpublished []string
	for _, gap := range j.Gaps {
		if gap.Reason != checkpoint.PublicationChanged || gap.Only { // a table has its own gap for rows that the stream lacks
			waited = append(waited, gap.Dropped...)
		} else {
			unpublished = append(unpublished, gap.Dropped...)
		}
	}
	switch names := strings.Join(unique(waited), ", "); {
	case names != "" && j.fromDump():
		return ask("a gap was open before %s came from a dump, and walpost can no longer determine whether rows of that gap were deleted or dropped: they may be missing", names)
	case names != "" && j.WasPublished():
		return ask("an earlier table %s was dropped, and the events of its rows may be missing", names)
	case names != "":
		return ask("any event that was unpublished in %s when it was dropped is missing", names)
	case len(unpublished) > 0:
		return ask("%s was dropped: any event is missing that was written to it outside the publication, or to a later table of that name that was dropped too", strings.Join(unique(unpublished), ", "))
	}
	return nil
}

// youngerTables is the doubt about a table that did not take its name directly from a known outbox.
func (j *Job) youngerTables(ctx context.Context) (*problem.Error, error) {
	for _, gap := range j.Gaps {
		if len(gap.Younger) == 0 {
			continue
		}
		if doubt, err := j.namesakes(ctx, gap.Younger[0], "was created after the gap began"); err != nil || doubt != nil {
			return doubt, err
		}
		return ask("%s was created after the gap began, and any event written to another table that had its name before may be missing", strings.Join(gap.Younger, ", ")), nil
	}
	return nil, nil
}

// namesakes is the doubt about unread tables that may have had an outbox's name. why says what makes that possible.
func (j *Job) namesakes(ctx context.Context, name, why string) (*problem.Error, error) {
	tables, err := j.rows.Unread(ctx)
	if err != nil || len(tables) == 0 {
		return nil, err
	}
	var names, inserts []string
	for _, t := range tables {
		names = append(names, t.String())
		inserts = append(inserts, "insert into "+name+" overriding user value select * from "+t.String())
	}
	return &problem.Error{
		Text: name + " " + why + ", and " + strings.Join(names, ", ") + " may have had its name before: it is published, has the columns of an outbox, and was not read",
		Fix:  problem.If("its rows are unpublished", "copy them: %s", strings.Join(inserts, "; ")).Or("then %q", walpost.GiveUp),
	}, nil
}

// gonePartitions is the doubt about partitions that may have taken unpublished rows with them. If Kafka has
// lost the events, the partitions that walpost's cleanup dropped count too.
func (j *Job) gonePartitions(ctx context.Context) (*problem.Error, error) {
	call, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	tables, published := j.rows.Tables(), j.WasPublished()
	gone, err := j.opt.Store.GonePartitions(call, catalog.OIDsOf(tables))
	if err != nil {
		return nil, err
	}
	var attach, dropped, emptied []string
	unknown := false
	for _, g := range gone {
		switch {
		case !slices.ContainsFunc(j.Gaps, func(gap checkpoint.Gap) bool { return gap.ID == g.Gap }), g.Cleaned && !published:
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
	doubt := &problem.Error{Fix: compareHint}
	switch {
	case len(attach) > 0:
		doubt.Text = "partitions were detached, and their rows were not backfilled"
		doubt.Fix = problem.Do("attach them again, with the bounds that they had: %s; then %q", strings.Join(unique(attach), "; "), walpost.Recover).
			Or("If all their rows were published: %q", walpost.GiveUp)
	case len(dropped) > 0:
		doubt.Text = "partitions were dropped, and rows may be missing with them: " + strings.Join(unique(dropped), ", ")
	case len(emptied) > 0:
		doubt.Text = "partitions were truncated, or rewritten, and rows may be missing: " + strings.Join(unique(emptied), ", ")
	case unknown:
		doubt.Text = "walpost cannot determine which partitions there were when the gap began, and a dropped one may have had rows"
	case published && slices.ContainsFunc(j.Gaps, func(gap checkpoint.Gap) bool { return gap.PartitionsDropped }) &&
		slices.ContainsFunc(tables, func(def *catalog.Definition) bool { return def.Partitioned }):
		doubt.Text = "partitions were dropped, or rewritten, after their rows were published: these may be missing now"
	default:
		return nil, nil
	}
	return doubt, nil
}

// unconfiguredTables is the doubt about a table of the gaps that the configuration does not name any more.
// A gap may know a table by a partition's OID, or after a dump only by its name.
func (j *Job) unconfiguredTables(ctx context.Context) (*problem.Error, error) {
	readOIDs, read := make(map[uint32]bool), make(map[string]bool)
	for _, def := range j.rows.Tables() {
		readOIDs[def.OID], read[def.String()], read[def.PublishedAs().String()] = true, true, true
	}
	for _, gap := range j.Gaps {
		for _, entry := range gap.Entries {
			table, err := stored.ParseTable(entry)
			if err != nil {
				return nil, err
			}
			if table.OID == gap.Partition() && table.OID != 0 {
				continue // gonePartitions checks it, whatever its name is
			}
			if table.Replaced || readOIDs[table.OID] || read[table.Name] && !isLimited(gap) {
				continue
			}
			parent, err := j.rows.Above(ctx, table.Name)
			if err != nil {
				return nil, err
			}
			if read[parent] {
				continue
			}
			if doubt, err := j.unconfiguredTable(ctx, gap, table); err != nil || doubt != nil {
				return doubt, err
			}
		}
	}
	return nil, nil
}

// unconfiguredTable is nil if another slot has read the table since before the gap, or if it has no new rows.
func (j *Job) unconfiguredTable(ctx context.Context, gap checkpoint.Gap, table stored.Table) (*problem.Error, error) {
	name := table.Name
	others, err := j.otherSlots(ctx, table.String())
	if err != nil {
		return nil, err
	}
	others = slices.DeleteFunc(others, func(o checkpoint.OtherSlot) bool { return !o.Reads })
	if slices.ContainsFunc(others, func(o checkpoint.OtherSlot) bool { return o.Since <= gap.From }) {
		return nil, nil
	}
	if gap.Asked {
		j.opt.Log.Info("checking an unconfigured table for new rows; publishing pauses for up to a few minutes", zap.String("table", name))
	}
	written, known, err := j.rows.Written(ctx, strconv.FormatUint(uint64(table.OID), 10), name, gap.Asked)
	if err != nil || known && !written {
		return nil, err
	}

	doubt := &problem.Error{Text: "the relay does not read " + name + ", which was an outbox and may have rows written since the gap began: its configuration does not name it"}
	if !known {
		doubt.Text += ", and checking its rows timed out or was denied"
	}
	switch {
	case len(others) > 0: // naming it here too would publish all its events twice
		doubt.Text += ", and the relay with " + checkpoint.RelayFlags(others[0].Slot) + " reads it now"
		doubt.Fix = compareHint.Next().Or("if that relay has published all its rows written since the gap began, or they are not needed: %q", walpost.GiveUp)
	case known:
		doubt.Fix = problem.Do("add the table to the configuration (--table %s), restart walpost, and run %q, which publishes all its rows that Kafka lacks (--plan shows them first)",
			shell.Quote(name), walpost.Recover).
			Or("if all its rows were published, or they are not needed: %q", walpost.GiveUp)
	case gap.Asked: // another request would take as long
		doubt.Fix = problem.Do("check whether the table has rows written since the gap began: %s", newRowsSQL(name, j.Since)).
			Or("if it has none, or all of these were published, or they are not needed: %q", walpost.GiveUp).
			Or("if some are missing, name the table in the configuration (--table %s), restart walpost, and run %q, "+
				"which publishes all its rows that Kafka lacks (--plan shows them first)", shell.Quote(name), walpost.Recover)
	default: // its events may be old and gone from Kafka, and naming it would publish them again
		doubt.Fix = problem.Do("%q checks all its rows, and new events wait meanwhile, for some minutes at most; the relay's role needs SELECT on %s",
			walpost.Recover, name).
			Or("If all its rows were published, or they are not needed: %q", walpost.GiveUp)
	}
	return doubt, nil
}

// newRowsSQL is a query for the operator that finds rows written by a transaction or later ones.
func newRowsSQL(table, xid string) string {
	if t, err := catalog.ParseTable(table); err == nil { // the name comes from walpost.gap
		table = t.String()
	} else {
		table = pg.QuoteIdent(table)
	}
	if xid == "" {
		return "select exists (select from " + table + ")"
	}
	return "select exists (select from " + table + " where " + pg.WrittenSince(pg.QuoteLiteral(xid)+"::xid8") + ")"
}

func unique(list []string) []string {
	slices.Sort(list)
	return slices.Compact(list)
}
