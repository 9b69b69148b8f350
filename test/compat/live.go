package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walpost/walpost/internal/debezium/connectorconfig"
	"github.com/walpost/walpost/internal/testkit/debezium"
)

// runPublished runs every published configuration that walpost accepts through both,
// live, on a table that fits it: through the Debezium of the corpora, or through 1.9 what
// only that can run.
func (o *options) runPublished(ctx context.Context, dir string, out io.Writer) (failed int, err error) {
	all, err := explainPublished(o.published)
	if err != nil {
		return 0, err
	}
	s, err := startServers(ctx, o.pg, 1, o.log)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	began, later := time.Now(), []*explained{}
	now := slices.DeleteFunc(slices.Clone(all), func(e *explained) bool {
		name := strings.TrimSuffix(e.file, filepath.Ext(e.file))
		if len(e.refusals) > 0 || o.names != "" && !slices.Contains(o.selected(), name) {
			return true
		}
		if why := e.unfit(); why != "" {
			fmt.Fprintf(out, "left out %-14s %s\n", e.file, why)
			return true
		}
		if e.early() {
			later = append(later, e)
		}
		return e.early()
	})
	early := *o
	early.debezium = debezium.LastOfOne
	for _, part := range []struct {
		list []*explained
		with *options
	}{{now, o}, {later, &early}} {
		if len(part.list) == 0 {
			continue
		}
		if err := part.with.runLive(ctx, s, filepath.Join(dir, "debezium-"+part.with.debezium), part.list, out); err != nil {
			return 0, err
		}
	}
	live := accepted(all).live
	_, err = fmt.Fprintf(out, "%d configurations live: %s (%.0f s)\n\n", live.total(), &live, time.Since(began).Seconds())
	return live.different, errors.Join(err, writePublished(out, all))
}

func (o *options) runLive(ctx context.Context, s *servers, dir string, list []*explained, out io.Writer) (err error) {
	p, err := startPeer(ctx, s, s.lanes[0], o, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close(context.WithoutCancel(ctx))) }()
	b := &both{&product{binary: o.binary, servers: s, plans: true}, p, s.lanes[0]}
	for _, e := range list {
		recorded, r, err := b.run(ctx, e.generated(o.rows).corpus())
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		v := verdictOrError(recorded, r, err)
		e.live = &v
		if _, err := io.WriteString(out, v.report(e.file, true)); err != nil {
			return err
		}
	}
	return nil
}

// early says that only Debezium 1.x runs it.
func (e *explained) early() bool { return e.debezium == "runs in 1.x" }

// unfit says why the peer, a Kafka Connect with Debezium, cannot run it.
func (e *explained) unfit() string {
	switch {
	case e.spec.Router.Server:
		return "of Debezium Server"
	case e.debezium != "runs" && !e.early() && !strings.Contains(e.debezium, "decoderbufs"):
		return "Debezium " + e.debezium
	}
	for _, c := range []connectorconfig.ConverterSpec{e.spec.Key, e.spec.Value} {
		if strings.HasPrefix(c.Class, "io.confluent") {
			return "Confluent's converters are not on Maven Central"
		}
	}
	return ""
}

// elsewhere are keys about servers, and about what is made in them, which are the
// run's own.
var elsewhere = regexp.MustCompile(`^(database\.|producer\.|consumer\.|admin\.|topic\.creation|errors\.deadletterqueue|heartbeat\.action|slot\.|publication\.|plugin\.name|snapshot\.mode|snapshot\.select|config\.|name$)`)

// reference is one that only its owner can resolve.
var reference = regexp.MustCompile(`\$\{\w+:[^}]*\}`)

// generated makes a table with the columns that the configuration names, and rows.
func (e *explained) generated(rows int) *generated {
	g := &generated{name: e.file, config: map[string]string{}}
	for i := range e.report.Entries {
		entry := &e.report.Entries[i]
		ofWorker := strings.Contains(entry.Origin, publishedWorker)
		if _, known := g.config[entry.Key]; known && ofWorker || ofWorker && !strings.Contains(entry.Key, ".converter") {
			continue
		}
		if entry.Set && !elsewhere.MatchString(entry.Key) {
			g.config[entry.Key] = entry.Value
		}
		if prefix, ok := strings.CutSuffix(entry.Key, "registry.url"); ok && strings.Contains(prefix, ".apicurio.") {
			g.config[entry.Key], g.config[prefix+"registry.auto-register"] = recordedRegistry+"/apis/registry/v2", "true" // no other program registers schemas here
		}
	}
	for key, value := range g.config {
		g.config[key] = reference.ReplaceAllString(value, "elsewhere")
	}
	for key, value := range map[string]string{
		"database.dbname": "app", "plugin.name": "pgoutput", "publication.name": "p", "publication.autocreate.mode": "filtered", "snapshot.mode": "no_data",
	} {
		g.config[key] = value
	}
	if e.early() {
		g.config["snapshot.mode"], g.config["database.server.name"] = "never", e.spec.Router.TopicPrefix
	}
	schema, table := e.tableName()
	if p := e.spec.Router.Predicate; p != nil && !p.Negate {
		if prefix, ok := strings.CutSuffix(literal(p.Options["pattern"]), "."+schema+"."+table); ok {
			g.config["topic.prefix"] = prefix
		}
	}
	g.table = ident(schema) + "." + ident(table)
	g.prelude = "create schema if not exists " + ident(schema) + ";\n"
	e.addColumns(g)
	d := dice{rand.New(rand.NewPCG(1, 1))}
	for i := range rows {
		g.rows = append(g.rows, g.row(d, i))
	}
	return g
}

// tableName is a table that the lists select, the outbox if one is called so.
func (e *explained) tableName() (schema, table string) {
	schema, table = "public", "outboxevent"
	if len(e.spec.SchemaInclude) > 0 {
		schema = literal(e.spec.SchemaInclude[0])
	}
	list := e.spec.TableInclude
	if len(list) == 0 {
		return schema, table
	}
	at := max(0, slices.IndexFunc(list, func(t string) bool { return strings.Contains(strings.ToLower(t), "outbox") }))
	if before, after, ok := strings.Cut(literal(list[at]), "."); ok {
		return before, after
	}
	return schema, literal(list[at])
}

// literal is a text that a simple regular expression matches.
func literal(pattern string) string {
	return strings.NewReplacer("[a-z_]+", "x", `\\.`, ".", `\.`, ".", "(.*)", "x", ".*", "x", "^", "", "$", "").Replace(strings.TrimSpace(pattern))
}

func (e *explained) addColumns(g *generated) {
	o := &e.spec.Router
	add := func(name string, c column) {
		if name != "" && !slices.ContainsFunc(g.columns, func(c column) bool { return c.name == name }) {
			c.name = name
			g.columns = append(g.columns, c)
		}
	}
	add(o.FieldEventID, column{kind: kind{sql: "uuid"}, rest: "primary key"})
	add(o.FieldEventKey, column{kind: find("varchar(40)"), rest: "not null", fix: func(d dice) string { return quote(pick(d, "a", "b", "c")) }})
	if e.early() { // the key where the column of the key is not named
		add(cmp.Or(o.FieldEventPayloadID, "aggregateid"), column{kind: find("varchar(40)"), rest: "not null"})
	}
	add(o.RouteByField, column{kind: find("varchar(40)"), rest: "not null", fix: func(d dice) string { return quote(pick(d, "Order", "user-1")) }})
	payload := kind{sql: "jsonb"}
	regular := payloads{uniform: true, fitting: true}
	fix := func(d dice) string { return quote(regular.document(d)) }
	if strings.Contains(e.spec.Value.Class, "Avro") {
		regular.avroNames = true
	}
	if class := e.spec.Value.Class; strings.Contains(class, "ByteArray") || strings.Contains(class, "BinaryData") && e.spec.Value.Options["delegate.converter.type"] == "" {
		payload.sql = "bytea"
		fix = func(d dice) string { return quote(fmt.Sprintf(`\x%x`, regular.document(d))) }
	}
	add(o.FieldEventPayload, column{kind: payload, rest: "not null", fix: fix})
	add(o.FieldEventTimestamp, column{kind: kind{sql: "timestamp"}, rest: "not null", fix: func(d dice) string {
		return quote(fmt.Sprintf("2024-01-01 00:%02d:%02d.%06d", d.IntN(60), d.IntN(60), d.IntN(1e6)))
	}})
	add(o.FieldEventSchemaVersion, column{kind: kind{sql: "integer"}, rest: "not null", fix: func(d dice) string { return pick(d, "1", "2") }})
	for place := range strings.SplitSeq(o.Placement, ",") {
		name, where, _ := strings.Cut(strings.TrimSpace(place), ":")
		if strings.HasPrefix(strings.ToLower(where), "partition") {
			add(name, column{kind: kind{sql: "integer"}, fix: func(d dice) string { return fmt.Sprint(d.IntN(12)) }})
			continue
		}
		add(name, column{kind: find("varchar(40)"), rest: "not null"})
	}
	add("type", column{kind: find("varchar(40)"), rest: "not null"})
}
