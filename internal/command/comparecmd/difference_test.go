package comparecmd

import (
	"testing"

	"github.com/walpost/walpost/internal/kafka/codec"
)

func TestRowTimeIsNoDifference(t *testing.T) {
	t.Parallel()
	id := codec.Header{Name: "id", Value: []byte("1")}
	backfilled := []codec.Header{id, {Name: codec.RowTimeHeader, Value: []byte("2020-02-03T04:05:06Z")}}
	if found := headerDifferences(backfilled, []codec.Header{id}); len(found) > 0 {
		t.Errorf("got %+v, want no difference", found[0])
	}
}
