package checkpoint

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/internal/pg/stored"
)

// ReleaseBytes bounds the memory of the events of one release. A larger event is released alone.
const ReleaseBytes = 4 << 20

const (
	// limitAfterMissingRow is the least number of events that a release takes after it has met a missing row, since many
	// others may be missing too.
	limitAfterMissingRow = 500
	// maxRoundsWithMissingRows is after how many such lists a release lets others use the Store.
	maxRoundsWithMissingRows = 4
)

// FoundInKafka is the resolution of an event that the relay did not have to send. Found stores it in place of an
// operator's reason.
const FoundInKafka = "found in Kafka"

// ErrHeld means that events cannot be released at the moment: a key waits for its topic, or an operator has the lock.
var ErrHeld = errors.New("the events are blocked by older events, or an operator is modifying the quarantine")

// ErrWentBack means that the database lacks what this process has written, as after a failover.
var ErrWentBack = errors.New("the database has lost this relay's latest writes to walpost.checkpoint")

// DueAtOnce is the largest number of groups that Due returns.
const DueAtOnce = 1000

// Due returns up to DueAtOnce groups that have an event due for a retry, those of operators first.
func (s *Store) Due(ctx context.Context) (groups []Group, err error) {
	return fetch(ctx, s, "find quarantined events that are due for a retry", func(ctx context.Context, conn *pgx.Conn) ([]Group, error) {
		due := []Group{}
		var b pg.Batch
		b.Add(bind("preferIndexOrder", nil).sql(), nil, []any{nil, nil}, nil)
		queue(&b, s.bind("listDueGroups", args{"limit": DueAtOnce}), func(g *Group) error {
			due = append(due, *g)
			return nil
		})
		err := b.Run(ctx, conn)
		return due, err
	})
}

// HeldKeys returns the keys of a topic whose open events do not wait for the topic, in the form of InQuarantine.Groups.
// An operator creates such a key by replacing an event that waited for its topic.
func (s *Store) HeldKeys(ctx context.Context, topic string) (keys []Group, err error) {
	return fetch(ctx, s, "read the blocked keys from the quarantine", func(ctx context.Context, conn *pgx.Conn) ([]Group, error) {
		keys := []Group{}
		b := newLongRead()
		queue(b, s.bind("listBlockedKeys", args{"topic": topic}), func(g *Group) error {
			keys = append(keys, *g)
			return nil
		})
		err := b.Run(ctx, conn)
		return keys, err
	})
}

// Release marks and returns the oldest events of one topic, or of some keys of one topic. all reports that no others
// remain. The caller sends them, except those for which LacksValue holds, and then calls Published, Keep, Unreleased or
// NotTried.
func (s *Store) Release(ctx context.Context, groups []Group, limit int) (list []Quarantined, all bool, err error) {
	r, err := fetch(ctx, s, "release events from quarantine", func(ctx context.Context, conn *pgx.Conn) (release, error) {
		s.refusedAgain = nil
		s.released = true
		return s.release(ctx, conn, groups, limit)
	})
	if err == nil && r.held {
		err = ErrHeld
	}
	return r.events, r.complete, err
}

// release is the result of Release. held is no error here, which would close the connection.
type release struct {
	events         []Quarantined
	complete, held bool
}

func (s *Store) release(ctx context.Context, conn *pgx.Conn, groups []Group, limit int) (release, error) {
	topic, wholeTopic, keys := groups[0].Topic, groups[0].All, column(groups, func(g *Group) []byte { return g.Key })
	for roundsWithMissingRows := 0; ; {
		marked, _, err := inquireOne[struct {
			IDs      []int64
			Complete bool
		}](ctx, conn, s.bind("markReleasing", args{
			"topic": topic, "whole_topic": wholeTopic, "keys": keys, "limit": limit, "bytes": ReleaseBytes, "lock": quarantineLock(s.slot),
		}))
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return release{held: true}, s.checkClaim(ctx, conn)
		case err != nil:
			return release{}, err
		case len(marked.IDs) == 0 && (wholeTopic || topic == ""):
			return release{complete: true}, nil
		case len(marked.IDs) == 0:
			held, err := one[bool](ctx, conn, s.bind("postponeKeys", args{"topic": topic, "keys": keys}))
			return release{complete: !held, held: held}, err
		}
		// The following statements have new snapshots, which show what an operator changed before the mark.
		if wholeTopic {
			blocked, err := s.bind("blockBehindRefused", args{"topic": topic, "limit": limit}).affected(ctx, conn)
			if err != nil {
				return release{}, err
			}
			if blocked > 0 {
				continue // other events take their places
			}
		}
		list, err := s.readReleasing(ctx, conn, marked.IDs)
		if err != nil {
			return release{}, err
		}
		missing, err := s.refuseMissingRows(ctx, conn, list)
		if err != nil {
			return release{}, err
		}
		if missing && wholeTopic {
			if roundsWithMissingRows++; roundsWithMissingRows == maxRoundsWithMissingRows {
				return release{held: true}, s.bind("clearReleasing", nil).exec(ctx, conn)
			}
			limit = max(limit, limitAfterMissingRow)
			continue
		}
		list = slices.DeleteFunc(list, func(q Quarantined) bool { // an operator has moved it to another group
			return q.Topic != topic || (q.State == StateTopic) != wholeTopic ||
				!wholeTopic && !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(q.Key, key) })
		})
		if len(list) > 0 {
			return release{events: list, complete: marked.Complete}, s.saveRefusedValues(ctx, conn, list)
		}
	}
}

// Published records that released events are in Kafka, except those that Keep has stored again. If it returns
// ErrWentBack it has recorded nothing, because the ids may belong to other events in this database.
func (s *Store) Published(ctx context.Context, ids []int64, because string) error {
	wentBack := false
	err := s.doJoins(ctx, "record the events released from quarantine", func(ctx context.Context, conn *pgx.Conn) (err error) {
		sent := slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return slices.Contains(s.refusedAgain, id) })
		if wentBack, err = one[bool](ctx, conn, s.bind("anyUnmarked", args{"ids": sent})); err != nil || wentBack {
			return err
		}
		if err := s.bind("markPublished", args{"ids": ids, "because": because}).exec(ctx, conn); err != nil {
			return err
		}
		if err := s.deleteUnusedPieces(ctx, conn); err != nil {
			return err
		}
		newest, err := one[int64](ctx, conn, bind("readNewestPublished", args{"ids": ids, "otherwise": s.lastPublished}))
		if err == nil {
			s.lastPublished = newest
		}
		return err
	})
	if err == nil && wentBack {
		return ErrWentBack
	}
	return err
}

// Found records that open events are in Kafka although no release of them was recorded.
func (s *Store) Found(ctx context.Context, ids []int64) error {
	return s.do(ctx, "record the events published from quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("markFound", args{"ids": ids}).exec(ctx, conn)
	})
}

// Unreleased records that released events were not published, and schedules a retry. The delay grows from in with each
// attempt. If in is negative, there is no automatic retry.
func (s *Store) Unreleased(ctx context.Context, ids []int64, in time.Duration) error {
	return s.doJoins(ctx, "record a failed release from quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("markUnreleased", args{"ids": ids, "seconds": in.Seconds()}).exec(ctx, conn)
	})
}

// NotTried records why released events were not even sent. If their blocker is resolved, head is the event that blocks
// the others from then on. Otherwise it is zero.
func (s *Store) NotTried(ctx context.Context, ids []int64, head int64, why *stored.Failure) error {
	return s.doJoins(ctx, "record a failed release from quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("markNotTried", args{"ids": ids, "head": head, "why": storableFailure(conn, why)}).exec(ctx, conn)
	})
}

// TryAgain makes events of a topic due that wait for an unavailable partition: at most most, or all if that is zero.
// Their order is kept by key, because added partitions move keys.
func (s *Store) TryAgain(ctx context.Context, topic string, most int) error {
	return s.doJoins(ctx, "schedule a retry of quarantined events", func(ctx context.Context, conn *pgx.Conn) error {
		return s.bind("schedulePartitionEvents", args{"topic": topic, "most": most}).exec(ctx, conn)
	})
}

// Orphans cleans up after an interrupted release: it clears the mark, and makes the events due that nothing blocks any
// more. No release may be in progress, and no marked event in Kafka.
func (s *Store) Orphans(ctx context.Context) error {
	return s.do(ctx, "check for interrupted quarantine releases", func(ctx context.Context, conn *pgx.Conn) error {
		// Reading first lets the relay go on while another session has locked the checkpoint.
		left, err := one[struct{ Marked, Blocked bool }](ctx, conn, s.bind("checkInterruptedRelease", nil))
		if err == nil && left.Marked {
			err = s.bind("clearReleasing", nil).exec(ctx, conn)
		}
		if err != nil || !left.Blocked {
			return err
		}
		return withoutNestedLoops(ctx, conn, func() error { return s.bind("scheduleUnblocked", nil).exec(ctx, conn) })
	})
}

// Forget deletes the events that were published more than a week ago and precede the checkpoint, and the pieces of rows
// that nothing needs. Operators' decisions stay.
func (s *Store) Forget(ctx context.Context) error {
	return s.do(ctx, "remove published events from the quarantine", func(ctx context.Context, conn *pgx.Conn) error {
		if err := s.deleteUnusedPieces(ctx, conn); err != nil {
			return err
		}
		deleted, err := s.bind("deleteOldPublished", nil).affected(ctx, conn)
		if deleted > 0 {
			s.lastDigest, s.lastPublished = "", 0 // they may be among them
		}
		return err
	})
}
