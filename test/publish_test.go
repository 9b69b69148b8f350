package test

import (
	"crypto/sha256"
	"crypto/x509"
	"debug/elf"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/certs"
	"github.com/walpost/walpost/internal/testkit/fetch"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/tier"
)

// TestReleasePublishes releases a clone to a real registry, and then verifies, pulls and runs the result.
func TestReleasePublishes(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	repo, developer := cloneForRelease(t, "linux/amd64 linux/arm64")
	host, authorities := startRegistry(t)
	sh := offlineShell(t, repo, append(developer, "SSL_CERT_DIR="+authorities, "registry="+host+"/team"))
	sh.must(t, `cosign generate-key-pair; cosign generate-key-pair --output-key-prefix other
		cosign signing-config create --out services.json; cosign trusted-root create --out root.json`)
	const (
		signing   = " --key cosign.key --signing-config services.json --trusted-root root.json --oidc-disable-ambient-providers"
		verifying = " --key cosign.pub --trusted-root root.json --insecure-ignore-tlog"
		image     = " $registry/walpost:0.0.2"
		chart     = " $registry/charts/walpost:0.0.2"
	)
	sh.fails(t, "$repo/.ci/release 0.0.2 $registry"+signing, "invalid version")
	sh.fails(t, "$repo/.ci/release v0.0.2 https://$registry"+signing, "invalid registry")
	// A function stands in for the scanner, whose database is online.
	sh.env = append(sh.env, `BASH_FUNC_govulncheck%%=() { go version "$2" >> ~/scanned && [[ -z ${vulnerable:-} ]]; }`)
	sh.must(t, "$repo/.ci/release v0.0.2 $registry"+signing+"; [[ $(wc -l < scanned) == 2 ]]")
	revision := sh.must(t, "git -C $repo rev-parse v0.0.2^{commit}")
	attested := func(t *testing.T, kind, subject, query string) string {
		return sh.must(t, "cosign verify-attestation --type "+kind+verifying+subject+" | jq -r '.payload | @base64d | fromjson | .predicate"+query+"'")
	}

	t.Run("signatures", func(t *testing.T) {
		for _, subject := range []string{image, chart} {
			// An attestation alone would also satisfy "cosign verify".
			sh.must(t, "cosign verify"+verifying+subject+` | jq -e 'any(.critical.type | endswith("/cosign/sign/v1"))'`)
			sh.fails(t, "cosign verify"+verifying+" --key other.pub"+subject, "failed to verify signature")
			if got := attested(t, "slsaprovenance1", subject, ".buildDefinition.resolvedDependencies[0].digest.gitCommit"); got != revision {
				t.Errorf("the provenance of%s names commit %q, want %s", subject, got, revision)
			}
		}
		const verifySums = "cosign verify-blob --bundle SHA256SUMS.sigstore.json SHA256SUMS" + verifying
		sh.must(t, "cp $repo/dist/SHA256SUMS* .; "+verifySums)
		sh.must(t, "cosign verify-blob-attestation --type slsaprovenance1 --bundle SHA256SUMS.provenance.sigstore.json SHA256SUMS"+verifying)
		sh.fails(t, "echo >> SHA256SUMS; "+verifySums, "failed to verify signature")
	})
	t.Run("cosign 2", func(t *testing.T) {
		online := shell{repo, os.Environ()}
		cosign := online.must(t, ".ci/tools cosign=2.5.0") + "/bin/cosign "
		for _, command := range []string{
			"verify" + image, "verify" + chart, "verify $(crane digest --full-ref --platform linux/arm64" + image + ")",
			"verify-attestation --type slsaprovenance1" + image, "verify-attestation --type slsaprovenance1" + chart, "verify-attestation --type cyclonedx" + image,
			"verify-blob --bundle $repo/dist/SHA256SUMS.cosign2.json $repo/dist/SHA256SUMS",
		} {
			sh.must(t, cosign+command+" --insecure-ignore-tlog --key cosign.pub")
			sh.fails(t, cosign+command+" --insecure-ignore-tlog --key other.pub", "signature")
		}
	})
	t.Run("archives", func(t *testing.T) {
		for _, arch := range []string{"amd64", "arm64"} {
			name := "walpost_0.0.2_linux_" + arch
			got := sh.must(t, "tar --extract --file $repo/dist/"+name+".tar.gz; cd "+name+`/deploy
				helm template helm --values $repo/deploy/kubernetes.values.yaml | cat - kubernetes*.yaml | sed -n 's/^ *image: //p' | sort -u
				helm show chart helm | grep -E '^(appV|v)ersion'
				grep -rliE 'docker build|build the image' . || true`)
			if want := `"` + host + "/team/walpost:0.0.2\"\nappVersion: 0.0.2\nversion: 0.0.2"; got != want {
				t.Errorf("%s has the images, versions and files with build instructions\n%s\nwant\n%s", name, got, want)
			}
		}
	})
	t.Run("chart", func(t *testing.T) {
		got := sh.must(t, `helm template oci://$registry/charts/walpost --version 0.0.2 --values $repo/deploy/kubernetes.values.yaml |
			sed -n 's/^ *image: //p' | sort -u`)
		if want := `"` + host + `/team/walpost:0.0.2"`; got != want {
			t.Errorf("the chart runs %s, want %s", got, want)
		}
	})
	sh.must(t, "crane validate --remote"+image)
	wantConfig, wantFiles := dockerfileImage(t, "v0.0.2", revision)
	for arch, machine := range map[string]elf.Machine{"amd64": elf.EM_X86_64, "arm64": elf.EM_AARCH64} {
		t.Run(arch, func(t *testing.T) {
			platform, root := " --platform linux/"+arch+image, t.TempDir()
			sh.must(t, "cosign verify"+verifying+" $(crane digest --full-ref"+platform+")")
			var got struct{ Config map[string]any }
			must.OK(t, json.Unmarshal([]byte(sh.must(t, "crane config"+platform)), &got))
			if !reflect.DeepEqual(got.Config, wantConfig) {
				t.Errorf("the image has\n%v\nand the Dockerfile\n%v", got.Config, wantConfig)
			}
			sh.must(t, "crane export"+platform+" - | tar --extract --same-permissions --directory "+root)
			files := strings.Fields(runIn(t, root, nil, "find", "-type", "f", "-perm", "-444", "-printf", "/%P\n"))
			if slices.Sort(files); !slices.Equal(files, wantFiles) {
				t.Errorf("any user can read %q, want %q", files, wantFiles)
			}
			if modes := runIn(t, root, nil, "stat", "--printf=%a ", "tmp", "walpost"); modes != "1777 755 " {
				t.Errorf("/tmp and /walpost have the modes %s", modes)
			}
			if !x509.NewCertPool().AppendCertsFromPEM([]byte(runIn(t, root, nil, "cat", "etc/ssl/certs/ca-certificates.crt"))) {
				t.Error("the image has no CA certificates")
			}
			binary := runIn(t, root, nil, "cat", "walpost")
			header, err := elf.NewFile(strings.NewReader(binary))
			must.OK(t, err)
			if header.Machine != machine || header.Section(".interp") != nil {
				t.Errorf("the binary is for %s, want a static one for %s", header.Machine, machine)
			}
			sum := fmt.Sprintf("%x", sha256.Sum256([]byte(binary)))
			if sums := attested(t, "cyclonedx", image, ".metadata.component.hashes[0].content"); !strings.Contains(sums, sum) {
				t.Errorf("the SBOMs describe %q, but not the binary %s", sums, sum)
			}
			if arch == runtime.GOARCH {
				checkRelays(t, filepath.Join(root, "walpost"), `v0\.0\.2, revision `+revision)
			}
		})
	}
	t.Run("missing key or failed scan", func(t *testing.T) {
		sh.fails(t, "vulnerable=1 $repo/.ci/publish v0.0.2 $registry/vulnerable"+signing, "govulncheck")
		sh.fails(t, "$repo/.ci/publish v0.0.2 $registry/unsigned"+signing+" --key missing.key", "missing.key")
		if got := sh.must(t, "crane catalog "+host); got != "team/charts/walpost\nteam/walpost" {
			t.Errorf("the registry has the repositories\n%s", got)
		}
	})
	t.Run("repeated", func(t *testing.T) {
		const publish, digests = "$repo/.ci/publish v0.0.2 $registry" + signing, "crane digest" + image + "; crane digest" + chart
		before := sh.must(t, digests)
		sh.fails(t, "$repo/.ci/release v0.0.2", "already tagged")
		// The release workflow rebuilds the same files from the tag. A function stands in for GitHub's client.
		const workflow = `gh() { echo "$@" > ~/uploaded; }; export -f gh
			$repo/.ci/publish-tag v0.0.2 $registry` + signing
		sh.fails(t, workflow, "lacks the tag")
		sh.must(t, "cp $repo/dist/SHA256SUMS first; git -C $repo checkout -q v0.0.2; "+workflow+"; git -C $repo checkout -q main")
		sh.must(t, "diff first $repo/dist/SHA256SUMS; grep dist/SHA256SUMS.sigstore.json uploaded")
		// The branch is at another commit than the tag, so this image differs.
		sh.fails(t, "$repo/.ci/image v0.0.2; "+publish, "already holds another image")
		if after := sh.must(t, digests); after != before {
			t.Errorf("the tags moved from\n%s\nto\n%s", before, after)
		}
	})
}

// dockerfileImage returns the OCI configuration and the sorted files of the Dockerfile's last stage.
func dockerfileImage(t *testing.T, version, revision string) (config map[string]any, files []string) {
	t.Helper()
	text, err := os.ReadFile("../Dockerfile")
	must.OK(t, err)
	_, stage, _ := strings.Cut(string(text), "\nFROM scratch\n")
	stage = strings.NewReplacer("$VERSION", version, "$REVISION", revision).Replace(stage)
	decode := func(text string) (value any) {
		must.OK(t, json.Unmarshal([]byte(text), &value))
		return value
	}
	labels, ports := map[string]any{}, map[string]any{}
	config = map[string]any{"Labels": labels, "ExposedPorts": ports}
	for _, line := range regexp.MustCompile(`(?m)^(\w+) (.*)`).FindAllStringSubmatch(stage, -1) {
		switch argument := line[2]; line[1] {
		case "ARG":
		case "COPY":
			if target := argument[strings.LastIndex(argument, " ")+1:]; target != "/" {
				files = append(files, target)
			}
		case "LABEL":
			name, value, _ := strings.Cut(argument, "=")
			labels[name] = decode(value)
		case "EXPOSE":
			ports[argument+"/tcp"] = map[string]any{}
		case "WORKDIR":
			config["WorkingDir"] = argument
		case "USER":
			config["User"] = argument
		case "HEALTHCHECK":
			options, command, _ := strings.Cut(argument, "CMD ")
			check := map[string]any{"Test": append([]any{"CMD"}, decode(command).([]any)...)}
			fields := map[string]string{"--interval": "Interval", "--timeout": "Timeout", "--start-period": "StartPeriod", "--retries": "Retries"}
			for option := range strings.FieldsSeq(options) {
				name, value, _ := strings.Cut(option, "=")
				if duration, err := time.ParseDuration(value); err == nil {
					value = fmt.Sprint(duration.Nanoseconds())
				}
				check[fields[name]] = decode(value)
			}
			config["Healthcheck"] = check
		case "ENTRYPOINT":
			config["Entrypoint"] = decode(argument)
		case "CMD":
			config["Cmd"] = decode(argument)
		default:
			t.Fatalf("add the Dockerfile's %q to .ci/image and to this test", line[0])
		}
	}
	slices.Sort(files)
	return config, files
}

// startRegistry returns the address of a new registry with TLS, and the directory of its CA certificate.
func startRegistry(t *testing.T) (host, dir string) {
	t.Helper()
	cache, err := fetch.Open(proc.Self(), t.Logf)
	must.OK(t, err)
	program, err := cache.DockerRegistry(t.Context())
	must.OK(t, err)
	port, err := proc.ReservePort()
	must.OK(t, err)
	t.Cleanup(port.Release)
	host, dir = fmt.Sprintf("127.0.0.1:%d", port.Number), t.TempDir()
	files, err := certs.Write(dir, "client")
	must.OK(t, err)
	config, log := filepath.Join(dir, "config.yaml"), filepath.Join(t.TempDir(), "log")
	must.OK(t, os.WriteFile(config, fmt.Appendf(nil, `version: 0.1
storage: {filesystem: {rootdirectory: %q}}
http: {addr: %q, tls: {certificate: %q, key: %q}}
`, t.TempDir(), host, files.ServerCert, files.ServerKey), 0o600))
	server, err := proc.Start(proc.Spec{Path: program, Args: []string{"serve", config}, Env: []string{}, Log: log, DeathSignal: syscall.SIGKILL})
	must.OK(t, err)
	t.Cleanup(func() { server.End(syscall.SIGKILL) })
	testkit.Await(t, "the registry", func() bool {
		if !server.Running() {
			t.Fatalf("the registry exited:\n%s", proc.Tail(log, 20))
		}
		conn, err := net.Dial("tcp", host)
		return err == nil && conn.Close() == nil
	})
	return host, dir
}

// shell runs scripts in a temporary directory.
type shell struct {
	dir string
	env []string
}

// offlineShell downloads what a release needs, and returns a shell with those tools and none of the
// user's logins. A request to any host but loopback stops at a proxy, which fails the test.
func offlineShell(t *testing.T, repo string, env []string) shell {
	t.Helper()
	online := shell{repo, append(os.Environ(), env...)}
	online.must(t, "go list -deps ./cmd/walpost; GOWORK=off go list -deps -modfile=.ci/nfpm.mod github.com/goreleaser/nfpm/v2/cmd/nfpm")
	online.must(t, "for package in spring python; do .ci/$package-dist "+t.TempDir()+" v0.0.1; done")
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("a tool tried to reach %s", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	t.Cleanup(proxy.Close)
	cache, err := os.UserCacheDir()
	must.OK(t, err)
	home := t.TempDir()
	return shell{home, append(env,
		"PATH="+online.must(t, "tools=$(.ci/tools); echo $tools/bin:$(go env GOROOT)/bin:$PATH"), "HOME="+home, "repo="+repo,
		"XDG_CACHE_HOME="+cache, "HELM_CACHE_HOME="+home, "COSIGN_PASSWORD=test",
		"GOCACHE="+online.must(t, "go env GOCACHE"), "GOMODCACHE="+online.must(t, "go env GOMODCACHE"), "GOPROXY=off",
		"MAVEN_ARGS=--offline", // Maven ignores the proxy's variables
		"HTTP_PROXY="+proxy.URL, "HTTPS_PROXY="+proxy.URL, "TUF_MIRROR="+proxy.URL,
	)}
}

func (s shell) run(t *testing.T, script string) (stdout, stderr string, err error) {
	var messages strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, s.env, &messages
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), messages.String(), err
}

func (s shell) must(t *testing.T, script string) string {
	t.Helper()
	stdout, stderr, err := s.run(t, script)
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", script, err, stdout, stderr)
	}
	return stdout
}

func (s shell) fails(t *testing.T, script, message string) {
	t.Helper()
	if _, stderr, err := s.run(t, script); err == nil || !strings.Contains(stderr, message) {
		t.Errorf("%s: got %v, want a failure with %q\n%s", script, err, message, stderr)
	}
}
