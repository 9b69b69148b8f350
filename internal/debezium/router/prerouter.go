package router

import (
	"slices"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/sink"
)

// Fate is what becomes of the change events of a table in front of the router.
type Fate uint8

// The fates.
const (
	Routed  Fate = iota // the router sees them
	Raw                 // its predicate leaves them as they are
	Dropped             // a Filter drops them
	Spoiled             // a transform changes them, so that the router does not know them
)

// PreRouter is what stands in front of the router: transforms, and its predicate. For the
// rows of a table its outcome is always the same.
type PreRouter struct {
	topic  func(schema, table string) string
	before *transform.Chain
	sees   func(*transform.Record) bool
}

// NewPreRouter makes the PreRouter of the router's options.
func NewPreRouter(o *Options) (*PreRouter, error) {
	f := &PreRouter{topic: o.TableTopic, sees: func(*transform.Record) bool { return true }}
	var err error
	if f.before, err = transform.NewEarly(o.Before, o.transforms()); err != nil {
		return nil, chainError(err)
	}
	if o.Predicate != nil {
		p, err := transform.NewPredicate(o.Predicate)
		if err != nil {
			return nil, chainError(err)
		}
		f.sees = p.Test
	}
	return f, nil
}

// transforms are what the transforms on both sides of the router have to know.
func (o *Options) transforms() transform.Options {
	return transform.Options{Header: o.Header, Java: o.Modes.JavaVersion, OldDeletes: o.OldDeletes, OtherTables: o.Predicate != nil, Limit: o.ExpandLimit}
}

func chainError(err error) error {
	return problem.New("transforms: "+err.Error(), problem.HintOr(err, "correct the option's value"))
}

// DropsOwn says that the transforms drop a record of the connector's own on this topic, such as a
// heartbeat. The router leaves such records as they are.
func DropsOwn(o *Options, topic string) bool {
	chain, err := transform.New(slices.Concat(o.Before, o.After), o.transforms())
	if err != nil {
		return false
	}
	keep, err := chain.Apply(&transform.Record{
		Topic: topic, Partition: transform.NoPartition,
		Value: transform.Datum{Schema: &kafkaconnect.Schema{Type: kafkaconnect.Struct}, Value: kafkaconnect.Value{Valid: true}},
	})
	return err == nil && !keep
}

// Look says what becomes of a table's changes. headers are those of the record,
// changed by the transforms.
func (f *PreRouter) Look(schema, table string, headers []transform.Header) (Fate, []transform.Header) {
	r := transform.Record{
		Topic: f.topic(schema, table), Partition: transform.NoPartition, Headers: headers,
		Value: transform.Datum{Schema: textSchema, Value: kafkaconnect.Value{Valid: true, Text: true}},
	}
	keep, spoiled, err := f.before.Look(&r)
	switch {
	case err != nil || !keep:
		return Dropped, nil
	case !f.sees(&r):
		return Raw, r.Headers
	case spoiled != "":
		return Spoiled, nil
	}
	return Routed, r.Headers
}

// headerPrefix is how the headers of a routed record begin: with those that are the same for
// all rows of a table, and among them the old key of a row that got another one.
type headerPrefix struct {
	fate    Fate
	headers []sink.Header
	oldKey  int // place among them; -1: none
}

// compileFront finds out what the transforms in front of the router make of a row,
// and of one whose key was changed.
func (p *Plan) compileFront(t Table) {
	for moved := range 2 {
		var headers []transform.Header
		if moved == 1 {
			headers = append(headers, transform.Header{Name: oldKeyHeader, Made: true})
		}
		for _, h := range p.router.context {
			headers = append(headers, transform.Header{Name: h.Name, Made: true, Bytes: h.Value})
		}
		f := &p.fronts[moved]
		f.oldKey = -1
		f.fate, headers = p.router.front.Look(t.Schema, t.Name, headers)
		for i, h := range headers {
			if h.Name == oldKeyHeader && h.Bytes == nil {
				f.oldKey = i
			}
			if h.Bytes != nil || !p.router.opt.Server || h.Name == oldKeyHeader {
				f.headers = append(f.headers, sink.Header{Name: h.Name, Value: h.Bytes})
			}
		}
	}
}
