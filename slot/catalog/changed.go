package catalog

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
)

// ChangedHint is the hint of an error about a publication that has changed.
var ChangedHint = problem.Do("rows inserted in between may be missing from the stream: run %q unless the relay backfills them automatically",
	walpost.Recover)

// Changed says what became different since p in a way that lost rows or may
// have: PostgreSQL skips the rows of that time without a word. A new partition
// is no change (see Attachments), and a table that was in the publication since it was made is none
// either. It names one difference. Replaced gives all tables that had another name meanwhile.
//
// It compares catalog entries, which every relevant change rewrites, even one that was reverted.
// VACUUM, TRUNCATE, pg_repack, a new owner, and a table's columns, grants and indexes do not count. It cannot detect these cases:
//
//   - Between two checks a change is reverted, and one of those that do not count then writes the same entry.
//   - Between two checks a table leaves the publication, is written to, and is replaced by a table that is
//     published from its first row. The catalog keeps no record of when a dropped or renamed table left.
//   - Two schemas swap names and back, and the other table is dropped or the schema's privileges change, too.
//   - An unpublished table has the outbox's name only while no relay runs.
//   - Between two checks a table enters and leaves the EXCEPT clause of a publication of all tables.
func (p *Published) Changed(now *Published) error {
	if len(p.Tables) == 0 && len(now.Tables) == 0 {
		return nil // logical messages come whatever it publishes
	}
	changed := p.difference(now)
	var replaced []Table
	if gone := now.Lacks(p.Unpublished); gone != nil {
		changed, replaced = cmp.Or(changed, gone), Replaced(gone)
	}
	if changed == nil {
		return nil
	}
	for _, was := range p.Tables {
		if slices.ContainsFunc(now.Tables, was.hadAnotherName) || !now.AllTables && slices.ContainsFunc(now.Tables, was.schemaSwapped) {
			replaced = append(replaced, was.Table)
		}
	}
	if len(replaced) > 0 {
		changed.Err = &ReplacedError{replaced}
	}
	return AppendCause(changed)
}

// hadAnotherName says that a table had another name for a while since, and that what was written to a table
// which had its name then is not published.
func (t PublishedTable) hadAnotherName(now PublishedTable) bool {
	return now.OID == t.OID && now.Table == t.Table && t.wasRenamed(now) && now.Membership != 0
}

// wasRenamed reports whether the table's name or schema was changed since t, even if that was reverted.
func (t PublishedTable) wasRenamed(now PublishedTable) bool {
	return now.Named != t.Named && t.Named != "" && !now.Reowned && !now.Owner.explains(now.Named, t.Owner)
}

// schemaSwapped says the same of the table's schema.
func (t PublishedTable) schemaSwapped(now PublishedTable) bool {
	return now.OID == t.OID && now.Table == t.Table && t.Schemas.swapped(now.Schemas)
}

// difference is the first one that Changed tells of.
func (p *Published) difference(now *Published) *problem.Error {
	changed := func(kind error, format string, args ...any) *problem.Error {
		return &problem.Error{Kind: kind, Text: fmt.Sprintf(format, args...), Fix: ChangedHint}
	}
	switch {
	case now.Name != p.Name && now.OID == p.OID:
		return changed(ErrPublication, "publication %q was renamed to %q", p.Name, now.Name)
	case now.Name != p.Name: // it may not have had the tables, or not have existed
		return changed(ErrPublication, "publication %q has replaced %q in the configuration", now.Name, p.Name)
	case now.OID != p.OID:
		return changed(ErrPublication, "publication %q was dropped and recreated", p.Name)
	}
	if now.Insert != p.Insert {
		return changed(ErrPublication, "publication %q now publishes %s", p.Name, now.Operations())
	}
	if now.ViaRoot != p.ViaRoot {
		return changed(ErrPublication, "publish_via_partition_root of publication %q is now %v", p.Name, now.ViaRoot)
	}
	if !now.Continues(p.Publication) {
		return changed(ErrPublication, "publication %q was altered, and may not have published all inserts in between", p.Name)
	}
	byName := now.byName()
	for _, was := range p.Tables {
		is, there := byName[was.Table]
		if !there && slices.Contains(now.Dropped, was.Table) {
			continue // it was published to its end
		}
		if !there {
			return changed(ErrPublication, "table %s left publication %q", was.Table, p.Name)
		}
		switch {
		case is.OID != was.OID && is.Always:
		case is.OID != was.OID:
			return changed(ErrTable, "another table has replaced %s", was.Table)
		case is.Membership != was.Membership || is.Version != was.Version && (is.Membership != 0 || was.Version != ""): // a stored mark may lack the Version of a table that is published through its schema
			return changed(ErrPublication, "table %s was removed from publication %q and put back", was.Table, p.Name)
		case was.hadAnotherName(is):
			return changed(ErrTable, "table %s had another name for a while", was.Table)
		case was.wasRenamed(is) && !now.AllTables:
			return changed(ErrTable, "table %s had another name, or was in another schema, for a while", was.Table)
		case was.schemaSwapped(is) && !now.AllTables:
			return changed(ErrTable, "another schema with a table %s may have had the name of schema %s for a while", was.Name, was.Schema)
		case is.Tx != was.Tx && was.Tx != 0:
			return changed(ErrTable, "column tx of %s was dropped and recreated: the rows that were pending then are not published", was.Table)
		}
		switch rewrite := was.unexplainedRewrite(is); {
		case rewrite == nil || is.OID != was.OID:
		case rewrite.Partition == "":
			return changed(ErrTable, "table %s was rewritten, and may have been unlogged", was.Table)
		default:
			return changed(ErrTable, "partition %s of %s was rewritten, and may have been unlogged", rewrite.Partition.Name(), was.Table)
		}
	}
	for _, t := range now.Tables {
		if slices.Contains(p.Dropped, t.Table) && !t.Always && !t.Unwritten {
			return changed(ErrTable, "another table has replaced %s", t.Table)
		}
		if now.AllTables && slices.Contains(p.Unpublished, Unpublished{t.Table, t.OID}) { // EXCEPT leaves no trace in the catalog
			return changed(ErrPublication, "publication %q excluded table %s for a while", p.Name, t.Table)
		}
	}
	return nil
}

// ReplacedError says that other tables may have had the names of these outbox tables for a while. They
// were not in the publication.
type ReplacedError struct{ Tables []Table }

func (e *ReplacedError) Error() string {
	return "rows that were written to another table while that had the name " + strings.Join(TableNames(e.Tables), " or ") + " are not published"
}

// Replaced gives the tables of a ReplacedError in err.
func Replaced(err error) []Table {
	if e, ok := errors.AsType[*ReplacedError](err); ok {
		return e.Tables
	}
	return nil
}

// Mark is what Changed needs to know later, as a text.
func (p *Published) Mark() string { return p.MarkAt(nil) }

// MarkAt also keeps the last look at which it was so; nil: not known.
func (p *Published) MarkAt(good *Looked) string {
	marked := *p
	if good != nil {
		marked.Looked = good
	}
	text, err := json.Marshal(marked)
	if err != nil {
		return ""
	}
	return string(text)
}

// Marked decodes a Mark. It returns nil for an empty or invalid one.
func Marked(mark string) *Published {
	var before Published
	if mark == "" || json.Unmarshal([]byte(mark), &before) != nil {
		return nil
	}
	return &before
}

// LookedAt is the last look at which the publication was as in a Mark; nil: not known.
func LookedAt(mark string) *Looked {
	before := Marked(mark)
	if before == nil {
		return nil
	}
	return before.Looked
}

// CompleteBefore returns a transaction id such that the tables which are missing from a Mark, and which a Selector would
// have found, were created by that transaction or a later one. It is empty if the Mark does not tell.
func CompleteBefore(mark string) string {
	before := Marked(mark)
	if before == nil || before.Looked == nil {
		return ""
	}
	return cmp.Or(before.CompleteBefore, before.Looked.OldestXID)
}

// MarkedOwnNames is OwnNames of a Mark.
func MarkedOwnNames(mark string) bool {
	before := Marked(mark)
	return before != nil && before.OwnNames()
}

// AddedSince gives the tables that were not asked for at the time of a Mark, and may have rows that were not
// published: from before they were in the publication, or from when a relay passed them over. noted says of a
// table that this relay did not, or that it has noted a gap.
func (p *Published) AddedSince(mark string, noted func(PublishedTable) bool) (added []PublishedTable) {
	before := Marked(mark)
	if before == nil {
		return nil
	}
	byName, byOID := before.byName(), before.ByOID()
	wasKnown := func(oid uint32) bool { return byOID[oid] != nil }
	for _, t := range p.Tables {
		if _, named := byName[t.Table]; named || wasKnown(t.OID) || slices.ContainsFunc(t.Above, wasKnown) {
			continue
		}
		always := t.Always && before.Name == p.Name && // else the stream was that of the other publication
			(!before.Looked.after(t.Made) || noted(t))
		if !always && !t.Unwritten {
			added = append(added, t)
		}
	}
	return added
}

// ChangedSince is Changed against a Mark. Tables that were not asked for then, or are
// not now, say nothing: see AddedSince.
func (p *Published) ChangedSince(mark string) error {
	return p.changedSince(ParseMark(mark))
}
