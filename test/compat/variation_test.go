package main

import (
	"strconv"
	"testing"
)

func TestOnlyDebeziumsVariationIsExcused(t *testing.T) {
	t.Parallel()
	const (
		narrow   = `{"i":[{"a":{}},{"a":{}}]}`
		wide     = `{"i":[{"a":{"x":null}},{"a":{"x":1}}]}`
		prices   = `{"i":[{"p":10},{"p":9.99}]}`
		elements = `{"i":[{"a":1,"b":null},{"a":2,"b":3}]}`
	)
	c := &corpus{connector: connectorFile{Config: map[string]string{
		"transforms": "outbox", routerPrefix + "table.expand.json.payload": "true", "value.converter.schemas.enable": "false",
	}}}
	for _, test := range []struct {
		version, want, got string
		excused            bool
	}{
		{"3.7.1.Final", narrow, wide, true},
		{"3.8.0.Final", narrow, wide, false},
		{"3.7.1.Final", wide, narrow, false},
		{"3.7.1.Final", elements, `{"i":[{"b":null,"a":1},{"b":3,"a":2}]}`, true},
		{"3.7.1.Final", elements, `{"i":[{"b":null,"a":1},{"b":3.0,"a":2}]}`, false},
		{"3.7.1.Final", `{"i":[{"a":1},{"a":2}]}`, elements, false},
		{"3.7.1.Final", `{"a":1,"b":2}`, `{"b":2,"a":1}`, false},
		{"3.7.1.Final", `{"g":[[{"a":1,"b":2}],[{"a":3,"b":null}]]}`, `{"g":[[{"b":2,"a":1,"c":null}],[{"b":null,"a":3,"c":4}]]}`, true},
		{"3.7.1.Final", strconv.Quote(wide), wide, true},
		{"3.7.1.Final", strconv.Quote(wide), narrow, false},
		{"3.7.1.Final", strconv.Quote(prices), prices, false},
	} {
		c.outcome.Debezium = test.version
		if got := c.varies([]byte(test.want), []byte(test.got)); got != test.excused {
			t.Errorf("%+v: got %v", test, got)
		}
	}
}
