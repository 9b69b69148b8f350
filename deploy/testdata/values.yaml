# Every value of the chart, with names and text that YAML or Helm could misread.
image: {repository: "registry.example:5000/walpost", tag: "1.10", pullPolicy: Always}
imagePullSecrets: [{name: "123"}]
commonLabels: {team: "007", app: other, app.kubernetes.io/instance: other}
defaults:
  config:
    kafka: {brokers: ["kafka:9092"], max_batch_bytes: 1000000}
    topics: {create: true}
  podLabels: {azure.workload.identity/use: "true"}
  podAnnotations: {note: "a: b # {{ .Release.Name }}\n---\nc"}
databases:
  - name: shop
    secret: "007"
    config:
      postgres: {slot: shop, publication: "no"}
      topic: shop.<aggregate_type>
    serviceAccount:
      annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::123456789012:role/walpost"}
    init:
      secret: "true"
      key: uri
      args: [--create-table, --grant-relay, walpost_relay]
      activeDeadlineSeconds: 1000000
      podLabels: {azure.workload.identity/use: "false"}
      podAnnotations: {linkerd.io/inject: disabled}
    podAnnotations: {linkerd.io/inject: enabled}
    securityContext: {runAsUser: 1000650000, readOnlyRootFilesystem: false}
    topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule}
      - {maxSkew: 2, topologyKey: rack, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {team: "007"}}}
    sidecars:
      - name: proxy
        image: proxy:1
        args: ["--port=5432", "{{ a }}: b"]
        startupProbe: {tcpSocket: {port: 5432}}
        securityContext: {runAsUser: 1000650000}
  - name: legacy
    replicas: 1
    config:
      postgres: {snapshot: initial}
    serviceAccount: {name: "null"}
    env:
      - name: DB_PASSWORD
        valueFrom: {secretKeyRef: {name: legacy, key: password}}
    envFrom: [{secretRef: {name: legacy, optional: true}}]
    volumes: [{name: ca, configMap: {name: ca, optional: true}}]
    volumeMounts: [{name: ca, mountPath: /etc/ca}]
    nodeSelector: {pool: "1"}
    tolerations: [{operator: Exists}]
    priorityClassName: high
    connector: |
      {"name": "legacy", "config": {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1", "database.port": "5432", "database.dbname": "postgres",
        "database.user": "postgres", "database.password": "${DB_PASSWORD}",
        "plugin.name": "pgoutput", "slot.name": "legacy", "topic.prefix": "legacy",
        "table.include.list": "public.outbox",
        "transforms": "outbox",
        "transforms.outbox.type": "io.debezium.transforms.outbox.EventRouter",
        "transforms.outbox.route.topic.replacement": "legacy.${routedByValue}"}}
    worker: |
      key.converter=org.apache.kafka.connect.storage.StringConverter
      value.converter=org.apache.kafka.connect.storage.StringConverter
  - name: manual
    secret: manual
    configKind: ConfigMap
    podDisruptionBudget: false
    topologySpreadConstraints: []
    init: {enabled: false}
podMonitor: {enabled: true, labels: {release: "1"}}
prometheusRule: {enabled: true}
dashboard: {enabled: true}
networkPolicy: {enabled: true, from: [{podSelector: {matchLabels: {app: prometheus}}}]}
argoCD: {enabled: true, syncWave: 4}
