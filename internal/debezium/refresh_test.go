package debezium

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

const keyWithDefault = "alter table out alter aggregateid set not null, alter aggregateid set default 'first'"

// compileNullKey returns the plan of public.out, and a row whose key is NULL.
func compileNullKey(t *testing.T, tr *Translator, dsn string) (*plan, *decoder.Change) {
	t.Helper()
	c := row(t, dsn, "out", "order")
	c.New[2] = decoder.Value{Kind: decoder.Null}
	compiled, err := tr.Compile(t.Context(), c.Relation, 0)
	must.OK(t, err)
	return compiled.(*plan), c
}

func keyOf(t *testing.T, p *plan, c *decoder.Change) string {
	t.Helper()
	var rec sink.Record
	_, err := p.Record(c, &rec)
	must.OK(t, err)
	if rec.Key == nil {
		return "NULL"
	}
	return string(rec.Key)
}

func TestRefresh(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, nil, keyWithDefault,
		"create type kind as enum ('order')", "alter table out alter aggregatetype type kind using null")
	must.OK(t, err)
	p, c := compileNullKey(t, tr, dsn)
	for _, step := range []struct {
		migration, key string
		keepsPlan      bool
	}{
		{"analyze out", "first", true},
		{"alter table out alter aggregateid set default 'second'", "second", false},
		{"alter table out alter aggregateid drop default", "", false},
		{"alter table out alter aggregateid drop not null", "NULL", false},
		// From here on, the catalog is ahead of the row.
		{"alter table out add later int not null", "NULL", true},
		{"alter table out alter aggregatetype type text", "NULL", true},
		{"alter table out rename aggregatetype to kind", "NULL", true},
		{keyWithDefault, "NULL", false},
		{"analyze out", "NULL", true},
		{"alter table out drop aggregateid", "NULL", true},
		{"alter table out rename to former", "NULL", true},
		{"drop table former", "NULL", true},
	} {
		before := p.current
		testkit.Exec(t, dsn, step.migration)
		must.OK(t, p.Refresh(t.Context()))
		if key, kept := keyOf(t, p, c), p.current == before; key != step.key || kept != step.keepsPlan {
			t.Errorf("after %q: key %q, plan kept %t; want %q, %t", step.migration, key, kept, step.key, step.keepsPlan)
		}
	}
}

// TestLookupsNeedNoLock also covers generated columns: "hidden" is not in the stream, and "aggregateid" is.
func TestLookupsNeedNoLock(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, nil, "drop table out",
		`create table out (id uuid primary key, aggregatetype text default 'order',
			aggregateid text not null generated always as ('first' || type) stored, type text, payload json,
			hidden text generated always as (lower(type)) stored)`,
		"create publication generated for table out (id, aggregatetype, aggregateid, type, payload)")
	must.OK(t, err)
	p, c := compileNullKey(t, tr, dsn)
	migration := testkit.Connect(t, dsn)
	testkit.ExecOn(t, migration, "alter table out alter hidden set expression as (upper(type))")
	testkit.ExecOn(t, migration, "begin; lock table out")

	must.OK(t, p.Refresh(t.Context()))
	again, err := tr.Compile(t.Context(), c.Relation, 0)
	must.OK(t, err)
	if refreshed, compiled := keyOf(t, p, c), keyOf(t, again.(*plan), c); refreshed != "first" || compiled != "first" {
		t.Errorf("got the keys %q and %q, want the literal of the expression", refreshed, compiled)
	}

	// A backfill must get the chance to release the snapshot that the migration may wait for.
	clear(tr.expressions)
	tr.opt.Config.RuntimeParams["lock_timeout"] = "20ms"
	if _, err := tr.Compile(t.Context(), c.Relation, 0); !pg.IsLocked(err) {
		t.Errorf("got %v for an expression that is not known, want a lock timeout", err)
	}
}

func TestNullBeforeSetNotNull(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, nil)
	must.OK(t, err)
	tr.streams = true
	testkit.Exec(t, dsn, keyWithDefault)
	for _, session := range []string{"first", "second"} {
		p, c := compileNullKey(t, tr, dsn)
		if key := keyOf(t, p, c); key != "NULL" {
			t.Errorf("%s session: got the key %q", session, key)
		}
		if _, key, _ := p.Place(c); key != nil {
			t.Errorf("%s session: placed at the key %q", session, key)
		}
		if newer := row(t, dsn, "out", "order"); p.planOf(newer) != p.current {
			t.Errorf("%s session: a row without NULL gets the earlier facts", session)
		}
	}
}

func TestNullInAColumnThatWasAddedAndFilled(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) {
		o.Spec.Router.Placement = "added:header"
	})
	must.OK(t, err)
	testkit.Exec(t, dsn, "alter table out add added int", "alter table out alter added set not null")
	c := row(t, dsn, "out", "order")
	c.New = append(c.New, decoder.Value{Kind: decoder.Null})
	compiled, err := tr.Compile(t.Context(), c.Relation, 0)
	must.OK(t, err)
	var rec sink.Record
	_, err = compiled.Record(c, &rec)
	must.OK(t, err)
	if at := slices.IndexFunc(rec.Headers, func(h sink.Header) bool { return h.Name == "added" }); at < 0 || rec.Headers[at].Value != nil {
		t.Errorf("got the headers %q", rec.Headers)
	}
}

func TestRefreshExtras(t *testing.T) {
	t.Parallel()
	tr, dsn, err := startTranslator(t, func(o *Options) {
		beside(o)
		o.Spec.Value.Class = "org.apache.kafka.connect.json.JsonConverter"
	}, "alter table second alter aggregateid set not null", "create publication p for all tables")
	must.OK(t, err)
	c := row(t, dsn, "second", "order")
	var rec sink.Record
	_, err = tr.Extra(t.Context(), c, 0, &rec)
	must.OK(t, err)

	c.New[2] = decoder.Value{Kind: decoder.Null}
	for _, migration := range []string{"drop not null", "set not null", "set default 'first'"} {
		testkit.Exec(t, dsn, "alter table second alter aggregateid "+migration)
		if migration == "set default 'first'" { // as after a reconnect
			c.Relation = new(*c.Relation)
		}
		for _, change := range []*decoder.Change{{Kind: decoder.KindRelation, Relation: c.Relation}, c} {
			_, err = tr.Extra(t.Context(), change, 0, &rec)
			must.OK(t, err)
		}
		if !strings.Contains(string(rec.Value), `"aggregateid":null`) {
			t.Errorf("after %q: got %s", migration, rec.Value)
		}
	}
}
