package logging

import (
	"fmt"
	"strings"
	"unicode"

	"go.uber.org/zap/buffer"
	"go.uber.org/zap/zapcore"
)

// Notes is the format of a relay that runs inside a command: one plain line for each entry. It omits hints,
// because the command ends with its own.
const Notes = "notes"

var noteBuffers = buffer.NewPool()

// noteEncoder writes the format Notes. The embedded encoder receives a logger's constant fields, which are not printed.
type noteEncoder struct{ zapcore.Encoder }

func (n noteEncoder) Clone() zapcore.Encoder { return noteEncoder{n.Encoder.Clone()} }

func (noteEncoder) EncodeEntry(e zapcore.Entry, fields []zapcore.Field) (*buffer.Buffer, error) {
	parts := []string{"relay: " + e.Message}
	values := zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(values)
		if value, ok := values.Fields[f.Key]; ok && f.Key != HintKey {
			parts = append(parts, fmt.Sprintf("%s: %v", f.Key, value))
		}
	}
	printable := strings.FieldsFunc(strings.Join(parts, "; "), func(r rune) bool { return !unicode.IsPrint(r) })
	line := noteBuffers.Get()
	line.AppendString(strings.Join(printable, " ") + "\n")
	return line, nil
}
