package singleflight

import (
	"context"
	"testing"
	"time"
)

// TestRecovers: after a call that was slow the next one is asked again.
func TestRecovers(t *testing.T) {
	t.Parallel()
	answers := make(chan int)
	l := &Query[int]{Ask: func() int { return <-answers }, Timeout: time.Millisecond}
	if v, ok := l.Get(context.Background()); ok {
		t.Fatalf("got %d before there was an answer", v)
	}
	hanging := l.join()
	answers <- 1
	<-hanging.done
	l.Timeout = time.Minute
	go func() { answers <- 2 }()
	if v, ok := l.Get(context.Background()); !ok || v != 2 {
		t.Errorf("got %d, %v; want 2", v, ok)
	}
}

// TestIsShared: those who come while a call is under way get its result.
func TestIsShared(t *testing.T) {
	t.Parallel()
	answers := make(chan int)
	l := &Query[int]{Ask: func() int { return <-answers }, Timeout: time.Minute}
	first, second := l.join(), l.join()
	if first != second {
		t.Fatal("two calls are under way")
	}
	answers <- 1
	<-first.done
	if first.value != 1 {
		t.Errorf("got %d", first.value)
	}
}
