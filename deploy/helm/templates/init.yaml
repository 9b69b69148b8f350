{{- range $db := include "walpost.databases" . | fromJsonArray }}
{{- if $db.init.enabled }}
{{- $name := print $db.fullName "-init" }}
{{- $config := $db.fullName }}
{{- $hook := dict }}
{{- $beforeJob := dict }}

{{- /* A hook runs before the release's objects exist or change, so it has its own configuration and account. */}}
{{- if $.Values.hooks }}
{{- $config = $name }}
{{- $hook = dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation" }}
{{- if ($.Values.argoCD).enabled }}
{{- $_ := merge $hook (dict "argocd.argoproj.io/hook" "Sync" "argocd.argoproj.io/sync-wave" (int $.Values.argoCD.syncWave | toString)) }}
{{- end }}
{{- $beforeJob = merge (dict "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded") $hook }}
---
{{ include "walpost.config" (dict "root" $ "db" $db "name" $name "annotations" $beforeJob) }}
{{- end }}

{{- /* Helm deletes a hook's objects, so an account that the user names is never created here. */}}
{{- $own := $db.init.serviceAccount | default dict }}
{{- $account := $own.name | default (empty $own.annotations | ternary $db.serviceAccount.name "") }}
{{- if and (not $account) (or $db.serviceAccount.create $own.annotations) }}
{{- $account = $name }}
---
apiVersion: v1
kind: ServiceAccount
{{ include "walpost.metadata" (dict "root" $ "name" $name "annotations" (merge (dict) $beforeJob ($own.annotations | default $db.serviceAccount.annotations | default dict))) }}
{{- end }}

{{- $args := concat (list "init") ($db.init.args | default list) }}
{{- $parts := dict "root" $ "db" $db "config" $config "account" $account }}
{{- with $db.init.secret }}
{{- $args = append $args (print "--dsn-file=/run/secrets/walpost-owner/" $db.init.key) }}
{{- $_ := set $parts "volumes" (list (dict "name" "owner" "secret" (dict "secretName" .))) }}
{{- $_ := set $parts "mounts" (list (dict "name" "owner" "mountPath" "/run/secrets/walpost-owner" "readOnly" true)) }}
{{- end }}

{{- $labels := include "walpost.podLabels" (dict "root" $ "db" $db "app" $name "component" "init" "labels" $db.init.podLabels) }}

{{- /* A Job is immutable, so without hooks other settings give it another name. */}}
{{- $job := $name }}
{{- if not $.Values.hooks }}
{{- $job = print $name "-" (list $db $labels (include "walpost.pod" $parts) (include "walpost.container" $parts) | toJson | sha256sum | trunc 8) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
{{ include "walpost.metadata" (dict "root" $ "name" $job "annotations" $hook) }}
spec:
  backoffLimit: 3
  {{- with $db.init.activeDeadlineSeconds }}
  activeDeadlineSeconds: {{ int . }}
  {{- end }}
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        {{- $labels | nindent 8 }}
      {{- with mergeOverwrite (dict) ($db.podAnnotations | default dict) ($db.init.podAnnotations | default dict) }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      restartPolicy: Never
      {{- include "walpost.pod" $parts | nindent 6 }}
      containers:
        - name: init
          args: {{ toJson $args }}
          {{- include "walpost.container" $parts | nindent 10 }}
{{- end }}
{{- end }}
