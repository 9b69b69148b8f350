package main

import (
	"fmt"
	"sync"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/internal/testkit/tap"
)

// recorder reads along in replication sessions.
type recorder struct {
	*tap.Tap

	mu   sync.Mutex
	seen seen
}

// seen is what the recorder knows of all sessions together.
type seen struct {
	flush   uint64            // highest confirmed position
	walEnd  uint64            // highest position of a keepalive
	updates int               // status updates
	commits map[uint64]string // what the server gave: "end" or "commit" LSN, or "keepalive"
	odd     map[uint64]string // flush positions that are no end LSN and no keepalive's
}

func newRecorder(target string) (r *recorder, err error) {
	r = &recorder{seen: seen{commits: map[uint64]string{}, odd: map[uint64]string{}}}
	if r.Tap, err = tap.Listen(target, r.open); err != nil {
		return nil, fmt.Errorf("start the recorder: %w", err)
	}
	return r, nil
}

func (r *recorder) open() *tap.Session {
	return &tap.Session{
		Status:    func(_, flush, _ uint64) { r.status(flush) },
		Keepalive: func(end uint64) { r.give(end, "keepalive") },
		Commit: func(lsn, end uint64) {
			r.give(lsn, "commit")
			r.give(end, "end")
		},
		StreamCommit: func(end uint64) { r.give(end, "end") },
	}
}

// confirmed is the highest position that any session has confirmed.
func (r *recorder) confirmed() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen.flush
}

// progress is the highest position of a keepalive, and the number of status
// updates.
func (r *recorder) progress() (walEnd uint64, updates int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.seen.walEnd, r.seen.updates
}

// oddities describes confirmed positions that are not the end of a transaction
// and not a keepalive's, by kind.
func (r *recorder) oddities() map[string]int {
	r.mu.Lock()
	defer r.mu.Unlock()
	kinds := map[string]int{}
	for _, kind := range r.seen.odd {
		kinds[kind]++
	}
	return kinds
}

// give notes a position that the server names, as it would name the start.
func (r *recorder) give(lsn uint64, kind string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if kind != "commit" || r.seen.commits[lsn] == "" {
		r.seen.commits[lsn] = kind
	}
	if kind == "keepalive" {
		r.seen.walEnd = max(r.seen.walEnd, lsn)
	}
}

func (r *recorder) status(flush uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.seen.updates++
	if flush == 0 {
		return // confirms nothing
	}
	switch r.seen.commits[flush] {
	case "end", "keepalive":
	case "commit":
		r.seen.odd[flush] = "the start of a commit record"
	default:
		if flush > r.seen.flush {
			r.seen.odd[flush] = "a position that the server did not name"
		}
	}
	r.seen.flush = max(r.seen.flush, flush)
}

func lsn(v uint64) string { return pglogrepl.LSN(v).String() }
