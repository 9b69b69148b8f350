package debezium

import (
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/decoder"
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
		{keyWithDefault, "first", false},
		{"alter table out drop aggregateid", "first", true},
		{"alter table out rename to former", "first", true},
		{"drop table former", "first", true},
	} {
		before := p.plan
		testkit.Exec(t, dsn, step.migration)
		must.OK(t, p.Refresh(t.Context()))
		if key, kept := keyOf(t, p, c), p.plan == before; key != step.key || kept != step.keepsPlan {
			t.Errorf("after %q: key %q, plan kept %t; want %q, %t", step.migration, key, kept, step.key, step.keepsPlan)
		}
	}
}

func TestRefreshWaitsForALock(t *testing.T) {
	t.Parallel()
	core, warnings := observer.New(zap.WarnLevel)
	tr, dsn, err := startTranslator(t, func(o *Options) { o.Log = zap.New(core) }, keyWithDefault)
	must.OK(t, err)
	p, c := compileNullKey(t, tr, dsn)
	tr.opt.Config.RuntimeParams["lock_timeout"] = "20ms"
	migration := testkit.Connect(t, dsn)
	testkit.ExecOn(t, migration, "alter table out alter aggregateid set default 'second'")
	testkit.ExecOn(t, migration, "begin; lock table out")
	warnings.TakeAll()

	refreshed := make(chan error, 1)
	go func() { refreshed <- p.Refresh(t.Context()) }()
	testkit.Await(t, "a lock timeout", func() bool { return warnings.Len() > 0 })
	testkit.ExecOn(t, migration, "commit")
	must.OK(t, <-refreshed)
	if key := keyOf(t, p, c); key != "second" {
		t.Errorf("got key %q", key)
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

	testkit.Exec(t, dsn, "alter table second alter aggregateid drop not null")
	c.New[2] = decoder.Value{Kind: decoder.Null}
	for _, change := range []*decoder.Change{{Kind: decoder.KindRelation, Relation: c.Relation}, c} {
		_, err = tr.Extra(t.Context(), change, 0, &rec)
		must.OK(t, err)
	}
	if !strings.Contains(string(rec.Value), `"aggregateid":null`) {
		t.Errorf("got %s", rec.Value)
	}
}
