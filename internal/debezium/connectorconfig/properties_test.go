package connectorconfig

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/walpost/walpost/internal/testkit/must"
)

// The cases are those of java.util.Properties.load.
func TestReadProperties(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		text string
		want []pair
	}{
		"separators":           {"a=1\nb:2\nc 3\nd\t=\t4\ne  :5\nf", []pair{{key: "a", value: "1", line: 1}, {key: "b", value: "2", line: 2}, {key: "c", value: "3", line: 3}, {key: "d", value: "4", line: 4}, {key: "e", value: "5", line: 5}, {key: "f", value: "", line: 6}}},
		"second separator":     {"a==1\nb=:2\nc : = 3", []pair{{key: "a", value: "=1", line: 1}, {key: "b", value: ":2", line: 2}, {key: "c", value: "= 3", line: 3}}},
		"comments and blanks":  {"# one\n  ! two\n\n \t\f\na=1 # not one\r\nb=2\rc=3", []pair{{key: "a", value: "1 # not one", line: 5}, {key: "b", value: "2", line: 6}, {key: "c", value: "3", line: 7}}},
		"continued":            {"a=1,\\\n   2,\\\r\n\t3\nb=x\\\\\nc=y\\\\\\\nz", []pair{{key: "a", value: "1,2,3", line: 1}, {key: "b", value: "x\\", line: 4}, {key: "c", value: "y\\z", line: 5}}},
		"continued comment":    {"# x\\\na=1\nb=\\\n# not one", []pair{{key: "a", value: "1", line: 2}, {key: "b", value: "# not one", line: 3}}},
		"backslash at the end": {"a=1\\", []pair{{key: "a", value: "1", line: 1}}},
		"escapes":              {`a\=b\:c\ d=\t\n\r\f\q\"\\` + "\nx=\\u00e9\\ud83d\\ude00", []pair{{key: "a=b:c d", value: "\t\n\r\fq\"\\", line: 1}, {key: "x", value: "é😀", line: 2}}},
		"trailing space":       {"a = 1 ", []pair{{key: "a", value: "1 ", line: 1}}},
		"regular expression":   {`a=(.*)\\.(x)`, []pair{{key: "a", value: `(.*)\.(x)`, line: 1}}},
		"no key":               {"=x", []pair{{key: "", value: "x", line: 1}}},
		"Latin-1":              {"a=\xe9\xc3", []pair{{key: "a", value: "éÃ", line: 1}}},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got, err := readPairs("c.properties", []byte(test.text))
			must.OK(t, err)
			if diff := cmp.Diff(test.want, got, cmp.AllowUnexported(pair{})); diff != "" {
				t.Errorf("pairs differ (-want +got):\n%s", diff)
			}
		})
	}
}

func TestReadPropertiesFaults(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"a=1\nb=\\u12":           "c.properties:2: \\u is not followed by four hexadecimal digits\n  use key=value, and double any backslash in a value\n",
		"a=\\u12xy":              "c.properties:1: \\u is not followed by four hexadecimal digits\n  use key=value, and double any backslash in a value\n",
		"debezium.source.a=\xff": "c.properties: not UTF-8\n  save the file as UTF-8\n",
	} {
		_, err := readPairs("c.properties", []byte(text))
		if diff := cmp.Diff(want, texts(err)); diff != "" {
			t.Errorf("%q: error differs (-want +got):\n%s", text, diff)
		}
	}
}

func TestServerFileIsUTF8(t *testing.T) {
	t.Parallel()
	got, err := readPairs("application.properties", []byte("debezium.source.topic.prefix=é"))
	if err != nil || got[0].value != "é" {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestReadYAML(t *testing.T) {
	t.Parallel()
	text := "debezium:\n  source:\n    topic.prefix: app\n    database:\n      port: 5432\n      tables: [a, b]\n\"%dev\":\n  x: true\n"
	got, err := readPairs("application.yaml", []byte(text))
	want := []pair{
		{key: "debezium.source.topic.prefix", value: "app", line: 3},
		{key: "debezium.source.database.port", value: "5432", line: 5},
		{key: "debezium.source.database.tables", value: "a,b", line: 6},
		{key: "%dev.x", value: "true", line: 8},
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(pair{})); err != nil || diff != "" {
		t.Errorf("%v, pairs differ (-want +got):\n%s", err, diff)
	}
	for text, want := range map[string]string{
		"a: [":            "c.yml:1: not valid YAML: did not find expected node content\n  check indentation and quotes; render a Helm template first with helm template\n",
		"a:\n\tb: 1":      "c.yml:2: not valid YAML: found character that cannot start any token\n  YAML does not allow tabs for indentation: replace them with spaces\n",
		"a: *secret":      "c.yml: not valid YAML\n  check indentation and quotes; render a Helm template first with helm template\n",
		"a: 1\n---\nb: 1": "c.yml: no connector found in the file\n  " + jsonHint + "\n",
		"- a":             "c.yml: expected an object, found an array\n  " + jsonHint + "\n",
		"a: [{b: 1}]":     "c.yml:1: the value of \"a\" is an array\n  Kafka Connect accepts strings, numbers and booleans; write a list as a comma-separated string\n",
		"a: &x 1\nb: *x":  "",
	} {
		_, err := readPairs("c.yml", []byte(text))
		if diff := cmp.Diff(want, texts(err)); diff != "" {
			t.Errorf("%q: error differs (-want +got):\n%s", text, diff)
		}
	}
}
