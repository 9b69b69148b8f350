package sim

import (
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// logger adds an instance's log to the history, if the plan asks for that; else it is nil.
func (i *instance) logger() *zap.Logger {
	if !i.world.plan.Log {
		return nil
	}
	encoder := zapcore.NewConsoleEncoder(zapcore.EncoderConfig{MessageKey: "message", EncodeDuration: zapcore.StringDurationEncoder})
	return zap.New(zapcore.NewCore(encoder, zapcore.AddSync(logWriter{i}), zap.InfoLevel))
}

type logWriter struct{ *instance }

func (l logWriter) Write(line []byte) (int, error) {
	l.world.log(l.name, "%.300s", strings.TrimSpace(string(line)))
	return len(line), nil
}
