package config

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
)

const (
	skipHostnameKey = "kafka.tls.skip_hostname_verify"
	skipHostnameEnv = "WALPOST_KAFKA_TLS_SKIP_HOSTNAME_VERIFY=true"
)

// handshake connects to a broker with the given certificate, under a name that the certificate lacks.
func handshake(t *testing.T, broker *certs.Files, environ ...string) error {
	t.Helper()
	cfg, err := Load(Sources{Environ: append(environ, "WALPOST_KAFKA_TLS=true"), ReadFile: os.ReadFile})
	must.OK(t, err)
	client, err := cfg.Kafka.TLS.ClientConfig(os.ReadFile)
	must.OK(t, err)
	client = client.Clone()
	client.ServerName = "broker.example"
	pair, err := tls.LoadX509KeyPair(broker.ServerCert, broker.ServerKey)
	must.OK(t, err)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12})
	must.OK(t, err)
	defer func() { _ = listener.Close() }()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = conn.Read(make([]byte, 1))
			_ = conn.Close()
		}
	}()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	must.OK(t, err)
	defer func() { _ = conn.Close() }()
	return tls.Client(conn, client).HandshakeContext(t.Context())
}

func TestSkipHostnameStillVerifiesTheAuthority(t *testing.T) {
	t.Parallel()
	ours, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	theirs, err := certs.Write(t.TempDir(), "relay")
	must.OK(t, err)
	ca := "WALPOST_KAFKA_TLS_CA_FILE=" + ours.CA

	if err := handshake(t, ours, ca); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("without the key: got %v, want a refused host name", err)
	}
	if err := handshake(t, ours, ca, skipHostnameEnv); err != nil {
		t.Errorf("our authority: %v", err)
	}
	if err := handshake(t, theirs, ca, skipHostnameEnv); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("another authority: got %v, want it refused", err)
	}
	if err := handshake(t, theirs, ca, skipHostnameEnv, "WALPOST_KAFKA_TLS_INSECURE_SKIP_VERIFY=true"); err != nil {
		t.Errorf("with insecure_skip_verify: %v", err)
	}
}

func TestSkipHostnameNeedsACAFileAndNoServerName(t *testing.T) {
	t.Parallel()
	ca := "WALPOST_KAFKA_TLS_CA_FILE=" + newPair(t, t.TempDir(), "ca") + ".pem"
	connector := func(Debezium) ([]Value, []Warning, error) {
		return []Value{{Name: skipHostnameKey, Text: "true", Origin: "worker.properties:1"}}, nil, nil
	}
	for name, c := range map[string]struct {
		environ []string
		applies bool
	}{
		"a CA file":     {[]string{"WALPOST_KAFKA_TLS=true", ca}, true},
		"no CA file":    {[]string{"WALPOST_KAFKA_TLS=true"}, false},
		"a server name": {[]string{"WALPOST_KAFKA_TLS=true", ca, "WALPOST_KAFKA_TLS_SERVER_NAME=kafka"}, false},
		"no TLS":        {nil, false},
	} {
		_, err := Load(Sources{Environ: append(c.environ, skipHostnameEnv), ReadFile: os.ReadFile})
		if refused := err != nil && strings.HasPrefix(err.Error(), "WALPOST_KAFKA_TLS_SKIP_HOSTNAME_VERIFY:"); refused == c.applies {
			t.Errorf("%s: got error %v", name, err)
		}
		cfg, err := Load(Sources{Environ: append(c.environ, "WALPOST_DEBEZIUM=connector.json"), ReadFile: os.ReadFile, Foreign: connector})
		must.OK(t, err)
		if cfg.Kafka.TLS.SkipHostnameVerify != c.applies || cfg.IsSet(skipHostnameKey) != c.applies {
			t.Errorf("%s, from a connector: got %+v from %s", name, cfg.Kafka.TLS, cfg.Origin(skipHostnameKey))
		}
	}
}
