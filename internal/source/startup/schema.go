package startup

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/zap"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/pg"
)

// schemaTimeout bounds the queries of checkSchema.
const schemaTimeout = 20 * time.Second

// checkSchema returns checkpoint.ErrNeedsMigration if the relay must not publish with these tables. It checks once for
// each session's server, which may have been unreachable when the process started, or restored from an older backup.
// A relay that only prints needs no tables.
func (c *Checks) checkSchema(ctx context.Context) error {
	at := c.Hosts.Config()
	if at == c.schemaCheckedOn || c.Kafka == nil {
		return nil
	}
	schema, err := c.readSchema(ctx, at)
	if err != nil {
		c.Servers.Failed(at, err)
		return err
	}
	if err := schema.CheckRelay(); err != nil {
		return err
	}
	if err := schema.Check(); err != nil && c.schemaCheckedOn == nil {
		c.Log.Warn("walpost's tables are not up to date", zap.Error(err), zap.Stringer("hint", problem.RemedyOf(err)))
	}
	c.schemaCheckedOn = at
	return nil
}

// readSchema uses a connection that the session needs anyway. At the start that is the store's, whose login then costs no
// time. Later the store may be waiting for a write, which must not delay the stream.
func (c *Checks) readSchema(ctx context.Context, at *pgx.ConnConfig) (schema checkpoint.Schema, err error) {
	read := func(ctx context.Context, conn *pgx.Conn) (err error) {
		ctx, cancel := context.WithTimeout(ctx, schemaTimeout)
		defer cancel()
		schema, err = checkpoint.ReadSchema(ctx, conn)
		if err != nil && !pg.IsRefusal(err) {
			return pg.Describe(err)
		}
		return nil
	}
	if c.schemaCheckedOn == nil {
		err = c.Store.Lend(ctx, read)
		return schema, err
	}
	conn, err := c.Spare.Connect(ctx, at, c.Application)
	if err != nil {
		return schema, err
	}
	defer c.Spare.Keep(conn, at)
	err = read(ctx, conn)
	return schema, err
}
