package contract

import (
	"os"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const (
	pythonSources      = "docs/examples/python"
	pythonTests        = root + "/clients/python/tests"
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

// TestPythonPackage runs the package's own tests, except those of TestIdioms.
func TestPythonPackage(t *testing.T) {
	tier.Long(t, tier.Clients)
	t.Parallel()
	testkit.NeedTool(t, "chromium")
	runPytest(t, "--ignore-glob="+pythonTests+"/"+pythonIdioms, pythonTests)
}

// runPytest runs tests of the package, and fails if it finds none.
// WALPOST_TEST_PYTHON may name a Python that has other versions of the dependencies.
func runPytest(t *testing.T, args ...string) {
	testkit.DependOn(t, root, "clients/python", "docs", "test/compat/testdata")
	suite := pythonExample("pytest", append([]string{"-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider"}, args...)...)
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
