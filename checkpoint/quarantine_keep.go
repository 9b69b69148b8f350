package checkpoint

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// Keep stores events in quarantine durably, also on synchronous standbys, so that the slot may pass them. An event with
// an ID was released and has been refused again. Either all events are Unplaced or none.
func (s *Store) Keep(ctx context.Context, list []Quarantined) error {
	var fresh, again []Quarantined
	for _, q := range list {
		if q.ID == 0 {
			fresh = append(fresh, q)
			continue
		}
		if q.Row { // the stored row stays
			q.Value, q.Headers = nil, nil
		}
		again = append(again, q)
	}
	return s.do(ctx, "write events to the quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		if len(list) > 0 && list[0].Unplaced { // without positions, any server will do
			defer func(server string) { s.onlyServer = server }(s.onlyServer)
			s.onlyServer = ""
		}
		for _, id := range eventIDs(again) {
			if !slices.Contains(s.refusedAgain, id) { // the caller repeats a failed call
				s.refusedAgain = append(s.refusedAgain, id)
			}
		}
		if conn != s.verifiedOn { // this write replaces the evidence of a restore
			if err := s.detectLostWrites(ctx, conn); err != nil {
				return err
			}
		}
		s.references.replaceValues(ctx, conn, fresh)
		err := s.withSyncCommit(ctx, conn, func(ctx context.Context) error {
			return withoutNestedLoops(ctx, conn, func() error {
				if err := s.refuseAgain(ctx, conn, again); err != nil {
					return err
				}
				return s.insertEvents(ctx, conn, fresh)
			})
		})
		if err == nil && len(fresh) > 0 {
			s.lastDigest, s.verifiedOn = fresh[len(fresh)-1].hexDigest(), conn
		}
		return err
	})
}

func (s *Store) refuseAgain(ctx context.Context, conn *pgx.Conn, list []Quarantined) error {
	if len(list) == 0 {
		return nil
	}
	return s.writeWithValues(ctx, conn, list, func() query {
		c := eventColumns(conn, list)
		return s.bind("refuseAgain", args{
			"ids": eventIDs(list), "state": c["state"], "reason": c["reason"], "refusal": c["refusal"], "retry_at": c["retry_at"], "topic": c["topic"],
			"partition": c["partition"], "key": c["key"], "value": c["value"], "is_row": c["is_row"], "headers": c["headers"], "record_time": c["record_time"],
		})
	})
}

func (s *Store) insertEvents(ctx context.Context, conn *pgx.Conn, list []Quarantined) error {
	if len(list) == 0 {
		return nil
	}
	for i := range list {
		if err := s.unplace(ctx, conn, &list[i]); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(list, func(q Quarantined) bool { return q.Commit == 0 }) {
		deleted, err := s.bind("deletePublishedDuplicates", args{"digests": column(list, (*Quarantined).hexDigest)}).affected(ctx, conn)
		if err != nil {
			return err
		}
		if deleted > 0 {
			s.lastPublished = 0 // it may be among them
		}
	}
	return s.writeWithValues(ctx, conn, list, func() query {
		columns := eventColumns(conn, list)
		if !slices.ContainsFunc(list, func(q Quarantined) bool { return q.There != 0 || q.Again }) {
			return s.bind("insertEvents", columns)
		}
		columns["there"] = column(list, func(q *Quarantined) int64 { return q.There })
		return s.bind("mergeEvents", columns)
	})
}

// unplace removes the position of an Unplaced event, and moves its row's pieces along.
func (s *Store) unplace(ctx context.Context, conn *pgx.Conn, q *Quarantined) error {
	if !q.Unplaced || q.Commit == 0 {
		return nil
	}
	was := Position{q.Commit, q.Ordinal}
	q.Commit, q.Ordinal = 0, stored.UnplacedOrdinal(uint64(was.Commit), was.Ordinal)
	if !q.Row {
		return nil
	}
	return IgnoreNoStore(pg.Savepoint(ctx, conn, func() error {
		return s.write(ctx, conn, s.bind("unplacePieces", args{"commit_lsn": was.Commit.String(), "ordinal": int64(was.Ordinal), "new_ordinal": int64(q.Ordinal)}))
	}))
}

// Reorder sorts the open events of each key by their positions. An Unplaced event gets its position when it arrives again,
// and older events of its key may have been stored after it.
func (s *Store) Reorder(ctx context.Context) error {
	return s.doJoins(ctx, "order the events in quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("reorderEvents", nil))
	})
}

// SetTopicReason replaces the reason of the events that wait for a topic.
func (s *Store) SetTopicReason(ctx context.Context, topic, reason string, refusal *stored.Failure) error {
	return s.do(ctx, "record why events are quarantined", func(ctx context.Context, conn *pgx.Conn) error {
		return s.write(ctx, conn, s.bind("setTopicReason", args{"topic": topic, "reason": reason, "refusal": storableFailure(conn, refusal)}))
	})
}

// detectLostWrites sets wentBack if the database lacks this process's latest writes. It stays set until the next claim.
func (s *Store) detectLostWrites(ctx context.Context, conn *pgx.Conn) (err error) {
	if !s.wentBack && (s.lastDigest != "" || s.lastPublished != 0) {
		s.wentBack, err = one[bool](ctx, conn, s.bind("lacksLastWrites", args{"digest": s.lastDigest, "published": s.lastPublished}))
	}
	return err
}
