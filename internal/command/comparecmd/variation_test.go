package comparecmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/router"
)

func TestOnlyVariationIsExcused(t *testing.T) {
	t.Parallel()
	expanded := func(major, minor int) variation {
		return variationOf(&router.Options{ExpandJSON: true, Release: [3]int{major, minor}})
	}
	usual := expanded(3, 7)
	envelope := variationOf(&router.Options{Placement: "type:envelope", TopicPrefix: "shop"})
	named := func(name string) string { return `{"schema":{"type":"struct","name":"` + name + `"},"payload":{}}` }
	items := func(fields ...string) string {
		return fmt.Sprintf(`{"schema":{"fields":[{"items":{"fields":[%s]},"field":"l"}]},"payload":{}}`, strings.Join(fields, ","))
	}
	const (
		a, b            = `{"type":"int32","field":"a"}`, `{"type":"string","field":"b"}`
		ab, ba          = `{"l":[{"a":1,"b":null},{"a":2,"b":3}]}`, `{"l":[{"b":null,"a":1},{"b":3,"a":2}]}`
		dropped, merged = `{"l":[{"n":{}},{"n":{}}]}`, `{"l":[{"n":{"s":null}},{"n":{"s":"x"}}]}`
	)
	for _, test := range []struct {
		variation
		theirs, ours, want string
	}{
		{usual, ba, ab, "member_order"},
		{envelope, ba, ab, ""},
		{expanded(2, 2), ba, ab, ""},
		{expanded(3, 8), ba, ab, ""},
		{usual, " " + ba, ab, ""},
		{usual, strings.Replace(ba, "3", "3.0", 1), ab, ""},
		{usual, `{"b":1,"a":1}`, `{"a":1,"b":1}`, ""},
		{usual, `{"l":[1,2]}`, `{"l":[2,1]}`, ""},
		{usual, ab, "text", ""},
		{usual, dropped, merged, "nested_members"},
		{usual, `{"g":[[{"a":1,"b":2}],[{"a":3,"b":null}]]}`, `{"g":[[{"b":2,"a":1,"c":null}],[{"b":null,"a":3,"c":4}]]}`, "nested_members"},
		{usual, merged, dropped, ""},
		{expanded(3, 8), dropped, merged, ""},
		{usual, `{"l":[{"a":1},{"a":2}]}`, ab, ""},
		{usual, `{"l":[{"n":{}}]}`, `{"l":[{"n":{"s":1}}]}`, ""},
		{usual, items(b, a), items(a, b), "member_order"},
		{usual, items(a), items(a, b), ""},
		{usual, items(b, strings.Replace(a, "32", "64", 1)), items(a, b), ""},
		{envelope, named("shop.public.o.Order.Value"), named("shop.public.o.Bill.Value"), "envelope_name"},
		{usual, named("shop.public.o.Order.Value"), named("shop.public.o.Bill.Value"), ""},
		{envelope, named("shops.public.o.Order.Value"), named("shop.public.o.Order.Value"), ""},
		{envelope, `{"name":"shop.Order.Value"}`, `{"name":"shop.Bill.Value"}`, ""},
	} {
		if got := strings.Join(test.explain([]byte(test.theirs), []byte(test.ours)), " "); got != test.want {
			t.Errorf("%+v: got %q", test, got)
		}
	}
}
