{{- /*
walpost.databases returns the databases as a JSON array. Each is merged with the defaults, checked,
and has two more keys: fullName, the name of its objects, and files, the content of /etc/walpost.
*/}}
{{- define "walpost.databases" }}
{{- $all := list }}
{{- $taken := dict }}
{{- $prefix := include "walpost.fullname" . }}
{{- range .Values.databases }}
  {{- $db := mergeOverwrite (deepCopy $.Values.defaults) (deepCopy .) }}
  {{- $name := eq .name $prefix | ternary .name (printf "%s-%s" $prefix .name) }}
  {{- if gt (len $name) 49 }}
    {{- fail (printf "the name %s is longer than 49 characters: shorten the database's name, or set a shorter fullnameOverride" $name) }}
  {{- end }}
  {{- range list $name (print $name "-init") }}
    {{- if hasKey $taken . }}
      {{- fail (printf "two databases need the name %s: rename one of them" .) }}
    {{- end }}
    {{- $_ := set $taken . true }}
    {{- if has (print . ".config") (list $db.secret $db.init.secret) }}
      {{- fail (printf "the chart creates the Secret %s.config: give yours another name" .) }}
    {{- end }}
  {{- end }}

  {{- $config := $db.config | default dict }}
  {{- if hasKey ($config.admin | default dict) "listen" }}
    {{- fail (printf "database %s sets admin.listen, but the probes use port 8642: remove the key" .name) }}
  {{- end }}
  {{- $postgres := $config.postgres | default dict }}
  {{- if not (or $db.connector $postgres.dsn $postgres.dsn_file) }}
    {{- if $db.secret }}
      {{- $_ := set $config "postgres" (set $postgres "dsn_file" "/run/secrets/walpost/dsn") }}
    {{- else if not (or $db.env $db.envFrom) }}
      {{- fail (printf "database %s has no connection string: set its secret or its connector" .name) }}
    {{- end }}
  {{- end }}

  {{- $files := dict }}
  {{- range $file, $key := dict "connector" "config" "worker" "worker" }}
    {{- with get $db $file }}
      {{- $text := kindIs "string" . | ternary . (toPrettyJson .) }}
      {{- if ne $text (list $text | toJson | fromJsonArray | first) }}
        {{- fail (printf "the %s of database %s is not UTF-8: write its other characters as \\uXXXX" $file $db.name) }}
      {{- end }}
      {{- $_ := set $files $file $text }}
      {{- $_ := set $config "debezium" (set ($config.debezium | default dict) $key (print "/etc/walpost/" $file)) }}
    {{- end }}
  {{- end }}
  {{- $_ := set $files "walpost.yaml" (print (toYaml $config) "\n") }}
  {{- $all = append $all (set (set $db "fullName" $name) "files" $files) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{- /* walpost.fullname begins the name of every object. */}}
{{- define "walpost.fullname" }}
{{- .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- /* walpost.labels are also used in selectors, so they exclude commonLabels. */}}
{{- define "walpost.labels" -}}
app.kubernetes.io/name: walpost
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* walpost.metadata takes root and name, and optionally labels and annotations. */}}
{{- define "walpost.metadata" -}}
metadata:
  name: {{ .name | quote }}
  {{- if .root.Values.hooks }}
  namespace: {{ .root.Release.Namespace | quote }}
  {{- end }}
  labels:
    {{- mergeOverwrite (dict) (.root.Values.commonLabels | default dict) (.labels | default dict) (include "walpost.labels" .root | fromYaml) | toYaml | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
{{- end }}

{{- /*
walpost.config is the object with a database's files. It takes db, and what walpost.metadata takes.
The Secret's name has a suffix, because users name their own Secrets after the Deployment.
*/}}
{{- define "walpost.config" -}}
apiVersion: v1
{{- if eq (.db.configKind | toString) "ConfigMap" }}
kind: ConfigMap
{{ dict "data" .db.files | toYaml }}
{{ include "walpost.metadata" . }}
{{- else }}
kind: Secret
{{ include "walpost.metadata" (set . "name" (print .name ".config")) }}
data:
  {{- range $file, $text := .db.files }}
  {{ $file }}: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
{{- end }}
