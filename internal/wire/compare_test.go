package wire

import (
	"errors"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/config"
	"github.com/walpost/walpost/internal/observe/verify"
	"github.com/walpost/walpost/internal/record/tables"
)

// TestNothingIsComparedWithoutIDs: a transform takes away the header by which events are found in Kafka. Each of them would seem to be
// missing, for "walpost verify" and after a kill.
func TestNothingIsComparedWithoutIDs(t *testing.T) {
	t.Parallel()
	for _, none := range []bool{false, true} {
		w := &wiring{outbox: &tables.Outbox{Traits: tables.Traits{NoID: none}}, opt: Options{Config: &config.Config{}}}
		if compares := w.lackingFunc() != nil; compares == none {
			t.Errorf("records without ids: %t; compared after a kill: %t", none, compares)
		}
	}
	_, err := Compare(t.Context(), &config.Config{}, nil, nil, &tables.Outbox{Traits: tables.Traits{NoID: true}}, verify.Options{})
	if _, ok := errors.AsType[*problem.Error](err); !ok {
		t.Errorf("compared: %v", err)
	}
}
