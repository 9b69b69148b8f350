package tables

import (
	"testing"

	"github.com/walpost/walpost/internal/pg"
	"github.com/walpost/walpost/sink"
)

func TestI11KindOfIDs(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		ids  IDs
		want sink.IDKind
	}{
		"a primary key":                   {IDs{Uniqueness: pg.Uniqueness{Alone: true, Indexed: true, KeepsRows: true}}, sink.UniqueIDs},
		"a primary key of deleted rows":   {IDs{Uniqueness: pg.Uniqueness{Alone: true, Indexed: true}}, sink.DistinctIDs},
		"an index with the partition key": {IDs{Uniqueness: pg.Uniqueness{Indexed: true, KeepsRows: true}}, sink.DistinctIDs},
		"a random default":                {IDs{Uniqueness: pg.Uniqueness{Random: true}}, sink.DistinctIDs},
		"no index":                        {IDs{Uniqueness: pg.Uniqueness{KeepsRows: true}}, sink.ReusedIDs},
		"the key, as a primary key":       {IDs{Uniqueness: pg.Uniqueness{Alone: true, Indexed: true, KeepsRows: true}, IsKey: true}, sink.UniqueIDs},
		"the key, of deleted rows":        {IDs{Uniqueness: pg.Uniqueness{Alone: true, Indexed: true}, IsKey: true}, sink.ReusedIDs},
		"the key, with a random default":  {IDs{Uniqueness: pg.Uniqueness{Alone: true, Indexed: true, Random: true}, IsKey: true}, sink.RandomKeyIDs},
		"the key, with the partition key": {IDs{Uniqueness: pg.Uniqueness{Indexed: true, KeepsRows: true}, IsKey: true}, sink.ReusedIDs},
	} {
		if got := test.ids.Kind(); got != test.want {
			t.Errorf("%s: kind %d, want %d", name, got, test.want)
		}
	}
}
