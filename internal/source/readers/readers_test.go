package readers

import (
	"testing"
	"time"
)

func TestPeers(t *testing.T) {
	t.Parallel()
	own := Reader{Used: true, Cluster: "k", Routing: "a.<aggregate_type>", Topics: []string{"a.order"}}
	for name, c := range map[string]struct {
		change func(*Reader)
		want   bool
	}{
		"the same template":        {func(r *Reader) { r.Topics = nil }, true},
		"another template":         {func(r *Reader) { r.Routing = "b" }, false},
		"another cluster":          {func(r *Reader) { r.Cluster = "other" }, false},
		"a clone":                  {func(r *Reader) { r.Installation = "clone" }, false},
		"unused":                   {func(r *Reader) { r.Used = false }, false},
		"a connector, same topic":  {func(r *Reader) { r.Routing = "" }, true},
		"a connector, other topic": {func(r *Reader) { *r = Reader{Used: true, Cluster: "k", Topics: []string{"shadow"}} }, false},
	} {
		other := own
		c.change(&other)
		g := Group{Own: own, Others: []*Reader{&other}}
		if got := len(g.Peers()) == 1; got != c.want {
			t.Errorf("%s: peer is %t", name, got)
		}
	}
}

func TestI9Covers(t *testing.T) {
	t.Parallel()
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	old := &Reader{Name: "old", Start: Start{StartAt: at(10), StartLSN: 100, Beside: []string{"first"}, Created: true}}
	later := Start{StartAt: at(20), StartLSN: 200}
	for name, c := range map[string]struct {
		reader Reader
		from   uint64
		known  bool
	}{
		"older":                  {Reader{Name: "first"}, 0, true},
		"older, with a gap":      {Reader{Name: "first", LastDoubt: at(11)}, 0, false},
		"older, but recreated":   {Reader{Name: "first", Start: later}, 200, true},
		"no recorded start":      {Reader{Name: "new"}, 0, false},
		"a gap before its start": {Reader{Name: "new", Start: later, LastDoubt: at(19)}, 200, true},
		"a gap after its start":  {Reader{Name: "new", Start: later, LastDoubt: at(21)}, 200, false},
	} {
		if from, known := c.reader.Covers(old); uint64(from.StartLSN) != c.from || known != c.known {
			t.Errorf("%s: from %d, known %t", name, from.StartLSN, known)
		}
	}
}
