package main

import (
	"strings"
	"testing"
)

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

func TestTallyKeepsConfigurationsWithoutRecordsApart(t *testing.T) {
	t.Parallel()
	crash := outcome{State: "FAILED", Message: "java.lang.NullPointerException"}
	failure := outcome{State: "FAILED", Message: "org.apache.kafka.connect.errors.DataException"}
	for _, test := range []struct {
		name   string
		change func(c *corpus, r *run)
		label  string
		counts tally
	}{
		{"neither publishes", func(c *corpus, r *run) { c.records, r.records = nil, nil }, "empty", tally{empty: 1}},
		{"Debezium crashes at the first row", func(c *corpus, _ *run) { c.outcome, c.records = crash, nil }, "empty", tally{empty: 1}},
		{"Debezium crashes at the second row", func(c *corpus, _ *run) { c.outcome, c.records = crash, c.records[:1] }, "same", tally{identical: 1, partial: 1}},
		{"walpost refuses what fails later", func(c *corpus, r *run) {
			c.outcome, r.records, r.refused, r.reason = failure, nil, true, "no such column"
		}, "empty", tally{empty: 1}},
		{"Debezium drops its queue when it fails", func(c *corpus, r *run) {
			c.outcome, c.records = outcome{State: "FAILED", Message: "An exception occurred in the change event producer"}, nil
			r.held, r.reason = true, "NaN"
		}, "empty", tally{empty: 1}},
		{"only Debezium publishes", func(_ *corpus, r *run) { r.records = nil }, "DIFFERS", tally{different: 1}},
	} {
		c, r := sampleCorpus(), sampleRun()
		test.change(c, r)
		v := verdictOf(c, r)
		var counts tally
		counts.add(v)
		if counts != test.counts || counts.total() != 1 {
			t.Errorf("%s: got %s of %d, want %s", test.name, &counts, counts.total(), &test.counts)
		}
		if line := v.report("x", false); !strings.HasPrefix(line, test.label+" ") {
			t.Errorf("%s: got %q, want the label %s", test.name, line, test.label)
		}
		if test.label == "empty" && strings.Contains(v.how, "equal") && !strings.HasPrefix(v.how, "0 records equal") {
			t.Errorf("%s: got %q, want no equal records", test.name, v.how)
		}
	}
}
