package snapshot

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/slot"
	"github.com/walpost/walpost/slot/catalog"
)

// Seek implements relay.Initial. Only a snapshot that is still owed resumes, and only with the same settings.
func (i *initial) Seek(ctx context.Context, bookmark string) (resumed bool, err error) {
	left, err := i.r.left(ctx, &slot.Info{SystemID: i.History().SystemID})
	if err != nil {
		return false, err
	}
	if i.settings, err = i.digestSettings(); err != nil {
		return false, err
	}
	position, sameSettings := strings.CutPrefix(bookmark, i.settings)
	if !sameSettings || left.snapshot != checkpoint.SnapshotBegun || !i.hasPermanentSlot() {
		position = ""
	}
	var oldest string
	if left.Checkpoint != nil {
		oldest = left.PublishedBefore
	}
	tables := make([]*catalog.Definition, len(i.tables))
	for n, table := range i.tables {
		tables[n] = i.withCondition(table)
	}
	if i.Pass, err = i.NewPass(ctx, tables, position, oldest); err != nil {
		return false, err
	}
	return i.Resumed(), nil
}

// Bookmark implements relay.Initial.
func (i *initial) Bookmark() string {
	if position := i.Pass.Bookmark(); position != "" && i.hasPermanentSlot() {
		return i.settings + position
	}
	return ""
}

// hasPermanentSlot reports whether a slot brings the events that are committed after an interrupted attempt.
func (i *initial) hasPermanentSlot() bool {
	return !i.laterSlot && i.r.Outbox.SnapshotMode != ModeInitialOnly
}

// digestSettings identifies the settings that decide which rows are published, and to which topics and keys.
func (i *initial) digestSettings() (string, error) {
	cfg := i.r.Config
	settings := []any{i.r.Outbox.Routing, cfg.Kafka.Partitioner}
	for _, table := range i.tables {
		condition, err := cfg.SnapshotCondition(table.Schema, table.Name)
		if err != nil {
			return "", err
		}
		settings = append(settings, table.String())
		if condition != nil {
			settings = append(settings, condition.Unqualified)
		}
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", settings))), nil
}
