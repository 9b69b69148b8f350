package router_test

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/record/event"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestMergingWithRegistry checks that a payload is published with a later element's member, or not at all.
func TestMergingWithRegistry(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil || strings.Contains(string(body), "refused") {
			w.WriteHeader(http.StatusConflict)
		}
		_, _ = io.WriteString(w, `{"id":1}`)
	}))
	defer server.Close()
	for name, test := range map[string]struct {
		member, registers        string
		published, schemaRefused bool
	}{
		"registered":      {"size", "true", true, false},
		"only looked up":  {"size", "false", true, false},
		"incompatible":    {"refused", "true", false, true},
		"no name in Avro": {"a-b", "true", false, false},
	} {
		o := config(t, "table.expand.json.payload", "true")
		o.Release = [3]int{3, 6, 1}
		var err error
		o.Value, err = registry.New(registry.ClassConfluentAvro, kafkaconnect.RoleValue,
			map[string]string{"schema.registry.url": server.URL, "auto.register.schemas": test.registers}, kafkaconnect.Options{})
		must.OK(t, err)
		b, row := setup(t, o, usual), usualRow()
		row[4] = `{"items":[{"attrs":{}},{"attrs":{"` + test.member + `":"XL"}}]}`
		for range 2 { // the second payload takes the scanner's path
			rec, err := b.insert(row)
			reject, rejected := errors.AsType[*event.Reject](err)
			switch {
			case test.published && (err != nil || !strings.Contains(string(rec.Value), "XL")):
				t.Errorf("%s: %+v, %v", name, rec, err)
			case !test.published && (!rejected || reject.SchemaRefused != test.schemaRefused):
				t.Errorf("%s: got %v", name, err)
			}
		}
	}
}
