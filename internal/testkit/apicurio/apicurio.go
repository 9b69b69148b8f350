// Package apicurio runs a real Apicurio Registry for tests. It keeps its schemas in memory.
package apicurio

import (
	_ "embed"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
)

//go:embed pom.xml
var pom []byte

// apicurioName starts the names of the archive and of the program in it.
const apicurioName = "apicurio-registry-app-2.3.1.Final"

// Start runs an empty registry until the test ends, and returns its address.
func Start(t *testing.T) string {
	t.Helper()
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	java, err := cache.Java(t.Context())
	if err != nil {
		testkit.Missing(t, "apicurio", err)
	}
	jars, err := cache.Jars(t.Context(), "apicurio", pom)
	if err != nil {
		testkit.Missing(t, "apicurio", err)
	}
	dir := t.TempDir()
	must.OK(t, exec.CommandContext(t.Context(), "tar", "-xzf", filepath.Join(jars, apicurioName+"-all.tar.gz"), "-C", dir).Run())
	port, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(port.Release)
	log := filepath.Join(dir, "registry.log")
	server, err := proc.Start(proc.Spec{
		Path: java, Env: proc.Env(), Log: log, User: proc.Self(), DeathSignal: syscall.SIGKILL,
		Args: []string{
			"-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-Djava.io.tmpdir=" + dir, "-DLOG_LEVEL=WARN",
			"-Dquarkus.http.host=127.0.0.1", fmt.Sprint("-Dquarkus.http.port=", port.Number), "-jar", filepath.Join(dir, apicurioName+"-runner.jar"),
		},
	})
	must.OK(t, err)
	t.Cleanup(func() { server.End(syscall.SIGKILL) })
	address := fmt.Sprint("http://127.0.0.1:", port.Number)
	testkit.Await(t, "Apicurio Registry", func() bool {
		if !server.Running() {
			t.Fatalf("the registry has exited:\n%s", proc.Tail(log, 20))
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address+"/apis/registry/v2/search/artifacts", nil)
		must.OK(t, err)
		response, err := http.DefaultClient.Do(request)
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	})
	return address
}
