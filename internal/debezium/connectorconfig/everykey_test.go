package connectorconfig

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/base/problem"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestEveryKey: testdata/keys.tsv has the keys that Debezium itself lists, with the
// versions that do. The package comment says how it is made.
func TestEveryKey(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile("testdata/keys.tsv")
	must.OK(t, err)
	r := reading{}
	r.prepareTables()
	for line := range strings.Lines(string(list)) {
		key, versions, _ := strings.Cut(strings.TrimSpace(line), "\t")
		if _, former := formerOf(key); r.table(&setting{key: key}) == nil && !former {
			t.Errorf("%s of Debezium %s is not known", key, versions)
		}
	}
}

// TestEveryRefusalHasAHint: whatever is wrong with a value, the report says what to do.
func TestEveryRefusalHasAHint(t *testing.T) {
	t.Parallel()
	list, err := os.ReadFile("testdata/keys.tsv")
	must.OK(t, err)
	keys := []string{"transforms", "transforms.outbox.type", "transforms.outbox.predicate", "transforms.outbox.negate", "predicates"}
	for line := range strings.Lines(string(list)) {
		key, _, _ := strings.Cut(line, "\t")
		keys = append(keys, key)
	}
	r := reading{alias: "outbox"}
	r.prepareTables()
	for _, group := range r.tables {
		for _, rule := range group.rules {
			keys = append(keys, group.prefix+strings.ReplaceAll(rule.key, "*", "x"))
		}
	}
	for _, key := range keys {
		for _, value := range []string{"", "x", "true", "-5", "a:b,(c", "{{ x }}"} {
			_, report, err := readMap(t, map[string]string{key: value})
			if errs, ok := errors.AsType[Errors](err); ok {
				for _, e := range errs {
					if e.Hint() == "" {
						t.Errorf("%s=%s: no hint for %v", key, value, e)
					}
				}
			} else if err != nil && problem.HintOr(err, "") == "" {
				t.Errorf("%s=%s: no hint for %v", key, value, err)
			}
			if report == nil {
				continue
			}
			for _, e := range report.Entries {
				if e.Hint.String() == "" && e.Severity == SeverityDiffers {
					t.Errorf("%s=%s: no hint for %s: %s", key, value, e.Key, e.Does)
				}
			}
		}
	}
}
