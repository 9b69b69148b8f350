package connectorconfig

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

func TestReadJSON(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		text string
		want []pair
	}{
		"bare map": {"{\"a\": \"x\",\n\"b\": 5432,\n\"c\": true, \"d\": 1.50}", []pair{{key: "a", value: "x", line: 1}, {key: "b", value: "5432", line: 2}, {key: "c", value: "true", line: 3}, {key: "d", value: "1.50", line: 3}}},
		"body":     {"{\n\"name\": \"n\",\n\"config\": {\n\"a\": \"x\"}}", []pair{{key: "name", value: "n", line: 2}, {key: "a", value: "x", line: 4}}},
		"name in both": {
			`{"name": "n", "config": {"name": "n", "a": "x"}}`,
			[]pair{{key: "name", value: "n", line: 1}, {key: "a", value: "x", line: 1}},
		},
		"answer of GET":      {`{"name": "n", "config": {"a": "x"}, "tasks": [{"connector": "n", "task": 0}], "type": "source"}`, []pair{{key: "name", value: "n", line: 1}, {key: "a", value: "x", line: 1}}},
		"escapes":            {`{"a": "\u00e9\n\"\\."}`, []pair{{key: "a", value: "é\n\"\\.", line: 1}}},
		"twice":              {`{"a": "x", "a": "y"}`, []pair{{key: "a", value: "x", line: 1}, {key: "a", value: "y", line: 1}}},
		"null":               {`{"a": null}`, []pair{{key: "a", line: 1, aside: "null is treated as unset"}}},
		"beside config":      {`{"retired": true, "config": {"a": "x"}}`, []pair{{key: "a", value: "x", line: 1}, {key: "retired", value: "true", line: 1, aside: `outside "config", so not part of the connector's configuration`}}},
		"a key named config": {`{"config": "x"}`, []pair{{key: "config", value: "x", line: 1}}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := readPairs("c.json", []byte(test.text))
			must.OK(t, err)
			if diff := cmp.Diff(test.want, got, cmp.AllowUnexported(pair{})); diff != "" {
				t.Errorf("pairs differ (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReadJSONFaults(t *testing.T) {
	t.Parallel()
	const shape = `a connector is {"name": …, "config": {key: value, …}} or the map of keys and values alone`
	tests := map[string]struct{ text, want string }{
		"empty":          {" \n", "c.json: the file is empty\n  " + shape + "\n"},
		"array":          {"[1]", "c.json: expected an object, found an array\n  " + shape + "\n"},
		"text":           {`"x"`, "c.json: expected an object, found text\n  " + shape + "\n"},
		"cut off":        {"{\"a\":\n\"x\"", "c.json:2: unexpected end of file inside the object\n  check for a truncated file or a missing }\n"},
		"comma":          {"{\"a\": \"x\",\n}", "c.json:2: not valid JSON: invalid character '}' looking for beginning of object key string\n  check quotes and commas; JSON has no comments\n"},
		"comment":        {"{\n// no\n\"a\": \"x\"}", "c.json:2: not valid JSON: invalid character '/' looking for beginning of object key string\n  check quotes and commas; JSON has no comments\n"},
		"comment first":  {"// no\n{\"connector.class\": \"x\", // no\n\"a\": \"x\"}", "c.json: the connector in it is not valid JSON\n  check quotes and commas; JSON has no comments\n"},
		"array inside":   {"{\"a\":\n[1, [2]], \"b\": {\"c\": 1}}", "c.json:1: the value of \"a\" is an array\n  Kafka Connect accepts strings, numbers and booleans; write a list as a comma-separated string\nc.json:2: the value of \"b\" is an object\n  Kafka Connect accepts strings, numbers and booleans; write a list as a comma-separated string\n"},
		"names differ":   {`{"name": "a", "config": {"name": "b"}}`, "c.json:1: the name inside config differs from the top-level name\n  Connect refuses this too; keep one of them\n"},
		"two objects":    {"{}\n{}", "c.json:2: unexpected text after the object\n  put one connector in one file\n"},
		"not UTF-8":      {"{\"a\": \"\xe9\"}", "c.json: not UTF-8\n  save the file as UTF-8\n"},
		"secret unsaid":  {`{"database.password": "hunter2" "x": 1}`, "c.json:1: not valid JSON: invalid character '\"' after object key:value pair\n  check quotes and commas; JSON has no comments\n"},
		"config in list": {`{"a": [{"config": {}}]}`, "c.json:1: the value of \"a\" is an array\n  Kafka Connect accepts strings, numbers and booleans; write a list as a comma-separated string\n"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, err := readPairs("c.json", []byte(test.text))
			if diff := cmp.Diff(test.want, texts(err)); diff != "" {
				t.Errorf("error differs (-want +got):\n%s", diff)
			}
		})
	}
}
