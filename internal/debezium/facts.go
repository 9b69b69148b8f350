package debezium

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/base/retry"
	"github.com/walpost/walpost/internal/debezium/column"
	"github.com/walpost/walpost/internal/debezium/columninfo"
	"github.com/walpost/walpost/internal/pg"
)

// look asks the catalog for the columns of a relation, as long as it takes. It does not retry a lock timeout: the
// migration that blocks it may be waiting for the caller's own snapshot, a deadlock that PostgreSQL cannot detect.
func (t *Translator) look(ctx context.Context, rel *decoder.Relation) ([]column.Info, error) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for {
		var columns []column.Info // a lender can still write it after ctx has ended
		err := t.lend(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
			columns, err = t.readColumns(ctx, conn, rel)
			return err
		})
		switch {
		case err == nil:
			return columns, nil
		case errors.Is(err, columninfo.ErrNotFound), pg.IsLocked(err):
			return nil, err
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		}
		t.opt.Log.Warn("cannot look up the columns of a table", zap.String("relation", rel.Namespace+"."+rel.Name), zap.Error(err))
		pg.TellWait(ctx, pg.Describe(err))
		if err := retry.Wait(ctx, backoff.Next()); err != nil {
			return nil, err
		}
	}
}

// withNewConn is the pg.Lender of a translator that belongs to no relay.
func (t *Translator) withNewConn(ctx context.Context, do func(context.Context, *pgx.Conn) error) error {
	conn, err := pg.Connect(ctx, pg.Expiring(t.opt.Config), t.opt.Application)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	return do(ctx, conn)
}

// readColumns reads the columns of a relation. Debezium takes the expression of a generated column for its default.
// Printing an expression locks the table, so each is read once, and only if the stream has its column.
func (t *Translator) readColumns(ctx context.Context, conn *pgx.Conn, rel *decoder.Relation) ([]column.Info, error) {
	columns, err := columninfo.Read(ctx, conn, rel.OID)
	if err != nil {
		return nil, err
	}
	for i := range columns {
		c := &columns[i]
		if c.ExpressionOID == 0 || columnIndex(rel, c.Name) < 0 {
			continue
		}
		if t.expressions[c.ExpressionOID] == "" {
			t.expressions[c.ExpressionOID], err = columninfo.ReadExpression(ctx, conn, c.ExpressionOID)
			if err != nil {
				return nil, err
			}
		}
		c.Default = t.expressions[c.ExpressionOID]
		c.HasDefault = c.Default != ""
	}
	return columns, nil
}

// columnIndex returns the index of a relation's column, or -1.
func columnIndex(rel *decoder.Relation, name string) int {
	return slices.IndexFunc(rel.Columns, func(c decoder.Column) bool { return c.Name == name })
}
