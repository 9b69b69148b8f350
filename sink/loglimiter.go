package sink

import (
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// logLimiter keeps a failure of thousands of partitions from flooding the log. The sink's mutex guards it.
type logLimiter struct {
	logger *zap.Logger
	last   map[string]time.Time // when each kind of message last had its own level
}

func newLogLimiter(logger *zap.Logger) *logLimiter {
	return &logLimiter{logger: logger, last: make(map[string]time.Time)}
}

// level returns level once in ten seconds for each kind of message, and debug in between.
func (l *logLimiter) level(kind string, level zapcore.Level) zapcore.Level {
	if now := time.Now(); now.Sub(l.last[kind]) > 10*time.Second {
		l.last[kind] = now
		return level
	}
	return zapcore.DebugLevel
}

// log writes a message at the limited level.
func (l *logLimiter) log(kind string, level zapcore.Level, message string, fields ...zap.Field) {
	l.logger.Log(l.level(kind, level), message, fields...)
}
