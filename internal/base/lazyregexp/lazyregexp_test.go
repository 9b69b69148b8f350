package lazyregexp

import "testing"

func panics(f func()) (did bool) {
	defer func() { did = recover() != nil }()
	f()
	return false
}

func TestWhenItCompiles(t *testing.T) {
	if !panics(func() { New("(") }) {
		t.Error("a test binary accepts an invalid pattern")
	}
	defer func(was bool) { inTest = was }(inTest)
	inTest = false
	if invalid := New("("); !panics(func() { invalid.MatchString("") }) {
		t.Error("the first use accepts an invalid pattern")
	}
	if got := New(`(\d)`).ReplaceAllString("a1", "<$1>"); got != "a<1>" {
		t.Errorf("got %q, want a<1>", got)
	}
}
