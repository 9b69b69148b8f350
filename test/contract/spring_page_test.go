package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/manual"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	// pageVersion is the starter's version in the local Maven repository, which no other project uses.
	pageVersion = "0.0.0-test"
	pageImports = `package shop;
import io.github.walpost.spring.*;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
`
	pageTestImports = pageImports + `import static org.assertj.core.api.Assertions.assertThat;
import org.junit.jupiter.api.Test;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Import;
`
)

// TestSpringPage builds the service of docs/spring.md outside the checkout, with a released jar, and runs the page's test.
// After three kills, the service must have one invoice for each order.
func TestSpringPage(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	needJava(t)
	testkit.NeedTool(t, "micromamba")
	dir := createPageProject(t)

	a := newPageArena(t)
	a.example.run = append(strings.Fields("java "+quickJVM), "-jar", filepath.Join(dir, "target/shop-1.jar"))
	a.example.env = []string{
		"SPRING_DATASOURCE_URL=" + jdbcURL(t, a.dsn), "SPRING_DATASOURCE_HIKARI_MAXIMUMPOOLSIZE=4", "SPRING_KAFKA_BOOTSTRAPSERVERS=" + a.brokers[0],
		"WALPOST_CONSUMERS_BILLING_GROUP=" + a.name, "WALPOST_CONSUMERS_BILLING_TOPICS=" + a.topic,
	}
	runMaven(t, dir, a.example.env, []string{"BillingTest"}, "package") // the test also lets Flyway create the tables

	a.checkInvoicesAfterKills("orders", "invoice")
}

// createPageProject installs a release of the starter as the page says, and returns a project with the page's code.
func createPageProject(t *testing.T) string {
	t.Helper()
	section := func(heading string) manual.Section { return manual.Read(t, "spring.md", heading) }
	downloads := t.TempDir()
	startProcess(t, nil, filepath.Join(root, ".ci/spring-dist"), downloads, "v"+pageVersion).must(0)
	install := strings.ReplaceAll(section("Install").Block("install-file"), "0.1.0", pageVersion)
	startProcess(t, []string{"DOWNLOADS=" + downloads, "MAVEN_OPTS=" + quickJVM}, "bash", "-ec", `cd "$DOWNLOADS"; `+install).must(0)

	dir := t.TempDir()
	must.OK(t, copyExample("testdata/spring", dir))
	pom, err := os.ReadFile(filepath.Join(dir, "pom.xml"))
	must.OK(t, err)
	dependency := strings.Replace(section("Install").Block("<dependency>"), "0.1.0-SNAPSHOT", pageVersion, 1)
	for name, content := range map[string]string{
		"pom.xml": strings.Replace(string(pom), "<!-- STARTER -->", dependency, 1),
		"src/main/resources/application.properties": section("Configure").Block("walpost.consumers"),
		"src/main/java/shop/Orders.java":            pageImports + section("Write events").Block("class Orders"),
		"src/main/java/shop/Billing.java":           pageImports + section("Consume events").Block("class Billing"),
		"src/test/java/shop/BillingTest.java":       pageTestImports + section("Test your service").Block("class BillingTest"),
	} {
		path := filepath.Join(dir, name)
		must.OK(t, os.MkdirAll(filepath.Dir(path), 0o755))
		must.OK(t, os.WriteFile(path, []byte(content), 0o644))
	}
	return dir
}
