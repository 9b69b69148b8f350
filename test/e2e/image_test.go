package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/engine"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestImage builds the image as the README says, and relays with it: as any user, without
// a capability, and with nothing that it could write to.
func TestImage(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	o := newOutbox(t, 0)
	o.createTopic("order")
	docker, err := engine.Start(testkit.Context(t))
	if errors.Is(err, engine.ErrUnavailable) {
		testkit.Missing(t, "docker", err)
	}
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, docker.Close()) })
	name := strings.ToLower(testkit.Unique("walpost"))
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	must.OK(t, docker.Build(ctx, "../..", name))
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, _ = docker.Docker(ctx, "rm", "--force", name) // it is there only if the test has failed
		_, err := docker.Docker(ctx, "rmi", name)
		must.OK(t, err)
	})
	run := filepath.Join(t.TempDir(), "run")
	must.OK(t, os.WriteFile(run, fmt.Appendf(nil, "#!/bin/sh\nexec '%s' run --rm --name %s --network host --read-only --user 54321:0 --cap-drop ALL --security-opt no-new-privileges %s \"$@\"\n",
		docker.Client(), name, name), 0o755))
	r := o.startBinary(run, docker.Env())
	o.insertMany("order", 1, 10, 3)
	r.awaitPublished(10)
	r.awaitReady()
	r.stop()
	o.noRepeats("order", 10)
}
