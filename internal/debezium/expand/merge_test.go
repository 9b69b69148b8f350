package expand

import (
	"errors"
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

func TestMergingWithSchema(t *testing.T) {
	t.Parallel()
	const later, narrow = `[{"a":{}},{"a":{"x":1}}]`, `[{"a":{}},{"a":{}}]`
	for _, test := range []struct {
		merging     Merging
		array, want string
		warns       bool
	}{
		{MergeUnlessConflict, later, `[{"a":{"x":null}},{"a":{"x":1}}]`, false},
		{MergeUnlessConflict, `[{"a":{}},{"a":{"x":1,"y":1}},{"a":{"x":"s"}}]`, `[{"a":{}},{"a":{}},{"a":{}}]`, true},
		{MergeMembersAndReport, later, narrow, true},
		{MergeMembersAndReport, `[{"a":{"x":1}},{"a":{}}]`, `[{"a":{"x":1}},{"a":{"x":null}}]`, false},
	} {
		for _, keepMisfit := range []bool{false, true} {
			e, err := New(Options{Merging: test.merging, KeepMisfit: keepMisfit})
			must.OK(t, err)
			payload := `{"items":` + test.array + `}`
			if _, _, _, err := e.Expand([]byte(payload)); errors.Is(err, ErrMembersLost) != test.warns {
				t.Errorf("%d, %s: %v", test.merging, test.array, err)
			}
			if got := published(t, e, payload); got != `{"items":`+test.want+`}` {
				t.Errorf("%d, %s: got %s", test.merging, test.array, got)
			}
		}
	}
}

func TestMerging(t *testing.T) {
	t.Parallel()
	v36, v371, v38 := Options{Merging: MergeNested}, Options{Merging: MergeNested, KeepMisfit: true}, Options{Merging: MergeAll, KeepMisfit: true}
	transformed := Options{Merging: MergeNested, KeepMisfit: true, NeedsStruct: true}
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
		{`[{"p":10},{"p":9.99}]`, "text", []Options{v371, transformed, v38}},
		{`[18446744073709551615]`, "text", []Options{v371, v38}},
		{conflict, `[{"a":{"y":null}},{"a":{"y":1}},{"a":{"y":null}}]`, []Options{v36, transformed}},
		{conflict, "text", []Options{v371, v38}},
		{`[{"a":{"x":1}},{"a":{"x":"s"}},{"a":{}}]`, "fails", []Options{v36}},
		{`[{"a":{}},{"a":{"x":18446744073709551615}}]`, `[{"a":{}},{"a":{}}]`, []Options{v36}},
		{`[{"a":{"x":null},"t":[]},{"a":{"x":1},"t":[2]}]`, `[{"a":{"x":null},"t":[]},{"a":{"x":1},"t":[2]}]`, []Options{placeholders(v36), placeholders(v371), placeholders(v38)}},
		{crosswise, "text", []Options{placeholders(v371)}},
		{crosswise, crosswise, []Options{placeholders(v38)}},
		{`[{"x":1},null,{"y":2}]`, "text", []Options{v371}},
		{`[{"x":1},null,{"y":2}]`, `[{"x":1,"y":null},null,{"x":null,"y":2}]`, []Options{v38, placeholders(v38)}},
		{`[[],[1]]`, "text", []Options{v36, v371}},
		{`[[],[1]]`, `[[],[1]]`, []Options{v38, placeholders(v38)}},
		{`[[{"x":1}],[{"y":2}]]`, `[[{"x":1}],[{"x":null}]]`, []Options{v36, v371}},
		{`[[{"x":1}],[{"y":2}]]`, `[[{"x":1,"y":null}],[{"x":null,"y":2}]]`, []Options{v38}},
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

// Nested objects that serve as maps would gain a null for every key of every other element.
func TestNestedMergingKeepsLargePayloadsPublishable(t *testing.T) {
	t.Parallel()
	for elements, limit := range map[int]int64{300: 0, 100: 200_000} {
		items := make([]string, elements)
		for i := range items {
			items[i] = fmt.Sprintf(`{"stock":{"sku%d":1}}`, i)
		}
		payload := `{"items":[` + strings.Join(items, ",") + `]}`
		want := published(t, newExpander(t, Options{Merging: MergeMembers}), payload)
		if got := published(t, newExpander(t, Options{Merging: MergeNested, KeepMisfit: true, Limit: limit}), payload); got != want {
			t.Errorf("%d elements: got %.80s, want %.80s", elements, got, want)
		}
	}
}
