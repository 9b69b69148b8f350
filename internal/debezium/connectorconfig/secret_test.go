package connectorconfig

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/must"
)

// A default can be a password: no error, no line of explain and no converted file has it.
func TestDefaultsAreNotPrinted(t *testing.T) {
	t.Parallel()
	for _, value := range []string{
		"${DB_PASSWORD:-hunter2$x}", "${DB_PASSWORD:-hunter2{}", "${DB_PASSWORD:hunter2}", "${DB_PASSWORD:hunter2:x}", "${db_password:hunter2}", "${env:DB_PASSWORD:-hunter2}",
		"${env:DB_PASSWORD:hunter2}", `{{ .Values.password | default "hunter2" }}`, "${DB_PASSWORD:-hunter2}", "${DB_PASSWORD-hunter2}", "hunter2",
	} {
		for key, text := range map[string]string{
			"database.password": value, "heartbeat.action.query": "select " + value, "producer.override.sasl.jaas.config": "x required password=" + value,
			"value.converter.schema.registry.url": "http://u:" + value + "@registry",
		} {
			if key == "heartbeat.action.query" && value == "hunter2" {
				continue // nothing says that it is a password
			}
			for _, lenient := range []bool{false, true} {
				spec, report, err := readMap(t, map[string]string{key: text}, func(o *Options) { o.Lenient = lenient })
				said := texts(err)
				if report != nil {
					said += fmt.Sprintf("%+v", report.Entries)
				}
				if spec != nil {
					var b bytes.Buffer
					said += texts(Convert(&b, spec, "c.properties")) + b.String()
				}
				if at := strings.Index(strings.ToLower(said), "hunter2"); at >= 0 {
					t.Errorf("%s=%s, lenient %v: got …%s", key, text, lenient, said[max(0, at-120):min(len(said), at+80)])
				}
			}
		}
	}
}

// A header for the schema registry can say who asks, whatever its name.
func TestHeadersAreNotPrinted(t *testing.T) {
	t.Parallel()
	for class, prefix := range map[string]string{classConfluentAvro: "request.header.", classApicurioAvro: "apicurio.registry.request.headers."} {
		spec, report, err := readMap(t, map[string]string{
			"value.converter": class, "value.converter.schema.registry.url": "http://registry", "value.converter.apicurio.registry.url": "http://registry",
			"value.converter." + prefix + "Authorization": "Basic hunter2", "value.converter." + prefix + "X-Type": "hunter2",
		})
		must.OK(t, err)
		var b bytes.Buffer
		must.OK(t, Convert(&b, spec, "c.properties"))
		if said := fmt.Sprintf("%+v", report.Entries) + b.String(); strings.Contains(said, "hunter2") || !strings.Contains(b.String(), "Authorization is omitted because it is a secret") {
			t.Errorf("%s: got %s", class, said)
		}
	}
}

func TestIgnoredValuesAndSaltsAreNotPrinted(t *testing.T) {
	t.Parallel()
	for key, value := range map[string]string{
		"confluent.license":                          "hunter2",
		"transforms.unused.salt":                     "hunter2",
		"driver.options":                             "hunter2",
		"column.mask.hash.SHA-256.with.salt.hunter2": "public.users.email",
		"column.mask.hash.MD5.with.salt.hunter2":     "public.outbox.payload",
	} {
		_, report, err := readMap(t, map[string]string{key: value})
		if said := texts(err) + fmt.Sprintf("%+v", report.Sorted()); strings.Contains(said, "hunter2") {
			t.Errorf("%s: got %s", key, said)
		}
	}
}
