package stored

import "testing"

// The literals in this file are what databases hold. They must not follow a change of the code.

func TestStoredWordingIsKept(t *testing.T) {
	t.Parallel()
	for got, want := range map[string]string{
		Summary(3, 5):        "3 events are published from the table, of 5 that it has",
		SummarySQL:           "'^[0-9]+ events are published from the table'",
		GivenUp:              "given up: ",
		KafkaMoved("a", "b"): "what was published until then is in the Kafka cluster a, and this one is b",
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDecodeProblem(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]Problem{
		"": {},
		"12 events are published from the table, of 30 that it has; rows were deleted":            {Published: true},
		"0 events are published from the table, of 3 that it has; no row belongs to orders now":   {Published: true, NoRows: true},
		`nothing tells which rows of public.outbox were published; "walpost recover --from TIME"`: {NeedsFrom: true},
		`what is missing cannot be published: bad value "3 events are published from the table"`:  {},
	} {
		if got := DecodeProblem(stored); got != want {
			t.Errorf("%q: got %+v, want %+v", stored, got, want)
		}
	}
}

func TestOfPublication(t *testing.T) {
	t.Parallel()
	for stored, want := range map[string]bool{
		`publication "walpost" was dropped and made anew`:           true,
		`table public.outbox was taken out of publication "orders"`: false,
	} {
		if got := OfPublication(stored); got != want {
			t.Errorf("%q: got %t, want %t", stored, got, want)
		}
	}
}
