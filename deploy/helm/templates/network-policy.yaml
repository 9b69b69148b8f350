{{- if (.Values.networkPolicy).enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "walpost.metadata" (dict "root" . "name" (print (include "walpost.fullname" .) ".admin")) }}
spec:
  podSelector:
    matchLabels:
      {{- include "walpost.labels" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- /* A rule with an empty "from" would admit everyone. */}}
  {{- with .Values.networkPolicy.from }}
  ingress:
    - ports: [{protocol: TCP, port: 8642}]
      from:
        {{- toYaml . | nindent 8 }}
  {{- end }}
{{- end }}
