package quarantine

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"

	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/walpost"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/internal/record/rowchange"
	"github.com/walpost/walpost/sink"
)

// Decisions is the index of the events that operators have discarded or replaced. The zero value is empty.
//
// A decision is about an event, not about its id: the application may write the event again, corrected. It
// applies to a row with the same table and id if
//
//   - the row makes the same record as then;
//   - a record was discarded, and the row has its payload, whatever topic and key it gets now. A schema id that
//     says nothing about the event may differ too;
//   - a row that made no record was discarded, and this one has its values; or
//   - the event was replaced, and its id is a unique UUID. A sequence may give a number to another event.
type Decisions struct {
	byDigest  map[[16]byte]int64             // the entry with the replacement, or 0 if nothing is to be published
	discarded map[checkpoint.EventName]int64 // records
	otherForm map[checkpoint.KeyName]int64   // entries that do not hold the row's record

	translator route.Translator // makes the records that are passed to Row
	schemaIDs  route.SchemaIDs
}

// NewDecisions indexes the decisions in what was read from the quarantine.
func NewDecisions(in *checkpoint.InQuarantine, t route.Translator) Decisions {
	return Decisions{byDigest: in.Decided, discarded: in.Discarded, otherForm: in.Named, translator: t, schemaIDs: route.SchemaIDsOf(t)}
}

// ReadDecisions is NewDecisions for a command. A database without a quarantine has no decisions.
func ReadDecisions(ctx context.Context, store checkpoint.DecisionReader, t route.Translator) (Decisions, error) {
	in, err := store.Read(ctx)
	if errors.Is(err, checkpoint.ErrNoStore) {
		return Decisions{}, nil
	}
	if err != nil {
		return Decisions{}, err
	}
	return NewDecisions(in, t), nil
}

// DecisionStore reads the entries that a lookup compares a row with.
type DecisionStore interface {
	Changed(ctx context.Context, id int64) (*checkpoint.Quarantined, error)
	PayloadSum(ctx context.Context, id int64) ([]byte, error)
	Payload(ctx context.Context, id int64) ([]byte, error)
}

// Empty reports whether there are no decisions.
func (d Decisions) Empty() bool { return len(d.byDigest)+len(d.discarded) == 0 }

// Knows reports whether the quarantine has kept enough of a decided event to tell it from another one with its id.
func (d Decisions) Knows(name checkpoint.EventName) bool {
	return d.discarded[name] > 0 || d.otherFormOf(name) > 0
}

func (d Decisions) otherFormOf(name checkpoint.EventName) int64 {
	if len(d.otherForm) == 0 {
		return 0
	}
	return d.otherForm[checkpoint.NameOf(name.Table, []byte(name.ID))]
}

// Row is what a lookup needs of an outbox row.
type Row struct {
	// MayBeNew says that the row can be a correction written since, as with polling. Its id then proves nothing.
	MayBeNew bool
	// ReusedID says that other events of the table can have the row's id, even if that is a UUID.
	ReusedID bool

	name       checkpoint.EventName
	digest     [16]byte        // zero: not known
	payloadSum []byte          // only if a record with this name was discarded
	change     *decoder.Change // only if its values may be compared
	ignored    codec.SchemaIDs // the schema ids that may differ from those of the decided event
	bodySum    []byte          // payloadSum without such an id; only if the payload has one
}

// Row describes a row by its record, which must be the translator's last.
func (d Decisions) Row(name checkpoint.EventName, c *decoder.Change, r *sink.Record) Row {
	row := d.RejectedRow(name, c, sink.Digest(r))
	row.ignored = d.schemaIDs.Unreliable(d.translator)
	if d.discarded[name] > 0 {
		row.payloadSum = sumOf(r.Value)
		if body, hasID := row.ignored.Value.Cut(r.Value); hasID {
			row.bodySum = sumOf(body)
		}
	}
	return row
}

func sumOf(data []byte) []byte {
	sum := sha256.Sum256(data)
	return sum[:]
}

// RejectedRow describes a row that makes no record, by the digest under which it would be quarantined. Only the
// relay has that. With a zero digest, the newest decision on the id applies: the row cannot be published as it is.
func (d Decisions) RejectedRow(name checkpoint.EventName, c *decoder.Change, digest [16]byte) Row {
	row := Row{name: name, digest: digest}
	if d.otherFormOf(name) > 0 {
		row.change = c
	}
	return row
}

// Clone returns a Row that stays valid when its change is reused.
func (r Row) Clone() Row {
	if r.change != nil {
		c := *r.change
		c.New = slices.Clone(c.New)
		for i := range c.New {
			c.New[i].Data = bytes.Clone(c.New[i].Data)
		}
		r.change = &c
	}
	return r
}

// Decision is what becomes of a row. The zero value says that no operator has decided on it.
type Decision struct {
	// Dropped says that nothing is published: the event was discarded, or its replacement is not kept any more.
	Dropped bool
	// Replacement is published in the row's place.
	Replacement *checkpoint.Quarantined
}

// Applies reports whether an operator has decided on the row.
func (d Decision) Applies() bool { return d.Dropped || d.Replacement != nil }

// Lookup returns the decision on a row. An *event.Reject says that too little is kept of a decided event
// to tell whether this is the same one.
func (d Decisions) Lookup(ctx context.Context, store DecisionStore, row Row) (Decision, error) {
	same, known, err := d.hasDiscardedPayload(ctx, store, row)
	if err != nil || same {
		return Decision{Dropped: same}, err
	}
	decision, err := d.lookupEntry(ctx, store, row)
	if err == nil && !decision.Applies() && !known {
		return Decision{}, schemaIDDoubt(row)
	}
	return decision, err
}

// hasDiscardedPayload reports whether a row has the payload of a discarded record with its name. If the payload has a
// schema id that may differ, that is not known of a discard that is stored as a SHA-256, or if the id can name other members.
func (d Decisions) hasDiscardedPayload(ctx context.Context, store DecisionStore, row Row) (same, known bool, err error) {
	if row.payloadSum == nil {
		return false, true, nil
	}
	sum, err := store.PayloadSum(ctx, d.discarded[row.name])
	same = bytes.Equal(sum, row.payloadSum)
	if err != nil || same || row.bodySum == nil {
		return same, true, err
	}
	payload, err := store.Payload(ctx, d.discarded[row.name])
	body, _ := row.ignored.Value.Cut(payload)
	if payload != nil && !bytes.Equal(sumOf(body), row.bodySum) {
		return false, true, err
	}
	known = payload != nil && d.schemaIDs.Redundant.Value != codec.SchemaID{}
	return known, known, err
}

// schemaIDDoubt asks the operator about a row that may differ from a decided event in nothing but a schema id.
func schemaIDDoubt(row Row) *event.Reject {
	return &event.Reject{
		EventID: row.name.ID, Table: row.name.Table,
		Err: problem.New("an operator has discarded or replaced an event with this id, and walpost cannot determine whether this is the same event with another schema id",
			problem.If("the application has written this event id only once", "run %q, since the earlier decision is about this row", walpost.Discard).
				Else("Otherwise compare the row with that decision's entry in walpost.quarantine, and publish it with %q only if it is a new event", walpost.RetryEvent)),
	}
}

// reusedIDDoubt asks the operator about a row that equals a discarded event, in a table whose events can recur.
func reusedIDDoubt(name checkpoint.EventName) *event.Reject {
	return &event.Reject{
		EventID: name.ID, Table: name.Table,
		Err: problem.New("an operator has discarded an event with this id and content; the table's ids can recur, so this may be another event",
			problem.If("the earlier decision is about this row too", "run %q", walpost.Discard).
				Else("Otherwise publish it with %q", walpost.RetryEvent)),
	}
}

// lookupEntry is Lookup by the row's digest, and then by the entries that do not hold its record.
func (d Decisions) lookupEntry(ctx context.Context, store DecisionStore, row Row) (Decision, error) {
	id, found := d.byDigest[row.digest]
	compare := false
	switch named := d.otherFormOf(row.name); {
	case found:
	case row.digest == [16]byte{}:
		id, found = named, named > 0
		if d.discarded[row.name] > named {
			return Decision{Dropped: true}, nil
		}
	case !row.MayBeNew:
		id, found, compare = named, named > 0, true
	}
	var decision Decision
	for found { // a replacement may have been refused, and decided on in turn
		var entry *checkpoint.Quarantined
		if id > 0 {
			var err error
			if entry, err = store.Changed(ctx, id); err != nil {
				return Decision{}, err
			}
		}
		if compare {
			same, err := sameEvent(entry, row)
			if !same && entry != nil && !entry.Row && row.ignored != (codec.SchemaIDs{}) { // the digest may differ in an id alone
				err = schemaIDDoubt(row)
			}
			if err != nil || !same {
				return Decision{}, err
			}
		}
		if entry == nil || entry.State == checkpoint.StateDiscarded {
			return Decision{Dropped: true}, nil
		}
		decision.Replacement, compare = entry, false
		next, again := d.byDigest[sink.Digest(RecordOf(entry))]
		id, found = next, again && next != id
	}
	return decision, nil
}

// LookupOrDrop is Lookup for a command, which cannot ask an operator again: a row in doubt counts as discarded.
func (d Decisions) LookupOrDrop(ctx context.Context, store DecisionStore, row Row) (Decision, error) {
	decision, err := d.Lookup(ctx, store, row)
	if _, doubt := errors.AsType[*event.Reject](err); doubt {
		return Decision{Dropped: true}, nil
	}
	return decision, err
}

// sameEvent reports whether a row is the event of a decided entry with its table and id. The entry may be nil. If it
// holds a row, the values are compared, because the application may have written the event again, corrected. Of a
// replaced event only the id is left: a unique UUID is proof, but a sequence may give its number to another event.
// An error means that the entry holds too little of the row to tell.
func sameEvent(entry *checkpoint.Quarantined, row Row) (bool, error) {
	if entry == nil {
		return false, nil
	}
	if !entry.Row {
		return !row.ReusedID && uuid.Validate(entry.EventID) == nil, nil
	}
	c := row.change
	old, err := rowchange.ChangeOf(entry.Value)
	if err != nil || old.Relation == nil || c.Relation == nil {
		return false, nil
	}
	leftOut := false
	for i, column := range old.Relation.Columns {
		at := slices.IndexFunc(c.Relation.Columns, func(now decoder.Column) bool { return now.Name == column.Name })
		if at < 0 {
			continue
		}
		if !rowchange.SameValue(old.New[i], c.New[at]) {
			return false, nil
		}
		leftOut = leftOut || old.New[i].Kind != c.New[at].Kind
	}
	if !leftOut {
		return true, nil
	}
	if same, known := rowchange.LeftOutMatches(entry.Value, c); known {
		return same, nil
	}
	return false, &event.Reject{
		EventID: entry.EventID, Table: entry.Table, LSN: c.LSN,
		Err: problem.New("an operator has discarded a large row with this id, and walpost cannot determine whether this is the same row or a corrected one",
			problem.Do("check the row in the outbox, then publish it with %q", walpost.RetryEvent).
				Or(`if it is unwanted, see "Replacing and discarding" in docs/quarantine.md`)),
	}
}
