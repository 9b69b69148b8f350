package start

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/slot/catalog"
)

// Step is a statement that makes or completes the publication, and why.
type Step struct {
	Text      string
	Statement string
	// Note says what the statement adds or leaves out; it may be empty.
	Note string
	// Added are the tables that the statement adds to an existing publication.
	Added []catalog.Table
}

// Publication says what is to be done so that the publication publishes the
// tables; nil when it does already.
func Publication(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, found Selected) (*Step, error) {
	captured := slices.Clone(found.Others)
	if !found.Unrouted() {
		captured = slices.Concat(found.Outbox, found.Others)
	}
	name := spec.PublicationName
	current, err := readPublication(ctx, conn, spec)
	if err != nil {
		return nil, err
	}
	p := current.found
	if p == nil {
		if _, err := catalog.FindTables(ctx, conn, found.Outbox); err != nil { // it refuses what must not be read
			return nil, err
		}
		return create(ctx, conn, spec, found, captured)
	}
	if !current.mayExtend(spec) {
		return nil, nil // as it is; whether it will do is for the slot to say
	}
	lacking, err := tables.Addable(ctx, conn, p, captured)
	if len(lacking) == 0 {
		return nil, err
	}
	outbox := slices.DeleteFunc(slices.Clone(lacking), func(t catalog.Table) bool { return !slices.Contains(found.Outbox, t) })
	if _, err := catalog.FindTables(ctx, conn, outbox); err != nil {
		return nil, err
	}
	list := tables.Quoted(lacking)
	return &Step{
		Text:      "publication " + name + " is extended with " + list + "; rows written earlier are not in the stream",
		Statement: tables.AddStatement(name, lacking),
		Added:     lacking,
		Note:      "added " + list + "; rows written before are not in the stream",
	}, nil
}

// allTablesComment marks a publication that walpost created where Debezium would have created one of all tables. It
// is a stored format. A catalog.FirstStart may follow it.
const allTablesComment = "walpost adds the tables that its connectors select"

// publicationFacts are what the catalog shows of a connector's publication.
type publicationFacts struct {
	found    *catalog.Publication // nil: there is none
	narrowed bool                 // it has allTablesComment
}

const narrowedSQL = `select split_part(obj_description(oid, 'pg_publication'), e'\n', 1) is not distinct from $2 from pg_publication where pubname = $1`

func (f *publicationFacts) addQueries(b *pg.Batch, name string) {
	catalog.AddPublicationQuery(b, name, &f.found)
	b.Add(narrowedSQL, []any{name, allTablesComment}, []any{&f.narrowed}, nil)
}

func readPublication(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec) (f publicationFacts, err error) {
	var b pg.Batch
	f.addQueries(&b, spec.PublicationName)
	if err := b.Run(ctx, conn); err != nil {
		return f, pg.Describe(err)
	}
	return f, nil
}

// mayExtend reports whether walpost adds selected tables to the publication. Like Debezium, it leaves one alone that
// somebody else has created, unless the mode is filtered.
func (f *publicationFacts) mayExtend(spec *connectorconfig.Spec) bool {
	mode := spec.PublicationAutocreate
	return mode == "filtered" || mode == "all_tables" && f.found != nil && !f.found.AllTables && f.narrowed
}

// IsNarrowed reports whether the connector asks for a publication of all tables, and has one that walpost created for
// only the selected tables.
func IsNarrowed(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec) (bool, error) {
	if spec.PublicationAutocreate != "all_tables" {
		return false, nil
	}
	current, err := readPublication(ctx, conn, spec)
	return current.mayExtend(spec), err
}

func create(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, found Selected, captured []catalog.Table) (*Step, error) {
	name := spec.PublicationName
	deletes := len(found.Others) > 0 || spec.Router.TransactionTopic != ""
	operations, limit, err := operations(ctx, conn, spec, captured, deletes)
	if err != nil {
		return nil, err
	}
	step := Step{Text: "publication " + name + " is created", Statement: statement(spec, "table "+tables.Quoted(captured), operations)}
	switch spec.PublicationAutocreate {
	case "disabled", "no_tables":
		text := fmt.Sprintf("publication %q does not exist, and publication.autocreate.mode is %s", name, spec.PublicationAutocreate)
		if spec.PublicationAutocreate == "no_tables" {
			text += ": it would publish nothing"
		}
		return nil, &problem.Error{Kind: catalog.ErrPublication, Text: text, Fix: problem.Plain("create it: " + step.Statement)}
	case "all_tables":
		step.Statement += "; comment on publication " + pg.QuoteIdent(name) + " is " + pg.QuoteLiteral(allTablesComment)
		if !deletes && needsOnlyInserts(spec, found) {
			return new(widen(spec, step)), nil
		}
		step.Text += " for only the tables that the connector needs, whereas Debezium would include all tables"
	}
	if limit != nil {
		step.Note = "it publishes only inserts, because " + limit.String()
		step.Text += "; " + step.Note
	}
	return &step, nil
}

// needsOnlyInserts reports whether the connector can do without updates. It cannot if they are fatal, or if its lists
// leave room for a table that does not exist yet and that the router's predicate may exclude.
func needsOnlyInserts(spec *connectorconfig.Spec, found Selected) bool {
	mayGetOthers := spec.Router.Predicate != nil && (len(spec.TableInclude) == 0 || len(spec.TableInclude) > len(found.Outbox))
	return !mayGetOthers && spec.Router.OpInvalid != "fatal"
}

// widen returns a step that publishes inserts into all tables, or takes the narrow step if the role may not do that.
// The server decides, because managed services allow it to roles that are not superusers. Publishing updates or deletes
// would make them fail on every table without a replica identity.
func widen(spec *connectorconfig.Spec, narrow Step) Step {
	wide := statement(spec, "all tables", "insert")
	return Step{
		Text: narrow.Text + " for inserts into all tables, or for the selected tables if the role may not publish all; " +
			"other connectors need their own publication",
		Statement: pg.DoBlock("walpost", "begin "+wide+"; exception when insufficient_privilege then "+narrow.Statement+"; end"),
	}
}

// operations lists those that make records: inserts, updates that change a primary key, and deletes if they are wanted.
// The list applies to all tables, so one without a usable replica identity limits it to inserts.
func operations(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, captured []catalog.Table, deletes bool) (list string, limit *pg.NoIdentity, err error) {
	skipped := func(op string) bool {
		return spec.HasSkipped && slices.Contains(strings.Split(spec.SkippedOperations, ","), op)
	}
	if skipped("u") {
		return "insert", nil, nil
	}
	if limit, err = pg.FindNoIdentity(ctx, conn, tables.QuoteEach(captured), spec.PublicationName); limit != nil || err != nil {
		return "insert", limit, err
	}
	if deletes && !skipped("d") {
		return "insert, update, delete", nil, nil
	}
	return "insert, update", nil, nil
}

func statement(spec *connectorconfig.Spec, target, operations string) string {
	s := "create publication " + pg.QuoteIdent(spec.PublicationName) + " for " + target + " with (publish = '" + operations + "'"
	if spec.PublishViaRoot {
		s += ", publish_via_partition_root = true"
	}
	return s + ")"
}
