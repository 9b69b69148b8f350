package main

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/walpost/walpost/internal/testkit/debezium"
)

// isBefore reports whether a version such as 3.7.1.Final is older than a release. The empty version is
// that of testdata.
func isBefore(version string, release ...int) bool {
	var numbers []int
	for part := range strings.SplitSeq(cmp.Or(version, debezium.Version), ".") {
		if n, err := strconv.Atoi(part); err == nil {
			numbers = append(numbers, n)
		}
	}
	return slices.Compare(numbers, release) < 0
}

// inDialect returns a configuration with the names that an older version has for its settings.
func inDialect(config map[string]string, version string) map[string]string {
	config = maps.Clone(config)
	if isBefore(version, 2, 6) && config["snapshot.mode"] == "no_data" {
		config["snapshot.mode"] = "never"
	}
	if isBefore(version, 3, 6) && config[routerPrefix+"table.field.additional.missing"] == "ignore" {
		config[routerPrefix+"table.fields.additional.error.on.missing"] = "false"
	}
	return config
}

// withOtherResults returns the corpora whose results differ from those of the same name in dir.
func withOtherResults(all []*corpus, dir string) ([]*corpus, error) {
	known, err := loadAll(dir, nil)
	return slices.DeleteFunc(all, func(c *corpus) bool {
		return slices.ContainsFunc(known, func(k *corpus) bool { return k.name == c.name && sameResults(k, c) })
	}), err
}

// sameResults reports whether two versions did the same with one input.
func sameResults(a, b *corpus) bool {
	a, b = a.withoutVersion(), b.withoutVersion()
	r := &run{records: b.records, schemas: b.outcome.Schemas, began: clockTime, ended: clockTime}
	diffs, _ := compare(a, r, false)
	return a.outcome.State == b.outcome.State && len(diffs) == 0
}

// withoutVersion returns a copy without what differs in every corpus: the context headers, and the version
// in values.
func (c *corpus) withoutVersion() *corpus {
	bare := *c
	bare.records = nil
	for _, r := range c.records {
		r.Headers = slices.DeleteFunc(slices.Clone(r.Headers), func(h header) bool { return strings.HasPrefix(h.name, "__debezium.context.") })
		if c.outcome.Debezium != "" && len(r.Value) > 0 {
			r.Value = bytes.ReplaceAll(r.Value, []byte(c.outcome.Debezium), []byte(debezium.Version))
		}
		bare.records = append(bare.records, r)
	}
	return &bare
}
