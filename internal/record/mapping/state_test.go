package mapping

import "testing"

func TestStateColumns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ columns, marks, state, condition string }{
		{"publication_date timestamptz !, completion_date timestamptz, status text, completion_attempts int4", "",
			"completion_date, status, completion_attempts", "completion_date is not null"},
		{"OccurredOnUtc timestamptz !, ProcessedOnUtc timestamptz", "", "ProcessedOnUtc", `"ProcessedOnUtc" is not null`},
		{"published int2, message_partition int2", "", "published", "published <> 0"},
		{"is_sent bool !, delivered_at timestamp", "", "is_sent, delivered_at", "is_sent = true and delivered_at is not null"},
		{"Retries int4 !, StatusName varchar !", "", "Retries, StatusName", `"StatusName" = 'COMPLETED'`},
		{"state int2, locked_until timestamptz", "", "state, locked_until", ""},
		{"published_at timestamptz", "published_at", "", ""},
		{"published_at timestamptz, done bool", "published_at", "done", "done = true"},
		{"SentTime timestamptz !, tracestate text, state jsonb, consent bool, sentiment int4, aggregate_version int8, tx xid8", "", "", ""},
	} {
		state := stateColumns(columnsOf(t, c.columns), c.marks)
		if names, condition := columnList(state), guessCondition(state); names != c.state || condition != c.condition {
			t.Errorf("%+v: got %q and %q", c, names, condition)
		}
	}
}
