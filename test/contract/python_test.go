package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	pythonSources      = "docs/examples/python"
	pythonRequirements = "clients/python/tests/requirements.txt"
)

// pythonExample returns a command line for Python. All of them share one installation of the dependencies,
// and import the package and the examples from the checkout.
func pythonExample(name string, args ...string) example {
	return example{
		name:    name,
		needs:   []string{"python3", "pip3"},
		dir:     ".",
		only:    []string{pythonRequirements, pythonSources + "/requirements.txt"},
		install: [][]string{{"python3", "-m", "pip", "install", "-q", "--only-binary", ":all:", "--target", "{home}/packages", "-r", pythonRequirements}},
		run:     append([]string{"python3"}, args...),
		env:     []string{"PYTHONPATH={home}/packages:{root}/clients/python/src:{root}/" + pythonSources},
	}
}

// TestPythonPackage runs the package's own tests. pytest fails if it finds none.
// WALPOST_TEST_PYTHON may name a Python that has other versions of the dependencies.
func TestPythonPackage(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	testkit.NeedTool(t, "chromium")
	testkit.DependOn(t, root, "clients/python", "docs", "test/compat/testdata")
	suite := pythonExample("pytest", "-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider", filepath.Join(root, "clients/python/tests"))
	if python := os.Getenv("WALPOST_TEST_PYTHON"); python != "" {
		suite.run[0] = python
		suite.install = nil
	}
	pytest := suite.prepare(t)
	env := append(pytest.env,
		"DATABASE_URL="+asURL(t, testkit.Postgres(t, 0).NewDB(t)),
		"KAFKA_BROKERS="+strings.Join(testkit.Kafka(t).Addr(), ","))
	startProcess(t, env, pytest.run...).passSuite()
}
