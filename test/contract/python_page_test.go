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

// pageSettings are what any Django project adds to its generated settings.
const pageSettings = `
import os, psycopg.conninfo
options = psycopg.conninfo.conninfo_to_dict(os.environ["DATABASE_URL"])
DATABASES = {"default": {"ENGINE": "django.db.backends.postgresql", "NAME": options.pop("dbname"), "OPTIONS": options}}
INSTALLED_APPS += ["shop"]
`

// installedTest needs the parts of the distribution that are not Python modules.
const installedTest = `
from django.template.loader import get_template

def test_installed(outbox_tester):
    assert outbox_tester.emitted() == []
    get_template("admin/walpost_consumer/skip.html")
`

// TestPythonPage builds the Django service of docs/python.md outside the checkout, and runs the page's test with the package
// from Git, from an sdist and from a wheel. After three kills, the service must have one invoice for each order.
func TestPythonPage(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	testkit.NeedTool(t, "micromamba")
	section := func(heading string) manual.Section { return manual.Read(t, "python.md", heading) }
	python := pythonExample("page")
	python.run = []string{"{home}/packages", "{root}"}
	paths := python.prepare(t).run
	a := newPageArena(t)
	dir := t.TempDir()
	// pip finds the dependencies in the shared installation, which lacks the package itself.
	a.example.env = []string{"PYTHONPATH=" + paths[0], "PATH=" + dir + "/venv/bin:" + os.Getenv("PATH")}
	shell := func(script string) string {
		t.Helper()
		p := startProcess(t, append([]string{"DATABASE_URL=" + a.url, "PROJECT=" + dir, "CHECKOUT=" + paths[1]}, a.example.env...),
			"bash", "-ec", `cd "$PROJECT"; `+script)
		p.must(0)
		return p.output()
	}
	shell(`python3 -m venv venv; python3 -m django startproject mysite .; python3 -m django startapp shop; "$CHECKOUT/.ci/python-dist" . v0.1.0`)
	must.OK(t, copyExample("testdata/python_page", dir))
	names := strings.NewReplacer("localhost:9092", a.brokers[0], `"billing"`, `"`+a.name+`"`, "outbox.event.order", a.topic)
	for name, content := range map[string]string{
		"mysite/settings.py": shell("cat mysite/settings.py") + pageSettings + section("Configure").Block("INSTALLED_APPS"),
		"shop/orders.py":     section("Write events").Block("def place_order"),
		"shop/consumers.py":  section("Consume events").Block("def bill"),
		"shop/tests.py":      section("Test your service").Block("class BillingTest"),
	} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(names.Replace(content)), 0o644))
	}

	for _, install := range []string{
		manual.Fill(t, section("Install").Block("git+file"), "/path/to/walpost", "$CHECKOUT"),
		"pip install ./walpost-0.1.0.tar.gz",
		section("Install").Block(".whl"),
	} {
		shell("pip uninstall -qy walpost; " + install)
		if output := shell("python manage.py makemigrations shop; python manage.py test --noinput"); !strings.Contains(output, "Ran 1 test") {
			t.Fatalf("after %s, the page's test has not run:\n%s", install, output)
		}
	}
	// The installed package registers its fixture with pytest, and has the admin's template.
	must.OK(t, os.WriteFile(filepath.Join(dir, "test_installed.py"), []byte(installedTest), 0o644))
	shell("python -m pytest --ds mysite.settings test_installed.py")
	shell("python manage.py migrate")
	a.example.run = []string{filepath.Join(dir, "venv/bin/python"), filepath.Join(dir, "manage.py"), "serve"}
	a.checkInvoicesAfterKills("shop_order", "shop_invoice")
}
