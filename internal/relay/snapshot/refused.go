package snapshot

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/tables"
	"github.com/walpost/walpost/internal/relay/continuity"
	"github.com/walpost/walpost/slot/catalog"
)

// initialTables returns the tables that the initial snapshot reads. For those that it must not read, it returns a gap
// without positions, or an error if no relay would report that gap.
func (r *Reader) initialTables(ctx context.Context, conn *pgx.Conn) ([]*catalog.Definition, *checkpoint.Gap, error) {
	set, err := r.Outbox.Resolve(ctx, conn, tables.ForSnapshot)
	refused := set.In(tables.Unfit, tables.Refused)
	if err != nil || len(refused) == 0 {
		return set.Readable(), nil, err
	}
	if r.ReadOnly || r.Outbox.SnapshotMode == ModeInitialOnly {
		return nil, nil, refused.Err()
	}
	if err := r.Store.Usable(ctx); errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil, refused.Err()
	} else if err != nil {
		return nil, nil, err
	}
	gap := new(continuity.TablesLeftOut(nil, 0, 0, "the snapshot left out a table: "+refused.Err().Error()))
	for _, t := range refused {
		gap.Tables = append(gap.Tables, stored.Table{OID: t.Definition.OID, Name: t.Name.String()}.String())
	}
	return set.Readable(), gap, nil
}

// noteUnread records the gap of initialTables, if there is one.
func (i *initial) noteUnread(ctx context.Context) error {
	if i.unread == nil {
		return nil
	}
	i.unread.From, i.unread.To = i.Start(), i.History().LSN
	return i.r.Store.NoteGap(ctx, *i.unread)
}
