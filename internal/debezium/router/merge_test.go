package router_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/debezium/registry"
	"github.com/walpost/walpost/internal/testkit/must"
)

// TestMergingWithRegistry: a payload keeps a later element's member if its schema can be registered, and is published in any case.
func TestMergingWithRegistry(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		member, registers string
		kept              bool
	}{
		"registered":      {"size", "true", true},
		"only looked up":  {"size", "false", false},
		"incompatible":    {"refused", "true", false},
		"no name in Avro": {"a-b", "true", false},
	} {
		var refusals atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, err := io.ReadAll(r.Body)
			if err != nil || strings.Contains(string(body), "refused") {
				refusals.Add(1)
				w.WriteHeader(http.StatusConflict)
			}
			_, _ = io.WriteString(w, `{"id":1}`)
		}))
		core, warnings := observer.New(zap.WarnLevel)
		o := config(t, "table.expand.json.payload", "true")
		o.Release = [3]int{3, 6, 1}
		o.Log = zap.New(core)
		var err error
		o.Value, err = registry.New(registry.ClassConfluentAvro, kafkaconnect.RoleValue,
			map[string]string{"schema.registry.url": server.URL, "auto.register.schemas": test.registers}, kafkaconnect.Options{})
		must.OK(t, err)
		b, row := setup(t, o, usual), usualRow()
		row[4] = `{"items":[{"attrs":{}},{"attrs":{"` + test.member + `":"XL"}}]}`
		for range 2 { // the second payload takes the scanner's path
			if value := string(b.must(row).Value); strings.Contains(value, "XL") != test.kept {
				t.Errorf("%s: %q", name, value)
			}
		}
		if n := warnings.FilterFieldKey("event_id").Len(); n > 1 || (n == 0) != test.kept {
			t.Errorf("%s: %d warnings", name, n)
		}
		if n := refusals.Load(); n > 1 {
			t.Errorf("%s: a refused schema was sent %d times", name, n)
		}
		server.Close()
	}
}
