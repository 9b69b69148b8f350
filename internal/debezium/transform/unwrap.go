package transform

import (
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// unwrap is Debezium's ExtractNewRecordState: it leaves the row of a change event. What the
// outbox router made is none, and passes; but a tombstone is dropped as after a delete.
type unwrap struct {
	deletes         string // what becomes of a delete
	tombstones      bool   // tombstones stay
	fields, headers []reference
	deleted         [2]transform // add __deleted to a row: false, true; nil: nothing is added
	plans           cache[*rowPlan]
	list            []kafkaconnect.Value
}

// What becomes of a delete.
const (
	dropDelete    = "drop"
	emptyDelete   = "tombstone" // null, with the schema of the row
	noDelete      = "delete-to-tombstone"
	rewriteDelete = "rewrite" // the old row
)

// rowPlan is a row with what is added of its event.
type rowPlan struct {
	schema *kafkaconnect.Schema
	added  []place
}

// place is where a value stands in the event; block is -1 for the event itself.
type place struct{ block, field int }

func newUnwrap(s *settings) transform {
	t := &unwrap{}
	mode, set := s.text("delete.tombstone.handling.mode")
	mode = strings.ToLower(mode)
	switch {
	case !set && s.opt.OldDeletes:
		t.oldModes(s)
	case !set:
		t.deletes = emptyDelete
	case mode == "rewrite-with-tombstone":
		t.deletes, t.tombstones = rewriteDelete, true
	case slices.Contains([]string{dropDelete, emptyDelete, noDelete, rewriteDelete}, mode):
		t.deletes = mode
	default:
		s.fail("delete.tombstone.handling.mode", "Debezium does not accept this value", "use drop, tombstone, rewrite, rewrite-with-tombstone or delete-to-tombstone")
	}
	t.fields, t.headers = references(s, "add.fields"), references(s, "add.headers")
	if !s.opt.OtherTables {
		return t
	}
	for _, name := range []string{"route.by.field", "drop.fields.header.name"} {
		if v, _ := s.text(name); v != "" {
			s.fail(name, "walpost does not support this option, which changes the events of non-outbox tables",
				"remove it if consumers do not depend on it; otherwise keep using Debezium")
		}
	}
	t.rewrites(s)
	return t
}

// oldModes reads the options that Debezium had up to 3.1.
func (t *unwrap) oldModes(s *settings) {
	switch mode, _ := s.text("delete.handling.mode"); strings.ToLower(mode) {
	case "", "drop":
		t.deletes = dropDelete
	case "none":
		t.deletes = emptyDelete
	case "rewrite":
		t.deletes = rewriteDelete
	default:
		s.fail("delete.handling.mode", "Debezium does not accept this value", "use drop, none or rewrite")
	}
	t.tombstones = !s.flag("drop.tombstones")
}

func (t *unwrap) rewrites(s *settings) {
	if t.deletes != rewriteDelete {
		return
	}
	for i, value := range []string{"false", "true"} {
		t.deleted[i] = &insertField{side: valueSide, fixed: inserted{"__deleted", true}, value: []byte(value), defaults: s.defaults()}
	}
}

// isChange says that a value is a change event.
func isChange(s *kafkaconnect.Schema) bool {
	return s != nil && s.Type == kafkaconnect.Struct && strings.HasSuffix(s.Name, ".Envelope")
}

func (t *unwrap) apply(r *Record) (bool, error) {
	event := r.Value
	if !event.Value.Valid {
		if !t.tombstones {
			return false, nil
		}
		for _, h := range t.headers {
			if h.field == "op" {
				r.Headers = append(r.Headers, Header{Name: h.name, Datum: Datum{textSchema, kafkaconnect.Value{Valid: true, Bytes: []byte("d")}}})
			}
		}
		return true, nil
	}
	if !isChange(event.Schema) {
		return true, nil
	}
	for _, h := range t.headers {
		at, ok := h.find(event.Schema)
		if !ok {
			continue
		}
		header := Header{Name: h.name, Datum: Datum{at.schema(event.Schema), at.value(&event)}}
		if r.Headers = append(r.Headers, header); !r.copied {
			r.Shared = append(r.Shared, header)
		}
	}
	before, after := fieldOf(event.Schema, "before"), fieldOf(event.Schema, "after")
	row := Datum{event.Schema.Fields[after].Schema, member(&event, after, false)}
	deleted := !row.Value.Valid
	if deleted {
		old := Datum{event.Schema.Fields[before].Schema, member(&event, before, false)}
		switch {
		case !old.Value.Valid, t.deletes == dropDelete:
			return false, nil
		case t.deletes == noDelete:
			r.Value = Datum{}
			return true, nil
		case t.deletes == emptyDelete:
			r.Value = row
			return true, nil
		}
		row = old
	}
	r.Value = row
	if t.deletes == rewriteDelete {
		add := t.deleted[0]
		if deleted {
			add = t.deleted[1]
		}
		if keep, err := add.apply(r); !keep || err != nil {
			return keep, err
		}
	}
	return true, t.add(&r.Value, &event)
}

// add appends fields of the event to its row.
func (t *unwrap) add(row, event *Datum) error {
	p, err := t.plans.get(row.Schema, func() (*rowPlan, error) {
		p := &rowPlan{schema: basics(row.Schema, kafkaconnect.Struct)}
		p.schema.Fields = append(p.schema.Fields, row.Schema.Fields...)
		for _, f := range t.fields {
			if at, ok := f.find(event.Schema); ok {
				p.added = append(p.added, at)
				p.schema.Fields = append(p.schema.Fields, kafkaconnect.Field{Name: f.name, Schema: at.schema(event.Schema)})
			}
		}
		return p, distinct(p.schema)
	})
	if err != nil {
		return err
	}
	t.list = emptied(t.list)
	for i := range row.Schema.Fields {
		t.list = append(t.list, member(row, i, false))
	}
	for _, at := range p.added {
		t.list = append(t.list, at.value(event))
	}
	*row = Datum{p.schema, kafkaconnect.Value{Valid: true, List: t.list}}
	return nil
}

// reference names what is added of an event.
type reference struct {
	block string // a struct in it; "": the event itself
	field string
	name  string // name that the added field gets
}

// references reads a list such as op,source.ts_ms:at.
func references(s *settings, option string) (list []reference) {
	prefix := s.textOr(option+".prefix", "__")
	for _, item := range s.list(option) {
		from, name, renamed := strings.Cut(item, ":")
		r := reference{field: from, name: prefix + name}
		block, field, nested := strings.Cut(from, ".")
		switch {
		case nested:
			r.block, r.field = block, field
			from = block + "_" + field
		case slices.Contains([]string{"id", "data_collection_order", "total_order"}, from):
			r.block = "transaction"
		case !slices.Contains([]string{"op", "ts_ms", "ts_us", "ts_ns"}, from):
			r.block = "source"
		}
		if !renamed {
			r.name = prefix + from
		}
		list = append(list, r)
	}
	return list
}

// find looks in the block, then in the event itself.
func (r *reference) find(event *kafkaconnect.Schema) (place, bool) {
	if at := fieldOf(event, r.block); at >= 0 {
		if field := fieldOf(event.Fields[at].Schema, r.field); field >= 0 {
			return place{at, field}, true
		}
	}
	field := fieldOf(event, r.field)
	return place{-1, field}, field >= 0
}

// schema is that of the value, which may be missing.
func (p place) schema(event *kafkaconnect.Schema) *kafkaconnect.Schema {
	if p.block >= 0 {
		event = event.Fields[p.block].Schema
	}
	s := event.Fields[p.field].Schema
	out := basics(s, s.Type)
	out.Optional = true
	return out
}

func (p place) value(event *Datum) kafkaconnect.Value {
	if p.block < 0 {
		return member(event, p.field, false)
	}
	block := Datum{event.Schema.Fields[p.block].Schema, member(event, p.block, false)}
	return member(&block, p.field, false)
}
