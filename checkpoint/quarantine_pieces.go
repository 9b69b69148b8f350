package checkpoint

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"
)

// A row that is too large to be an event is kept as it came, in pieces: neither the relay
// nor the server has to have all of it in memory. Its event in quarantine has the same
// position.
const createParts = `create table if not exists walpost.quarantine_part (
  slot       text not null,
  commit_lsn pg_lsn not null,
  ordinal    bigint not null,
  number     integer not null,
  data       bytea not null,
  primary key (slot, commit_lsn, ordinal, number)
)`

const keepPartSQL = withMine + `
kept as (
  insert into walpost.quarantine_part (slot, commit_lsn, ordinal, number, data)
  select slot, $3::pg_lsn, $4, $5, $6 from mine
  on conflict (slot, commit_lsn, ordinal, number) do update set data = excluded.data)
select count(*) from mine`

const movePartsSQL = withMine + `
moved as (
  update walpost.quarantine_part p set commit_lsn = '0/0', ordinal = $5 from mine where p.slot = mine.slot and p.commit_lsn = $3::pg_lsn and p.ordinal = $4)
select count(*) from mine`

// unplace removes the position of an event that has Unplaced set. The new ordinal still tells the event apart from others with the
// same content. No event in quarantine gets that ordinal from its ID. The parts of the event's row move with it.
func (s *Store) unplace(ctx context.Context, conn *pgx.Conn, q *Quarantined) error {
	if !q.Unplaced || q.Commit == 0 {
		return nil
	}
	was := Position{q.Commit, q.Ordinal}
	q.Commit, q.Ordinal = 0, 1<<31|(uint32(was.Commit)+was.Ordinal)
	if !q.Row {
		return nil
	}
	err := optional(ctx, conn, func() error {
		return s.guarded(ctx, conn, movePartsSQL, was.Commit.String(), int64(was.Ordinal), int64(q.Ordinal))
	})
	if errors.Is(noStore(err), ErrNoStore) {
		return nil // tables of an older release, a missing right, or a standby
	}
	return err
}

// KeepPart makes a piece of a row durable. It comes before Keep of the event at that position.
func (s *Store) KeepPart(ctx context.Context, at Position, number int, data []byte) error {
	return s.do(ctx, "store a large row in quarantine", func(conn *pgx.Conn) error {
		return s.keepPiece(ctx, conn, at.Commit.String(), int64(at.Ordinal), number, data)
	})
}

func (s *Store) keepPiece(ctx context.Context, conn *pgx.Conn, commit string, ordinal int64, number int, data []byte) error {
	return s.guarded(ctx, conn, keepPartSQL, commit, ordinal, number, data)
}

// Parts gives the whole row; nothing: it is not there.
func (s *Store) Parts(ctx context.Context, at Position) (row []byte, err error) {
	err = s.do(ctx, "read a large row", func(conn *pgx.Conn) error {
		row, err = ReadParts(ctx, conn, s.slot, at)
		return err
	})
	return row, err
}

// ReadParts is the method Parts, on a connection of the caller.
func ReadParts(ctx context.Context, db Executor, slot string, at Position) (row []byte, err error) {
	const these = `from walpost.quarantine_part where slot = $1 and commit_lsn = $2::pg_lsn and ordinal = $3`
	rows, err := db.Query(ctx, `select data, (select sum(length(data)) `+these+`) `+these+` order by number`, slot, at.Commit.String(), int64(at.Ordinal))
	if err == nil {
		row, err = joinPieces(rows)
	}
	return row, noStore(err)
}

// HasParts says whether the row of an event is kept in pieces. The event's own value then lacks the long columns.
func HasParts(ctx context.Context, db Executor, slot string, q *Quarantined) (bool, error) {
	if !q.Row {
		return false, nil
	}
	rows, err := db.Query(ctx, `select exists (select from walpost.quarantine_part where slot = $1 and commit_lsn = $2::pg_lsn and ordinal = $3)`, slot, q.Commit.String(), int64(q.Ordinal))
	if err != nil {
		return false, noStore(err)
	}
	has, err := pgx.CollectExactlyOneRow(rows, pgx.RowTo[bool])
	return has, noStore(err)
}

// joinPieces reads rows that have a piece and the length of all pieces. It makes room once, and no other copy.
func joinPieces(rows pgx.Rows) (whole []byte, err error) {
	var piece pgtype.DriverBytes
	var length int
	_, err = pgx.ForEachRow(rows, []any{&piece, &length}, func() error {
		if whole == nil {
			if length > ReleaseBytes { // the copies of the event before go first: the collector would free them too late
				debug.FreeOSMemory()
			}
			whole = make([]byte, 0, min(max(length, 0), longestValue))
		}
		whole = append(whole, piece...)
		return nil
	})
	return whole, err
}

// longestValue is more than any event may have.
const longestValue = 128 << 20

// valuePiecesSQL gives the value of an event in pieces. The server unpacks it once.
const valuePiecesSQL = `
with whole as materialized (select value || ''::bytea as value from walpost.quarantine where slot = $1 and id = $2)
select substring(value from start for $3), length(value) from whole, generate_series(1, length(value), $3::integer) start order by start`

// readReleasing reads events that are being released. Large values come in pieces: the client library would keep another copy.
// That takes several statements, and no operator changes such an event between them.
func (s *Store) readReleasing(ctx context.Context, conn *pgx.Conn, ids []int64) ([]Quarantined, error) {
	columns := strings.Replace(quarantinedColumns, " value,", fmt.Sprintf(" case when length(value) <= %d then value end,", valuePiece), 1)
	list, err := readQuarantined(ctx, conn, `select `+columns+` from walpost.quarantine where slot = $1 and id = any ($2) and `+openStates+` order by id`, s.slot, ids)
	if err != nil {
		return nil, err
	}
	for i := range list {
		q := &list[i]
		if q.Bytes <= valuePiece {
			continue
		}
		rows, err := conn.Query(ctx, valuePiecesSQL, s.slot, q.ID, valuePiece)
		if err == nil {
			q.Value, err = joinPieces(rows)
		}
		if err != nil {
			return nil, err
		}
		if len(q.Value) != q.Bytes {
			return nil, fmt.Errorf("event %d was changed while it was read", q.Number)
		}
	}
	return list, s.references.fill(ctx, conn, list)
}

// A large value of an event goes to the server in pieces, too, which that puts together: the client
// library would have it in memory several times. They have positions that no row has.
const (
	valuePiece  = 1 << 20
	wholeValue  = 2 << 20 // goes at once. The server writes pieces twice, and most refused events are just above Kafka's 1 MB
	givenValue  = `value, is_row, headers::jsonb`
	joinedValue = `coalesce(g.value, (select string_agg(data, '' order by number) from walpost.quarantine_part where slot = $1 and commit_lsn = '0/0' and ordinal = -g.n))`
	givenPieces = joinedValue + ` as value, is_row, headers::jsonb`
)

// forgetValuesSQL deletes the pieces. A relay that was replaced must not delete its successor's pieces.
const forgetValuesSQL = withMine + `
gone as (delete from walpost.quarantine_part p using mine where p.slot = mine.slot and p.commit_lsn = '0/0' and p.ordinal < 0)
select count(*) from mine`

// keepValues takes large values out of the list. It is false when there are none, or no table for
// them.
func (s *Store) keepValues(ctx context.Context, conn *pgx.Conn, list []Quarantined) (pieces bool, err error) {
	for i := range list {
		q := &list[i]
		if len(q.Value) <= wholeValue {
			continue
		}
		if !pieces {
			if err := s.guarded(ctx, conn, forgetValuesSQL); errors.Is(noStore(err), ErrNoStore) {
				return false, nil // tables of an older release, a missing right, or a standby
			} else if err != nil {
				return false, err
			}
			pieces = true
		}
		number := 0
		for piece := range slices.Chunk(q.Value, valuePiece) {
			if err := s.keepPiece(ctx, conn, "0/0", int64(-i-1), number, piece); err != nil {
				return false, err
			}
			number++
		}
		q.Value = nil
	}
	return pieces, nil
}

// partsLength is what the row of an event q takes in memory. In the table it may take far less: the server compresses it.
const partsLength = `coalesce((select sum(length(data)) from walpost.quarantine_part p where p.slot = q.slot and p.commit_lsn = q.commit_lsn and p.ordinal = q.ordinal), 0)`

// mayComeBack is a discarded event q that an operator can still retry, and so needs its row.
const mayComeBack = `q.state = 'discarded' and q.is_row and q.reason <> 'row_too_large'`

// forgetPartsSQL deletes the rows of events that are dealt with. One without an event was
// left by a relay that ended before it could note that; once the slot has passed it, it does
// not come again. With polling there is no slot: the row comes again at the same position, and the pieces stay only
// if the application has deleted that row meanwhile. An instance that has a successor deletes nothing: the successor may be storing a row.
const forgetPartsSQL = `
delete from walpost.quarantine_part p
 where slot = $1 and exists (select from walpost.checkpoint c where c.slot = $1 and c.epoch = $2) and not exists (
   select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal
      and (q.` + openStates + ` or ` + mayComeBack + `))
   and (exists (select from walpost.quarantine q where q.slot = p.slot and q.commit_lsn = p.commit_lsn and q.ordinal = p.ordinal)
     or commit_lsn < (select confirmed_flush_lsn from pg_replication_slots where slot_name = $1))`

func (s *Store) forgetParts(ctx context.Context, conn *pgx.Conn) error {
	_, err := conn.Exec(ctx, forgetPartsSQL, s.slot, s.epoch)
	if errors.Is(noStore(err), ErrNoStore) {
		return nil // tables of an older release, a missing right, or a standby
	}
	return err
}
