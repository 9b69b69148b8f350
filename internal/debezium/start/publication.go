package start

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot"
)

// Step is a statement that makes or completes the publication, and why.
type Step struct {
	Text      string
	Statement string
	// Note says what the statement adds or leaves out; it may be empty.
	Note string
}

// Publication says what is to be done so that the publication publishes the
// tables; nothing when it does already.
func Publication(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, found Selected) ([]Step, error) {
	tables := slices.Clone(found.Others)
	if !found.Unrouted() {
		tables = slices.Concat(found.Outbox, found.Others)
	}
	name := spec.PublicationName
	p, err := slot.FindPublication(ctx, conn, name)
	if err != nil {
		return nil, err
	}
	if p == nil {
		return create(ctx, conn, spec, tables, len(found.Others) > 0 || spec.Router.TransactionTopic != "")
	}
	if p.AllTables || spec.PublicationAutocreate != "filtered" {
		return nil, nil // as it is; whether it will do is for the slot to say
	}
	var lacking []string
	for _, t := range tables {
		_, err := slot.CheckPublication(ctx, conn, name, []slot.Table{t})
		if err == nil {
			continue
		}
		if there, e := published(ctx, conn, name, t); e != nil || there {
			continue // in it, but not as it should be: the slot will say how
		}
		quoted := pg.QuoteQualified(t.Schema, t.Name)
		if err := checkWritable(ctx, conn, p, quoted); err != nil {
			return nil, err
		}
		lacking = append(lacking, quoted)
	}
	if len(lacking) == 0 {
		return nil, nil
	}
	list := strings.Join(lacking, ", ")
	return []Step{{
		Text:      "publication " + name + " gets " + list + "; what was written to it before is not in the stream",
		Statement: "alter publication " + pg.QuoteIdent(name) + " add table " + list,
		Note:      "added " + list + "; rows written before are not in the stream",
	}}, nil
}

func published(ctx context.Context, conn *pgx.Conn, name string, t slot.Table) (bool, error) {
	var there bool
	err := conn.QueryRow(ctx, "select exists (select from pg_publication_tables where pubname = $1 and schemaname = $2 and tablename = $3)",
		name, t.Schema, t.Name).Scan(&there)
	return there, err
}

func create(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, tables []slot.Table, deletes bool) ([]Step, error) {
	name := spec.PublicationName
	operations, limit, err := operations(ctx, conn, spec, tables, deletes)
	if err != nil {
		return nil, err
	}
	step := Step{Text: "publication " + name + " is made", Statement: statement(spec, tables, operations)}
	switch spec.PublicationAutocreate {
	case "disabled":
		return nil, &slot.Error{
			Kind:     slot.ErrPublication,
			Text:     fmt.Sprintf("publication %q does not exist, and publication.autocreate.mode is disabled", name),
			HintText: "create it: " + step.Statement,
		}
	case "no_tables":
		return nil, &slot.Error{
			Kind:     slot.ErrPublication,
			Text:     fmt.Sprintf("publication %q does not exist, and publication.autocreate.mode is no_tables: it would publish nothing", name),
			HintText: "create it: " + step.Statement,
		}
	case "all_tables":
		step.Text += ", of the tables that the connector needs only, where Debezium would take all tables"
	}
	if limit != nil {
		step.Note = "it publishes only inserts, because " + limit.String()
		step.Text += "; " + step.Note
	}
	return []Step{step}, nil
}

// operations lists those that make records: inserts, updates that change a primary key, and deletes if they are wanted.
// The list applies to all tables, so one without a usable replica identity limits it to inserts.
func operations(ctx context.Context, conn *pgx.Conn, spec *connectorconfig.Spec, tables []slot.Table, deletes bool) (list string, limit *pg.NoIdentity, err error) {
	skipped := func(op string) bool { return spec.HasSkipped && slices.Contains(splitOperations(spec), op) }
	if skipped("u") {
		return "insert", nil, nil
	}
	for _, t := range tables {
		if limit, err = pg.FindNoIdentity(ctx, conn, pg.QuoteQualified(t.Schema, t.Name), spec.PublicationName); limit != nil || err != nil {
			return "insert", limit, err
		}
	}
	if deletes && !skipped("d") {
		return "insert, update, delete", nil, nil
	}
	return "insert, update", nil, nil
}

// checkWritable refuses to add a table to a publication that would make its updates or deletes fail.
func checkWritable(ctx context.Context, conn *pgx.Conn, p *slot.Publication, table string) error {
	if !p.Update && !p.Delete {
		return nil
	}
	lacks, err := pg.FindNoIdentity(ctx, conn, table, p.Name)
	if lacks == nil {
		return err
	}
	return &slot.Error{
		Kind: slot.ErrPublication,
		Text: fmt.Sprintf("%s: in publication %q, which publishes %s, the application's updates or deletes of it would fail", lacks, p.Name, p.Operations()),
		HintText: "give the table a replica identity, usually a primary key that is not deferrable; or, if no subscriber needs more than inserts: alter publication " +
			pg.QuoteIdent(p.Name) + " set (publish = 'insert')",
	}
}

func splitOperations(spec *connectorconfig.Spec) []string {
	return strings.Split(strings.ReplaceAll(spec.SkippedOperations, " ", ""), ",")
}

func statement(spec *connectorconfig.Spec, tables []slot.Table, operations string) string {
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = pg.QuoteQualified(t.Schema, t.Name)
	}
	s := "create publication " + pg.QuoteIdent(spec.PublicationName) + " for table " + strings.Join(names, ", ") +
		" with (publish = '" + operations + "'"
	if spec.PublishViaRoot {
		s += ", publish_via_partition_root = true"
	}
	return s + ")"
}
