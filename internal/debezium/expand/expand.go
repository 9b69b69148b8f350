package expand

import (
	"errors"
	"fmt"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Outcome says what became of a payload.
type Outcome uint8

const (
	// Kept says that the payload stays the text that it is, under its schema.
	Kept Outcome = iota
	// Expanded says that schema and value take the payload's place.
	Expanded
	// Replaced says that only the schema was replaced; the value is the text.
	Replaced
	// TooLarge says that it would take more memory than Options.Limit.
	TooLarge
)

// Options of an Expander; the strings are those of the router's configuration.
type Options struct {
	JSONNull       string // table.json.payload.null.behavior: ignore (default), optional_bytes
	JSONEmptyArray string // table.json.payload.empty.array.behavior: ignore (default), optional_string
	RootName       string // the payload column, which names the outermost struct; default payload
	Merging        Merging
	// KeepMisfit is Debezium from 3.7.1: a payload that does not fit its inferred schema is Kept, not Replaced.
	KeepMisfit bool
	// NullPrefix is Debezium up to 2.7: names of schemas in an array of arrays begin with null.
	NullPrefix bool
	// Limit bounds the memory of one payload, in bytes and about; zero: nothing does.
	Limit int64
}

// Expander expands payloads. It is not safe for concurrent use.
type Expander struct {
	opt    Options
	infer  inference
	root   string
	resets int

	scanner scanner
	seen    map[string]seenShape // by signature
}

// seenShape is what the parser found for the first document with a signature.
type seenShape struct {
	form *shape
	cost int // the most that the parser charges for one of its values or missing members
}

// New makes an Expander.
func New(o Options) (*Expander, error) {
	e := &Expander{opt: o, infer: inference{shapes: newShapes(), nullPrefix: o.NullPrefix}, root: o.RootName}
	e.infer.budget.Limit = o.Limit
	e.seen, e.scanner.window = map[string]seenShape{}, 8
	if o.Merging == MergeNone {
		e.scanner.window = 1
	}
	if e.root == "" {
		e.root = "payload"
	}
	var err error
	if e.infer.nullBytes, err = choice("table.json.payload.null.behavior", o.JSONNull, "optional_bytes"); err != nil {
		return nil, err
	}
	if e.infer.emptyString, err = choice("table.json.payload.empty.array.behavior", o.JSONEmptyArray, "optional_string"); err != nil {
		return nil, err
	}
	return e, nil
}

// choice reads an option that is ignore or the other value, as Debezium does.
func choice(name, value, other string) (bool, error) {
	switch text := strings.TrimSpace(value); {
	case text == "", strings.EqualFold(text, "ignore"):
		return false, nil
	case strings.EqualFold(text, other):
		return true, nil
	}
	return false, problem.New(fmt.Sprintf("%s=%s: neither ignore nor %s", name, value, other), "use ignore or "+other)
}

var (
	errStart    = errors.New("the payload does not start with { or [")
	errRoot     = errors.New("the payload is an array")
	errMismatch = errors.New("a value does not match its inferred schema")
)

// Expand expands a payload's text. When the outcome is not Expanded, err says
// why, in the words of a warning: it is no failure of Expand. Kept comes with
// neither schema nor value; the schema of Replaced can be nil, which is Connect's
// "no schema". The value points into the text and into the Expander: it is valid
// until the next call.
func (e *Expander) Expand(text []byte) (s *kafkaconnect.Schema, v kafkaconnect.Value, outcome Outcome, err error) {
	if !e.scanner.scan(text) {
		return e.parse(text, nil)
	}
	seen, ok := e.seen[string(e.scanner.signature)]
	if !ok {
		return e.parse(text, e.scanner.signature)
	}
	e.infer.budget.Reset()
	if e.scanner.fill(&v, seen.form) && e.infer.budget.Spend(seen.form.cost()+seen.cost*(len(e.scanner.tokens)+e.scanner.listed)) == nil {
		return &seen.form.schema, v, Expanded, nil
	}
	return e.parse(text, nil)
}

// Resets counts how often the cache of schemas was emptied. When it changes, no earlier
// schema is returned again, and a caller should drop what it derived from them.
func (e *Expander) Resets() int { return e.resets }

// parse is Expand for any text. It remembers the shape under signature, unless that is nil.
func (e *Expander) parse(text, signature []byte) (s *kafkaconnect.Schema, v kafkaconnect.Value, outcome Outcome, err error) {
	if len(text) == 0 || text[0] != '{' && text[0] != '[' {
		return nil, kafkaconnect.Value{}, Kept, errStart
	}
	if len(e.infer.known) > maxShapes || e.infer.held > maxShapeBytes {
		e.infer.reset()
		clear(e.seen)
		e.resets++
	}
	budget, newest := &e.infer.budget, e.infer.next
	budget.Reset()
	e.infer.longest = 0
	p := parser{text: text, budget: budget}
	root, err := p.value(0)
	r := result{err: err}
	if err == nil {
		r = e.expandTree(&root)
	}
	if errors.Is(r.err, kafkaconnect.ErrTooLarge) {
		return nil, kafkaconnect.Value{}, TooLarge, r.err
	}
	if r.form != nil {
		s = &r.form.schema
		if r.form.id > newest {
			e.infer.held += r.form.derived
		}
	}
	switch {
	case r.misfits() && !e.opt.KeepMisfit:
		return s, kafkaconnect.Value{Valid: true, Text: true, Bytes: text}, Replaced, r.err
	case r.err != nil:
		return nil, kafkaconnect.Value{}, Kept, r.err
	}
	if signature != nil && !p.duplicates {
		e.seen[string(signature)] = seenShape{r.form, kafkaconnect.ValueCost + 2*e.infer.longest}
		e.infer.held += len(signature) + entryBytes
	}
	return s, r.value, Expanded, nil
}

// result is what one pass over a document produces.
type result struct {
	form  *shape
	value kafkaconnect.Value
	err   error
}

// misfits reports whether the document does not fit the schema that was inferred from it.
func (r *result) misfits() bool { return errors.Is(r.err, errRoot) || errors.Is(r.err, errMismatch) }

// expandTree expands a parsed document. MergeNested starts from one of Debezium's results, which stands if all runs
// of Debezium have it or if it has every member. Otherwise a second pass merges all elements.
func (e *Expander) expandTree(root *node) result {
	if e.opt.Merging != MergeNested {
		return e.pass(root, e.opt.Merging)
	}
	f := &e.infer
	parsed := f.budget
	first := e.pass(root, MergeMembers)
	mayFitInOtherRuns := first.misfits() && f.narrowed
	losesMembers := first.err == nil && (f.narrowed || f.reordered) && f.omitsMember(root, first.form)
	if !mayFitInOtherRuns && !losesMembers {
		return first
	}
	f.budget = parsed
	f.oneMustFit = mayFitInOtherRuns
	merged := e.pass(root, MergeNested)
	if merged.err != nil && !errors.Is(merged.err, kafkaconnect.ErrTooLarge) {
		return result{form: first.form, err: errMismatch}
	}
	return merged
}

// pass infers a document's shape and builds its value.
func (e *Expander) pass(root *node, merging Merging) result {
	f := &e.infer
	f.merging = merging
	f.narrowed = false
	f.reordered = false
	form, err := f.of(e.root, root)
	if err == nil && form != nil {
		err = f.budget.Spend(form.cost())
	}
	if err != nil {
		return result{err: err}
	}
	if form == nil || form.elem != nil {
		return result{form: form, err: errRoot}
	}
	v, err := structure(root, form, &f.budget)
	return result{form: form, value: v, err: err}
}

// structure makes the value of an object for a struct: what the struct does not
// have is left out, what the object does not have is null.
func structure(n *node, s *shape, budget *kafkaconnect.Budget) (kafkaconnect.Value, error) {
	v := kafkaconnect.Value{Valid: true, List: make([]kafkaconnect.Value, len(s.fields))}
	hint := 0
	for i, field := range s.fields {
		name := s.schema.Fields[i].Name
		at := n.find(name, hint)
		if at < 0 {
			// The text does not have this null, nor the name that a converter writes for it.
			if err := budget.Spend(kafkaconnect.ValueCost + len(name)); err != nil {
				return v, err
			}
			continue
		}
		hint = at + 1
		var err error
		if v.List[i], err = convert(&n.nodes[at], field, budget); err != nil {
			return v, err
		}
	}
	return v, nil
}

// convert makes the value of n for s, or fails where Connect's validation does.
func convert(n *node, s *shape, budget *kafkaconnect.Budget) (kafkaconnect.Value, error) {
	v := kafkaconnect.Value{Valid: true}
	fits := false
	switch t := s.schema.Type; n.kind {
	case null:
		if !s.schema.Optional {
			return v, errMismatch
		}
		return kafkaconnect.Value{}, nil
	case text:
		v.Bytes, fits = n.text, t == kafkaconnect.String
	case boolean:
		v.Int, fits = n.integer, t == kafkaconnect.Boolean
	case integer:
		v.Int, fits = n.integer, t == kafkaconnect.Int32
	case long:
		v.Int, fits = n.integer, t == kafkaconnect.Int64
	case double:
		v.Float, fits = n.double, t == kafkaconnect.Float64
	case object:
		if t == kafkaconnect.Struct {
			return structure(n, s, budget)
		}
	case array:
		if t == kafkaconnect.Array {
			return list(n, s, budget)
		}
	}
	if !fits {
		return v, errMismatch
	}
	return v, nil
}

func list(n *node, s *shape, budget *kafkaconnect.Budget) (kafkaconnect.Value, error) {
	v := kafkaconnect.Value{Valid: true, List: make([]kafkaconnect.Value, len(n.nodes))}
	for i := range n.nodes {
		var err error
		if v.List[i], err = convert(&n.nodes[i], s.elem, budget); err != nil {
			return v, err
		}
	}
	return v, nil
}
