package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/base/words"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/debezium/javaregex"
	"github.com/walpost/walpost/internal/debezium/router"
	"github.com/walpost/walpost/internal/debezium/transform"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// candidate is a table that could be captured.
type candidate struct {
	catalog.Table
	oid       uint32
	partition bool
	entered   bool // the publication has an entry for the table itself
	columns   []string
}

// columnNames is an SQL expression for the columns of the table c.
const columnNames = `array(select attname::text from pg_attribute where attrelid = c.oid and attnum > 0 and not attisdropped order by attnum)`

// Debezium looks at ordinary and partitioned tables outside the system's
// schemas. Temporary ones have no WAL. A table with the column $1 is probably an outbox, so its columns are read at once.
const candidatesSQL = `
select n.nspname, c.relname, c.oid, c.relispartition,
       c.oid in (select prrelid from pg_publication_rel r join pg_publication p on p.oid = r.prpubid where p.pubname = $2),
       (select ` + columnNames + ` from pg_attribute where attrelid = c.oid and attname = $1::text::name and not c.relispartition)
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
 where c.relkind in ('r', 'p') and c.relpersistence = 'p'
   and n.nspname not in ('pg_catalog', 'information_schema', 'pg_toast') and n.nspname not like 'pg\_temp\_%'
 order by 1, 2`

const columnsSQL = `select ` + columnNames + ` from unnest($1::oid[]) with ordinality c (oid, place) order by place`

// catalogFacts are the tables and the publication from which Select chooses.
type catalogFacts struct {
	publicationFacts
	published  map[catalog.Table]bool
	candidates []candidate
}

// readCatalog takes one round trip, because a start and every periodic check of a relay wait for it. The queries of b go first.
func readCatalog(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, b *pg.Batch) (*catalogFacts, error) {
	f := &catalogFacts{published: make(map[catalog.Table]bool)}
	var c candidate
	f.addQueries(b, spec.PublicationName)
	if spec.PublicationAutocreate != "filtered" {
		b.Add(fmt.Sprintf(publishedSQL, pg.PublishedTables(conn)), []any{spec.PublicationName}, []any{&c.Schema, &c.Name}, func() error {
			f.published[c.Table] = true
			return nil
		})
	}
	args := []any{cmp.Or(spec.Router.FieldEventPayload, "payload"), spec.PublicationName}
	b.Add(candidatesSQL, args, []any{&c.Schema, &c.Name, &c.oid, &c.partition, &c.entered, &c.columns}, func() error {
		f.candidates = append(f.candidates, c)
		c.columns = nil
		return nil
	})
	if err := b.Run(ctx, conn); err != nil {
		return nil, pg.Describe(err)
	}
	return f, nil
}

// completeColumns reads the columns that candidatesSQL has left out.
func completeColumns(ctx context.Context, conn *pgx.Conn, list []candidate) error {
	var lacking []*candidate
	var oids []uint32
	for i := range list {
		if c := &list[i]; c.columns == nil {
			lacking, oids = append(lacking, c), append(oids, c.oid)
		}
	}
	if len(lacking) == 0 {
		return nil
	}
	rows, _ := conn.Query(ctx, columnsSQL, oids)
	columns, err := pgx.CollectRows(rows, pgx.RowTo[[]string])
	if err != nil {
		return pg.Describe(err)
	}
	for i, c := range lacking {
		c.columns = columns[i]
	}
	return nil
}

// Selection is the connector's lists and what stands in front of its router, compiled.
type Selection struct {
	schemaInclude, schemaExclude, tableInclude, tableExclude []*javaregex.Regexp
	front                                                    *router.PreRouter
	signals                                                  []string // tables with them
	columns, snapshot                                        []*javaregex.Regexp
	onlyColumns                                              bool
}

// Compile prepares them.
func Compile(spec *connectorconfig.Spec) (*Selection, error) {
	s := &Selection{signals: spec.SignalTables, onlyColumns: spec.Router.OnlyColumns}
	var err error
	if s.front, err = router.NewPreRouter(&spec.Router); err != nil {
		return nil, err
	}
	for _, list := range []struct {
		key      string
		patterns []string
		into     *[]*javaregex.Regexp
	}{
		{"schema.include.list", spec.SchemaInclude, &s.schemaInclude},
		{"schema.exclude.list", spec.SchemaExclude, &s.schemaExclude},
		{"table.include.list", spec.TableInclude, &s.tableInclude},
		{"table.exclude.list", spec.TableExclude, &s.tableExclude},
		{"column.include.list, column.exclude.list", spec.Router.Columns, &s.columns},
		{"snapshot.include.collection.list", spec.SnapshotInclude, &s.snapshot},
	} {
		for _, p := range list.patterns {
			re, err := javaregex.CompileFold(p)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", list.key, err)
			}
			*list.into = append(*list.into, re)
		}
	}
	return s, nil
}

func matches(list []*javaregex.Regexp, name string) bool {
	return slices.ContainsFunc(list, func(re *javaregex.Regexp) bool { return re.MatchWhole(name) })
}

// ownSchema has walpost's own tables. Debezium never knew them. A record of each save of the
// checkpoint would bring the next save.
const ownSchema = "walpost"

// Captured says that Debezium would publish changes of the table, which is none of walpost's.
func (s *Selection) Captured(t catalog.Table) bool {
	name := t.Schema + "." + t.Name
	switch {
	case t.Schema == ownSchema, pg.IsDrillSchema(t.Schema):
		return false
	case slices.ContainsFunc(s.signals, func(t string) bool { return strings.EqualFold(name, t) }): // whatever the lists say
		return true
	case len(s.schemaInclude) > 0 && !matches(s.schemaInclude, t.Schema), matches(s.schemaExclude, t.Schema):
		return false
	case len(s.tableInclude) > 0 && !matches(s.tableInclude, name), matches(s.tableExclude, name):
		return false
	}
	return true
}

// Fate says what the transforms in front of the router make of the table's changes.
func (s *Selection) Fate(t catalog.Table) router.Fate {
	fate, _ := s.front.Look(t.Schema, t.Name, nil)
	return fate
}

// Selected are the tables that a connector captures.
type Selected struct {
	// Outbox are those of the router; where its predicate leaves out all of them, they are
	// in both lists.
	Outbox []catalog.Table
	// Beside are those whose changes go out as they are, or are counted.
	Others []catalog.Table
	// Outside are outbox tables that an include list selects, and that a publication lacks which walpost leaves alone.
	Outside []catalog.Table

	damaged   []candidate // outbox tables that lack a column; see isDamagedOutbox
	extend    bool        // see mayExtend
	published bool        // the publication is known to have every selected table
	unfit     error       // names a table that would be added to the publication if it were an outbox
}

// Unrouted says that no table comes to the router.
func (s *Selected) Unrouted() bool {
	return len(s.Outbox) > 0 && slices.Contains(s.Others, s.Outbox[0])
}

// Match is Select in the form of tables.Mapping.
func Match(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec) (tables.Found, error) {
	s, err := Select(ctx, conn, spec)
	found := tables.Found{Outbox: slices.Concat(s.Outbox, s.Outside), Others: s.Others, Extend: s.extend, AddsAtStart: s.extend, Problem: s.unfit}
	found.Flowing = err == nil && s.published && len(s.damaged) == 0
	found.Unfit = make(map[catalog.Table]error)
	for _, c := range s.damaged {
		found.Outbox = append(found.Outbox, c.Table)
		found.Unfit[c.Table] = &problem.Error{
			Kind: catalog.ErrTable, Text: "the connector selects " + c.String() + ", which is not published because it has no column " + missing(c, spec),
			Fix: problem.Plain("add the columns, or remove the table from table.include.list"),
		}
	}
	if errors.Is(err, catalog.ErrTable) {
		found.Invalid, err = err, nil
	}
	return found, err
}

// Select finds the tables that the connector selects. A publication that walpost leaves alone limits them further.
func Select(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec) (Selected, error) {
	return selectWith(ctx, conn, spec, &pg.Batch{})
}

// selectWith is Select, and runs the queries of b in its first round trip.
func selectWith(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, b *pg.Batch) (found Selected, err error) {
	s, err := Compile(spec)
	if err != nil {
		return found, err
	}
	facts, err := readCatalog(ctx, conn, spec, b)
	if err != nil {
		return found, err
	}
	// Without include lists, a publication that walpost leaves alone is what selects the tables.
	listed := len(s.tableInclude) > 0 || len(s.schemaInclude) > 0
	publication, extend := facts.found, facts.mayExtend(spec)
	limits := publication != nil && !publication.AllTables && spec.PublicationAutocreate != "filtered"
	outside := func(t catalog.Table) bool { return limits && !facts.published[t] }
	all := slices.DeleteFunc(facts.candidates, func(c candidate) bool { return !extend && !listed && outside(c.Table) || !s.Captured(c.Table) })
	if err := completeColumns(ctx, conn, all); err != nil {
		return found, err
	}
	found.extend = extend
	found.published = publication != nil && (publication.AllTables || !slices.ContainsFunc(all, func(c candidate) bool { return !c.entered }))
	var excepted []catalog.Unpublished // matters only for a table that is no outbox
	if slices.ContainsFunc(all, func(c candidate) bool { return missing(c, spec) != "" }) {
		if excepted, err = catalog.Excepted(ctx, conn, spec.PublicationName); err != nil {
			return found, err
		}
	}
	var others, misses []string
	var unfit []candidate
	var left []catalog.Table // outbox tables that the router's predicate leaves out
	for _, c := range all {
		switch {
		case outside(c.Table) && !extend && s.Fate(c.Table) != router.Routed:
		case missing(c, spec) != "" && slices.ContainsFunc(excepted, func(t catalog.Unpublished) bool { return t.Table == c.Table }):
			// Debezium sees none of its changes. An excluded outbox stays selected, so that the publication is refused.
		case c.partition && len(s.tableInclude) == 0:
			// Its rows come under its own name or its root's; the root is in the list.
		case s.Fate(c.Table) == router.Raw, s.Fate(c.Table) == router.Dropped && spec.Router.TransactionTopic != "":
			if found.Others = append(found.Others, c.Table); missing(c, spec) == "" {
				left = append(left, c.Table)
			}
		case s.Fate(c.Table) == router.Dropped:
		case s.Fate(c.Table) == router.Spoiled:
			return found, &problem.Error{Kind: catalog.ErrTable, Text: "a transform changes rows of " + c.String() + ": " + transform.Spoils, Fix: problem.Plain(transform.Unspoil)}
		default:
			c.columns = s.fieldNames(c, spec)
			lacks := missing(c, spec)
			switch {
			case lacks == "" && outside(c.Table) && !extend:
				found.Outside = append(found.Outside, c.Table)
			case lacks == "":
				found.Outbox = append(found.Outbox, c.Table)
			case !Serves(c.Table, spec):
				unfit = append(unfit, c)
			}
		}
	}
	// The publication that widen creates includes every later table, and those must not stop a working outbox.
	widened := publication != nil && publication.AllTables && !publication.Update && len(found.Outbox) > 0
	for _, c := range unfit {
		switch lacks := missing(c, spec); {
		case isDamagedOutbox(c, spec, found.Outbox):
			found.damaged = append(found.damaged, c)
		case !outside(c.Table) && !widened:
			others = append(others, c.String())
			misses = append(misses, c.String()+" has no column "+lacks+hiding(s))
		case (extend || widened) && len(s.tableInclude) > 0: // none of its rows reach the router
			found.unfit = &problem.Error{
				Kind: catalog.ErrTable, Text: "table.include.list selects " + c.String() + ", which is not published because it has no column " + lacks + hiding(s),
				Fix: problem.Plain("add the columns, or remove the table from table.include.list"),
			}
		}
	}
	tables.CheckOwners(ctx, conn, found.Outbox)
	switch {
	case len(others) > 0:
		text := "the connector captures non-outbox tables: " + words.FirstNames(others)
		if len(found.Outbox) == 0 && len(misses) == 1 {
			text = "the connector's outbox table " + misses[0]
		}
		return found, &problem.Error{
			Kind: catalog.ErrTable, Text: text,
			Fix: problem.Plain("remove them from table.include.list, or give the router a predicate to publish them unrouted; Debezium stops at the first insert into them unless errors.tolerance is all"),
		}
	case len(found.Outbox) == 0 && len(found.Outside) > 0: // the check of the publication names the statement
		found.Outbox, found.Outside = found.Outside, nil
	case len(found.Outbox) == 0 && len(left) > 0:
		found.Outbox = left
	case len(found.Outbox) == 0 && len(found.Others) > 0:
		return found, &problem.Error{
			Kind: catalog.ErrTable, Text: "the router's predicate excludes every table that the connector captures: " + words.FirstNames(catalog.TableNames(found.Others)),
			Fix: problem.Plain("correct its pattern: " + wayToMatch(spec, found.Others[0])),
		}
	case len(found.Outbox) == 0:
		return found, &problem.Error{
			Kind: tables.ErrNoTable, Text: "the connector's include and exclude lists select no table",
			Fix: problem.Plain(`check table.include.list, whose regular expressions must match schema.table; "\dt *.*" in psql lists the tables`),
		}
	}
	return found, nil
}

// fieldNames returns the names under which the router sees the columns of a table.
func (s *Selection) fieldNames(c candidate, spec *connectorconfig.Spec) []string {
	var fields []string
	for _, name := range c.columns {
		if len(s.columns) == 0 || matches(s.columns, c.Schema+"."+c.Name+"."+name) == s.onlyColumns {
			fields = append(fields, spec.Router.FieldName(name))
		}
	}
	return fields
}

// IsDamagedOutbox is isDamagedOutbox for a table that the router cannot use, given the names of its columns.
func (s *Selection) IsDamagedOutbox(table catalog.Table, columns []string, spec *connectorconfig.Spec, working []catalog.Table) bool {
	c := candidate{Table: table, columns: columns}
	c.columns = s.fieldNames(c, spec)
	return isDamagedOutbox(c, spec, working)
}

// isDamagedOutbox distinguishes an outbox that lacks columns from a business table that the lists capture by mistake.
// The former has the name of a working outbox in another schema, or lacks a single column.
func isDamagedOutbox(c candidate, spec *connectorconfig.Spec, working []catalog.Table) bool {
	return slices.ContainsFunc(working, func(t catalog.Table) bool { return t.Name == c.Name || len(missingColumns(c, spec)) <= 1 })
}

// wayToMatch says what the predicate of the router compares.
func wayToMatch(spec *connectorconfig.Spec, t catalog.Table) string {
	return "it has to match " + spec.Router.TableTopic(t.Schema, t.Name) + " in full"
}

// snapshotHasAll refuses a list of tables for the snapshot that leaves out an outbox table. walpost reads all of
// them.
func snapshotHasAll(spec *connectorconfig.Spec, outbox []catalog.Table) error {
	s, err := Compile(spec)
	if err != nil || len(s.snapshot) == 0 {
		return err
	}
	for _, t := range outbox {
		if !s.inSnapshot(t) {
			return &problem.Error{
				Kind: catalog.ErrTable, Text: "snapshot.include.collection.list excludes " + t.String() + ", but walpost's snapshot includes all outbox tables",
				Fix: problem.Plain(connectorconfig.HintOfSnapshotTables),
			}
		}
	}
	return nil
}

// Serves says that a table is the connector's own: heartbeats are written to it, or
// signals. Debezium's router drops its updates, and fails at an insert.
func Serves(t catalog.Table, spec *connectorconfig.Spec) bool {
	word := regexp.MustCompile(`(?i)(^|[^\w$])` + regexp.QuoteMeta(t.Name) + `($|[^\w$])`)
	return word.MatchString(spec.HeartbeatQuery) || slices.ContainsFunc(spec.SignalTables, word.MatchString)
}

func hiding(s *Selection) string {
	if len(s.columns) == 0 {
		return ""
	}
	return " after the connector's column lists are applied"
}

// missing is missingColumns for a message.
func missing(c candidate, spec *connectorconfig.Spec) string {
	return strings.Join(missingColumns(c, spec), ", ")
}

// missingColumns returns the router's columns that the table does not have.
func missingColumns(c candidate, spec *connectorconfig.Spec) (lacks []string) {
	r := &spec.Router
	for _, name := range []string{
		cmp.Or(r.FieldEventID, "id"), cmp.Or(r.FieldEventKey, "aggregateid"), cmp.Or(r.FieldEventPayload, "payload"), cmp.Or(r.RouteByField, "aggregatetype"),
	} {
		if !slices.Contains(c.columns, name) && !slices.Contains(lacks, name) {
			lacks = append(lacks, name)
		}
	}
	return lacks
}

// A publication lists the partitions of a table that is published under their names, and
// the table itself where it is published under its own. The query skips a publication of all tables.
var publishedSQL = `
with published as (select relid as oid from %s p where p.pubname = $1 and not (select puballtables from pg_publication where pubname = $1)),
family as (
  select oid from published
  union select a.relid from published p cross join lateral pg_partition_ancestors(p.oid::regclass) a
  union select t.relid from published p cross join lateral ` + pg.Partitions("p.oid") + ` t)
select n.nspname::text, c.relname::text from family f join pg_class c on c.oid = f.oid join pg_namespace n on n.oid = c.relnamespace`
