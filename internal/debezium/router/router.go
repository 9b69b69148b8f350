package router

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/expand"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/sink"
)

// Router holds what all plans share.
type Router struct {
	opt          Options
	log          *zap.Logger
	placements   []Placement
	enveloped    bool   // the value is a struct
	onUpdate     string // table.op.invalid.behavior in lower case; empty means warn
	topics       topics
	schemas      envelopes
	expander     *expand.Expander // nil: payloads are not expanded
	resets       int              // of the expander, when after was built
	maxRecord    int
	context      []sink.Header // serialized once
	idForm       idForm
	source       *source
	messages     *messages
	transactions *transactions // nil: there are no records of them
	heartbeat    *heartbeat
	front        *PreRouter
	after        *transform.Chain
	stamps       bool            // it writes the time into the record
	renames      bool            // it can change the topic
	valid        map[string]bool // topics, where transforms name them
	registered   []kafkaconnect.Registered
	columns      []*javaregex.Regexp
	keys         []*javaregex.Regexp
}

// New checks the options as Debezium does at its start, and refuses with which it
// would start and then fail at every row.
func New(o Options) (*Router, error) {
	switch {
	case o.Key == nil || o.Value == nil || o.Header == nil:
		return nil, errors.New("router: a converter is missing")
	case o.TopicPrefix == "":
		return nil, problem.New("topic.prefix: missing", "set it; it names the connector in headers and schemas")
	case o.ContextHeaders != 0 && o.ContextHeaders != 3 && o.ContextHeaders != 4:
		return nil, errors.New("router: the number of context headers must be 0, 3 or 4")
	}
	o.defaults()
	r := &Router{opt: o, log: o.Log, schemas: newEnvelopes(), valid: map[string]bool{}, maxRecord: kafkaconnect.MaxRecord(o.ExpandLimit)}
	for _, c := range []kafkaconnect.Converter{o.Key, o.Value} {
		if registered, ok := c.(kafkaconnect.Registered); ok {
			r.registered = append(r.registered, registered)
		}
	}
	var err error
	if r.columns, err = patterns("column.include.list, column.exclude.list", o.Columns); err != nil {
		return nil, err
	}
	if r.keys, err = patterns("message.key.columns", o.KeyColumns); err != nil {
		return nil, err
	}
	r.onUpdate = strings.ToLower(javaTrim(o.OpInvalid))
	if !slices.Contains([]string{"", "warn", "error", "fatal"}, r.onUpdate) {
		return nil, optionError("table.op.invalid.behavior", o.OpInvalid, "neither warn, error nor fatal", "use warn, error or fatal")
	}
	if o.HasPlacement || o.Placement != "" {
		if err := r.place(); err != nil {
			return nil, err
		}
	}
	if r.topics, err = newTopics(&o); err != nil {
		return nil, err
	}
	expander, err := expand.New(expand.Options{
		JSONNull: o.JSONNull, JSONEmptyArray: o.JSONEmptyArray, RootName: o.FieldEventPayload, Limit: o.ExpandLimit,
		Merging: r.merging(), NullPrefix: o.before(3, 0), KeepMisfit: !o.before(3, 7, 1),
	})
	if err != nil {
		return nil, err
	}
	if o.ExpandJSON {
		r.expander = expander
	}
	if r.context, err = contextHeaders(&o); err != nil {
		return nil, err
	}
	if r.front, err = NewPreRouter(&o); err != nil {
		return nil, err
	}
	if r.after, err = transform.New(o.After, o.transforms()); err != nil {
		return nil, chainError(err)
	}
	r.stamps = transform.Stamps(o.After)
	r.renames = slices.ContainsFunc(o.After, func(c transform.Config) bool { return transform.NamesTopics(c.Class) })
	r.idForm = findIDForm(o.Header)
	r.source = newSource(&o)
	if o.MessageTopics {
		if r.messages, err = newMessages(&o, r.source); err != nil {
			return nil, err
		}
	}
	if o.HeartbeatTopic != "" {
		if r.heartbeat, err = r.newHeartbeat(); err != nil {
			return nil, err
		}
	}
	if o.TransactionTopic != "" {
		r.transactions, err = r.newTransactions()
	}
	return r, err
}

// merging returns how the elements of expanded arrays are merged.
func (r *Router) merging() expand.Merging {
	switch o := &r.opt; {
	case o.before(2, 3, 4):
		return expand.MergeNone
	case !o.before(3, 8):
		return expand.MergeAll
	}
	return expand.MergeNested
}

func (o *Options) defaults() {
	o.FieldEventID = cmp.Or(o.FieldEventID, "id")
	o.FieldEventPayload = cmp.Or(o.FieldEventPayload, "payload")
	o.RouteByField = cmp.Or(o.RouteByField, "aggregatetype")
	o.TopicRegex = cmp.Or(o.TopicRegex, DefaultTopicRegex)
	o.TopicReplace = cmp.Or(o.TopicReplace, DefaultTopicReplace)
	o.Version = cmp.Or(o.Version, DefaultVersion)
	o.TopicDelimiter = cmp.Or(o.TopicDelimiter, ".")
	o.Unavailable = cmp.Or(o.Unavailable, DefaultUnavailable)
	o.FieldEventPayloadID = cmp.Or(o.FieldEventPayloadID, "aggregateid")
	if o.FieldEventKey == "" && !o.Early {
		o.FieldEventKey = "aggregateid"
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.Log == nil {
		o.Log = zap.NewNop()
	}
}

func (r *Router) place() error {
	var fault string
	if r.placements, fault = ParsePlacements(r.opt.Placement); fault != "" {
		return optionError("table.fields.additional.placement", r.opt.Placement, fault, PlacementHint)
	}
	for _, p := range r.placements {
		r.enveloped = r.enveloped || p.Place == InEnvelope
	}
	// A column that is missing and ignored takes its field along.
	if name, twice := RepeatedField(r.placements); twice && !r.opt.MissingIgnored {
		return optionError("table.fields.additional.placement", r.opt.Placement, "the envelope would have two fields named "+name,
			"give one of them another alias, as in column:envelope:alias")
	}
	return nil
}

// textSchema is the schema of the context headers.
var textSchema = &kafkaconnect.Schema{Type: kafkaconnect.String}

// connectorName is Debezium's name for its PostgreSQL connector.
const connectorName = "postgresql"

// contextHeaders serializes what Debezium puts on every change since 3.2.
func contextHeaders(o *Options) ([]sink.Header, error) {
	all := []struct{ name, value string }{
		{"connectorLogicalName", o.TopicPrefix}, {"taskId", "0"}, {"connectorName", connectorName}, {"runId", o.RunID},
	}
	var list []sink.Header
	for _, h := range all[:o.ContextHeaders] {
		value, null, err := o.Header.Convert([]byte{}, textSchema, kafkaconnect.Value{Valid: true, Bytes: []byte(h.value)})
		if err != nil {
			return nil, problem.New("header.converter: the header __debezium.context."+h.name+": "+err.Error(),
				problem.HintOr(err, "set extended.headers.enabled to false, or choose another header.converter"))
		}
		if null {
			value = nil
		}
		list = append(list, sink.Header{Name: "__debezium.context." + h.name, Value: value})
	}
	return list, nil
}

// SchemaIDs returns where the selected converters put a schema registry's ids. selects also gets the column that the
// converter reads, or "" if a transform could give it any.
func (r *Router) SchemaIDs(selects func(c kafkaconnect.Registered, column string) bool) (ids codec.SchemaIDs) {
	key, payload := r.opt.FieldEventKey, r.opt.FieldEventPayload
	if r.after != nil {
		key, payload = "", ""
	}
	if c, ok := r.opt.Key.(kafkaconnect.Registered); ok && selects(c, key) {
		ids.Key = c.SchemaID()
	}
	if c, ok := r.opt.Value.(kafkaconnect.Registered); ok && selects(c, payload) {
		ids.Value = c.SchemaID()
	}
	return ids
}

// LacksSchema reports whether the last record has the id 0 in place of a schema's id.
func (r *Router) LacksSchema() bool {
	return slices.ContainsFunc(r.registered, kafkaconnect.Registered.LacksSchema)
}

// address tells the converters with a schema registry where the next record goes.
func (r *Router) address(topic string) {
	for _, c := range r.registered {
		c.Topic(topic)
	}
}

// number adds the headers in which they name the schemas.
func (r *Router) number(rec *sink.Record) {
	for _, c := range r.registered {
		rec.Headers = append(rec.Headers, c.Headers()...)
	}
}
