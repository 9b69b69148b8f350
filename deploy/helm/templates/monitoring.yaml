{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
{{ include "walpost.metadata" (dict "root" . "name" (include "walpost.fullname" .) "labels" .Values.podMonitor.labels) }}
spec:
  selector:
    matchLabels:
      {{- include "walpost.labels" . | nindent 6 }}
      app.kubernetes.io/component: relay
  podMetricsEndpoints:
    - port: admin
      interval: {{ .Values.podMonitor.interval | quote }}
      # The alerts and the dashboard tell databases apart by job and slot.
      relabelings:
        - action: replace
          sourceLabels: [__meta_kubernetes_namespace, __meta_kubernetes_pod_label_app]
          separator: /
          targetLabel: job
{{- end }}
{{- if .Values.prometheusRule.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "walpost.metadata" (dict "root" . "name" (include "walpost.fullname" .) "labels" .Values.prometheusRule.labels) }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
{{ include "walpost.metadata" (dict "root" . "name" (print (include "walpost.fullname" .) ".dashboard") "labels" .Values.dashboard.labels) }}
data:
  walpost.json: |
    {{- .Files.Get "files/walpost.json" | nindent 4 }}
{{- end }}
