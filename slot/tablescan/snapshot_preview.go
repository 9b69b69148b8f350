package tablescan

import (
	"context"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/slot/catalog"
)

// PreviewSnapshot reads the tables as OpenSnapshot would, for an estimate. It takes no slot and no advisory lock, and
// waits for no transaction, so it has no position in the WAL and must not be published from.
func PreviewSnapshot(ctx context.Context, opt SnapshotOptions) (_ *Snapshot, err error) {
	s := &Snapshot{opt: opt, tables: make(map[uint32]*tableState)}
	if s.conn, err = pg.Connect(ctx, opt.Config, opt.Application); err != nil {
		return nil, err
	}
	if _, err = s.conn.Exec(ctx, readingSettings+"; set statement_timeout = 0"); err == nil {
		_, err = s.conn.Exec(ctx, "begin isolation level repeatable read read only; "+pg.CancelOnDisconnect)
	}
	if err != nil {
		s.Close(context.WithoutCancel(ctx))
		return nil, catalog.Describe("read the tables", err)
	}
	rememberKeys(s.conn)
	return s, nil
}
