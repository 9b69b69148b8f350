package deploy

import (
	"flag"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/walpost/walpost/internal/testkit/tier"
)

var update = flag.Bool("update", false, "rewrite the generated files")

// chartFiles are the originals of the chart's copies: Helm reads nothing outside the chart's directory.
var chartFiles = map[string]string{"helm/files/alerts.yaml": "alerts.yaml", "helm/files/walpost.json": "grafana/walpost.json"}

func TestChartFiles(t *testing.T) {
	t.Parallel()
	for copied, original := range chartFiles {
		if read(t, copied) != read(t, original) {
			t.Errorf("the chart's copy is out of date: cp deploy/%s deploy/%s", original, copied)
		}
	}
}

// TestGenerated checks that the dashboard is its generator's output, and kubernetes.yaml the chart's.
func TestGenerated(t *testing.T) {
	tier.Long(t, tier.Builds)
	same := func(name, want string) {
		if *update {
			write(t, name, want)
		} else if read(t, name) != want {
			t.Errorf("%s is out of date: WALPOST_TEST_LONG=1 go test ./deploy -run TestGenerated -update", name)
		}
	}
	generator := exec.CommandContext(t.Context(), "go", "run", ".")
	generator.Dir, generator.Env, generator.Stderr = "grafana/generate", append(os.Environ(), "GOWORK=off"), os.Stderr
	dashboard, err := generator.Output()
	if err != nil {
		t.Fatal(err)
	}
	same("grafana/walpost.json", string(dashboard))
	for copied, original := range chartFiles {
		same(copied, read(t, original))
	}

	const values = "kubernetes.values.yaml"
	header := regexp.MustCompile(`^(#.*\n)+`).FindString(read(t, values))
	objects := newHelm(t).must("template", "walpost", "helm", "--values", values)
	objects = regexp.MustCompile(`(?m)^(# Source: .*)?\n`).ReplaceAllString(objects, "")
	same("kubernetes.yaml", header+strings.TrimPrefix(objects, "---\n"))
}
