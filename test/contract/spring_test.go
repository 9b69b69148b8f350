package contract

import (
	"encoding/xml"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	springSources   = "docs/examples/java/spring/src/main/java/example"
	springClassPath = "{home}/docs/examples/java/spring/target/classes:{home}/docs/examples/java/spring/target/lib/*"
	// quickJVM spends the least CPU time on a short run.
	quickJVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
)

var javaTools = []string{"java", "javac", "mvn"}

// springExample returns an example that uses the starter. All of them share one build, in which the starter is a module.
func springExample(name, class string) example {
	return example{
		name:    name,
		needs:   javaTools,
		dir:     ".",
		only:    []string{".ci/java.xml", "clients/spring", "docs/examples/java", "test/bench/testdata/spring"}, // all modules of java.xml
		install: [][]string{{"mvn", "-q", "-B", "-f", ".ci/java.xml", "-pl", ":walpost-spring-example", "-am", "-Dmaven.test.skip", "package"}},
		run:     strings.Fields("java " + quickJVM + " -cp " + springClassPath + " " + class),
		env:     []string{"MAVEN_OPTS=" + quickJVM},
	}
}

// carelessSpringCode fails with an Error for one account, and leaves the transaction rollback-only for another.
const carelessSpringCode = `
	if (event.aggregateId().equals("error")) throw new StackOverflowError();
	if (event.aggregateId().equals("rollback-only")) {
		try {
			outbox.emit("account", "rollback-only", "Unencodable", new byte[] {-1});
		} catch (IllegalArgumentException ignored) { }
	}`

// jdbcURL converts a connection string for pgjdbc.
func jdbcURL(t *testing.T, dsn string) string {
	t.Helper()
	u, err := url.Parse(asURL(t, dsn))
	must.OK(t, err)
	password, _ := u.User.Password()
	return "jdbc:postgresql://" + u.Host + u.Path + "?" + url.Values{"user": {u.User.Username()}, "password": {password}}.Encode()
}

func needJava(t *testing.T) {
	t.Helper()
	testkit.NeedServers(t)
	for _, name := range javaTools {
		testkit.NeedTool(t, name)
	}
}

// runMaven runs Maven on the project in dir, and fails the test unless each of the test classes has run.
func runMaven(t *testing.T, dir string, env, classes []string, args ...string) {
	t.Helper()
	line := []string{filepath.Join(root, ".ci/with-java"), "mvn", "-B", "-q", "-f", dir, "-DargLine=" + quickJVM}
	startProcess(t, env, append(line, args...)...).passSuite()
	for _, class := range classes {
		reports, err := filepath.Glob(filepath.Join(dir, "target/surefire-reports/TEST-*."+class+"*.xml"))
		must.OK(t, err)
		cases := 0
		for _, report := range reports {
			content, err := os.ReadFile(report)
			must.OK(t, err)
			var suite struct {
				Cases []struct{} `xml:"testcase"`
			}
			must.OK(t, xml.Unmarshal(content, &suite))
			cases += len(suite.Cases)
		}
		if cases == 0 {
			t.Errorf("no test of %s has run", class)
		}
	}
}

// TestSpringStarter runs the starter's own tests, except that of TestIdioms. Those that need servers are named *IT,
// so that a plain "mvn install" omits them.
func TestSpringStarter(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	runStarterTests(t, "*Test,*IT,!"+springIdioms,
		"BatchIT", "BookmarkIT", "DeployIT", "EntityIT", "EventTest", "FailureIT", "InterceptorIT", "KafkaAdminTest", "KafkaIT", "ListenerIT",
		"MigrationIT", "OperationsIT", "OutboxIT", "PayloadIT", "RoundTripIT", "SliceIT", "TracingIT")
}

// runStarterTests runs the starter's tests that match Surefire's pattern, which must include these classes.
// WALPOST_TEST_POM may name a pom.xml with other versions of the dependencies.
func runStarterTests(t *testing.T, pattern string, classes ...string) {
	needJava(t)
	dir := t.TempDir()
	must.OK(t, copyExample(filepath.Join(root, "clients/spring"), dir))
	if pom := os.Getenv("WALPOST_TEST_POM"); pom != "" {
		must.OK(t, copyExample(filepath.Dir(pom), dir, "pom.xml"))
	}
	recordings, err := filepath.Abs(filepath.Join(root, "test/compat/testdata"))
	must.OK(t, err)
	env := []string{
		"DEBEZIUM_RECORDINGS=" + recordings,
		"JDBC_URL=" + jdbcURL(t, testkit.Postgres(t, 0).NewDB(t)),
		"KAFKA_BROKERS=" + strings.Join(testkit.Kafka(t).Addr(), ","),
	}
	runMaven(t, dir, env, classes, "test", "-Dtest="+pattern)
}
