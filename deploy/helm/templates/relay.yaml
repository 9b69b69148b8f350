{{- $afterInit := dict }}
{{- if (.Values.argoCD).enabled }}
{{- if not .Values.hooks }}
{{- fail "argoCD.enabled runs init as a hook, but hooks is false: set hooks to true" }}
{{- end }}
{{- $afterInit = dict "argocd.argoproj.io/sync-wave" (add1 .Values.argoCD.syncWave | toString) }}
{{- end }}
{{- range $db := include "walpost.databases" . | fromJsonArray }}
{{- $name := $db.fullName }}
{{- $standby := gt (int $db.replicas) 1 }}
{{- $account := $db.serviceAccount.name }}
{{- if and $db.serviceAccount.create (not $account) }}
{{- $account = $name }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "walpost.metadata" (dict "root" $ "name" $account "annotations" $db.serviceAccount.annotations) }}
{{- end }}
---
{{ include "walpost.config" (dict "root" $ "db" $db "name" $name "annotations" $afterInit) }}
---
apiVersion: apps/v1
kind: Deployment
{{ include "walpost.metadata" (dict "root" $ "name" $name "annotations" $afterInit) }}
spec:
  replicas: {{ int $db.replicas }}
  strategy:
    {{- if $standby }}
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
    {{- else }}
    # A rolling update would never finish: the new pod is not ready while the old one has the slot.
    type: Recreate
    {{- end }}
  selector:
    matchLabels: {app: {{ quote $name }}}
  template:
    metadata:
      labels:
        {{- include "walpost.podLabels" (dict "root" $ "db" $db "app" $name "component" "relay") | nindent 8 }}
      {{- $annotations := dict }}
      {{- if $.Values.hooks }}
      {{- $_ := set $annotations "checksum/config" (toJson $db.files | sha256sum) }}
      {{- end }}
      {{- if not $.Values.podMonitor.enabled }}
      {{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "8642") }}
      {{- end }}
      annotations:
        {{- mergeOverwrite $annotations ($db.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "walpost.pod" (dict "root" $ "db" $db "config" $name "account" $account) | nindent 6 }}
      terminationGracePeriodSeconds: {{ int $db.terminationGracePeriodSeconds }}
      {{- /* The default is repeated here for "helm upgrade --reuse-values" from a chart that lacked the value. */}}
      {{- $acrossNodes := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" }}
      {{- with dig "topologySpreadConstraints" (list $acrossNodes) $db }}
      topologySpreadConstraints:
        {{- range . }}
        {{- set . "labelSelector" (dig "labelSelector" (dict "matchLabels" (dict "app" $name)) .) | list | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      containers:
        - name: walpost
          args: [run]
          {{- include "walpost.container" (dict "root" $ "db" $db "env" (list (dict "name" "WALPOST_STAY_ALIVE" "value" "true") (dict "name" "WALPOST_ADMIN_TRUST_LOOPBACK" "value" "true"))) | nindent 10 }}
          ports:
            - {name: admin, containerPort: 8642}
          startupProbe:
            httpGet: {path: /startupz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          # Fails when the process hangs, not when PostgreSQL or Kafka is down.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            failureThreshold: 3
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: {{ $standby | ternary "/readyz?standby=ok" "/readyz" | quote }}, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
{{- if and $standby $db.podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
{{ include "walpost.metadata" (dict "root" $ "name" $name "annotations" $afterInit) }}
spec:
  maxUnavailable: 1
  # Relays that are not ready, as during a Kafka outage, must not block a node's drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: {{ quote $name }}}
{{- end }}
{{- end }}
