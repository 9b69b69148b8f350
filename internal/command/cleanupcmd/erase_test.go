package cleanupcmd

import (
	"testing"

	"github.com/walpost/walpost/internal/command"
)

func TestAggregateToErase(t *testing.T) {
	t.Parallel()
	for flag, want := range map[string]command.Aggregate{
		`customer/42`:        {Type: "customer", ID: "42"},
		`customer/eu/o'neil`: {Type: "customer", ID: "eu/o'neil"},
		`crm\/customer/4\/2`: {Type: "crm/customer", ID: `4\/2`},
		`App\Customer/42`:    {Type: `App\Customer`, ID: "42"},
	} {
		got, err := Options{Aggregates: []string{flag}}.aggregateToErase()
		if err != nil || *got != want {
			t.Errorf("%s: got %v, %v, want %v", flag, got, err, want)
		}
	}
	for _, f := range []Options{
		{InTable: "public.outbox"},
		{Aggregates: []string{""}},
		{Aggregates: []string{"customer"}},
		{Aggregates: []string{"customer/"}},
		{Aggregates: []string{"/42"}},
		{Aggregates: []string{"customer/42", "customer/43"}},
		{Aggregates: []string{"customer/42"}, Forget: "topic"},
	} {
		_, err := f.aggregateToErase()
		if err == nil {
			t.Errorf("%+v is accepted", f)
		}
	}
}
