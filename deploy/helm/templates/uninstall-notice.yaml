{{- /* "helm uninstall" prints no notes, but it lists the objects that it keeps. This one's name is the warning. */}}
{{- if .Values.hooks }}
{{- range $db := include "walpost.databases" . | fromJsonArray }}
{{- if ne (get ($db.config | default dict) "source") "poll" }}
---
apiVersion: v1
kind: ConfigMap
{{ include "walpost.metadata" (dict "root" $ "name" (print $db.fullName "-slot-retains-wal-until-you-drop-it") "annotations" (dict "helm.sh/resource-policy" "keep")) }}
data:
  README: |
    Uninstalling walpost does not drop its replication slot. Without a relay, the slot retains WAL
    until the database's disk is full or max_slot_wal_keep_size is reached. Install walpost again,
    or drop the slot and delete this ConfigMap:

      walpost slot drop --dsn DSN --slot SLOT --reason retired
{{- end }}
{{- end }}
{{- end }}
