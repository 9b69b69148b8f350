package job

import (
	"cmp"
	"slices"
	"sync"

	"github.com/walpost/walpost/internal/relay/health"
)

// board holds each job's current findings. A finding is identified by its code and subject.
type board struct {
	mu    sync.Mutex
	byJob map[string][]health.Finding
}

// post replaces a job's findings, and returns those that are new. It takes ownership of found.
func (b *board) post(job string, found []health.Finding) (added []health.Finding) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, f := range found {
		found[i].Origin = cmp.Or(f.Origin, health.RelayOnly)
		if !slices.ContainsFunc(b.byJob[job], f.SameAs) {
			added = append(added, f)
		}
	}
	if b.byJob == nil {
		b.byJob = make(map[string][]health.Finding)
	}
	b.byJob[job] = found
	return added
}

// read returns a job's findings, which the caller must not change.
func (b *board) read(job string) []health.Finding {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.byJob[job]
}
