package relay

import (
	"context"
	"math"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
)

// UseCursor declares that the source is a polled table, and removes the options that need a slot. Store must be set.
func (o *Options) UseCursor() {
	o.Source.Polls = true
	o.Source.IdleInterval = idleInterval // an idle relay should send few queries
	o.Source.Reserve = math.MaxInt64 / 4 // positions follow a sequence, whose numbers can be far apart within one window
	o.Store = cursorStore{o.Store}
	o.Initial, o.Backfill, o.CountMissing, o.Timed = nil, nil, nil, false
	o.CountMissingIn = nil
}

// cursorStore is a checkpoint whose positions are none of the WAL: nothing is compared with it.
type cursorStore struct{ Store }

// WrittenUpTo is where a slot is left at the end.
func (cursorStore) WrittenUpTo(context.Context) (pglogrepl.LSN, error) { return 0, nil }

// StandbysNeed is for standbys that must have a row before a slot moves. A cursor comes with the rows.
func (cursorStore) StandbysNeed(context.Context) (pglogrepl.LSN, error) { return 0, nil }

// Deleted counts nothing: no gap is filled from the table.
func (cursorStore) Deleted(context.Context, []uint32) (checkpoint.Deletions, error) {
	return checkpoint.Deletions{Lately: true}, nil
}

// LeftOut is about publications.
func (cursorStore) LeftOut(context.Context, uint32, uint32, int) (bool, error) { return false, nil }

// Unpublished is about publications, too.
func (cursorStore) Unpublished(context.Context, pglogrepl.LSN) ([]checkpoint.Gap, error) {
	return nil, nil
}
