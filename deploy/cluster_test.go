package deploy

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// startCluster runs etcd and an API server on loopback. There are no controllers and no nodes, so no pod runs.
func startCluster(t *testing.T) (helm, kubectl client) {
	t.Helper()
	helm = newHelm(t)
	kubectl = helm
	kubectl.path = conda(t, "kubernetes-client=1.34.3", "kubectl")
	etcd, peer, port, token := "http://127.0.0.1:"+freePort(t), "http://127.0.0.1:"+freePort(t), freePort(t), rand.Text()
	serve(t, conda(t, "etcd=3.4.16", "etcd"), "--data-dir", t.TempDir(), "--listen-client-urls", etcd, "--advertise-client-urls", etcd,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer)
	tls, err := certs.Write(t.TempDir(), "test")
	must.OK(t, err)
	api := serve(t, conda(t, "kubernetes-server=1.34.3", "kube-apiserver"), "--etcd-servers", etcd,
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port", port, "--endpoint-reconciler-type=none",
		"--tls-cert-file", tls.ServerCert, "--tls-private-key-file", tls.ServerKey,
		"--token-auth-file", tempFile(t, token+",test,test,system:masters\n"), "--authorization-mode=RBAC",
		"--service-account-issuer=test", "--service-account-key-file", tls.ServerCert, "--service-account-signing-key-file", tls.ServerKey,
		"--service-cluster-ip-range=10.0.0.0/24")
	helm.kubeconfig = kubeconfig(t, port, tls.CA, token)
	kubectl.kubeconfig = helm.kubeconfig
	must.OK(t, testkit.AwaitFor(t.Context(), 3*time.Minute, time.Second, "the API server", func() (bool, error) {
		if !api.Running() {
			return false, fmt.Errorf("the API server exited: %w", api.Err())
		}
		_, err := kubectl.run("get", "namespace", "default")
		return err == nil, nil
	}))
	return helm, kubectl
}

// release runs helm install or upgrade, and completes the hooks' Jobs as the job controller would.
// A Job's configuration and service account must exist by then.
func release(t *testing.T, helm, kubectl client, args ...string) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		_, err := helm.run(args...)
		done <- err
	}()
	for jobs := 0; ; {
		select {
		case err := <-done:
			must.OK(t, err)
			if want := map[string]int{"install": 2, "upgrade": 4}[args[0]]; jobs != want {
				t.Fatalf("helm %s ran %d Jobs, want %d", args[0], jobs, want)
			}
			return
		case <-time.After(500 * time.Millisecond):
		}
		const columns = `jsonpath={range .items[*]}{.metadata.name} {.spec.template.spec.volumes[0].secret.secretName} {.spec.template.spec.serviceAccountName} {.status.succeeded}{"\n"}{end}`
		for line := range strings.Lines(kubectl.must("get", "jobs", "-o", columns)) {
			if job := strings.Fields(line); len(job) == 3 {
				kubectl.must("get", "secret/"+job[1], "serviceaccount/"+job[2])
				kubectl.must("patch", "job", job[0], "--subresource=status", "--type=merge", "-p", fmt.Sprintf(
					`{"status": {"startTime": %[1]q, "completionTime": %[1]q, "succeeded": 1,
					"conditions": [{"type": "SuccessCriteriaMet", "status": "True"}, {"type": "Complete", "status": "True"}]}}`, time.Now().Format(time.RFC3339)))
				jobs++
			}
		}
	}
}

// TestCluster gives the manifests and the chart to a real API server.
func TestCluster(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	helm, kubectl := startCluster(t)
	kubectl.must("apply", "-f", "testdata/crds.yaml")
	kubectl.must("wait", "--for=condition=Established", "-f", "testdata/crds.yaml")
	kubectl.must("create", "serviceaccount", "null")
	kubectl.must("label", "namespace", "default", "pod-security.kubernetes.io/warn=restricted")
	strictly := func(args ...string) { kubectl.must(append(args, "--validate=strict", "--warnings-as-errors")...) }
	strictly("create", "--dry-run=server", "-f", tempFile(t, helm.must("template", "r", "helm", "--values", allValues)))

	// The chart must neither adopt nor delete Secrets that the user has named after its objects.
	kubectl.must("create", "secret", "generic", "r-shop")
	kubectl.must("create", "secret", "generic", "r-shop-init")
	release(t, helm, kubectl, "install", "r", "helm", "--values", allValues)
	checksum := func() string {
		return kubectl.must("get", "deploy/r-shop", "-o", "jsonpath={.spec.template.metadata.annotations.checksum/config}")
	}
	for change, want := range map[[2]string]string{
		{"- name: legacy", "- name: added"}:  "r-shop-check",
		{`{name: "null"}`, "{name: absent}"}: "r-shop-check",
		{"role/walpost", "role/other"}:       "r-legacy-check",
	} {
		out := helm.must("upgrade", "r", "helm", "--dry-run=server", "--set", "argoCD.enabled=false",
			"--values", tempFile(t, replace(t, read(t, allValues), change[0], change[1])))
		if got := strings.Join(checkJob.FindAllString(out, -1), " "); got != want {
			t.Errorf("with %s, the checks are %q, want only %s", change[1], got, want)
		}
	}
	before := checksum()
	changed := replace(t, read(t, allValues), "  - name: shop\n", "  - name: shop\n    replicas: 1\n")
	release(t, helm, kubectl, "upgrade", "r", "helm", "--values", tempFile(t, changed), "--set", "defaults.config.log.level=debug,commonLabels.team=other,argoCD.enabled=false")
	if checksum() == before {
		t.Error("a changed configuration does not restart the relays")
	}
	if out := helm.must("uninstall", "r"); !strings.Contains(out, "r-shop-slot-retains-wal") {
		t.Errorf("uninstalling does not warn of the slot: %s", out)
	}
	if left := kubectl.must("get", "deployments,poddisruptionbudgets,networkpolicies,secrets", "-o", "name"); left != "secret/r-shop\nsecret/r-shop-init\n" {
		t.Errorf("uninstalling left %q, want only the user's Secrets", left)
	}
	release(t, helm, kubectl, "install", "r", "helm", "--values", allValues) // over the objects that were kept

	// Selectors and Jobs are immutable, and users have applied the earlier file.
	strictly("apply", "-f", "testdata/kubernetes-before-chart.yaml")
	strictly("apply", "-f", "kubernetes.yaml")
	strictly("create", "-f", "kubernetes-recover.yaml")
}
