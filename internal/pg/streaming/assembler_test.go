package streaming

import (
	"errors"
	"io"
	"strings"
	"testing"
)

// The comparison with a real server is in package slot. These tests cover what a server does not send on request.

const (
	xid7, xid8 = "\x00\x00\x00\x07", "\x00\x00\x00\x08"
	start7     = "S" + xid7 + "\x01"
	start8     = "S" + xid8 + "\x01"
	commit7    = "c" + xid7 + "\x00" + "commit.." + "end....." + "time...."
)

func reasonOf(err error) Reason {
	if fallback, ok := errors.AsType[*FallbackError](err); ok {
		return fallback.Reason
	}
	return ""
}

// add gives messages to an Assembler, and returns the reason for a fallback at the last one.
func add(t *testing.T, a *Assembler, messages ...string) Reason {
	t.Helper()
	var err error
	for i, m := range messages {
		if err != nil || !a.Wants([]byte(m)) {
			t.Fatalf("message %d is not wanted, or follows the error %v", i, err)
		}
		_, err = a.Add(1, []byte(m), false)
	}
	return reasonOf(err)
}

func TestFallbacks(t *testing.T) {
	half := strings.Repeat("x", budget/2)
	for name, c := range map[string]struct {
		messages []string
		want     Reason
	}{
		"stop without start":      {[]string{"E"}, Unexpected},
		"nested start":            {[]string{start7, start8}, Unexpected},
		"first block missing":     {[]string{"S" + xid7 + "\x00"}, Unexpected},
		"first block twice":       {[]string{start7, "E", start7}, Unexpected},
		"unknown commit":          {[]string{commit7}, Unexpected},
		"commit after abort":      {[]string{start7, "E", "A" + xid7 + xid7, commit7}, Unexpected},
		"commit in a block":       {[]string{start7, commit7}, Unexpected},
		"short commit":            {[]string{start7, "E", commit7[:20]}, Unexpected},
		"empty message":           {[]string{start7, ""}, Unexpected},
		"unknown abort":           {[]string{"A" + xid7 + xid8}, ""},
		"origin":                  {[]string{start7, "O........name\x00", "E", commit7}, ""},
		"commit after a rollback": {[]string{start7, "E", "A" + xid7 + xid8, commit7}, SavepointRollback},
		"one budget for all":      {[]string{start7, "I" + xid7 + half, "E", start8, "I" + xid8 + half}, TooLarge},
		"commit frees the budget": {[]string{start7, "I" + xid7 + half, "E", commit7, start8, "I" + xid8 + half}, ""},
		"abort frees the budget":  {[]string{start7, "I" + xid7 + half, "E", "A" + xid7 + xid7, start8, "I" + xid8 + half}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			if got := add(t, NewAssembler(180000, 1), c.messages...); got != c.want {
				t.Errorf("fallback %q, want %q", got, c.want)
			}
		})
	}
}

func TestLongRowFallsBack(t *testing.T) {
	a := NewAssembler(180000, 1)
	add(t, a, start7)
	if _, err := a.Add(1, []byte("I"+xid7), true); reasonOf(err) != TooLarge {
		t.Errorf("got %v", err)
	}
}

func TestExplain(t *testing.T) {
	for _, c := range []struct {
		messages            []string
		transient, fallback bool
	}{
		{nil, false, false},
		{[]string{start7}, true, true},
		{[]string{start7, "E"}, true, false},
		{[]string{start7, "E"}, false, true},
	} {
		a := NewAssembler(180000, 1)
		add(t, a, c.messages...)
		if err := a.Explain(io.EOF, c.transient); IsFallback(err) != c.fallback || errors.Is(err, io.EOF) == c.fallback {
			t.Errorf("after %q, transient %v: %v", c.messages, c.transient, err)
		}
	}
}
