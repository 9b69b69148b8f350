package route

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/testkit/allocs"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/sink"
)

func ofType(name string) *event.Event {
	return sample(func(ev *event.Event) { ev.AggregateType = []byte(name) })
}

func TestFiltersAndMap(t *testing.T) {
	o := Options{Topic: "shop.<aggregate_type|last|snake>", Map: map[string]string{"Billing::Invoice": "invoices", "Old": "old.<header:tenant>"}}
	r, rec := router(t, o), new(sink.Record)
	for value, want := range map[string]string{`App\OrderLine`: "shop.order_line", "Billing::Invoice": "invoices", "Old": "old.acme"} {
		ev := ofType(value)
		n := allocs.PerRun(20, func() { must.OK(t, r.Route(ev, rec)) })
		if n != 0 || rec.Topic != want || !r.Reaches(want) {
			t.Errorf("%s: topic %s, want %s; reached: %v; %v allocations", value, rec.Topic, want, r.Reaches(want), n)
		}
	}
	if r.Reaches("invoices.retry") {
		t.Error("a mapped topic counts as a prefix")
	}
	o.Allow = []string{"shop.*", "__*"}
	for _, topic := range []string{"invoices", "", "shop.a b", "__consumer_offsets"} {
		o.Map = map[string]string{"a": topic}
		if _, err := New(o); err == nil {
			t.Errorf("the map may name %q", topic)
		}
	}
}

func TestMapKeyNamesItsPlaceholder(t *testing.T) {
	t.Parallel()
	r := router(t, Options{Topic: "t.<schema>.<aggregate_type|safe>", Map: map[string]string{
		"<schema>:a": "of_a", "<aggregate_type>:1": "named", "1": "plain", "<aggregate_type>:x": "named", "x": "plain",
	}})
	for _, c := range []struct{ schema, aggregateType, want string }{
		{"a", "order", "of_a"}, {"a", "x", "of_a"}, {"b", "a", "t.b.a"}, {"b", "<schema>:a", "t.b._schema__a"},
		{"b", "1", "named"}, {"b", "x", "named"}, {"x", "order", "plain"},
	} {
		ev, rec := ofType(c.aggregateType), new(sink.Record)
		ev.Schema = c.schema
		if err := r.Route(ev, rec); err != nil || rec.Topic != c.want || !r.Reaches(c.want) {
			t.Errorf("%+v: topic %s, %v", c, rec.Topic, err)
		}
	}
}

func TestSampleFix(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		filters, values string
		inUse           bool
		faults, fix     string
	}{
		{"", `Order App\Line`, false, `["App\Line"] []`, "t.<aggregate_type|snake> map[]"},
		{"", `Order App\Line`, true, `["App\Line"] []`, "t.<aggregate_type|safe> map[]"},
		{"|last", "A::Item B::Item", true, `[] [["A::Item" "B::Item"]]`, "t.<aggregate_type|snake> map[]"},
		{"", "a.b a_b", true, `[] [["a.b" "a_b"]]`, "t.<aggregate_type> map[a_b:t.a_b-2]"},
		{"", "注文 請求", true, `["注文" "請求"] []`, "t.<aggregate_type> map[注文:t.__ 請求:t.__-2]"},
	} {
		s, err := NewSample(Options{Topic: "t.<aggregate_type" + c.filters + ">"})
		must.OK(t, err)
		for _, value := range strings.Fields(c.values + " " + c.values) {
			s.Add(ofType(value))
		}
		review := s.Review()
		o, _, ok := s.Fix(c.inUse)
		if faults, fix := fmt.Sprint(review.Illegal, review.Collisions), fmt.Sprint(o.Topic, " ", o.Map); !ok || faults != c.faults || fix != c.fix {
			t.Errorf("%+v: faults %s, fix %s, %v", c, faults, fix, ok)
		}
	}
}

func TestProduces(t *testing.T) {
	for _, c := range []struct {
		Options
		yes, no string
	}{
		{Options{Topic: "orders"}, "orders", "orders.old"},
		{Options{Topic: "shop.<aggregate_type>", Allow: []string{"shop.cart"}}, "shop.order", "shop."},
		{Options{Topic: "shop.<aggregate_type>.v2"}, "shop.order.v2", "shop.order"},
		{Options{Topic: "<schema>.<aggregate_type>"}, "a.b.c", "order"},
		{Options{Topic: "shop.<aggregate_type|last|snake>"}, "shop.order_line", "shop.OrderLine"},
		{Options{Topic: "shop.<aggregate_type>", Map: map[string]string{"order": "orders"}}, "orders", "shop.order"},
	} {
		if r := router(t, c.Options); !r.Produces(c.yes) || r.Produces(c.no) {
			t.Errorf("%+v: want %s, and not %s", c.Options, c.yes, c.no)
		}
	}
}
