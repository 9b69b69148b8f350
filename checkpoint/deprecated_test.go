package checkpoint

import (
	"errors"
	"testing"
)

func TestErrSucceededMatchesATakeover(t *testing.T) {
	t.Parallel()
	if !errors.Is(ErrTakenOver, ErrSucceeded) {
		t.Error("ErrSucceeded does not match ErrTakenOver")
	}
}
