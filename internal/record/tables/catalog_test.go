package tables

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
)

// interrupter is a tracer that calls run after a number of queries or batches.
type interrupter struct {
	remaining int
	run       func()
}

func (i *interrupter) count(ctx context.Context) context.Context {
	if i.remaining == 0 {
		i.run()
	}
	i.remaining--
	return ctx
}

func (i *interrupter) TraceQueryStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceQueryStartData) context.Context {
	return i.count(ctx)
}

func (i *interrupter) TraceBatchStart(ctx context.Context, _ *pgx.Conn, _ pgx.TraceBatchStartData) context.Context {
	return i.count(ctx)
}

func (*interrupter) TraceQueryEnd(context.Context, *pgx.Conn, pgx.TraceQueryEndData)     {}
func (*interrupter) TraceBatchQuery(context.Context, *pgx.Conn, pgx.TraceBatchQueryData) {}
func (*interrupter) TraceBatchEnd(context.Context, *pgx.Conn, pgx.TraceBatchEndData)     {}

// TestTableDroppedDuringSelect drops a published table before each query in turn. Reporting it as unpublished would open a gap.
func TestTableDroppedDuringSelect(t *testing.T) {
	t.Parallel()
	const create = "create table t_b (like model);"
	const publish = "alter publication pub add table t_b;"
	owner := publishedTables(t, "t_a")
	tracer := &interrupter{}
	traced := owner.Config()
	traced.Tracer = tracer
	conn, err := pgx.ConnectConfig(t.Context(), traced)
	must.OK(t, err)
	defer func() { _ = conn.Close(t.Context()) }()

	for _, then := range []string{"", create, create + publish} {
		tracer.run = func() { testkit.ExecOn(t, owner, "drop table t_b;"+then) }
		for queries := 0; queries == 0 || tracer.remaining < 0; queries++ {
			testkit.ExecOn(t, owner, "drop table if exists t_b;"+create+publish)
			var dropped uint32
			must.OK(t, owner.QueryRow(t.Context(), "select 't_b'::regclass::oid").Scan(&dropped))
			tracer.remaining = queries
			s, err := outboxOf(config.Table{Schema: "public", Name: "t_*", Pattern: true}).Select(t.Context(), conn)
			must.OK(t, err)
			if len(s.Waiting) > 0 && s.Waiting[0].Definition.OID == dropped || then != create && s.Problem != nil {
				t.Errorf("drop and %q after %d queries: the dropped table is reported: %v", then, queries, s.Problem)
			}
		}
	}
}
