{{- /* What the pods of the relay and of init share. Each template takes root and db. */}}

{{- /* walpost.pod also takes config and account, which are names, and optionally volumes. */}}
{{- define "walpost.pod" -}}
{{- $db := .db -}}
automountServiceAccountToken: false
# A Service named walpost would otherwise inject WALPOST_* variables.
enableServiceLinks: false
{{- range $key, $value := dict "serviceAccountName" .account "imagePullSecrets" .root.Values.imagePullSecrets "securityContext" $db.podSecurityContext "nodeSelector" $db.nodeSelector "tolerations" $db.tolerations "affinity" $db.affinity "priorityClassName" $db.priorityClassName }}
{{- if $value }}
{{ dict $key $value | toYaml }}
{{- end }}
{{- end }}
{{- with $db.sidecars }}
initContainers:
  {{- range . }}
  {{- $defaults := dict }}
  {{- if not (.securityContext).privileged }}
  {{- $defaults = dict "allowPrivilegeEscalation" false "capabilities" (dict "drop" (list "ALL")) }}
  {{- end }}
  {{- $security := mergeOverwrite $defaults (.securityContext | default dict) }}
  {{- set (merge (dict "restartPolicy" "Always") .) "securityContext" $security | list | toYaml | nindent 2 }}
  {{- end }}
{{- end }}
volumes:
  - name: config
    {{- if eq ($db.configKind | toString) "ConfigMap" }}
    configMap: {name: {{ .config | quote }}}
    {{- else }}
    secret: {secretName: {{ print .config ".config" | quote }}}
    {{- end }}
  {{- with $db.secret }}
  - name: secret
    secret: {secretName: {{ quote . }}}
  {{- end }}
  - name: tmp
    emptyDir: {}
  {{- with concat (.volumes | default list) ($db.volumes | default list) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- /* walpost.container optionally takes env and mounts. */}}
{{- define "walpost.container" -}}
{{- $db := .db }}
{{- with .root.Values.image -}}
image: {{ print .repository ":" .tag (empty .digest | ternary "" (print "@" .digest)) | quote }}
{{- with .pullPolicy }}
imagePullPolicy: {{ quote . }}
{{- end }}
{{- end }}
env:
  - {name: WALPOST_CONFIG, value: /etc/walpost/walpost.yaml}
  {{- with concat (.env | default list) ($db.env | default list) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- with $db.envFrom }}
envFrom:
  {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  {{- $restricted := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) }}
  {{- mergeOverwrite $restricted ($db.securityContext | default dict) | toYaml | nindent 2 }}
resources:
  {{- toYaml $db.resources | nindent 2 }}
volumeMounts:
  - {name: config, mountPath: /etc/walpost, readOnly: true}
  {{- if $db.secret }}
  - {name: secret, mountPath: /run/secrets/walpost, readOnly: true}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
  {{- with concat (.mounts | default list) ($db.volumeMounts | default list) }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- /* walpost.podLabels also takes app and component, and optionally labels. The chart's own labels win, because selectors use them. */}}
{{- define "walpost.podLabels" }}
{{- $given := mergeOverwrite (dict) (.root.Values.commonLabels | default dict) (.db.podLabels | default dict) (.labels | default dict) }}
{{- mergeOverwrite $given (dict "app" .app "app.kubernetes.io/component" .component) (include "walpost.labels" .root | fromYaml) | toYaml }}
{{- end }}
