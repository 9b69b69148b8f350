package registry

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/debezium/kafkaconnect"
	"github.com/walpost/walpost/internal/kafka/codec"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

const idsAnswer = `{"id":7,"globalId":8,"contentId":9}`

func TestAssociatedSubject(t *testing.T) {
	t.Parallel()
	const path = "GET /associations/resources/-/t?resourceType=topic&associationType=value"
	for _, test := range []struct{ answer, option, want string }{
		{`[{"subject":"orders"}]`, "", "POST /subjects/orders/versions"},
		{`[{"subject":"orders"}]`, "value.subject.name.strategy=io.confluent.kafka.serializers.subject.TopicNameStrategy", "POST /subjects/t-value/versions"},
		{"404", "", "POST /subjects/t-value/versions"},
		{"[]", "subject.name.strategy.fallback.type=TOPIC_RECORD", "POST /subjects/t-x.Value/versions"},
		{"[]", "subject.name.strategy.kafka.cluster.id=lkc-1", "GET /associations/resources/lkc-1/t?"},
		{"[]", "subject.name.strategy.fallback.type=NONE", "associated with no subject"},
		{`[{"subject":"a"},{"subject":"b"}]`, "", "several subjects"},
		{"503", "", "returned HTTP 503"},
		{"[]", "propagate.schema.tags=true", `"propagateSchemaTags":true`},
	} {
		r := script(t, map[string]string{path: test.answer, "POST /subjects/": idsAnswer})
		record := object("x.Value")
		_, _, err := onTopic(t, ClassConfluentAvro, "schema.registry.url="+r.URL, test.option).Convert(nil, &record, list())
		got := r.log()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, test.want) {
			t.Errorf("%s with %q: got %s, want %s", test.answer, test.option, got, test.want)
		}
	}
}

func TestApicurioOptions(t *testing.T) {
	t.Parallel()
	const v2, v3, value = "/apis/registry/v2", "/apis/registry/v3", "020278"
	for _, test := range []struct {
		class, path string
		options     []string
		want        string // in the value, the first header's name, or the requests
	}{
		{ClassApicurioAvro, v2, nil, "<" + value + " apicurio.value.globalId>"},
		{ClassApicurioAvro, v2, []string{"headers.value.globalId.name=schema"}, "<" + value + " schema>"},
		{ClassApicurioAvro, v2, []string{"url.version=2"}, "<0000000009" + value + ">"},
		{ClassApicurioAvro, "", []string{"auth.username=u"}, "<0000000009" + value + ">"},
		{ClassApicurioAvro, "", []string{"auth.username=u", "as-confluent=true", "headers.enabled=false"}, "<0000000008" + value + ">"},
		{ClassApicurioAvro, v3, []string{"id-handler=io.apicurio.registry.serde.OptimisticFallbackIdHandler"}, "<0000000009" + value + ">"},
		{ClassApicurioAvro, v3, []string{"id-handler=io.apicurio.registry.serde.Legacy8ByteIdHandler", "use-id=globalId"}, "<000000000000000008" + value + ">"},
		{ClassApicurioAvro, v3, []string{"auto-register.if-exists=CREATE_VERSION", "canonicalize=true"}, "?ifExists=UPDATE&canonical=true t-value "},
		{ClassApicurioAvro, v3, []string{"auto-register=false"}, "/t-value/meta?canonical=false"},
		{ClassApicurioAvro, v2, []string{"artifact-resolver-strategy=io.apicurio.registry.serde.strategy.SimpleTopicIdStrategy"}, "canonical=false t "},
		{ClassApicurioJSON, v2, nil, hex.EncodeToString([]byte(`{"schemaId":8,`))},
		{ClassApicurioJSON, v3, nil, hex.EncodeToString([]byte(`{"schemaId":9,`))},
		{ClassApicurioJSON, v2, []string{"auto-register=false", "find-latest=true"}, "GET " + v2 + "/groups/default/artifacts/t-value/meta"},
	} {
		r := script(t, map[string]string{"": idsAnswer})
		options := []string{apicurioPrefix + "url=" + r.URL + test.path, apicurioPrefix + "auto-register=true"}
		for _, option := range test.options {
			options = append(options, apicurioPrefix+option)
		}
		c := onTopic(t, test.class, options...)
		got := "<" + convert(t, c, document, text("x"))
		if headers := c.Headers(); len(headers) > 0 {
			got += " " + headers[0].Name
		}
		if got += ">\n" + r.log(); !strings.Contains(got, test.want) {
			t.Errorf("%s %v: got %s, want %s", test.path, test.options, got, test.want)
		}
	}
}

func TestAvroNamespace(t *testing.T) {
	t.Parallel()
	r := script(t, map[string]string{"": idsAnswer})
	unnamed := object("")
	convert(t, onTopic(t, ClassApicurioAvro, apicurioPrefix+"url="+r.URL, "avro.namespace=com.example"), &unnamed, list())
	if got := r.log(); !strings.Contains(got, `"name":"ConnectDefault","namespace":"com.example"`) {
		t.Errorf("got %s", got)
	}
}

// The registry refuses direct requests, so each one must pass through the proxy.
func TestProxy(t *testing.T) {
	t.Parallel()
	direct := script(t, map[string]string{"": "403"})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		anonymous := strings.HasPrefix(req.URL.Path, "/apis/") && req.Header.Get("Proxy-Authorization") != "Basic dTpw"
		if anonymous || !strings.HasPrefix(req.RequestURI, direct.URL) {
			w.WriteHeader(http.StatusProxyAuthRequired)
		}
		_, _ = io.WriteString(w, idsAnswer)
	}))
	defer proxy.Close()
	port := proxy.URL[strings.LastIndexByte(proxy.URL, ':')+1:]
	for prefix, class := range map[string]string{"": ClassConfluentAvro, "schema.registry.": ClassProtobuf, apicurioPrefix: ClassApicurioAvro} {
		c := onTopic(t, class, "schema.registry.url="+direct.URL, apicurioPrefix+"url="+direct.URL,
			prefix+"proxy.host=127.0.0.1", prefix+"proxy.port="+port, prefix+"proxy.username=u", prefix+"proxy.password=p")
		if got := outcome(c); got != "written" || direct.log() != "" {
			t.Errorf("%sproxy.host: %s; direct requests: %s", prefix, got, direct.log())
		}
	}
}

func TestTLSOptions(t *testing.T) {
	t.Parallel()
	files, err := certs.Write(t.TempDir(), "walpost")
	must.OK(t, err)
	other, err := certs.Write(t.TempDir(), "walpost")
	must.OK(t, err)
	read := func(name string) string {
		data, err := os.ReadFile(name)
		must.OK(t, err)
		return string(data)
	}
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM([]byte(read(files.CA)))
	pair, err := tls.LoadX509KeyPair(files.ServerCert, files.ServerKey)
	must.OK(t, err)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, idsAnswer) }))
	server.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, ClientCAs: authority, ClientAuth: tls.RequireAndVerifyClientCert}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()

	const a, s = apicurioPrefix + "tls.", "schema.registry.ssl."
	certificate, key := a+"client-certificate="+files.ClientCert, a+"client-key="+files.ClientKey
	inline := []string{s + "truststore.certificates=" + read(files.CA), s + "keystore.certificate.chain=" + read(files.ClientCert), s + "keystore.key=" + read(files.ClientKey)}
	for name, test := range map[string]struct {
		options   []string
		wrongHost bool
		want      string
	}{
		"files":                 {[]string{a + "certificates=" + other.CA + ", " + files.CA, certificate, key}, false, "written"},
		"text":                  {[]string{a + "certificates=" + read(files.CA), a + "client-certificate=" + read(files.ClientCert), a + "client-key=" + read(files.ClientKey)}, false, "written"},
		"stores":                {[]string{a + "truststore.location=" + files.CA, a + "keystore.location=" + files.ClientCert, key}, false, "written"},
		"no client certificate": {[]string{a + "certificates=" + files.CA}, false, "retried"},
		"other authority":       {[]string{a + "certificates=" + other.CA, certificate, key}, false, "retried"},
		"trust all":             {[]string{a + "trust-all=true", certificate, key}, false, "written"},
		"wrong host":            {[]string{a + "certificates=" + files.CA, certificate, key}, true, "retried"},
		"any host":              {[]string{a + "certificates=" + files.CA, a + "verify-host=false", certificate, key}, true, "written"},
		"any host, untrusted":   {[]string{a + "certificates=" + other.CA, a + "verify-host=false", certificate, key}, true, "retried"},
		"Confluent, text":       {inline, false, "written"},
		"Confluent, wrong host": {inline, true, "retried"},
		"Confluent, any host":   {append(inline, s+"endpoint.identification.algorithm="), true, "written"},
	} {
		class := ClassApicurioAvro
		if strings.HasPrefix(name, "Confluent") {
			class = ClassConfluentAvro
		}
		c := onTopic(t, class, append(test.options, "schema.registry.url="+server.URL, apicurioPrefix+"url="+server.URL)...)
		if test.wrongHost {
			var via *http.Client
			switch store := c.store.(type) {
			case *apicurio:
				via = store.http
			case *confluent:
				via = store.http
			}
			via.Transport.(*http.Transport).TLSClientConfig.ServerName = "other.example"
		}
		if got := outcome(c); got != test.want {
			t.Errorf("%s: got %s, want %s", name, got, test.want)
		}
	}
}

func TestNameCheckStaysWithoutATruststore(t *testing.T) {
	t.Parallel()
	for _, option := range []string{"tls.verify-host=false", "tls.endpoint.identification.algorithm="} {
		r := &reader{options: optionMap([]string{option})}
		if config := r.tls("tls."); config != nil && config.InsecureSkipVerify {
			t.Errorf("%s turns the name check off", option)
		}
	}
}

func TestBadKeyIsNotShown(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"swordfish", pemMark + "PRIVATE KEY-----\nswordfish"} {
		options := map[string]string{apicurioPrefix + "url": "http://127.0.0.1:1", apicurioPrefix + "tls.client-key": key}
		if _, err := New(ClassApicurioAvro, kafkaconnect.RoleValue, options, kafkaconnect.Options{}); err == nil || strings.Contains(err.Error(), "swordfish") {
			t.Errorf("got %v", err)
		}
	}
}

func TestConfiguredApicurioVersion(t *testing.T) {
	const url = "apicurio.registry.url"
	header, prefix := codec.SchemaID{Header: "apicurio.value.globalId"}, codec.SchemaID{Prefix: 5}
	for _, test := range []struct {
		version int
		options map[string]string
		want    codec.SchemaID
	}{
		{0, map[string]string{url: "http://r/apis/registry/v2"}, header},
		{3, map[string]string{url: "http://r/apis/registry/v2"}, prefix},
		{3, map[string]string{url: "http://r/apis/registry/v2", "apicurio.registry.as-confluent": "true"}, prefix},
		{0, map[string]string{url: "http://r/apis/registry/v3/"}, prefix},
		{2, map[string]string{url: "http://r/apis/registry/v3"}, header},
	} {
		c := start(t, ClassApicurioAvro, kafkaconnect.RoleValue, test.options, kafkaconnect.Options{ApicurioVersion: test.version})
		if got, content := c.SchemaID(), c.(*converter).store.(*apicurio).contentID; got != test.want || content != (got == prefix) {
			t.Errorf("version %d, %v: %+v, content id %t", test.version, test.options, got, content)
		}
	}
}
