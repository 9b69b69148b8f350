package admin

import (
	"log"
	"strings"
	"time"

	"go.uber.org/zap"
)

// newErrorLog returns a logger for the errors of the HTTP libraries. Clients decide how many there are, so it
// writes one line a minute. zap's sampler would allocate 450 kB of counters for that.
func newErrorLog(logger *zap.Logger) *log.Logger {
	return log.New(&errorLog{log: logger.Named("admin")}, "", 0)
}

// errorLog needs no mutex, because log.Logger serializes its writes.
type errorLog struct {
	log  *zap.Logger
	last time.Time
}

func (l *errorLog) Write(line []byte) (int, error) {
	if time.Since(l.last) >= time.Minute {
		l.last = time.Now()
		l.log.Warn("the admin listener failed to serve a request; further failures are not logged for a minute",
			zap.String("error", strings.TrimSpace(string(line))))
	}
	return len(line), nil
}
