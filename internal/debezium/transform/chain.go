package transform

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// Config of a transform, as a connector has it.
type Config struct {
	Alias     string
	Class     string
	Options   map[string]string // prefix removed
	Predicate *Predicate        // nil: every record
}

// Predicate of a transform.
type Predicate struct {
	Class   string
	Options map[string]string
	Negate  bool
}

// Options that a Chain's configuration does not say.
type Options struct {
	Header kafkaconnect.Converter // makes the bytes of constant headers; nil: they are made each time
	Java   int                    // version, as in kafkaconnect.Options
	// OldDeletes says that Debezium still has delete.handling.mode and drop.tombstones.
	OldDeletes bool
	// Beside says that changes of other tables pass as well, as change events.
	OtherTables bool
	Limit       int64 // of the Budget for one record
}

// transform is one class. A false says that the record is dropped.
type transform interface {
	apply(r *Record) (keep bool, err error)
}

// settings are the options of a transform while it is made. They keep the first fault, after which the transform is
// discarded.
type settings struct {
	values map[string]string
	opt    *Options
	side   side
	err    error
}

// builder makes a transform of its options.
type builder struct {
	make func(s *settings) transform
	// early says that it can stand in front of the router: it looks at topic and
	// headers alone.
	early bool
	// sided says that the class's name ends in $Key or $Value.
	sided bool
}

// kafka is where the transforms of Kafka itself are.
const kafka = "org.apache.kafka.connect.transforms."

// classes that there are, without package.
var classes = map[string]builder{
	"InsertHeader":       {make: newInsertHeader, early: true},
	"DropHeaders":        {make: newDropHeaders, early: true},
	"RegexRouter":        {make: newRegexRouter, early: true},
	"Filter":             {make: newFilter, early: true},
	"TimestampRouter":    {make: newTimestampRouter},
	"HeaderFrom":         {make: newHeaderFrom, sided: true},
	"InsertField":        {make: newInsertField, sided: true},
	"ReplaceField":       {make: newReplaceField, sided: true},
	"SetSchemaMetadata":  {make: newSetSchemaMetadata, sided: true},
	"HoistField":         {make: newHoistField, sided: true},
	"ExtractField":       {make: newExtractField, sided: true},
	"Cast":               {make: newCast, sided: true},
	"TimestampConverter": {make: newTimestampConverter, sided: true},
	"MaskField":          {make: newMaskField, sided: true},
	"Flatten":            {make: newFlatten, sided: true},
	"ValueToKey":         {make: newValueToKey},
}

// debezium is where its own transforms are.
const debezium = "io.debezium.transforms."

// ofDebezium are classes of Debezium beside its router.
var ofDebezium = map[string]builder{
	"ExtractNewRecordState":       {make: newUnwrap},
	"TimezoneConverter":           {make: newIdle},
	"ExtractChangedRecordState":   {make: newIdle},
	"ExtractSchemaToNewRecord":    {make: newIdle},
	"partitions.PartitionRouting": {make: newIdle},
	"SchemaChangeEventFilter":     {make: func(*settings) transform { return idle{} }, early: true}, // PostgreSQL has no such events
}

// find gives the builder of a class, which Connect lets be written without its
// package.
func find(class string) (builder, bool) {
	for name, b := range ofDebezium {
		if class == debezium+name || class == name[strings.LastIndexByte(name, '.')+1:] {
			return b, true
		}
	}
	name, suffix, sided := strings.Cut(strings.TrimPrefix(class, kafka), "$")
	b, ok := classes[name]
	return b, ok && b.sided == sided && (!sided || suffix == "Key" || suffix == "Value")
}

// NamesTopics says that a transform of this class can change the topic.
func NamesTopics(class string) bool {
	return strings.HasSuffix(class, "RegexRouter") || strings.HasSuffix(class, "TimestampRouter")
}

// Stamps says that one of the transforms writes the record's time into the record.
func Stamps(list []Config) bool {
	return slices.ContainsFunc(list, func(c Config) bool {
		return strings.HasSuffix(c.Class, "TimestampRouter") || strings.Contains(c.Class, "InsertField$") && c.Options["timestamp.field"] != ""
	})
}

// Drops says that one of the transforms can take a header away.
func Drops(list []Config, header string) bool {
	return slices.ContainsFunc(list, func(c Config) bool {
		s := settings{values: c.Options}
		return strings.HasSuffix(c.Class, "DropHeaders") && slices.Contains(s.list("headers"), header)
	})
}

// side says whether a transform works on the key or on the value.
type side bool

const (
	keySide   side = false
	valueSide side = true
)

func (s side) of(r *Record) *Datum {
	if s == keySide {
		return &r.Key
	}
	return &r.Value
}

// step is a transform with its predicate.
type step struct {
	alias     string
	transform transform
	predicate *predicate
	early     bool
	onValue   bool // it changes nothing but the value
}

// Chain is a list of transforms. The nil Chain does nothing.
type Chain struct {
	steps  []step
	budget kafkaconnect.Budget
}

// New makes a chain. The error is an *Error.
func New(list []Config, opt Options) (*Chain, error) {
	if len(list) == 0 {
		return nil, nil
	}
	c := &Chain{budget: kafkaconnect.Budget{Limit: opt.Limit}}
	for i := range list {
		s, err := newStep(&list[i], &opt)
		if err != nil {
			return nil, err
		}
		c.steps = append(c.steps, s)
	}
	return c, nil
}

// Spoils and Unspoil say of a transform in front of the router what it would do there, and
// the way out.
const (
	Spoils  = "it runs before the router and alters the change event, so the router cannot read the event correctly"
	Unspoil = "move it after the router in transforms, or give it a predicate that excludes the outbox"
)

// NewEarly makes a chain that stands in front of the router. What changes more than topic
// and headers needs a predicate, which can leave the outbox out; Look tells whether it does.
func NewEarly(list []Config, opt Options) (*Chain, error) {
	for i := range list {
		if b, ok := find(list[i].Class); ok && !b.early && list[i].Predicate == nil {
			return nil, &Error{Err: problem.New(Spoils, Unspoil)}
		}
	}
	return New(list, opt)
}

func newStep(c *Config, opt *Options) (_ step, err error) {
	b, ok := find(c.Class)
	if !ok {
		return step{}, missing(c.Class)
	}
	s := step{alias: c.Alias, early: b.early, onValue: strings.HasSuffix(c.Class, "$Value")}
	options := &settings{values: c.Options, opt: opt, side: side(s.onValue)}
	if s.transform = b.make(options); options.err != nil {
		return step{}, options.err
	}
	if c.Predicate != nil {
		s.predicate, err = NewPredicate(c.Predicate)
	}
	return s, err
}

// Apply changes the record as the transforms do. A false says that it is dropped; the
// error, a *Failure, that Connect would fail. It can also be kafkaconnect.ErrTooLarge.
func (c *Chain) Apply(r *Record) (keep bool, err error) {
	keep, _, err = c.run(r, false)
	return keep, err
}

// Look changes topic and headers as the transforms do. spoiled is the alias of the first
// that would change more, and is skipped.
func (c *Chain) Look(r *Record) (keep bool, spoiled string, err error) { return c.run(r, true) }

// Place changes topic and key as the transforms do, of a record that cannot be made; valued says
// that its value can be. keep is false where there is no record with such a key. sure is false
// where the key is made of a value that there is not.
func (c *Chain) Place(r *Record, valued bool) (keep, sure bool) {
	c.budget.Reset()
	for i := range c.steps {
		s := &c.steps[i]
		if !s.predicate.Test(r) {
			continue
		}
		_, ofValue := s.transform.(*valueToKey)
		if ofValue && !valued {
			return true, false
		}
		keep, err := c.apply(s, r)
		r.copied = true
		switch {
		case err != nil && s.onValue:
			valued = false
		case err != nil:
			return false, !ofValue // all records with this key fail
		case !keep:
			return false, true
		}
	}
	return true, true
}

// apply runs one step. A transform of the value copies its fields, and is charged for them.
func (c *Chain) apply(s *step, r *Record) (keep bool, err error) {
	if s.onValue {
		if err := c.budget.Spend(len(r.Value.Value.List) * kafkaconnect.ValueCost); err != nil {
			return false, err
		}
	}
	return s.transform.apply(r)
}

func (c *Chain) run(r *Record, look bool) (keep bool, spoiled string, err error) {
	if c == nil {
		return true, "", nil
	}
	c.budget.Reset()
	for i := range c.steps {
		s := &c.steps[i]
		if s.predicate != nil && !s.predicate.Test(r) {
			continue
		}
		if look && !s.early {
			spoiled = cmp.Or(spoiled, s.alias)
			continue
		}
		keep, err := c.apply(s, r)
		r.copied = true
		if err != nil {
			var known *Failure
			if !errors.As(err, &known) && !errors.Is(err, kafkaconnect.ErrTooLarge) {
				err = &Failure{Alias: s.alias, Text: err.Error()}
			}
			return false, "", err
		}
		if !keep {
			return false, "", nil
		}
	}
	return true, spoiled, nil
}
