package expand

import (
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// published returns the JSON of an expanded payload, or "text", "fails" or "too large".
func published(t *testing.T, e *Expander, payload string) string {
	t.Helper()
	s, v, outcome, _ := e.Expand([]byte(payload))
	if outcome != Expanded {
		return map[Outcome]string{Kept: "text", Replaced: "fails", TooLarge: "too large"}[outcome]
	}
	out, _, err := plain(t).Convert(nil, s, v)
	must.OK(t, err)
	return string(out)
}

// TestMergingKeepsASufficientSchema checks that a schema which has every member stays as Debezium registers it.
func TestMergingKeepsASufficientSchema(t *testing.T) {
	t.Parallel()
	payload := []byte(`{"items":[{"a":[{"x":1},{"y":1}]},{"a":[{"x":1}]}]}`)
	s, _, _, err := newExpander(t, Options{Merging: MergeNested}).Expand(payload)
	must.OK(t, err)
	if s.Fields[0].Schema.Elem.Fields[0].Schema.Elem.Optional {
		t.Error("the merged struct has become optional")
	}
}

func TestMerging(t *testing.T) {
	t.Parallel()
	v36, v371, v38 := Options{Merging: MergeNested}, Options{Merging: MergeNested, KeepMisfit: true}, Options{Merging: MergeAll, KeepMisfit: true}
	placeholders := func(o Options) Options {
		o.JSONNull, o.JSONEmptyArray = "optional_bytes", "optional_string"
		return o
	}
	const (
		conflict  = `[{"a":{}},{"a":{"x":1,"y":1}},{"a":{"x":"s"}}]`
		crosswise = `[{"a":{"x":null,"y":1}},{"a":{"x":1,"y":null}}]`
	)
	for _, test := range []struct {
		array, want string
		options     []Options
	}{
		{`[{"a":{}},{"a":{"x":1}}]`, `[{"a":{"x":null}},{"a":{"x":1}}]`, []Options{v36, v371, v38}},
		{`[{"a":{}},{"a":{"x":1}}]`, `[{"a":{}},{"a":{}}]`, []Options{{Merging: MergeMembers}}},
		{`[{"a":[{"x":1}]},{"a":null},{"a":[null,{"y":2}]}]`, `[{"a":[{"x":1,"y":null}]},{"a":null},{"a":[null,{"x":null,"y":2}]}]`, []Options{v36, v371, v38}},
		{`[{"p":10},{"p":9.99}]`, "fails", []Options{v36}},
		{`[{"p":10},{"p":9.99}]`, "text", []Options{v371, v38}},
		{`[18446744073709551615]`, "text", []Options{v371, v38}},
		{conflict, "fails", []Options{v36}},
		{conflict, "text", []Options{v371, v38}},
		{`[{"a":{"x":1}},{"a":{"x":"s"}},{"a":{}}]`, "fails", []Options{v36}},
		{`[{"a":{}},{"a":{"x":18446744073709551615}}]`, "fails", []Options{v36}},
		{`[{"a":{"x":null},"t":[]},{"a":{"x":1},"t":[2]}]`, `[{"a":{"x":null},"t":[]},{"a":{"x":1},"t":[2]}]`, []Options{placeholders(v36), placeholders(v371), placeholders(v38)}},
		{crosswise, "text", []Options{placeholders(v371)}},
		{crosswise, crosswise, []Options{placeholders(v38)}},
		{`[{"x":1},null,{"y":2}]`, "text", []Options{v371}},
		{`[{"x":1},null,{"y":2}]`, `[{"x":1,"y":null},null,{"x":null,"y":2}]`, []Options{v38, placeholders(v38)}},
		{`[[],[1]]`, "text", []Options{v36, v371}},
		{`[[],[1]]`, `[[],[1]]`, []Options{v38, placeholders(v38)}},
		{`[[{"x":1}],[{"y":2}]]`, `[[{"x":1}],[{"x":null}]]`, []Options{v36, v371}},
		{`[[{"x":1}],[{"y":2}]]`, `[[{"x":1,"y":null}],[{"x":null,"y":2}]]`, []Options{v38}},
		// Debezium's runs differ on these, so later inner arrays keep their members.
		{`[[{"x":1},{"y":2}],[{"z":3}],[]]`, `[[{"x":1,"y":null,"z":null},{"x":null,"y":2,"z":null}],[{"x":null,"y":null,"z":3}],[]]`, []Options{v36, v371}},
		{`[{"g":[[{"x":1}]]},{"g":[[{}],[{"y":2}]]}]`, `[{"g":[[{"x":1,"y":null}]]},{"g":[[{"x":null,"y":null}],[{"x":null,"y":2}]]}]`, []Options{v36, v371, v38}},
		{`[[{"x":1},{"y":2}],[{"z":3}],[{"z":"s"}]]`, "fails", []Options{v36}},
		{`[[{"x":1},{"y":2}],[{"z":3}],[{"z":"s"}]]`, "text", []Options{v371}},
		{`[{"a":{},"g":[[1],[null]]},{"a":{"x":1}}]`, `[{"a":{"x":null},"g":[[1],[null]]},{"a":{"x":1},"g":null}]`, []Options{v36, v371}},
		// Its runs agree on these.
		{`[[{"x":1},{"x":1,"y":2}],[{"z":3}]]`, `[[{"x":1,"y":null},{"x":1,"y":2}],[{"x":null,"y":null}]]`, []Options{v36, v371}},
		{`[{"a":{"x":1},"g":[[null],[1]]},{"a":{}}]`, "text", []Options{placeholders(v371)}},
	} {
		if test.want[0] == '[' {
			test.want = `{"items":` + test.want + `}`
		}
		for _, o := range test.options {
			e := newExpander(t, o)
			for _, path := range []string{"parser", "scanner"} {
				if got := published(t, e, `{"items":`+test.array+`}`); got != test.want {
					t.Errorf("%s, %+v, %s:\n got %s\nwant %s", test.array, o, path, got, test.want)
				}
			}
		}
	}
}

// TestMergingBeyondTheLimit uses nested objects as maps, which gain a null for every key of every other element.
func TestMergingBeyondTheLimit(t *testing.T) {
	t.Parallel()
	items := make([]string, 300)
	for i := range items {
		items[i] = fmt.Sprintf(`{"stock":{"sku%d":1}}`, i)
	}
	payload := `{"items":[` + strings.Join(items, ",") + `]}`
	if got := published(t, newExpander(t, Options{Merging: MergeNested}), payload); strings.Count(got, ":1") != len(items) {
		t.Errorf("without a limit: got %.80s", got)
	}
	if got := published(t, newExpander(t, Options{Merging: MergeNested, Limit: 1 << 20}), payload); got != "too large" {
		t.Errorf("with a limit: got %.80s", got)
	}
}
