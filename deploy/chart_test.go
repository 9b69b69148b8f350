package deploy

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walpost/walpost/internal/testkit"
	"github.com/walpost/walpost/internal/testkit/must"
	"github.com/walpost/walpost/internal/testkit/pgserver"
	"github.com/walpost/walpost/internal/testkit/tier"
)

const allValues = "testdata/values.yaml"

func TestChartRenders(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	helm := newHelm(t)
	_, example, _ := strings.Cut(read(t, "../docs/kubernetes.md"), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	for _, values := range []string{"helm/values.yaml", "kubernetes.values.yaml", allValues, tempFile(t, example)} {
		helm.must("lint", "--strict", "helm", "--values", values)
		helm.must("template", "r", "helm", "--values", values) // lint ignores a template's "fail"
	}

	text := helm.must("template", "r", "helm", "--values", allValues)
	objects := parse(t, text)
	const notice = "-slot-retains-wal-until-you-drop-it"
	want := []string{
		"ConfigMap r-legacy" + notice, "ConfigMap r-manual", "ConfigMap r-manual" + notice,
		"ConfigMap r-shop" + notice, "ConfigMap r.dashboard",
		"Deployment r-legacy", "Deployment r-manual", "Deployment r-shop", "Job r-legacy-init", "Job r-shop-init",
		"NetworkPolicy r.admin", "PodDisruptionBudget r-shop", "PodMonitor r", "PrometheusRule r",
		"Secret r-legacy-init.config", "Secret r-legacy.config", "Secret r-shop-init.config", "Secret r-shop.config",
		"ServiceAccount r-manual", "ServiceAccount r-shop", "ServiceAccount r-shop-init",
	}
	if got := slices.Sorted(maps.Keys(objects)); !slices.Equal(got, want) {
		t.Errorf("the objects are\n%q, want\n%q", got, want)
	}
	var rules object
	must.OK(t, yaml.Unmarshal([]byte(read(t, "alerts.yaml")), &rules.Spec))
	asText := func(v any) string {
		out, err := yaml.Marshal(v)
		must.OK(t, err)
		return string(out)
	}
	const role = "arn:aws:iam::123456789012:role/walpost"
	for _, c := range [][2]string{
		{asText(objects["PrometheusRule r"].Spec.Groups), asText(rules.Spec.Groups)},
		{strings.TrimSpace(objects["ConfigMap r.dashboard"].Data["walpost.json"]), strings.TrimSpace(read(t, "grafana/walpost.json"))},
		{objects["Deployment r-shop"].Spec.Template.Metadata.Annotations["note"], "a: b # {{ .Release.Name }}\n---\nc"},
		{objects["ServiceAccount r-shop"].Metadata.Annotations["eks.amazonaws.com/role-arn"], role},
		{objects["ServiceAccount r-shop-init"].Metadata.Annotations["eks.amazonaws.com/role-arn"], role},
		{objects["PodDisruptionBudget r-shop"].Spec.UnhealthyPodEvictionPolicy, "AlwaysAllow"},
		{objects["Deployment r-legacy"].Spec.Strategy.Type, "Recreate"},
		{objects.pod(t, "Deployment r-legacy").Containers[0].ReadinessProbe.HTTPGet.Path, "/readyz"},
		{strconv.Itoa(objects["Job r-legacy-init"].Spec.Deadline), "600"},
		{strconv.Itoa(objects["Job r-shop-init"].Spec.Deadline), "1000000"},
		{fmt.Sprint(objects["NetworkPolicy r.admin"].Spec.Ingress), "[map[from:[map[podSelector:map[matchLabels:map[app:prometheus]]]] ports:[map[port:8642 protocol:TCP]]]]"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
	if strings.Contains(text, "pre-delete") || strings.Contains(text, "post-delete") {
		t.Error("uninstalling runs a hook")
	}

	for _, name := range []string{"Deployment r-shop", "Job r-shop-init"} {
		template := objects[name].Spec.Template
		if sidecars := template.Spec.InitContainers; len(sidecars) != 1 || sidecars[0].RestartPolicy != "Always" {
			t.Errorf("%s has no native sidecar: %+v", name, sidecars)
		}
		selected := objects["NetworkPolicy r.admin"].Spec.PodSelector.MatchLabels
		maps.DeleteFunc(template.Metadata.Labels, func(key, _ string) bool { return selected[key] == "" })
		if len(selected) == 0 || !maps.Equal(selected, template.Metadata.Labels) {
			t.Errorf("the NetworkPolicy selects %v, and %s has %v", selected, name, template.Metadata.Labels)
		}
	}
	for name, want := range map[string][2]string{
		"Job r-shop-init": {"Sync", "4"}, "Secret r-shop-init.config": {"Sync", "4"}, "ServiceAccount r-shop-init": {"Sync", "4"},
		"Deployment r-shop": {"", "5"}, "Secret r-shop.config": {"", "5"},
	} {
		annotations := objects[name].Metadata.Annotations
		if got := [2]string{annotations["argocd.argoproj.io/hook"], annotations["argocd.argoproj.io/sync-wave"]}; got != want {
			t.Errorf("%s has Argo CD's hook and wave %q, want %q", name, got, want)
		}
	}
	text = helm.must("template", "r", "helm", "--set", "networkPolicy.enabled=true")
	if policy, ok := parse(t, text)["NetworkPolicy r.admin"]; !ok || len(policy.Spec.Ingress) > 0 {
		t.Errorf("a NetworkPolicy without peers must admit nobody:\n%s", text)
	}

	// "helm upgrade --reuse-values" leaves out the defaults of values that the installed chart did not have.
	helm.must("template", "r", "helm", "--values", tempFile(t, example), "--set",
		"argoCD=null,networkPolicy=null,defaults.configKind=null,defaults.sidecars=null,defaults.init.activeDeadlineSeconds=null")

	// Helm would delete an existing account if the hook had one of that name.
	text = helm.must("template", "r", "helm", "--values", allValues, "--set", "defaults.init.serviceAccount.name=dba")
	if _, created := parse(t, text)["ServiceAccount dba"]; created || strings.Count(text, "serviceAccountName: dba") != 2 {
		t.Errorf("the hooks do not use the existing account:\n%s", text)
	}

	const odd = "  a: 'b' \"c\" # {{ .Values }} ${x}\r\n---\n\té\u2028kind: Secret \n"
	objects = parse(t, helm.must("template", "r", "helm", "--set", "databases[0].name=a", "--set-file", "databases[0].connector="+tempFile(t, odd)))
	if got := objects["Secret r-a.config"].Data["connector"]; got != odd {
		t.Errorf("the connector's file is %q, want %q", got, odd)
	}
}

// TestChartOverrides checks where names, labels and pod settings apply, and where they must not.
func TestChartOverrides(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	helm := newHelm(t)
	render := func(set string) string {
		return helm.must("template", "r", "helm", "--values", allValues, "--set", set)
	}
	// The nulls stand for "helm upgrade --reuse-values" from a chart without these values.
	objects := parse(t, render("fullnameOverride=other,defaults.securityContext=null,defaults.topologySpreadConstraints=null,"+
		"defaults.init.podLabels=null,defaults.init.podAnnotations=null"))
	for name, o := range objects {
		if m := o.Metadata; !strings.HasPrefix(m.Name, "other") || m.Labels["team"] != "007" || m.Labels["app.kubernetes.io/instance"] != "r" {
			t.Errorf("%s has the metadata %+v", name, m)
		}
		if o.Spec.Selector.MatchLabels["team"]+o.Spec.PodSelector.MatchLabels["team"] != "" {
			t.Errorf("%s selects by a common label", name)
		}
	}
	for name, want := range map[string]string{
		"Deployment other-shop":   `true "enabled" false [{1 zone DoNotSchedule {map[app:other-shop]}} {2 rack ScheduleAnyway {map[team:007]}}]`,
		"Job other-shop-init":     `false "disabled" false []`,
		"Deployment other-legacy": `true "" true [{1 kubernetes.io/hostname ScheduleAnyway {map[app:other-legacy]}}]`,
		"Job other-legacy-init":   `true "" true []`,
	} {
		m := objects[name].Spec.Template.Metadata
		spec := objects.pod(t, name)
		security := spec.Containers[0].SecurityContext
		got := fmt.Sprintf("%s %q %t %v",
			m.Labels["azure.workload.identity/use"], m.Annotations["linkerd.io/inject"], security.ReadOnlyRootFilesystem, spec.TopologySpreadConstraints)
		if got != want {
			t.Errorf("%s has the label, annotation, read-only root and constraints\n%s, want\n%s", name, got, want)
		}
		if m.Labels["app"] != objects[name].Metadata.Name || m.Labels["team"] != "007" || m.Annotations["note"] == "" || len(security.Capabilities.Drop) == 0 {
			t.Errorf("%s lost a shared setting: %+v, %+v", name, m, security)
		}
	}

	const plain = "hooks=false,argoCD.enabled=false,commonLabels.team="
	objects = parse(t, render(plain+"a"))
	if got := objects.pod(t, "Deployment r-manual").TopologySpreadConstraints; len(got) > 0 {
		t.Errorf("an empty list leaves the constraints %v", got)
	}
	jobName := regexp.MustCompile(`r-shop-init-\w{8}`).FindString
	if name := jobName(render(plain + "a")); name == jobName(render(plain+"b")) {
		t.Errorf("the immutable Job keeps the name %q when its pod's labels change", name)
	}
}

var checkJob = regexp.MustCompile(`r-\w+-check`)

// TestChartCheckHook checks when the hook exists, and whose identity it has. TestCluster covers its lookups.
func TestChartCheckHook(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	helm := newHelm(t)
	render := func(flag string) string {
		return helm.must("template", "r", "helm", "--values", allValues, "--is-upgrade", "--set=argoCD.enabled=false", flag)
	}
	for _, flag := range []string{
		"--is-upgrade=false", "--set=hooks=false", "--set=argoCD.enabled=true", "--set=defaults.init.enabled=false", "--set=defaults.check.enabled=false",
	} {
		if checkJob.MatchString(render(flag)) {
			t.Errorf("there is a check with %s", flag)
		}
	}
	if strings.Contains(render("--set=hooks=true"), "hook-output-log-policy") {
		t.Error("a hook asks for its log, which crashes Flux's controller (fluxcd/helm-controller#1562)")
	}
	objects := parse(t, render("--set=defaults.check=null")) // as after --reuse-values from a chart without the value
	if slices.ContainsFunc(objects.pod(t, "Job r-shop-check").Volumes, func(v volume) bool { return v.Name == "owner" }) {
		t.Error("the check mounts the owner's Secret")
	}
	if account := objects.pod(t, "Job r-shop-check").ServiceAccountName; account != "r-shop" {
		t.Errorf("the check has the account %q, want the relay's", account)
	}
	m := objects["Job r-shop-check"].Spec.Template.Metadata
	if m.Labels["azure.workload.identity/use"] != "true" || m.Annotations["linkerd.io/inject"] != "disabled" {
		t.Errorf("the check needs the relay's cloud role and no sidecar, but has %+v", m)
	}
}

func TestChartRefuses(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	helm := newHelm(t)
	refused := func(want string, args ...string) {
		if _, err := helm.run(append([]string{"template", "r", "helm"}, args...)...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
	for values, want := range map[string]string{
		`databases: [{name: a, secret: s, replica: 1}]`:                       "replica",
		`databases: [{secret: s}]`:                                            "missing property 'name'",
		`databases: [{name: A_b, secret: s}]`:                                 "does not match pattern",
		`image: {tag: 1.10}`:                                                  "want string",
		`databases: [{name: a}]`:                                              "no connection string",
		`databases: [{name: a, secret: s}, {name: a, secret: s}]`:             "two databases",
		`databases: [{name: a, secret: s}, {name: a-init, secret: s}]`:        "two databases",
		`databases: [{name: ` + strings.Repeat("a", 48) + `, secret: s}]`:     "longer than 49",
		`databases: [{name: a, secret: s, config: {admin: {listen: ":80"}}}]`: "admin.listen",
		`databases: [{name: a, secret: r-a-init.config}]`:                     "give yours another name",
		`defaults: {sidecars: [{name: a, image: a, restartPolicy: Never}]}`:   "Always",
		`fullnameOverride: A_b`:                                               "fullnameOverride",
		`defaults: {init: {podLabels: {inject: false}}}`:                      "want string",
		`defaults: {topologySpreadConstraints: [{maxSkew: 1}]}`:               "topologyKey",
		`{argoCD: {enabled: true}, hooks: false}`:                             "hooks is false",
	} {
		refused(want, "--values", tempFile(t, values))
	}
	refused("not UTF-8", "--set", "databases[0].name=a", "--set-file", "databases[0].connector="+tempFile(t, "name=caf\xe9"))
}

// TestChartRuns runs the rendered hooks and Deployments with the binary, on a server with a private
// certificate authority. One database has an owner and a relay's role, and the other a connector's file.
func TestChartRuns(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	objects := parse(t, newHelm(t).must("template", "r", "helm", "--values", allValues))
	server := testkit.PrivatePostgres(t, pgserver.Options{FsyncOff: true, TLS: true, Password: "secret"})
	brokers, admin := testkit.Kafka(t).Addr(), server.SocketDSN("postgres")
	testkit.Exec(t, admin, "create role walpost_relay login replication password 'secret'", "create database shop",
		"create table outbox (id uuid primary key, aggregatetype text not null, aggregateid text not null, type text not null, payload jsonb)")
	dsn := func(role string) string {
		return "postgres://" + role + ":secret@" + server.Addr() + "/shop?sslmode=verify-full&sslrootcert=/run/secrets/walpost/ca.crt"
	}
	objects.secret("007", map[string]string{"dsn": dsn("walpost_relay"), "ca.crt": read(t, server.CAFile())})
	objects.secret("true", map[string]string{"uri": dsn("postgres")})
	objects.secret("legacy", map[string]string{"password": "secret"})
	servers := []string{"kafka:9092", brokers[0], `"5432"`, strconv.Quote(strconv.Itoa(server.Port()))}

	kind := strings.ToLower(testkit.Unique("order"))
	for name, write := range map[string][2]string{
		"shop": {"shop", `insert into outbox_events (event_id, aggregate_type, aggregate_id, event_type, payload, occurred_at)
			values (gen_random_uuid(), '` + kind + `', '42', 'OrderPlaced', '{}', now())`},
		"legacy": {"postgres", `insert into outbox values (gen_random_uuid(), '` + kind + `', '42', 'OrderPlaced', '{}')`},
	} {
		testkit.CreateTopic(t, brokers, name+"."+kind, 1)
		hook, args := objects.program(t, objects.pod(t, "Job r-"+name+"-init"), servers...)
		hook.must(args...)
		objects.deploy(t, "r-"+name, nil, servers...)
		hook.must(args...) // an upgrade runs it beside the relays
		testkit.Exec(t, server.SocketDSN(write[0]), write[1])
		testkit.Await(t, "the event of "+name, func() bool { return len(testkit.ReadAll(t, brokers, name+"."+kind)) == 1 })
	}
}

func TestChartRestrictsSidecars(t *testing.T) {
	tier.Long(t, tier.Builds)
	t.Parallel()
	values := tempFile(t, `
databases:
  - name: shop
    secret: relay
    init: {secret: owner}
    sidecars:
      - {name: own, image: a, securityContext: {allowPrivilegeEscalation: true, capabilities: {drop: []}}}
      - {name: plain, image: a}
      - {name: partial, image: a, securityContext: {readOnlyRootFilesystem: true}}
      - {name: privileged, image: a, securityContext: {privileged: true}}
`)
	objects := parse(t, newHelm(t).must("template", "r", "helm", "--values", values))
	want := map[string]string{"own": "true [] false", "plain": "false [ALL] false", "partial": "false [ALL] true", "privileged": "true [] false"}
	for _, name := range []string{"Deployment r-shop", "Job r-shop-init"} {
		got := map[string]string{}
		for _, c := range objects[name].Spec.Template.Spec.InitContainers {
			s := c.SecurityContext
			escalates := s.AllowPrivilegeEscalation == nil || *s.AllowPrivilegeEscalation
			got[c.Name] = fmt.Sprint(escalates, s.Capabilities.Drop, s.ReadOnlyRootFilesystem)
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s has the escalation, dropped capabilities and read-only root %q, want %q", name, got, want)
		}
	}
}
