{{- /*
The check runs between init and the rollout, with init's copy of the configuration and the relay's account.
Argo CD renders every sync as an install, so it never gets this hook.
*/}}
{{- if and .Values.hooks .Release.IsUpgrade (not (.Values.argoCD).enabled) }}
{{- range $db := include "walpost.databases" . | fromJsonArray }}
{{- if and $db.init.enabled (dig "check" "enabled" true $db) }}
{{- $name := $db.fullName }}
{{- $createsAccount := and $db.serviceAccount.create (not $db.serviceAccount.name) }}
{{- $account := empty $createsAccount | ternary $db.serviceAccount.name $name }}

{{- /* Helm creates and annotates the account after the hooks. Without a cluster, as in "helm template", every lookup is empty. */}}
{{- $hasIdentity := true }}
{{- if lookup "apps/v1" "Deployment" $.Release.Namespace "" }}
  {{- $hasIdentity = lookup "apps/v1" "Deployment" $.Release.Namespace $name }}
  {{- with $account }}
    {{- $existing := lookup "v1" "ServiceAccount" $.Release.Namespace . }}
    {{- $hasIdentity = and $hasIdentity $existing }}
    {{- range $key, $value := $db.serviceAccount.annotations }}
      {{- if and $createsAccount (ne $value (dig "metadata" "annotations" $key "" $existing)) }}
        {{- $hasIdentity = false }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}

{{- if $hasIdentity }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade" "helm.sh/hook-weight" "1" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- /* This variable stands for --before-upgrade. */}}
{{- $env := list (dict "name" "WALPOST_BEFORE_UPGRADE" "value" "true") }}
{{- $parts := dict "root" $ "db" $db "config" (print $name "-init") "account" $account "env" $env }}
{{- /* init's labels and annotations turn a mesh's sidecar off. Those that select a cloud role stay the relay's. */}}
{{- $labels := omit ($db.init.podLabels | default dict) "azure.workload.identity/use" }}
{{- $annotations := omit ($db.init.podAnnotations | default dict) "iam.amazonaws.com/role" }}
---
apiVersion: batch/v1
kind: Job
{{ include "walpost.metadata" (dict "root" $ "name" (print $name "-check") "annotations" $hook) }}
spec:
  backoffLimit: 0
  {{- with $db.init.activeDeadlineSeconds }}
  activeDeadlineSeconds: {{ int . }}
  {{- end }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- include "walpost.podLabels" (dict "root" $ "db" $db "app" (print $name "-init") "component" "check" "labels" $labels) | nindent 8 }}
      {{- with mergeOverwrite (dict) ($db.podAnnotations | default dict) $annotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- include "walpost.pod" $parts | nindent 6 }}
      containers:
        - name: check
          args: [check]
          {{- include "walpost.container" $parts | nindent 10 }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
