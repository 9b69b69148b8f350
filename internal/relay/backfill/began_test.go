package backfill

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/walpost/walpost/checkpoint"
	"github.com/walpost/walpost/internal/testkit/must"
)

// streamedTo is a Store whose checkpoint is at a position.
type streamedTo struct {
	Store
	lsn pglogrepl.LSN
}

func (s streamedTo) Load(context.Context) (*checkpoint.Checkpoint, error) {
	return &checkpoint.Checkpoint{LSN: s.lsn}, nil
}

// TestI11EarlierAttempt checks when the records since a gap was noted can only be those of its own backfill.
func TestI11EarlierAttempt(t *testing.T) {
	t.Parallel()
	noted := time.Unix(100, 0)
	for name, test := range map[string]struct {
		read int64
		lsn  pglogrepl.LSN
		want time.Time
	}{
		"the first attempt":  {lsn: 10},
		"interrupted":        {read: 1, lsn: 20, want: noted},
		"after newer events": {read: 1, lsn: 21},
	} {
		j := &Job{opt: Options{Store: streamedTo{lsn: test.lsn}}}
		j.Gaps = []checkpoint.Gap{{From: 10, To: 20, NotedAt: noted, Read: test.read}}
		must.OK(t, j.findEarlierAttempt(t.Context()))
		if !j.Scan.Began.Equal(test.want) {
			t.Errorf("%s: copies count since %v", name, j.Scan.Began)
		}
	}
}
