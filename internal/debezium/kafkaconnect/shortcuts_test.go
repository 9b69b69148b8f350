package kafkaconnect

import (
	"math"
	"math/rand/v2"
	"testing"
)

// TestShortDoubles: the shortcut prints what the general digit generation of each Java prints.
func TestShortDoubles(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	numbers := []float64{0.001, 0.002, 0.00099999, 1, -1, 0.5, 0.001953125, 9999999.99999999, 1e7, 0.1 + 0.2, 8388608, math.NaN()}
	for range 20_000 {
		numbers = append(numbers, float64(r.Int64N(int64(math.Pow10(1+r.IntN(15)))))/math.Pow10(r.IntN(10))*float64(1-2*r.IntN(2)))
	}
	short := 0
	for _, f := range numbers {
		got, ok := appendShort(nil, f)
		if !ok {
			continue
		}
		short++
		for _, w := range []writer{{java: 17}, {java: 21}} {
			if want := w.appendNumber(nil, f, 64); string(got) != string(want) {
				t.Fatalf("Java %d: got %s, want %s", w.java, got, want)
			}
		}
	}
	if short < len(numbers)/3 {
		t.Errorf("only %d numbers took the shortcut", short)
	}
}

// TestSkipPlain: every byte is told at every position of a word and of the rest.
func TestSkipPlain(t *testing.T) {
	t.Parallel()
	for c := range 256 {
		for at := range 19 {
			text := []byte(" !#[]~\x7f !#[]~\x7f !#[]")
			text[at] = byte(c)
			want := len(text)
			if c < ' ' || c == '"' || c == '\\' || c >= 0x80 {
				want = at
			}
			if got := skipPlain(text, 0); got != want {
				t.Fatalf("%q: stops at %d, want %d", text, got, want)
			}
		}
	}
}
