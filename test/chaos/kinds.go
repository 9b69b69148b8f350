package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
)

// kinds are the aggregate types, each with a topic of its own. Beside those that are
// always there, faults add some whose topic comes later.
type kinds struct {
	mu   sync.Mutex
	late []string
	made int // so many of late have their topic
	// So many of late had their topic before this round, and before the last one. A round can end before the relay has
	// found its topic, so the database may not know of that one either.
	old, older int
	// Topics that are younger than what a database was restored to: it does not know that
	// it has written them.
	forgotten map[string]bool
}

func (k *kinds) newRound() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.old, k.older = k.made, k.old
}

// leap comes when a database is restored to a time in this round.
func (k *kinds) leap() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, kind := range k.late[k.older:k.made] {
		k.forgotten[kind] = true
	}
}

func (k *kinds) isForgotten(kind string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.forgotten[kind]
}

// add is one that writers write from now on.
func (k *kinds) add() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.late = append(k.late, fmt.Sprintf("late%d", len(k.late)+1))
	return k.late[len(k.late)-1]
}

// topicMade says that the newest one has its topic.
func (k *kinds) topicMade() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.made = len(k.late)
}

// there are all that have a topic.
func (k *kinds) there() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Concat(aggregateTypes, k.late[:k.made])
}

// draw gives one to write; of the late ones only those that are young.
func (k *kinds) draw(r *rand.Rand) string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if n := len(k.late); n > 0 && r.IntN(6) == 0 {
		return k.late[n-1-r.IntN(min(n, 3))]
	}
	return aggregateTypes[r.IntN(len(aggregateTypes))]
}
