package router_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/walpost/walpost/decoder"
	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
)

// broken is a converter with a bug that the usual row shows.
type broken struct{}

func (broken) Convert(dst []byte, _ *kafkaconnect.Schema, v kafkaconnect.Value) ([]byte, bool, error) {
	if slices.Contains(usualRow(), string(v.Bytes)) {
		_ = v.List[len(v.Bytes)]
	}
	return dst, true, nil
}

// TestBug: a panic is the error of its row. Where the key cannot be made either, the relay does not know what has to wait for it.
func TestBug(t *testing.T) {
	t.Parallel()
	o := config(t)
	o.Value = broken{}
	b := setup(t, o, usual)
	_, err := b.insert(usualRow())
	if r := reject(t, err); r.EventID != usualRow()[0] || r.Passing || !strings.Contains(r.Err.Error(), "index out of range") {
		t.Errorf("got %+v", r)
	}
	if _, key, ok := b.plan.Place(b.change(decoder.KindInsert, nil, usualRow())); !ok || string(key) != usualRow()[2] || b.plan.Unsure() != nil {
		t.Errorf("key %q, %t", key, ok)
	}
	o.Key = broken{}
	b = setup(t, o, usual)
	if _, _, ok := b.plan.Place(b.change(decoder.KindInsert, nil, usualRow())); ok || b.plan.Unsure() == nil {
		t.Error("the row has a place, and its key cannot be made")
	}
}
