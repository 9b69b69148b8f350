package relay

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"

	"github.com/google/uuid"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/event"
	"github.com/walpost/walpost/internal/route"
	"github.com/walpost/walpost/sink"
)

// submitFunc takes the record of a row. It is the sink's Submit, or it sets the record aside.
type submitFunc = func(context.Context, *sink.Record) error

// applyDecisionsToStream applies an operator's decisions in quarantine to a row of the stream. A polled row can come again,
// as when an operator takes its mark away. From a slot, each row comes once, at its own position: see hasHandled. But a
// refill may have brought it before, and then the quarantine does not know that position.
func (p *pump) applyDecisionsToStream(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, error) {
	if refilled := p.quarantine.fromTable; !p.opt.Polls && (len(refilled) == 0 || !refilled[digest(&p.record, aside)]) {
		return give, nil
	}
	give, _, err := p.applyDecisions(ctx, c, placed, give, aside)
	return give, err
}

// applyDecisions gives what takes the record of a row that may have come before, as an operator has decided on it in quarantine; nil: it is
// not published. aside says that give sets it aside.
func (p *pump) applyDecisions(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, give submitFunc, aside bool) (submitFunc, bool, error) {
	publish, replaced, err := p.quarantine.decided(ctx, c, &p.record, aside)
	_, doubt := errors.AsType[*event.Reject](err)
	switch {
	case doubt && aside:
		return give, true, nil
	case doubt:
		p.rowKept = true // the table has it
		return p.askAgain(ctx, c, placed, err)
	case err != nil:
		return nil, false, err
	case !publish:
		p.status.ignore("in_quarantine")
		return nil, false, nil
	case !replaced:
		return give, aside, nil
	}
	if err = p.quarantine.allowed(p.record.Topic); err == nil {
		return p.send, false, nil
	}
	return p.askAgain(ctx, c, placed, err)
}

// askAgain sets a row aside, so that an operator decides on it once more. Its results are those of applyDecisions.
func (p *pump) askAgain(ctx context.Context, c *decoder.Change, placed route.PlacedPlan, cause error) (submitFunc, bool, error) {
	give, why := p.setAside(c, placed, cause)
	if why != nil {
		return nil, false, p.hold(ctx, c, why)
	}
	return give, true, nil
}

// decided looks whether an operator has decided on the event that a row of the table makes. r becomes
// what was published in its place; publish is false where nothing was. That may have been refused once
// more, and been replaced again. An *event.Reject says that nothing tells whether the decision was about this row.
func (q *quarantine) decided(ctx context.Context, c *decoder.Change, r *sink.Record, row bool) (publish, replaced bool, err error) {
	if !row {
		if discarded, err := q.wasDiscarded(ctx, r); err != nil || discarded {
			return false, false, err
		}
	}
	for len(q.rows) > 0 {
		id, there := q.rows[digest(r, row)]
		byName := !there && !replaced && !q.opt.Polls // with polling new rows come here, too, and may correct an event
		if byName {
			name := q.eventName(r, row)
			id, there = q.named[checkpoint.NameOf(name.Table, []byte(name.ID))]
		}
		if !there {
			break
		}
		var was *checkpoint.Quarantined
		if id > 0 {
			if err := callStore(ctx, func(ctx context.Context) (err error) {
				was, err = q.opt.Quarantine.Store.Changed(ctx, id)
				return err
			}); err != nil {
				return false, false, err
			}
		}
		if byName {
			if same, err := sameEvent(was, c); err != nil {
				return false, false, err
			} else if !same {
				break
			}
		}
		if was == nil || was.State == checkpoint.StateDiscarded {
			return false, false, nil
		}
		tag, at := r.Tag, r.Time
		*r = *q.recordOf(was)
		if r.Tag = tag; !r.Dated { // Kafka may delete old ones at once
			r.Time = at
		}
		row, replaced = false, true
	}
	return true, replaced, nil
}

// wasDiscarded knows an event by its table, id and payload, also where the configuration makes another record of it
// now. With another payload it is another event: the application may have written it again, corrected.
func (q *quarantine) wasDiscarded(ctx context.Context, r *sink.Record) (bool, error) {
	if len(q.discarded) == 0 {
		return false, nil
	}
	id, there := q.discarded[q.eventName(r, false)]
	if !there {
		return false, nil
	}
	var payload []byte
	err := callStore(ctx, func(ctx context.Context) (err error) {
		payload, err = q.opt.Quarantine.Store.PayloadSum(ctx, id)
		return err
	})
	sum := sha256.Sum256(r.Value)
	return bytes.Equal(payload, sum[:]), err
}

// eventName gives the table and the id of a record, or of a row that has made none.
func (q *quarantine) eventName(r *sink.Record, row bool) (name checkpoint.EventName) {
	translator := q.opt.Translator
	if tables := translator.Tables(); int(r.Tag.Source) < len(tables) {
		name.Table = tables[r.Tag.Source]
	}
	if row { // it has not made the record
		translator = nil
	}
	name.ID = route.EventID(translator, r.Headers)
	return name
}

// sameEvent says whether a row is the event of its table and id on which an operator has decided; was may be nil. Where the quarantine
// has the row, its values tell: the application may have written the event again, corrected. Of a replaced event only
// the id is left. A UUID tells, but a sequence may give its number to another event.
// The error says that the quarantine has too little of the row to tell.
func sameEvent(was *checkpoint.Quarantined, c *decoder.Change) (bool, error) {
	if was == nil {
		return false, nil
	}
	if !was.Row {
		return uuid.Validate(was.EventID) == nil, nil
	}
	old, err := ChangeOf(was.Value)
	if err != nil || old.Relation == nil || c.Relation == nil {
		return false, nil
	}
	leftOut := false
	for i, column := range old.Relation.Columns {
		at := slices.IndexFunc(c.Relation.Columns, func(now decoder.Column) bool { return now.Name == column.Name })
		if at < 0 {
			continue
		}
		if !sameValue(old.New[i], c.New[at]) {
			return false, nil
		}
		leftOut = leftOut || old.New[i].Kind != c.New[at].Kind
	}
	if !leftOut {
		return true, nil
	}
	var kept keptRow
	if json.Unmarshal(was.Value, &kept) == nil && kept.Sum != nil && c.Long == 0 {
		return bytes.Equal(kept.Sum, longValuesSum(c.New)), nil
	}
	return false, &event.Reject{
		EventID: was.EventID, Table: was.Table, LSN: c.LSN,
		Text:     "an operator has discarded a large row with this id, and nothing tells whether this is that row or a corrected one",
		HintText: `look at the row in the outbox; "walpost quarantine retry" publishes it, "walpost quarantine discard" leaves it out from now on`,
	}
}

// sameValue takes a value that was left out for its size as the same as any other long one.
func sameValue(a, b decoder.Value) bool {
	if a.Kind != decoder.Unchanged && b.Kind != decoder.Unchanged {
		return a.Kind == b.Kind && bytes.Equal(a.Data, b.Data)
	}
	return a.Kind == b.Kind || max(len(a.Data), len(b.Data)) > longValue
}
