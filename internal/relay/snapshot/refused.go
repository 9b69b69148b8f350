package snapshot

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/pg/stored"
	"github.com/walpost/walpost/internal/record/rows"
	"github.com/walpost/walpost/slot"
)

// initialTables returns the tables that the initial snapshot reads. For those that it must not read, it returns a gap
// without positions, or an error if no relay would report that gap.
func (r *Reader) initialTables(ctx context.Context, conn *pgx.Conn) ([]*slot.Definition, *checkpoint.Gap, error) {
	tables, refused, err := rows.ReadableTables(ctx, conn, r.Translation)
	if err != nil || len(refused) == 0 {
		return tables, nil, err
	}
	if len(tables) == 0 || r.ReadOnly || r.Translation.SnapshotMode == ModeInitialOnly {
		return nil, nil, refused.Err()
	}
	if err := r.Store.Usable(ctx); errors.Is(err, checkpoint.ErrNoStore) {
		return nil, nil, refused.Err()
	} else if err != nil {
		return nil, nil, err
	}
	oids, names, err := slot.Identify(ctx, conn, refused.Tables())
	if len(oids) == 0 {
		return tables, nil, err
	}
	gap := &checkpoint.Gap{Reason: checkpoint.PublicationChanged, Only: true, Detail: "the snapshot left out a table: " + refused.Err().Error()}
	for i, oid := range oids {
		gap.Tables = append(gap.Tables, stored.Table{OID: oid, Name: names[i]}.String())
	}
	return tables, gap, nil
}

// noteUnread records the gap of initialTables, if there is one.
func (i *initial) noteUnread(ctx context.Context) error {
	if i.unread == nil {
		return nil
	}
	i.unread.From, i.unread.To = i.Start(), i.History().LSN
	return i.r.Store.NoteGap(ctx, *i.unread)
}
