package contract

import (
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/kafkaserver"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	// pageVersion is the starter's version in the local Maven repository, which no other project uses.
	pageVersion = "0.0.0-test"
	pageImports = `package shop;
import io.github.walpost.spring.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.stereotype.*;
import org.springframework.transaction.annotation.Transactional;
`
	pageTestImports = pageImports + `import static org.assertj.core.api.Assertions.assertThat;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Import;
`
	pageTenantImports = pageImports + `import java.sql.*;
import java.util.*;
import javax.sql.DataSource;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.hibernate.engine.jdbc.connections.spi.AbstractDataSourceBasedMultiTenantConnectionProviderImpl;
import org.springframework.boot.hibernate.autoconfigure.HibernatePropertiesCustomizer;
`
	// pageCheckout is the part of a service with tenants that the pages leave to their reader.
	pageCheckout = pageImports + `import org.springframework.web.bind.annotation.*;
@RestController
class Checkout {
    @Autowired Outbox outbox;

    @PostMapping("/orders/{tenant}")
    @Transactional
    public void place(@PathVariable String tenant) {
        outbox.emit(OutboxEvent.of("order", tenant, "OrderPlaced", new OrderPlaced(100)).withTenantId(tenant));
    }
}`
	pageProperties = "src/main/resources/application.properties"
	springBoot3    = "3.5.7"
)

// TestSpringPage builds the services of docs/spring.md outside the checkout, with a released jar.
func TestSpringPage(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	needJava(t)
	testkit.NeedTool(t, "micromamba")
	testkit.NeedTool(t, "curl")
	installStarter(t)
	t.Run("kills", checkPageService)
	t.Run("tenants", checkPageTenants)
	t.Run("Spring Boot 3", checkBoot3Refusal)
}

// checkPageService runs the page's test. After three kills, the service must have one invoice for each order.
func checkPageService(t *testing.T) {
	files := readPageFiles(t)
	files["src/test/java/shop/BillingTest.java"] = pageTestImports + readSpringPage(t, "Test your service").Block("class BillingTest")
	dir := createPageProject(t, files)
	a := newSpringPageArena(t, dir)
	runMaven(t, dir, a.example.env, []string{"BillingTest"}, "package") // the test also lets Flyway create the tables

	a.checkInvoicesAfterKills("orders", "invoice")
}

// checkPageTenants runs a service with a schema for each tenant, and with TLS and SASL.
// The events of tenants without a schema fail, and the page's commands repair them.
func checkPageTenants(t *testing.T) {
	schemas, operate := manual.Read(t, "reference/spring.md", "A schema for each tenant"), readSpringPage(t, "Operate")
	files := readPageFiles(t, "spring-boot-starter-webmvc", "spring-boot-starter-actuator")
	files[pageProperties] += schemas.Block("walpost.outbox.table") + operate.Block("management.endpoint.walpost") +
		manual.Read(t, "reference/spring.md", "TLS and SASL").Block("SASL_SSL")
	maps.Copy(files, map[string]string{
		"src/main/java/shop/Tenants.java":           pageTenantImports + schemas.Block("class Tenants"),
		"src/main/java/shop/TenantInterceptor.java": pageTenantImports + readSpringPage(t, "Tenants").Block("class TenantInterceptor"),
		"src/main/java/shop/Checkout.java":          pageCheckout,
	})
	dir := createPageProject(t, files)
	runMaven(t, dir, nil, nil, "package")
	a := newSpringPageArena(t, dir)
	port, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(port.Release)
	secured := testkit.PrivateKafka(t, kafkaserver.Options{SASL: true, TLS: true})
	a.brokers = secured.Addr()
	a.example.env = append(a.example.env, "SERVER_ADDRESS=127.0.0.1", "SERVER_PORT="+strconv.Itoa(port.Number),
		"SPRING_KAFKA_BOOTSTRAPSERVERS="+secured.SASLTLSAddr()[0],
		"KAFKA_USER="+kafkaserver.User, "KAFKA_PASSWORD="+kafkaserver.Password, "KAFKA_CA_FILE="+secured.CAFile())
	curl := func(line, tenant string) string {
		t.Helper()
		var id string
		must.OK(t, a.db.QueryRow(t.Context(), `select coalesce(min(event_id::text), '') from outbox_events where tenant_id = $1`, tenant).Scan(&id))
		line = manual.Fill(t, line, "curl ", "curl -sS --fail-with-body --noproxy '*' ", "localhost:8080", "127.0.0.1:"+strconv.Itoa(port.Number))
		command := startProcess(t, []string{"ID=" + id}, "bash", "-ec", line)
		command.must(0)
		return command.output()
	}
	createTenant := func(name string) {
		a.exec(`create schema ` + name + ` create table invoice (like public.invoice including all)`)
	}

	testkit.CreateTopic(t, a.brokers, a.topic, partitions)
	service := a.start("0")
	service.logIfFailed()
	must.OK(t, service.await("it has started", func() bool { return strings.Contains(service.output(), "Started Shop") }))
	awaitUnresolved := func(events int) {
		t.Helper()
		must.OK(t, service.await(strconv.Itoa(events)+" events are parked", func() bool {
			return a.number(`select count(*) from inbox.parked_events where resolved_at is null`) == events &&
				a.number(`select count(*) from inbox.processed_events`) == 4-events
		}))
	}
	a.walpost("init").must(0)
	a.walpost("run", "--admin-listen", "127.0.0.1:0")
	createTenant("ready")
	for _, tenant := range []string{"ready", "single", "skipped", "rest"} {
		curl("curl -X POST localhost:8080/orders/"+tenant, tenant)
	}
	awaitUnresolved(3)
	if list := curl(operate.Line("# list"), ""); strings.Count(list, `"reason":"failed"`) != 3 {
		t.Errorf("want three failed events, got %s", list)
	}
	createTenant("single")
	createTenant("rest")
	curl(operate.Line("# retry one"), "single")
	curl(operate.Line("# skip"), "skipped")
	awaitUnresolved(1)
	curl(operate.Line("# retry all"), "")
	awaitUnresolved(0)
	if answer := curl("curl -X POST localhost:8080/actuator/walpost/billing/$ID/force", "single"); !strings.Contains(answer, `"state":"applied"`) {
		t.Errorf("a forced retry of an applied event answers %s", answer)
	}
	for _, tenant := range []string{"ready", "single", "rest"} {
		if got := a.number(`select count(*) from `+tenant+`.invoice where order_id = $1`, tenant); got != 1 {
			t.Errorf("tenant %s has %d invoices for its order, want 1", tenant, got)
		}
	}
	must.OK(t, service.stop())
}

// checkBoot3Refusal requires that the page's service names the version at its start on Spring Boot 3.
func checkBoot3Refusal(t *testing.T) {
	files := readPageFiles(t)
	files["pom.xml"] = manual.Fill(t, files["pom.xml"], "4.0.7", springBoot3, "spring-boot-starter-flyway", "spring-boot-starter-jdbc")
	dir := createPageProject(t, files)
	runMaven(t, dir, nil, nil, "package")
	service := newSpringPageArena(t, dir).start("0")
	service.must(1)
	if !strings.Contains(service.output(), "runs on Spring Boot "+springBoot3) {
		t.Errorf("the error does not name the version:\n%s", service.output())
	}
}

func readSpringPage(t *testing.T, heading string) manual.Section {
	t.Helper()
	return manual.Read(t, "spring.md", heading)
}

// installStarter installs a release of the starter as the page says.
func installStarter(t *testing.T) {
	t.Helper()
	downloads := t.TempDir()
	startProcess(t, nil, filepath.Join(root, ".ci/spring-dist"), downloads, "v"+pageVersion).must(0)
	install := strings.ReplaceAll(readSpringPage(t, "Install").Block("install-file"), "0.1.0", pageVersion)
	startProcess(t, []string{"DOWNLOADS=" + downloads, "MAVEN_OPTS=" + quickJVM}, "bash", "-ec", `cd "$DOWNLOADS"; `+install).must(0)
}

// readPageFiles returns the files of the page's service by their path. Its pom also gets these starters of Spring Boot.
func readPageFiles(t *testing.T, starters ...string) map[string]string {
	t.Helper()
	pom, err := os.ReadFile("testdata/spring/pom.xml")
	must.OK(t, err)
	dependencies := []string{strings.Replace(readSpringPage(t, "Install").Block("<dependency>"), "0.1.0-SNAPSHOT", pageVersion, 1)}
	for _, name := range starters {
		dependencies = append(dependencies, "<dependency><groupId>org.springframework.boot</groupId><artifactId>"+name+"</artifactId></dependency>")
	}
	return map[string]string{
		"pom.xml":                         manual.Fill(t, string(pom), "<!-- STARTER -->", strings.Join(dependencies, "\n")),
		pageProperties:                    readSpringPage(t, "Configure").Block("walpost.consumers"),
		"src/main/java/shop/Orders.java":  pageImports + readSpringPage(t, "Write events").Block("class Orders"),
		"src/main/java/shop/Billing.java": pageImports + readSpringPage(t, "Consume events").Block("class Billing"),
	}
}

// createPageProject returns the directory of a new project with these files.
func createPageProject(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	must.OK(t, copyExample("testdata/spring", dir))
	for name, content := range files {
		path := filepath.Join(dir, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.OK(t, os.WriteFile(path, []byte(content), 0o644))
	}
	return dir
}

// newSpringPageArena returns an arena that runs the project in dir.
func newSpringPageArena(t *testing.T, dir string) *arena {
	t.Helper()
	a := newPageArena(t)
	a.example.run = append(strings.Fields("java "+quickJVM), "-jar", filepath.Join(dir, "target/shop-1.jar"))
	a.example.env = []string{
		"SPRING_DATASOURCE_URL=" + jdbcURL(t, a.dsn), "SPRING_DATASOURCE_HIKARI_MAXIMUMPOOLSIZE=4", "SPRING_KAFKA_BOOTSTRAPSERVERS=" + a.brokers[0],
		"WALPOST_CONSUMERS_BILLING_GROUP=" + a.name, "WALPOST_CONSUMERS_BILLING_TOPICS=" + a.topic,
	}
	return a
}
