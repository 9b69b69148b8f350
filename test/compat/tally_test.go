package main

import "testing"

func TestTallyKeepsUnequalBytesApart(t *testing.T) {
	t.Parallel()
	const want = `{"i":[{"a":1,"b":2},{"a":3,"b":4}]}`
	for _, test := range []struct {
		name, version, got string
		held               bool
		counts             tally
	}{
		{"equal", "3.7.1.Final", want, false, tally{identical: 1}},
		{"equal until a row is held", "3.7.1.Final", want, true, tally{identical: 1, partial: 1}},
		{"reordered", "3.7.1.Final", `{"i":[{"b":2,"a":1},{"b":4,"a":3}]}`, false, tally{varying: 1}},
		{"reordered in 3.8", "3.8.0.Final", `{"i":[{"b":2,"a":1},{"b":4,"a":3}]}`, false, tally{different: 1}},
		{"another value before a held row", "3.7.1.Final", `{"i":[]}`, true, tally{different: 1}},
	} {
		c, r := sampleCorpus(), sampleRun()
		c.connector.Config = map[string]string{
			"transforms": "outbox", routerPrefix + "table.expand.json.payload": "true", "value.converter.schemas.enable": "false",
		}
		c.outcome.Debezium = test.version
		c.records[0].Value, r.records[0].Value = []byte(want), []byte(test.got)
		r.held, r.reason = test.held, "the record is too large"
		var counts tally
		counts.add(verdictOf(c, r))
		if counts != test.counts {
			t.Errorf("%s: got %s, want %s", test.name, &counts, &test.counts)
		}
	}
}
