package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/walpost/walpost/internal/testkit/topic"
)

// A predecessor can write to a partition until its successor has. This file tells the repeats that docs/guarantees.md
// allows because of that from all others.

// scan is a relay's deduplication scan, as its log reports it.
type scan struct {
	ID     int64               `json:"producer_id"`
	Epoch  int16               `json:"producer_epoch"`
	Ranges map[string][2]int64 `json:"ranges"` // by topic/partition, from the first offset to before the second
}

// placed is a record's place and writer.
type placed struct {
	partition string // as in scan.Ranges
	offset    int64
	by        topic.Producer
}

func placeOf(r *topic.Record) placed {
	return placed{fmt.Sprintf("%s/%d", r.Topic, r.Partition), r.Offset, r.Producer}
}

// cameTooLate reports whether a predecessor wrote c after the end of the scanned range.
func (s *scan) cameTooLate(c placed) bool {
	scanned, known := s.Ranges[c.partition]
	return known && c.by.ID == s.ID && c.by.Epoch < s.Epoch && c.offset >= scanned[1]
}

// covers reports whether the scan has read c.
func (s *scan) covers(c placed) bool {
	scanned := s.Ranges[c.partition]
	return scanned[0] <= c.offset && c.offset < scanned[1]
}

// repeat is an event's first copy and a later one.
type repeat struct{ first, again placed }

// scans collects the scans of all instances. It is safe for concurrent use.
type scans struct {
	mu   sync.Mutex
	list []scan
}

// watch takes a line of a relay's log.
func (s *scans) watch(line string) error {
	if !strings.Contains(line, `"scanned offset ranges"`) {
		return nil
	}
	var found scan
	if err := json.Unmarshal([]byte(line), &found); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, found)
	return nil
}

// explains reports whether a repeat is a predecessor's late copy or follows from one: its writer could not see the first
// copy, or saw one of the key's earlier repeats.
func (s *scans) explains(r repeat, earlier []repeat) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	var own scan // of the repeat's writer
	for _, one := range s.list {
		if one.cameTooLate(r.again) {
			return true
		}
		if one.ID == r.again.by.ID && own.Epoch <= one.Epoch && one.Epoch <= r.again.by.Epoch {
			own = one
		}
	}
	return own.cameTooLate(r.first) || slices.ContainsFunc(earlier, func(e repeat) bool { return own.covers(e.first) && own.covers(e.again) })
}
