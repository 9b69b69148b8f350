package debezium

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/columninfo"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/start"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/route"
	"github.com/walpost/walpost/sink"
	"github.com/walpost/walpost/slot/catalog"
)

// Options of a Translator.
type Options struct {
	Config      *pgx.ConnConfig
	Application string
	Spec        *connectorconfig.Spec
	Slot        string
	Tables      []catalog.Table // instead of what the connector's lists select
	Look        bool            // makes nothing that is missing
	JavaVersion int             // whose text of numbers is reproduced
	TimeZone    string          // retention.time_zone
	ExpandLimit int64           // of each kafkaconnect.Budget; zero: none
	// Allow lists the topics that may be written to, as names or patterns with *, ?
	// and [a-z]; any when it is empty.
	Allow []string
	// PublishedOlder is that of tables.Predecessor. Only a relay needs it.
	PublishedOlder func(context.Context, *pgx.Conn) (published, known bool, why string)
	Log            *zap.Logger

	newConverter converterFunc // replaces registry.New, unless it is nil
}

type converterFunc = func(string, kafkaconnect.Role, map[string]string, kafkaconnect.Options) (kafkaconnect.Converter, error)

// Translator makes the records that Debezium would make. One goroutine uses it; others may ask
// for its tables.
type Translator struct {
	opt    Options
	router *router.Router
	allow  route.Allow
	caller kafkaconnect.Caller // the converters point to it

	lend        pg.Lender         // runs the lookups in the catalog
	expressions map[uint32]string // of generated columns, by OID; only those lookups use it

	streams bool // it is the translator of a relay's stream
	*adoptedTables

	allowed map[string]bool // topics that were looked at
	silent  map[string]bool // what it was said of that it is left out

	selection *start.Selection
	extras    map[*decoder.Relation]*extraPlan
}

// adoptedTables are the outbox tables that all translators of a connector know.
type adoptedTables struct {
	mu     sync.Mutex
	tables []catalog.Table // add appends to them
	names  []string
	index  map[catalog.Table]int
	known  [][]column.Info // of the tables, as they were last seen
}

func newTranslator(opt Options, adopted *adoptedTables, streams bool) (t *Translator, err error) {
	t = &Translator{
		opt: opt, streams: streams, adoptedTables: adopted,
		allowed: map[string]bool{}, silent: map[string]bool{}, extras: map[*decoder.Relation]*extraPlan{},
		expressions: map[uint32]string{},
	}
	t.lend = t.withNewConn
	if t.allow, err = route.NewAllow(opt.Allow); err != nil {
		return nil, err
	}
	if t.router, err = newRouter(opt, &t.caller); err != nil {
		return nil, err
	}
	t.selection, err = start.Compile(opt.Spec)
	return t, err
}

func (t *adoptedTables) add(table catalog.Table, columns []column.Info) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, known := t.index[table]; !known { // the stream and the Selector can find it at the same time
		t.index[table] = len(t.tables)
		t.tables, t.names, t.known = append(t.tables, table), append(t.names, table.String()), append(t.known, columns)
	}
}

func newRouter(opt Options, caller *kafkaconnect.Caller) (*router.Router, error) {
	o := opt.Spec.Router
	converters := kafkaconnect.Options{
		JavaVersion: opt.JavaVersion, ApicurioVersion: opt.Spec.ApicurioVersion, Limit: opt.ExpandLimit, Other: registry.New, Caller: caller,
	}
	if opt.Spec.RegistersNothing {
		converters.Other = registry.NewReadOnly
	}
	if opt.newConverter != nil {
		converters.Other = opt.newConverter
	}
	var err error
	for _, c := range []struct {
		role kafkaconnect.Role
		spec connectorconfig.ConverterSpec
		into *kafkaconnect.Converter
	}{
		{kafkaconnect.RoleKey, opt.Spec.Key, &o.Key},
		{kafkaconnect.RoleValue, opt.Spec.Value, &o.Value},
		{kafkaconnect.RoleHeader, opt.Spec.Header, &o.Header},
	} {
		if *c.into, err = kafkaconnect.New(c.spec.Class, c.role, c.spec.Options, converters); err != nil {
			return nil, err
		}
	}
	id, err := uuid.NewV7()
	if err != nil {
		return nil, err
	}
	o.NoDebugText, o.ExpandLimit = !opt.Spec.ReproduceDebugText, opt.ExpandLimit
	o.RunID, o.DatabaseName, o.Modes, o.Log = id.String(), opt.Config.Database, opt.Spec.Modes, opt.Log
	o.Modes.JavaVersion = opt.JavaVersion
	return router.New(o)
}

// Selected are the tables that were found, and those that were adopted since.
func (t *adoptedTables) Selected() []catalog.Table {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.tables)
}

// Lookup implements route.Translator.
func (t *adoptedTables) Lookup(schema, name string) (int, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i, ok := t.index[catalog.Table{Schema: schema, Name: name}]
	return i, ok
}

// Tables implements route.Translator.
func (t *adoptedTables) Tables() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clip(t.names)
}

// Adopt implements route.Adopter: Debezium, too, asks its lists about a table when its first row comes.
func (t *Translator) Adopt(ctx context.Context, rel *decoder.Relation, schema, name string) (bool, error) {
	table := catalog.Table{Schema: schema, Name: name}
	if own := (catalog.Table{Schema: rel.Namespace, Name: rel.Name}); !t.captured(table) && len(t.opt.Spec.TableInclude) > 0 {
		table = own // a partition that is published under its own name
	}
	if !t.captured(table) || t.selection.Fate(table) != router.Routed || start.Serves(table, t.opt.Spec) {
		return false, nil
	}
	columns, err := t.look(ctx, rel)
	if errors.Is(err, columninfo.ErrNotFound) {
		columns, err = t.likely(rel), nil
	}
	if err != nil {
		return false, err
	}
	_, err = t.router.Compile(rel, describe(rel, columns))
	if err != nil && !t.isDamagedOutbox(table, rel) {
		t.opt.Log.Warn("the connector selects a new table that is not an outbox; skipping its rows", zap.Stringer("table", table), zap.Error(err),
			zap.String("hint", "remove the table from table.include.list, or give the router a predicate; Debezium would stop here"))
		return false, nil
	}
	t.add(table, columns)
	t.opt.Log.Info("the connector selects a new table", zap.Stringer("table", table))
	return true, nil
}

// isDamagedOutbox reports whether a table that the router cannot use is an outbox, whose rows belong in the quarantine.
func (t *Translator) isDamagedOutbox(table catalog.Table, rel *decoder.Relation) bool {
	names := make([]string, len(rel.Columns))
	for i, c := range rel.Columns {
		names[i] = c.Name
	}
	return t.selection.IsDamagedOutbox(table, names, t.opt.Spec, t.Selected())
}

// likely are the columns that a dropped table had: those of the first outbox table with which its rows make events.
func (t *Translator) likely(rel *decoder.Relation) (columns []column.Info) {
	for i := range t.Selected() {
		columns = t.columnsOf(i)
		if _, err := t.router.Compile(rel, describe(rel, columns)); err == nil {
			break
		}
	}
	return columns
}

// columnsOf are those of a table as it was last seen.
func (t *adoptedTables) columnsOf(table int) []column.Info {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.known[table]
}

// Updates implements route.Translator: one that changes the primary key makes a
// record.
func (t *Translator) Updates() bool { return true }

// Message implements route.Translator.
func (t *Translator) Message(c *decoder.Change, rec *sink.Record) (bool, error) {
	made, err := t.router.Message(c, rec)
	if made && err == nil && t.Unasked() {
		return !t.leftOut(rec, "logical messages", "add their topic to topics.allow, or set message.prefix.exclude.list to .*"), nil
	}
	return t.checked(rec, made, err, "(logical message)")
}

// Unasked implements route.Unasked.
func (t *Translator) Unasked() bool { return !t.opt.Spec.Router.SelectsMessages() }

// leftOut says that topics.allow leaves out what is no event and need not be there. Delivery
// goes on without.
func (t *Translator) leftOut(rec *sink.Record, what, hint string) bool {
	err := t.refused(rec, what, nil)
	if err != nil && !t.silent[what] {
		t.silent[what] = true
		t.opt.Log.Warn(what+" are not published", zap.Error(err), zap.String("hint", hint))
	}
	return err != nil
}

// refused says that topics.allow leaves the record's topic out, or that it is Kafka Connect's. Every record that is made
// passes here, whatever it is of.
func (t *Translator) refused(rec *sink.Record, of string, id []byte) error {
	if t.allowed[rec.Topic] {
		return nil
	}
	if slices.Contains(t.opt.Spec.StorageTopics, rec.Topic) {
		reject := route.RejectStorage(rec.Topic)
		reject.Table, reject.EventID = of, string(id)
		return reject
	}
	if !t.allow.Has(rec.Topic) {
		reject := t.allow.Reject(rec.Topic)
		reject.Table, reject.EventID = of, string(id)
		return reject
	}
	if len(t.allowed) >= maxTopics {
		clear(t.allowed)
	}
	t.allowed[rec.Topic] = true
	return nil
}

// checked is what becomes of a record that is no event.
func (t *Translator) checked(rec *sink.Record, made bool, err error, of string) (bool, error) {
	if !made || err != nil {
		return false, err
	}
	err = t.refused(rec, of, nil)
	return err == nil, err
}

// Observe implements route.Observer.
func (t *Translator) Observe(c *decoder.Change) { t.router.Observe(c) }

// Heartbeat makes the connector's heartbeat; false where its topic is not allowed.
func (t *Translator) Heartbeat(now time.Time, rec *sink.Record) (bool, error) {
	if err := t.router.Heartbeat(now, rec); err != nil {
		return false, err
	}
	return !t.leftOut(rec, "heartbeats", "add their topic to topics.allow, or set heartbeat.interval.ms to 0: walpost does not need them"), nil
}

var _ route.Identifier = (*Translator)(nil)

// EventID reads the event's id from a record.
func (t *Translator) EventID(rec *sink.Record) []byte { return t.router.EventID(rec) }

var _ route.HeaderConverter = (*Translator)(nil)

// ConvertHeader implements route.HeaderConverter.
func (t *Translator) ConvertHeader(text []byte) []byte { return t.router.ConvertHeader(text) }

// Fits says of a relation what its rows would meet.
func (t *Translator) Fits(rel *decoder.Relation) error {
	table, ok := t.Lookup(rel.Namespace, rel.Name)
	if !ok {
		return fmt.Errorf("table %s is not captured by the connector", catalog.Table{Schema: rel.Namespace, Name: rel.Name})
	}
	_, err := t.router.Compile(rel, describe(rel, t.columnsOf(table)))
	return err
}

// Compile implements route.Translator. It asks the catalog, as long as it takes.
func (t *Translator) Compile(ctx context.Context, rel *decoder.Relation, table int) (route.Plan, error) {
	columns, err := t.columns(ctx, rel, table)
	if err != nil {
		return nil, err
	}
	plans, err := compileFacts(rel, columns, t.router.Compile)
	if err != nil {
		return nil, err
	}
	return &plan{translator: t, compiled: plans, table: uint32(table), name: t.Selected()[table].String()}, nil
}

// describe puts together what the router wants to know of a table.
func describe(rel *decoder.Relation, columns []column.Info) router.Table {
	table := router.Table{Schema: rel.Namespace, Name: rel.Name, Columns: columns}
	var key []column.Info
	for _, c := range columns {
		if c.KeyPlace > 0 {
			key = append(key, c)
		}
	}
	slices.SortFunc(key, func(a, b column.Info) int { return cmp.Compare(a.KeyPlace, b.KeyPlace) })
	for _, c := range key {
		table.Key = append(table.Key, c.Name)
	}
	return table
}

func (t *Translator) columns(ctx context.Context, rel *decoder.Relation, table int) ([]column.Info, error) {
	columns, err := t.look(ctx, rel)
	switch {
	case err == nil:
		keepNullable(columns, t.columnsOf(table))
		t.rememberColumns(table, columns)
	case errors.Is(err, columninfo.ErrNotFound):
		return t.columnsOf(table), nil // it is gone; this is what it was
	}
	return columns, err
}

// rememberColumns keeps a table's columns for the rows that are read after it has been dropped.
func (t *Translator) rememberColumns(table int, columns []column.Info) {
	if !t.streams { // other translators also try relations that are not this table
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.known[table] = columns
}

// plan is a router.Plan as a route.Plan.
type plan struct {
	compiled[*router.Plan]
	translator *Translator
	placed     *router.Plan // by the last call of Place
	table      uint32
	name       string // of the table
}

// Record implements route.Plan.
func (p *plan) Record(c *decoder.Change, rec *sink.Record) (bool, error) {
	rec.Tag.Source = p.table
	of := p.planOf(c)
	made, err := of.Record(c, rec)
	return p.finish(of, rec, made, err)
}

// SnapshotRecord implements route.SnapshotPlan.
func (p *plan) SnapshotRecord(c *decoder.Change, rec *sink.Record) (bool, error) {
	rec.Tag.Source = p.table
	of := p.planOf(c)
	made, err := of.SnapshotRow(c, rec)
	return p.finish(of, rec, made, err)
}

// Place implements route.PlacedPlan.
func (p *plan) Place(c *decoder.Change) (topic string, key []byte, ok bool) {
	p.placed = p.planOf(c)
	return p.placed.Place(c)
}

// Topic implements route.TopicPlan.
func (p *plan) Topic(c *decoder.Change) (topic string, ok bool) { return p.planOf(c).Topic(c) }

// Unsure implements route.UnsurePlan.
func (p *plan) Unsure() error { return cmp.Or(p.placed, p.current).Unsure() }

// Columns implements route.LookupPlan.
func (p *plan) Columns() route.Columns { return p.current.Columns() }

func (p *plan) finish(of *router.Plan, rec *sink.Record, made bool, err error) (bool, error) {
	if err != nil || !made {
		return false, err
	}
	err = p.translator.refused(rec, p.name, of.EventID())
	return err == nil, err
}

// maxTopics bounds the topic names that are kept.
const maxTopics = 1 << 14

// lookBack is how many of a partition's newest records are looked at in any case where
// their timestamps do not tell when they were written.
const lookBack = 20_000

// topics says which topics the router can have written to. Where its expression
// takes the whole value, they look like the replacement; else like anything.
func topics(o *router.Options) func(string) bool {
	renamed := slices.ContainsFunc(o.After, func(c transform.Config) bool { return transform.NamesTopics(c.Class) })
	if renamed || !slices.Contains([]string{"", router.DefaultTopicRegex, "(.*)"}, o.TopicRegex) {
		return func(string) bool { return true }
	}
	// A value with a line break is not matched, but no topic has one.
	pattern := replacementPart.ReplaceAllStringFunc(cmp.Or(o.TopicReplace, router.DefaultTopicReplace), func(part string) string {
		if part[0] == '$' || part == `\` {
			return ".*"
		}
		return regexp.QuoteMeta(strings.TrimPrefix(part, `\`))
	})
	return regexp.MustCompile("^" + pattern + "$").MatchString
}

// replacementPart matches an escaped character, a reference to a group, or plain text in a Java replacement.
var replacementPart = regexp.MustCompile(`(?s)\\.?|\$\{[^}]*\}?|\$\d*|[^$\\]+`)
