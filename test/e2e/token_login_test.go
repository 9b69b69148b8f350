package e2e

import (
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/observe/admin"
	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/runner"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// oauthKafka validates tokens with Kafka's own JWT validator, and closes a connection when its token expires.
func oauthKafka(t *testing.T, signer *jwtSigner) *kafkaserver.Cluster {
	const listener, classes = "listener.name.sasl_plaintext.oauthbearer.", "org.apache.kafka.common.security.oauthbearer."
	return privateKafka(t, kafkaserver.Options{
		SASL: true,
		JVM:  []string{"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:" + signer.jwks},
		Settings: map[string]string{
			"sasl.enabled.mechanisms":                       "OAUTHBEARER",
			"sasl.oauthbearer.jwks.endpoint.url":            "file:" + signer.jwks,
			"sasl.oauthbearer.expected.audience":            "kafka",
			"sasl.oauthbearer.expected.issuer":              "test",
			listener + "sasl.jaas.config":                   classes + `OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="unused";`,
			listener + "sasl.server.callback.handler.class": classes + "OAuthBearerValidatorCallbackHandler",
			listener + "connections.max.reauth.ms":          "3600000",
		},
	})
}

func TestKafkaTokens(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	signer := newJWTSigner(t)
	cluster := oauthKafka(t, signer)
	newService := func(t *testing.T, lifetime time.Duration) *tokenService {
		return newTokenService(t, lifetime, func(r *http.Request) string {
			if _, secret, _ := r.BasicAuth(); secret != tokenClientSecret {
				return ""
			}
			return signer.sign(r.PostFormValue("scope"), lifetime)
		})
	}
	login := func(t *testing.T, s *tokenService, secret, audience string) []string {
		return []string{
			"--kafka-sasl-mechanism", "OAUTHBEARER", "--kafka-sasl-allow-plaintext", "--kafka-sasl-oauth-token-endpoint", s.URL,
			"--kafka-sasl-oauth-client-id", "walpost", "--kafka-sasl-oauth-client-secret-file", secretFile(t, secret),
			"--kafka-sasl-oauth-scope", audience, "--kafka-sasl-oauth-extensions", "logicalCluster=lkc-1,identityPoolId=pool-1",
		}
	}
	newOrders := func(t *testing.T) *outbox {
		o := newOutboxAt(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
		o.createTopic("order")
		return o
	}

	t.Run("expiry and outage under load", func(t *testing.T) {
		o, service := newOrders(t), newService(t, 8*time.Second)
		flags := login(t, service, tokenClientSecret, "kafka")
		r := o.startAt(cluster.SASLAddr(), flags...)
		r.awaitReady()
		load := o.startLoad("order", 1, 3, 20)
		testkit.Await(t, "three tokens that have expired", func() bool { return len(service.tokens()) >= 6 })
		r.awaitPublished(uint64(load.count()))
		if r.metric("walpost_publish_errors_total")+r.metric("walpost_publish_retries_total") == 0 {
			t.Error("the broker has closed no connection, so expiry was not tested")
		}

		service.setDown(true)
		r.awaitSaid("cannot renew a login token")
		s := r.await("the service's name", func(s admin.Status) bool { return !s.Ready && strings.Contains(value(s.Detail), service.URL) })
		if value(s.Reason) != "kafka_unreachable" || !strings.Contains(value(s.Detail), "HTTP 503") {
			t.Errorf("%s: %s", value(s.Reason), value(s.Detail))
		}
		_, shown := r.code("/status.json")
		if stdout, stderr, code := o.run("status", "--admin-listen", r.Admin()); code == 0 || !strings.Contains(stdout+stderr, service.URL) {
			t.Errorf("status: exit code %d\n%s%s", code, stdout, stderr)
		}
		service.setDown(false)
		load.awaitMore(100)
		written := load.stop()
		r.awaitPublished(uint64(written))
		r.awaitReady()
		o.awaitConfirmed()
		r.stop()
		o.noRepeats("order", written)
		service.wantHidden(t, shown+r.logText())

		// The commands have Kafka clients of their own.
		service = newService(t, time.Hour)
		again := o.createTopic("again")
		flags, o.brokers = login(t, service, tokenClientSecret, "kafka"), cluster.SASLAddr()
		for _, command := range [][]string{
			{"verify", "--settle", "0s"}, {"replay", "--from", "1h", "--to-topic", again, "--rate", "0"}, {"config", "print"},
		} {
			stdout, stderr, code := o.run(slices.Concat(command, flags)...)
			if code != 0 {
				t.Errorf("%v: exit code %d\n%s%s", command, code, stdout, stderr)
			}
			service.wantHidden(t, stdout+stderr)
		}
		if n := len(service.tokens()); n != 2 {
			t.Errorf("verify and replay have fetched %d tokens", n)
		}
		o.must(append([]string{"drill", "run", "repeat-message", "--events", "40"}, flags...)...)
	})

	for _, c := range []struct{ name, secret, audience, detail, hint string }{
		{"wrong audience", tokenClientSecret, "billing", `refuses the token: {"status":"invalid_token"}`, `aud "billing"`},
		{"wrong secret", "other", "kafka", "HTTP 401 invalid_client", "client_id"},
	} {
		t.Run(c.name, func(t *testing.T) {
			service := newService(t, time.Hour)
			r := newOrders(t).startAt(cluster.SASLAddr(), login(t, service, c.secret, c.audience)...)
			s := r.awaitReason("kafka_refuses")
			if !strings.Contains(value(s.Detail), c.detail) || !strings.Contains(value(s.Hint), c.hint) {
				t.Errorf("detail %q, hint %q", value(s.Detail), value(s.Hint))
			}
			_, shown := r.code("/status.json")
			service.wantHidden(t, shown+r.logText())
		})
	}

	t.Run("a connector's file with a token file", func(t *testing.T) {
		o := bareOutbox(t, testkit.Postgres(t, kafkaMajor).NewDB(t), cluster.Addr())
		o.table = "public.outbox"
		o.debeziumTable("outbox", "jsonb")
		o.createTopic("order")
		const p, classes = "producer.override.", "org.apache.kafka.common.security.oauthbearer."
		connector, worker := o.connectorFiles(map[string]string{
			"publication.autocreate.mode": "filtered",
			p + "bootstrap.servers":       cluster.SASLAddr()[0], p + "security.protocol": "SASL_PLAINTEXT", p + "sasl.mechanism": "OAUTHBEARER",
			p + "sasl.login.callback.handler.class":   classes + "OAuthBearerLoginCallbackHandler",
			p + "sasl.jaas.config":                    classes + "OAuthBearerLoginModule required;",
			p + "sasl.oauthbearer.token.endpoint.url": "file:" + secretFile(t, signer.sign("kafka", time.Hour)),
		})
		r := o.runDebezium(connector, worker)
		r.awaitReady()
		o.debezium(o.db, "outbox", "a", 1, 2, 3)
		r.awaitPublished(3)
		r.stop()
	})
}

// TestDatabaseTokens lets PostgreSQL take a token as Cloud SQL does: as a cleartext password inside TLS.
// Google's credential chain finds a file that names a token endpoint on loopback, and looks no further.
func TestDatabaseTokens(t *testing.T) {
	tier.Long(t, tier.Kafka)
	t.Parallel()
	o, server := privateOutbox(t, pgserver.Options{TLS: true})
	o.createTopic("order")
	var current atomic.Value
	rotate := func(token string) {
		o.exec("alter role relay password '" + token + "'")
		current.Store(token)
	}
	endSessions := func() { o.exec(`select pg_terminate_backend(pid) from pg_stat_activity where usename = 'relay'`) }
	o.exec("create role relay login superuser")
	rotate("first-token")
	must.OK(t, os.WriteFile(query[string](o, "show hba_file"), []byte("local all all trust\nhost all postgres 127.0.0.1/32 trust\nhostssl all relay 127.0.0.1/32 password\n"), 0o644))
	o.exec("select pg_reload_conf()")

	service := newTokenService(t, 4*time.Second, func(*http.Request) string { return current.Load().(string) })
	env := []string{"GOOGLE_APPLICATION_CREDENTIALS=" + secretFile(t, fmt.Sprintf(
		`{"type":"authorized_user","client_id":"walpost","client_secret":%q,"refresh_token":"refresh","token_uri":%q}`, tokenClientSecret, service.URL))}
	login := *o
	login.dsn = "postgres://relay@" + server.Addr() + "/postgres?sslmode=verify-full&sslrootcert=" + server.CAFile()
	source := []string{"--postgres-token-source", "google"}
	command := func(succeeds bool, want string, args ...string) {
		t.Helper()
		ran, _ := runner.Command(testkit.Context(t), binary(t, false), append(os.Environ(), env...), slices.Concat(args, login.flags(), source)...)
		if (ran.Code == 0) != succeeds || !strings.Contains(ran.Stdout+ran.Stderr, want) {
			t.Errorf("%v: exit code %d, want success %v and %q\n%s%s", args, ran.Code, succeeds, want, ran.Stdout, ran.Stderr)
		}
		service.wantHidden(t, ran.Stdout+ran.Stderr)
	}

	command(true, "", "init")
	r := login.startBinary(binary(t, false), env, source...)
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.awaitReady()
	command(true, "", "status")

	// Open connections outlast the service. New ones wait for it.
	service.setDown(true)
	r.awaitSaid("cannot renew a login token")
	o.insertMany("order", 11, 10, 3)
	r.awaitPublished(20)
	rotate("second-token")
	command(false, "Google's token service", "status")
	testkit.Await(t, "the service's name", func() bool {
		endSessions()
		s, _ := r.status()
		return value(s.Reason) == "postgres_unreachable" && strings.Contains(value(s.Detail), "Google's token service")
	})
	service.setDown(false)
	o.insertMany("order", 21, 10, 3)
	r.awaitPublished(30)
	o.awaitConfirmed()
	r.stop()
	o.noRepeats("order", 30)
	service.wantHidden(t, r.logText())
	command(true, "", "verify", "--settle", "0s")
	command(true, "", "drill", "run", "repeat-message", "--events", "40")

	current.Store("unknown-token")
	command(false, "the login used a token", "status")
	login.dsn = "postgres://relay@" + server.Addr() + "/postgres?sslmode=require"
	command(false, "only over verified TLS", "status")
	login.dsn, env = "", append(env, "PGHOST=127.0.0.1", fmt.Sprint("PGPORT=", server.Port()), "PGUSER=relay", "PGSSLMODE=require")
	command(false, "only over verified TLS", "status")
}
