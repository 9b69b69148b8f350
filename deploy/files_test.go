package deploy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/proc"
	"github.com/walpost/walpost/internal/testkit/relaytest"
)

// defaultPort is that of admin.listen, which TestNames looks up.
const defaultPort = "8642"

const page = "../docs/production.md"

// object is what the tests read of a Kubernetes object. TestCluster validates the rest.
type object struct {
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Metadata   struct {
		Name         string
		GenerateName string `yaml:"generateName"`
		Labels       map[string]string
		Annotations  map[string]string
	}
	Data map[string]string
	Spec struct {
		BackoffLimit   int `yaml:"backoffLimit"`
		TTL            int `yaml:"ttlSecondsAfterFinished"`
		Deadline       int `yaml:"activeDeadlineSeconds"`
		Replicas       int
		MaxUnavailable int `yaml:"maxUnavailable"`
		Strategy       struct {
			Type          string
			RollingUpdate struct {
				MaxSurge       int `yaml:"maxSurge"`
				MaxUnavailable int `yaml:"maxUnavailable"`
			} `yaml:"rollingUpdate"`
		}
		Selector                   selector
		PodSelector                selector `yaml:"podSelector"`
		Ingress                    []any
		Groups                     []any
		UnhealthyPodEvictionPolicy string `yaml:"unhealthyPodEvictionPolicy"`
		Template                   struct {
			Metadata struct{ Labels, Annotations map[string]string }
			Spec     pod
		}
	}
}

type selector struct {
	MatchLabels map[string]string `yaml:"matchLabels"`
}

type pod struct {
	RestartPolicy                 string `yaml:"restartPolicy"`
	ServiceAccountName            string `yaml:"serviceAccountName"`
	AutomountServiceAccountToken  *bool  `yaml:"automountServiceAccountToken"`
	EnableServiceLinks            *bool  `yaml:"enableServiceLinks"`
	TerminationGracePeriodSeconds int    `yaml:"terminationGracePeriodSeconds"`
	SecurityContext               struct {
		RunAsNonRoot   bool              `yaml:"runAsNonRoot"`
		SeccompProfile map[string]string `yaml:"seccompProfile"`
	} `yaml:"securityContext"`
	TopologySpreadConstraints []struct {
		MaxSkew           int      `yaml:"maxSkew"`
		TopologyKey       string   `yaml:"topologyKey"`
		WhenUnsatisfiable string   `yaml:"whenUnsatisfiable"`
		LabelSelector     selector `yaml:"labelSelector"`
	} `yaml:"topologySpreadConstraints"`
	Containers     []container
	InitContainers []container `yaml:"initContainers"`
	Volumes        []volume
}

type volume struct {
	Name      string
	ConfigMap struct{ Name string } `yaml:"configMap"`
	Secret    struct {
		Name string `yaml:"secretName"`
	}
	EmptyDir *struct{} `yaml:"emptyDir"`
}

type mount struct {
	Name      string
	MountPath string `yaml:"mountPath"`
	ReadOnly  bool   `yaml:"readOnly"`
}

type container struct {
	Name, Image   string
	RestartPolicy string `yaml:"restartPolicy"`
	Args          []string
	Env           []struct {
		Name, Value string
		ValueFrom   struct {
			SecretKeyRef struct{ Name, Key string } `yaml:"secretKeyRef"`
		} `yaml:"valueFrom"`
	}
	Ports []struct {
		Name          string
		ContainerPort int `yaml:"containerPort"`
	}
	StartupProbe    probe `yaml:"startupProbe"`
	LivenessProbe   probe `yaml:"livenessProbe"`
	ReadinessProbe  probe `yaml:"readinessProbe"`
	SecurityContext struct {
		AllowPrivilegeEscalation *bool `yaml:"allowPrivilegeEscalation"`
		ReadOnlyRootFilesystem   bool  `yaml:"readOnlyRootFilesystem"`
		Capabilities             struct{ Drop []string }
	} `yaml:"securityContext"`
	Resources    struct{ Requests, Limits map[string]string }
	VolumeMounts []mount `yaml:"volumeMounts"`
}

type probe struct {
	HTTPGet          struct{ Path, Port string } `yaml:"httpGet"`
	PeriodSeconds    int                         `yaml:"periodSeconds"`
	FailureThreshold int                         `yaml:"failureThreshold"`
	TimeoutSeconds   int                         `yaml:"timeoutSeconds"`
}

// strict reads all documents of a file, and takes no key that T does not have.
func strict[T any](t *testing.T, name string) []T {
	t.Helper()
	decoder := yaml.NewDecoder(strings.NewReader(read(t, name)))
	decoder.KnownFields(true)
	var all []T
	for {
		var one T
		err := decoder.Decode(&one)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		all = append(all, one)
	}
}

// program is walpost, with variables of its own.
type program struct {
	t    *testing.T
	path string
	env  []string
}

func newProgram(t *testing.T, env ...string) *program {
	t.Helper()
	testkit.DependOn(t, "..")
	return &program{t, testkit.Program(t, "cmd/walpost"), env}
}

func (p *program) must(args ...string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), p.path, args...)
	cmd.Env = append(os.Environ(), p.env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("walpost %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// start runs a relay until the test ends, and returns the address of its probes.
func (p *program) start(args ...string) string {
	p.t.Helper()
	port, err := proc.ReservePort()
	must.OK(p.t, err)
	p.t.Cleanup(port.Release)
	addr := "127.0.0.1:" + strconv.Itoa(port.Number)
	relay := relaytest.Start(p.t, proc.Spec{Path: p.path, Args: args, Env: append(append(os.Environ(), p.env...), "WALPOST_ADMIN_LISTEN="+addr)})
	p.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := errors.Join(relay.Signal(syscall.SIGTERM), relay.Wait(ctx)); err != nil {
			p.t.Errorf("the relay: %v", err)
		}
	})
	return addr
}

// TestKubernetes does what the manifest says, on real servers: the Job, then two relays, whose
// probes answer as the Deployment needs it.
func TestKubernetes(t *testing.T) {
	t.Parallel()
	objects := parse(t, read(t, "kubernetes.yaml"))
	job, deployment := objects.pod(t, "Job walpost-init"), objects["Deployment walpost"].Spec
	if len(job.Containers) != 1 || len(deployment.Template.Spec.Containers) != 1 {
		t.Fatalf("%d and %d containers", len(job.Containers), len(deployment.Template.Spec.Containers))
	}
	for _, p := range []pod{job, deployment.Template.Spec} {
		if p.EnableServiceLinks == nil || *p.EnableServiceLinks {
			t.Errorf("a Service named walpost would set variables in container %s", p.Containers[0].Name)
		}
	}
	initial, relay := job.Containers[0], deployment.Template.Spec.Containers[0]
	for _, c := range []container{initial, relay} {
		s := c.SecurityContext
		if !s.ReadOnlyRootFilesystem || s.AllowPrivilegeEscalation == nil || *s.AllowPrivilegeEscalation || !slices.Equal(s.Capabilities.Drop, []string{"ALL"}) {
			t.Errorf("container %s may do more than it needs: %+v", c.Name, s)
		}
	}
	if volumes := deployment.Template.Spec.Volumes; !slices.ContainsFunc(relay.VolumeMounts, func(m mount) bool {
		return m.MountPath == "/tmp" && !m.ReadOnly && slices.ContainsFunc(volumes, func(v volume) bool { return v.Name == m.Name && v.EmptyDir != nil })
	}) {
		t.Error("there is no room for temporary files")
	}
	if relay.Ports[0].Name != "admin" || strconv.Itoa(relay.Ports[0].ContainerPort) != defaultPort ||
		deployment.Template.Metadata.Annotations["prometheus.io/port"] != defaultPort {
		t.Errorf("the port is not %s", defaultPort)
	}

	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	dsn, brokers := testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr()
	_, shared := named("k8s")
	objects.secret("walpost", map[string]string{"dsn": dsn})
	objects.secret("walpost-owner", map[string]string{"dsn": dsn})
	owner, args := objects.program(t, job)
	owner.env = append(owner.env, shared...)
	owner.must(append(args, "--create-table")...)
	objects.deploy(t, "walpost", shared, "kafka:9092", brokers[0])
}

// named are variables that keep a test apart from others on the same servers.
func named(prefix string) (name string, env []string) {
	name = strings.ToLower(testkit.Unique(prefix))
	return name, []string{"WALPOST_SLOT=" + name, "WALPOST_TOPIC=" + name, "WALPOST_TOPICS_CREATE=true"}
}

// TestKubernetesRecover: the relays end, because the slot is gone. The Job has what they have, makes the slot, and
// ends when a relay has published what is missing.
func TestKubernetesRecover(t *testing.T) {
	t.Parallel()
	objects := parse(t, read(t, "kubernetes.yaml"))
	job, pod := strict[object](t, "kubernetes-recover.yaml")[0].Spec.Template.Spec, objects["Deployment walpost"].Spec.Template.Spec
	command, relay := job.Containers[0], pod.Containers[0]
	for _, same := range [][2]any{
		{command.Image, relay.Image},
		{command.Env, relay.Env[:1]},
		{command.VolumeMounts, relay.VolumeMounts},
		{command.SecurityContext, relay.SecurityContext},
		{job.Volumes, pod.Volumes},
		{job.EnableServiceLinks, pod.EnableServiceLinks},
		{job.SecurityContext, pod.SecurityContext},
	} {
		if !reflect.DeepEqual(same[0], same[1]) {
			t.Errorf("the Job has %+v, and the relay %+v", same[0], same[1])
		}
	}
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	dsn, brokers := testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr()
	name, shared := named("k8s_recover")
	newProgram(t, append(shared, "WALPOST_DSN="+dsn)...).must("init", "--create-table")
	const event = `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
		values (gen_random_uuid(), 'order', '42', 'OrderPlaced', '{"amount": 100}', now())`
	testkit.Exec(t, dsn, event, "select pg_drop_replication_slot('"+name+"')")
	objects.secret("walpost", map[string]string{"dsn": dsn})
	p, _ := objects.program(t, job, "kafka:9092", brokers[0])
	p.env = append(p.env, shared...)

	var out bytes.Buffer
	recovering := exec.CommandContext(t.Context(), p.path, command.Args...)
	recovering.Env, recovering.Stdout, recovering.Stderr = append(os.Environ(), p.env...), &out, &out
	must.OK(t, recovering.Start())
	db := testkit.Connect(t, dsn)
	testkit.Await(t, "the slot", func() bool {
		var there bool
		return db.QueryRow(t.Context(), "select exists (select from pg_replication_slots where slot_name = $1)", name).Scan(&there) == nil && there
	})
	addr := p.start(relay.Args...)
	if err := recovering.Wait(); err != nil {
		t.Errorf("walpost %v: %v\n%s", command.Args, err, out.String())
	}
	testkit.Await(t, "a ready relay", func() bool { return ok(addr, relay.ReadinessProbe.HTTPGet.Path) })
	if n := len(testkit.ReadAll(t, brokers, name)); n != 1 {
		t.Errorf("%d records, want the one event", n)
	}
}

type service struct {
	Image       string
	Build       string
	Command     []string
	Environment map[string]string
	DependsOn   map[string]struct{ Condition string } `yaml:"depends_on"`
	ReadOnly    bool                                  `yaml:"read_only"`
	Tmpfs       []string
	CapDrop     []string `yaml:"cap_drop"`
	SecurityOpt []string `yaml:"security_opt"`
	Restart     string
	Ports       []string
	Healthcheck struct {
		Test     []string
		Interval time.Duration
		Retries  int
	}
}

// TestCompose does what the containers do, on real servers: the event arrives.
func TestCompose(t *testing.T) {
	t.Parallel()
	services := strict[struct {
		Name     string
		Walpost  service `yaml:"x-walpost"`
		Services map[string]service
	}](t, "compose.yaml")[0].Services
	if got, want := services["walpost"].Ports, []string{"127.0.0.1:" + defaultPort + ":" + defaultPort}; !slices.Equal(got, want) {
		t.Errorf("the ports are %v, and not %v", got, want)
	}
	if relay := services["walpost"]; relay.ReadOnly && !slices.Contains(relay.Tmpfs, "/tmp") {
		t.Error("there is no room for temporary files")
	}
	if testing.Short() {
		t.Skip("needs real servers: run without -short")
	}
	dsn, brokers := testkit.Postgres(t, 0).NewDB(t), testkit.Kafka(t).Addr()
	name := strings.ToLower(testkit.Unique("compose"))
	testkit.CreateTopic(t, brokers, name, 1)
	environment := func(s service) []string {
		env := []string{"WALPOST_SLOT=" + name, "WALPOST_TOPIC=" + name}
		for key := range s.Environment {
			value, known := map[string]string{"WALPOST_DSN": dsn, "WALPOST_BROKERS": strings.Join(brokers, ",")}[key]
			if !known {
				t.Errorf("what is %s?", key)
			}
			env = append(env, key+"="+value)
		}
		return env
	}
	newProgram(t, environment(services["init"])...).must(services["init"].Command...)
	event := services["event"].Command
	testkit.Exec(t, dsn, event[len(event)-1])
	addr := newProgram(t, environment(services["walpost"])...).start(services["walpost"].Command...)
	testkit.Await(t, "the event", func() bool {
		records := testkit.ReadAll(t, brokers, name)
		return len(records) == 1 && string(records[0].Key) == "42"
	})
	testkit.Await(t, "a ready relay", func() bool { return ok(addr, "/readyz") })
	newProgram(t, "WALPOST_ADMIN_LISTEN="+addr).must(services["walpost"].Healthcheck.Test[2:]...)
}

// TestService: systemd accepts the unit, and walpost the configuration that it names.
func TestService(t *testing.T) {
	t.Parallel()
	unit, dir := read(t, "walpost.service"), t.TempDir()
	write(t, filepath.Join(dir, "dsn"), "postgres://walpost@localhost/shop")
	env := regexp.MustCompile(`(?m)^Environment=(.*)$`).FindStringSubmatch(unit)
	if env == nil {
		t.Fatal("the unit has no environment")
	}
	config, err := filepath.Abs("walpost.yaml")
	must.OK(t, err)
	line := replace(t, replace(t, env[1], "/run/credentials/%n", dir), "/etc/walpost/walpost.yaml", config)
	p := newProgram(t, strings.Fields(line)...)
	p.must("config", "validate")

	// With a Kafka login, the service needs only systemd's copy of the password, and a command only the original.
	etc := t.TempDir()
	withLogin := regexp.MustCompile(`(?m)^#(  (tls|sasl):)`).ReplaceAllString(read(t, config), "$1")
	validate := []string{"config", "validate", "--config", tempFile(t, replace(t, withLogin, "/etc/walpost", etc))}
	variable := regexp.MustCompile(`WALPOST_KAFKA_\S+`).FindString(unit)
	write(t, filepath.Join(dir, "kafka"), "secret")
	newProgram(t, append(strings.Fields(line), replace(t, variable, "/run/credentials/%n", dir))...).must(validate...)
	must.OK(t, os.Rename(filepath.Join(dir, "kafka"), filepath.Join(etc, "kafka")))
	p.must(validate...)

	analyze := testkit.NeedTool(t, "systemd-analyze")
	copied := filepath.Join(dir, "walpost.service")
	write(t, copied, replace(t, unit, "/usr/bin/walpost ", p.path+" "))
	if out, err := exec.CommandContext(t.Context(), analyze, "verify", "--man=no", copied).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// TestCrash: systemd tells a crash from a wrong configuration, and starts walpost again.
func TestCrash(t *testing.T) {
	t.Parallel()
	setting := regexp.MustCompile(`(?m)^Environment=GOTRACEBACK=.*$`).FindString(read(t, "walpost.service"))
	p := newProgram(t)
	cmd := exec.CommandContext(t.Context(), p.path, "run", "--sink", "stdout", "--dsn", "postgres://walpost@127.0.0.1:1/shop")
	cmd.Env = append(os.Environ(), strings.TrimPrefix(setting, "Environment="))
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	must.OK(t, err)
	_, _ = stderr.Read(make([]byte, 1))       // it runs
	err = cmd.Process.Signal(syscall.SIGQUIT) // Go ends as after a panic
	_, _ = io.Copy(io.Discard, stderr)
	_ = cmd.Wait()
	if state, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); err != nil || !ok || state.Signal() != syscall.SIGABRT {
		t.Errorf("a crash gives %s, %v", cmd.ProcessState, err)
	}
}

// TestPage: the configuration that docs/production.md shows is one.
func TestPage(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	_, text, _ := strings.Cut(read(t, page), "```yaml\n")
	text, _, _ = strings.Cut(text, "```")
	write(t, filepath.Join(dir, "dsn"), "postgres://walpost@localhost/shop")
	write(t, filepath.Join(dir, "kafka"), "secret")
	write(t, filepath.Join(dir, "walpost.yaml"), replace(t, text, "/run/secrets/walpost", dir))
	newProgram(t).must("config", "validate", "--config", filepath.Join(dir, "walpost.yaml"))
}

// TestNames: the commands, flags and variables are there that these files and the page name.
func TestNames(t *testing.T) {
	t.Parallel()
	p := newProgram(t)
	reference := p.must("config", "reference")
	if !strings.Contains(reference, "default :"+defaultPort) {
		t.Errorf("the default port is not %s any more", defaultPort)
	}
	files, err := filepath.Glob("*.*")
	must.OK(t, err)
	commands := map[string]bool{}
	for _, file := range append(files, page, "../docs/reference/database.md", "../docs/kubernetes.md", "helm/README.md", "grafana/walpost.json") {
		if strings.HasSuffix(file, ".go") {
			continue
		}
		text := read(t, file)
		for _, name := range regexp.MustCompile(`WALPOST_[A-Z_]+`).FindAllString(text, -1) {
			if !strings.Contains(reference, name) && name != "WALPOST_CONFIG" {
				t.Errorf("%s: there is no %s", file, name)
			}
		}
		for _, m := range regexp.MustCompile("(?m)(?:[`\"/]|^)walpost ([a-z][^`\"\n]*)").FindAllStringSubmatch(text, -1) {
			commands[m[1]] = true
		}
	}
	if len(commands) < 5 {
		t.Fatalf("only %v found", commands)
	}
	for command := range commands {
		words := strings.Fields(command)
		n := slices.IndexFunc(words, func(w string) bool {
			return !regexp.MustCompile(`^[a-z-]+$`).MatchString(w) || strings.HasPrefix(w, "-")
		})
		if n < 0 {
			n = len(words)
		}
		help := p.must(append([]string{"help", "--all"}, words[:n]...)...)
		if !strings.Contains(help, "walpost "+strings.Join(words[:n], " ")+" [") {
			t.Errorf("there is no command %q", command)
		}
		for _, word := range words[n:] {
			if flag, _, _ := strings.Cut(word, "="); strings.HasPrefix(flag, "--") && !strings.Contains(help, flag+" ") {
				t.Errorf("%q: there is no %s", command, flag)
			}
		}
	}
}

func write(t *testing.T, name, text string) {
	t.Helper()
	must.OK(t, os.WriteFile(name, []byte(text), 0o600))
}

func replace(t *testing.T, text, from, to string) string {
	t.Helper()
	if !strings.Contains(text, from) {
		t.Fatalf("there is no %q in:\n%s", from, text)
	}
	return strings.ReplaceAll(text, from, to)
}

func ok(addr, path string) bool {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get("http://" + addr + path)
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}
