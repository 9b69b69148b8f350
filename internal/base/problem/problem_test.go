package problem

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestEmptyFieldsComeFromTheCause(t *testing.T) {
	t.Parallel()
	cause := &Error{Code: 4, Text: "the slot is lost", Fix: Plain("recover"), Err: io.EOF}
	for name, test := range map[string]struct {
		err        error
		text, hint string
		code       int
	}{
		"plain error":  {io.EOF, "EOF", "", 0},
		"all parts":    {cause, "the slot is lost", "recover", 4},
		"wrapped":      {fmt.Errorf("start: %w", cause), "start: the slot is lost", "recover", 4},
		"another hint": {WithHint(cause, "wait"), "the slot is lost", "wait", 4},
		"another code": {&Error{Code: 2, Err: cause}, "the slot is lost", "recover", 2},
		"another text": {&Error{Text: "cannot start", Err: cause}, "cannot start", "recover", 4},
		"only a hint":  {WithHint(io.EOF, "wait"), "EOF", "wait", 0},
	} {
		if text, hint, code := test.err.Error(), Hint(test.err), Code(test.err); text != test.text || hint != test.hint || code != test.code {
			t.Errorf("%s: got %q, %q, %d; want %q, %q, %d", name, text, hint, code, test.text, test.hint, test.code)
		}
		if !errors.Is(test.err, io.EOF) {
			t.Errorf("%s: the cause is lost", name)
		}
	}
}

func TestHintOr(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]string{nil: "fallback", io.EOF: "fallback", New("failed", ""): "fallback", New("failed", "own"): "own"} {
		if got := HintOr(err, "fallback"); got != want {
			t.Errorf("HintOr(%v) = %q, want %q", err, got, want)
		}
	}
}
