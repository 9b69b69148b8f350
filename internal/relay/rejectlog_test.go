package relay

import (
	"errors"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestRejectedRowsDoNotFloodTheLog(t *testing.T) {
	t.Parallel()
	core, logged := observer.New(zap.WarnLevel)
	log, now, cause := zap.New(core), time.Now(), errors.New("no key")
	var rejects rejectLog
	for range 3000 {
		rejects.warn(log, now, cause)
	}
	rejects.warn(log, now.Add(time.Minute), cause)
	if logged.Len() != firstRejects+1 || logged.FilterField(zap.Int("rows_so_far", 3001)).Len() != 1 {
		t.Errorf("got %d warnings, want %d and one with the total", logged.Len(), firstRejects)
	}
}
