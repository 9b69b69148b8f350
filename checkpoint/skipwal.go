package checkpoint

import (
	"context"
	"errors"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
)

// SkippedWAL describes that an operator or the guard advances or drops a slot. Then no
// event that was committed before To comes from it any more.
type SkippedWAL struct {
	To pglogrepl.LSN
	// Before is a transaction id: every older one has ended before To. Empty: not known.
	Before string
	// Reason and Detail describe the gap to note. Empty: no gap is noted, because all events were
	// delivered, or because the caller has noted it already.
	Reason, Detail string
	Because        string
	// Open says that the gap is to be filled, and not given up.
	Open bool
	// Ahead is how far beyond To the slot will be moved without another note; zero: it will
	// not.
	Ahead int64
	// Dropped is true if the slot is dropped. Its name is then free for another outbox.
	Dropped bool
}

const skipWAL = `
update walpost.checkpoint set ` + setWrittenBy + `,
       lsn = case when lsn = '0/0' then lsn else greatest(lsn, $2::pg_lsn) end,
       next_lsn = case when lsn = '0/0' then greatest(next_lsn, $2::pg_lsn) else next_lsn end,
       published_before = case when $3 <> '' then greatest(published_before, nullif($3, '')::xid8)
                               when next_lsn <= $2::pg_lsn then next_before else published_before end,
       publication = case when $5::boolean then '' else publication end,
       ahead = case when $4 > 0 then $4 else ahead end, ahead_epoch = case when $4 > 0 then epoch else ahead_epoch end
 where slot = $1`

const givenUp = `
insert into walpost.gap (slot, from_lsn, to_lsn, reason, detail, published_before, tables, closed_at, closed_by, closed_because)
select $1, $2::pg_lsn, $3::pg_lsn, $4, $5, published_before, coalesce(tables, '{}'), now(), session_user, $6
  from (select 1) one left join walpost.checkpoint on slot = $1`

// SkipWAL notes that a part of the WAL is skipped, and calls act, which advances or
// drops the slot. The next relay finds the slot where the checkpoint says, so it notes no gap of its own.
// What was given up is kept as a closed gap (I9). With p.Open, the gap stays open until it is refilled.
// When act fails, nothing is noted. When this process is killed after act, the next relay shows a gap.
func SkipWAL(ctx context.Context, conn *pgx.Conn, slot string, from pglogrepl.LSN, p SkippedWAL, act func() error) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback(context.WithoutCancel(ctx)) }()
	if p.Reason != "" && p.Open {
		var before string
		if before, err = PublishedBefore(ctx, tx, slot); err == nil {
			err = NoteGap(ctx, tx, slot, Gap{From: from, To: p.To, Reason: p.Reason, Detail: p.Detail, PublishedBefore: before})
		}
	} else if p.Reason != "" {
		_, err = run(ctx, tx, givenUp, slot, from.String(), p.To.String(), p.Reason, p.Detail, p.Because)
	}
	if err == nil {
		_, err = run(ctx, tx, skipWAL, slot, p.To.String(), p.Before, p.Ahead, p.Dropped)
	}
	if errors.Is(err, ErrNoStore) && p.Reason == "" {
		// There is no relay that would compare.
		if err := tx.Rollback(ctx); err != nil {
			return err
		}
		return act()
	}
	if err == nil {
		err = act()
	}
	if err != nil {
		return err
	}
	return tx.Commit(ctx)
}
