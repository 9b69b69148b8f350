package logging

import (
	"fmt"
	"io"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/walpost/walpost/internal/base/problem"
)

// The values of Options.Format. Auto is console on a terminal, else JSON.
const (
	Auto    = "auto"
	Console = "console"
	JSON    = "json"
)

// HintKey names the field that tells what to do.
const HintKey = "hint"

// Options of New. The zero value logs JSON at info to nowhere.
type Options struct {
	Writer   io.Writer // nil discards
	Level    string    // debug, info, warn, error; empty is info
	Format   string    // Auto, Console, JSON; empty is Auto
	Terminal bool      // Writer is a terminal
	// RelayFlags completes the commands of each *problem.Remedy that is logged with zap.Stringer; nil: they stay. It is used by many goroutines.
	RelayFlags problem.Flags
}

// New builds a logger.
func New(o Options) (*zap.Logger, error) {
	level, err := zapcore.ParseLevel(o.Level)
	if err != nil {
		return nil, fmt.Errorf("unknown log level %q", o.Level)
	}
	encoder, err := newEncoder(o.Format, o.Terminal)
	if err != nil {
		return nil, err
	}
	if o.Writer == nil {
		return zap.NewNop(), nil
	}
	w := &writer{w: o.Writer, note: func(dropped int64) []byte {
		text, err := encoder.Clone().EncodeEntry(zapcore.Entry{
			Level: zapcore.WarnLevel, Time: time.Now(), Message: "log lines were dropped because the log output was blocked",
		}, []zapcore.Field{zap.Int64("lines", dropped)})
		if err != nil {
			return nil
		}
		return text.Bytes()
	}}
	return zap.New(&scrubbed{zapcore.NewCore(encoder, w, level), o.RelayFlags}, zap.ErrorOutput(w)), nil
}

// Flush waits until the queued lines are written, but no longer than flushTimeout. Call it before the
// process exits, or a slow reader misses the last lines.
func Flush(log *zap.Logger) {
	_ = log.Sync() // writer.Sync returns no error
}

func newEncoder(format string, terminal bool) (zapcore.Encoder, error) {
	keys := zapcore.EncoderConfig{
		TimeKey: "ts", LevelKey: "level", MessageKey: "msg", NameKey: "logger",
		LineEnding:     zapcore.DefaultLineEnding,
		EncodeTime:     utc,
		EncodeLevel:    zapcore.LowercaseLevelEncoder,
		EncodeDuration: zapcore.SecondsDurationEncoder,
	}
	switch {
	case format == Notes:
		return noteEncoder{zapcore.NewJSONEncoder(keys)}, nil
	case format == JSON, (format == Auto || format == "") && !terminal:
		return zapcore.NewJSONEncoder(keys), nil
	case format == Console, format == Auto, format == "":
		keys.EncodeTime = zapcore.TimeEncoderOfLayout("15:04:05.000")
		keys.EncodeLevel = padded
		keys.EncodeDuration = zapcore.StringDurationEncoder
		keys.ConsoleSeparator = "  "
		return zapcore.NewConsoleEncoder(keys), nil
	default:
		return nil, fmt.Errorf("unknown log format %q", format)
	}
}

func utc(t time.Time, e zapcore.PrimitiveArrayEncoder) {
	e.AppendString(t.UTC().Format("2006-01-02T15:04:05.000Z"))
}

// padded keeps the messages of a terminal in one column.
func padded(l zapcore.Level, e zapcore.PrimitiveArrayEncoder) {
	e.AppendString(fmt.Sprintf("%-5s", l.CapitalString()))
}

// scrubbed is a core that scrubs the message and every text in the fields.
type scrubbed struct {
	zapcore.Core
	flags problem.Flags
}

func (s *scrubbed) With(fields []zapcore.Field) zapcore.Core {
	return &scrubbed{s.Core.With(s.fields(fields)), s.flags}
}

func (s *scrubbed) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if s.Enabled(e.Level) {
		return checked.AddCore(e, s)
	}
	return checked
}

func (s *scrubbed) Write(e zapcore.Entry, fields []zapcore.Field) error {
	e.Message = Scrub(e.Message)
	return s.Core.Write(e, s.fields(fields))
}

func (s *scrubbed) fields(fields []zapcore.Field) []zapcore.Field {
	out := make([]zapcore.Field, len(fields))
	for i, f := range fields {
		if remedy, ok := f.Interface.(*problem.Remedy); ok {
			f = zap.String(f.Key, remedy.With(s.flags).String())
		}
		out[i] = scrubField(f)
	}
	return out
}

// nameFields are the log fields that identify an event or a table. They are truncated, but not masked.
var nameFields = []string{"event_id", "key", "table"}

func scrubField(f zapcore.Field) zapcore.Field {
	if slices.Contains(nameFields, f.Key) {
		enc := zapcore.NewMapObjectEncoder()
		f.AddTo(enc)
		if name, ok := enc.Fields[f.Key].(string); ok {
			return zap.String(f.Key, truncate(name, len(name)))
		}
	}
	switch f.Type {
	case zapcore.StringType:
		f.String = Scrub(f.String)
	case zapcore.ErrorType:
		// As text: zap would add the %+v form of some errors beside it.
		if err, ok := f.Interface.(error); ok {
			return zap.String(f.Key, Scrub(textOf(err.Error)))
		}
	case zapcore.StringerType:
		if s, ok := f.Interface.(fmt.Stringer); ok {
			return zap.String(f.Key, Scrub(textOf(s.String)))
		}
	case zapcore.ReflectType:
		return zap.String(f.Key, Scrub(fmt.Sprint(f.Interface)))
	case zapcore.ArrayMarshalerType, zapcore.ObjectMarshalerType, zapcore.InlineMarshalerType, zapcore.ByteStringType:
		return scrubAny(f)
	}
	return f
}

// textOf calls an Error or String method, and survives a nil pointer in the interface.
func textOf(method func() string) (text string) {
	defer func() {
		if recover() != nil {
			text = "<nil>"
		}
	}()
	return method()
}

// scrubAny takes the rare composite fields apart.
func scrubAny(f zapcore.Field) zapcore.Field {
	enc := zapcore.NewMapObjectEncoder()
	f.AddTo(enc)
	if v, ok := enc.Fields[f.Key]; ok {
		return zap.Any(f.Key, scrubValue(v))
	}
	return zap.Any(f.Key, scrubValue(enc.Fields)) // inlined into the line
}

func scrubValue(v any) any {
	switch v := v.(type) {
	case string:
		return Scrub(v)
	case []any:
		for i := range v {
			v[i] = scrubValue(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = scrubValue(v[key])
		}
	case bool, int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64, float32, float64:
	default:
		return Scrub(fmt.Sprint(v))
	}
	return v
}
