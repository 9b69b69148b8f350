package deploy

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
)

// site is a namespace in a real cluster, servers that its pods can reach, and an operator's directory.
// test/README.md describes the variables that name the cluster.
type site struct {
	t          *testing.T
	dir        string
	repository string // of the images
	broker     string // the address for pods
	writerDSN  string
	kafka      *kafkaserver.Cluster
	db         *pgx.Conn
}

func newSite(t *testing.T) *site {
	t.Helper()
	need := func(variable string) string {
		if os.Getenv(variable) == "" {
			testkit.Missing(t, "kubernetes", fmt.Errorf("%s is not set", variable))
		}
		return os.Getenv(variable)
	}
	config, host := need("WALPOST_TEST_KUBECONFIG"), need("WALPOST_TEST_KUBE_HOST")
	s := &site{t: t, dir: t.TempDir(), repository: need("WALPOST_TEST_KUBE_IMAGE")}
	for _, tool := range []string{"helm", "kubectl", "jq"} {
		testkit.NeedTool(t, tool)
	}
	here, err := os.Getwd()
	must.OK(t, err)
	must.OK(t, os.Symlink(here, filepath.Join(s.dir, "deploy")))
	s.startServers(host)

	write(t, filepath.Join(s.dir, "kubeconfig"), read(t, config))
	namespace := strings.ReplaceAll(strings.ToLower(testkit.Unique("walpost")), "_", "-")
	s.sh("kubectl config set-context --current --namespace " + namespace + "; kubectl create namespace " + namespace)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.try("kubectl get pods; kubectl logs --prefix --tail 15 -l app.kubernetes.io/name=walpost"))
		}
		s.sh("kubectl delete --wait=false namespace " + namespace)
	})
	return s
}

// startServers starts PostgreSQL and Kafka with TLS and passwords, and writes the files for the Secrets.
// The Kafka user "nobody" has no ACLs.
func (s *site) startServers(host string) {
	t := s.t
	s.kafka = testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, TLS: true, Authorizer: true, SASLTLSHost: host, Settings: map[string]string{
		"super.users":               "User:ANONYMOUS;User:" + kafkaserver.User,
		"broker.session.timeout.ms": "60000",
		"listener.name.sasl_ssl.plain.sasl.jaas.config": fmt.Sprintf(
			"org.apache.kafka.common.security.plain.PlainLoginModule required user_nobody=%q;", kafkaserver.Password),
	}})
	testkit.CreateTopic(t, s.kafka.Addr(), orderTopic, 3)
	s.broker = expose(t, host, s.kafka.SASLTLSAddr()[0])

	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, TLS: true, Password: testkit.Unique("admin")})
	testkit.Exec(t, server.SocketDSN("postgres"), "create role shop_owner login password 'CHANGE_ME'", "create role shop_app login password 'CHANGE_ME'",
		"create database shop owner shop_owner", manual.Read(t, "production.md", "Roles").Block("create role walpost_relay"))
	s.db, s.writerDSN = testkit.Connect(t, server.SocketDSN("shop")), server.DSNAs("shop", "shop_app", "CHANGE_ME")
	afterRole := ":CHANGE_ME@" + expose(t, host, server.Addr()) + "/shop?sslmode=verify-ca&sslrootcert=/run/secrets/walpost/ca.crt"
	for name, text := range map[string]string{
		"relay.dsn": "postgres://walpost_relay" + afterRole, "owner.dsn": "postgres://shop_owner" + afterRole,
		"ca.crt": read(t, server.CAFile()), "kafka-ca.crt": read(t, s.kafka.CAFile()), "kafka-password": kafkaserver.Password,
	} {
		write(t, filepath.Join(s.dir, name), text)
	}
}

// expose forwards the same port on host to a server on loopback, and returns the new address.
func expose(t *testing.T, host, server string) string {
	t.Helper()
	_, port, err := net.SplitHostPort(server)
	must.OK(t, err)
	listener, err := net.Listen("tcp", net.JoinHostPort(host, port))
	must.OK(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	pipe := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			out, err := net.Dial("tcp", server)
			if err != nil {
				_ = in.Close()
				continue
			}
			go pipe(in, out)
			go pipe(out, in)
		}
	}()
	return listener.Addr().String()
}

// try runs a script in the operator's directory. It inherits only PATH, and so knows no other cluster.
func (s *site) try(script string) (string, error) {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = s.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "KUBECONFIG=" + filepath.Join(s.dir, "kubeconfig")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *site) sh(script string) string {
	s.t.Helper()
	out, err := s.try(script)
	if err != nil {
		s.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}
