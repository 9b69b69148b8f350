# In a checkout, build the image with "docker build" and push it to your registry.
image:
  repository: walpost
  tag: latest
  # digest: sha256:...
  # pullPolicy: IfNotPresent
imagePullSecrets: []

# Replaces the release's name in the names of all objects. A Deployment is named RELEASE-DATABASE, or
# only DATABASE if the two are equal. Changing it recreates the objects, service accounts included.
fullnameOverride: ""
# Labels for every object and pod. They enter no selector, and do not replace the chart's own labels.
commonLabels: {}

# One Deployment for each entry. An entry has a name, and any of the keys of "defaults".
databases: []
#  - name: shop
#    secret: shop-relay
#    config:
#      postgres: {slot: shop}
#    init:
#      secret: shop-owner
#      args: [--grant-relay, walpost_relay]

# Shared by all databases. An entry's maps are merged with these; its lists replace them.
defaults:
  # The content of walpost.yaml. To keep passwords out of your values, use the *_file keys.
  config: {}
  # An existing Secret, mounted at /run/secrets/walpost. Its key "dsn" is the relay's connection
  # string, unless there is a connector, or config has postgres.dsn or postgres.dsn_file.
  secret: ""
  # A Debezium connector's file, as text or as a map, and the Connect worker's file.
  connector: ""
  worker: ""
  # config, connector and worker go into the Secret NAME.config, where NAME is the Deployment's.
  # With ConfigMap they go into the ConfigMap NAME, where the "view" role can read any password in them.
  configKind: Secret

  # "walpost init" runs before each install and upgrade, with the relay's configuration and mounts.
  init:
    enabled: true
    # An existing Secret with the table owner's connection string. Without it, init logs in as the relay.
    secret: ""
    key: dsn
    args: []
    # The Job fails after this time, also if its pod still waits for a Secret or an image.
    activeDeadlineSeconds: 600
    # For the hooks' pods only, merged over podLabels and podAnnotations below. An injected sidecar that never exits
    # blocks the install, so turn it off here, for example with the label sidecar.istio.io/inject: "false".
    podLabels: {}
    podAnnotations: {}
    # For another identity than the relay's: an existing account, or the annotations of a new one.
    serviceAccount:
      name: ""
      annotations: {}

  # "walpost check" runs before each upgrade, after init, as the relay. If it fails, the running relays stay.
  # It needs init.enabled, and has init's deadline, pod labels and pod annotations.
  check:
    enabled: true

  # One relay streams and the others are standbys. With 1, a rollout stops the relay first.
  replicas: 2
  # Only with two or more replicas.
  podDisruptionBudget: true
  # For the relays. A constraint without a labelSelector selects those of its database.
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway}
  # Keep it above relay.drain_timeout, which is 20s by default.
  terminationGracePeriodSeconds: 30
  # There is no CPU limit, because a throttled relay publishes late.
  resources:
    requests: {cpu: 100m, memory: 64Mi}
    limits: {memory: 128Mi}

  serviceAccount:
    # Creates the accounts NAME and NAME-init, where NAME is the Deployment's.
    create: true
    # An existing account, to use instead.
    name: ""
    # For a cloud role, such as eks.amazonaws.com/role-arn.
    annotations: {}

  # These go into the pods of both the relay and the hooks, in Kubernetes' own format.
  env: []
  envFrom: []
  volumes: []
  volumeMounts: []
  podLabels: {}
  podAnnotations: {}
  podSecurityContext:
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  # For walpost's container, merged over
  # {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}.
  securityContext: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # Containers that start before walpost and stop after it, in both pods. They need Kubernetes 1.29.
  # Give a database proxy a startupProbe, so that walpost waits for it.
  # Unless one is privileged, its securityContext is merged over {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}.
  sidecars: []
  #  - name: proxy
  #    image: registry.example.com/auth-proxy:1.0
  #    startupProbe: {httpGet: {path: /startup, port: 9090}, periodSeconds: 1, failureThreshold: 60}

# Blocks connections to the release's pods, except those of "from" to the admin port.
# Probes, "kubectl port-forward" and outgoing connections are not affected.
networkPolicy:
  enabled: false
  from: []
  #  - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}
  #    podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}

# These two need the Prometheus Operator. The labels are those that your Prometheus selects.
podMonitor:
  enabled: false
  interval: 15s
  labels: {}
# The rules and the dashboard cover all relays that Prometheus scrapes: enable them in one release only.
prometheusRule:
  enabled: false
  labels: {}
# A ConfigMap for Grafana's dashboard sidecar.
dashboard:
  enabled: false
  labels: {grafana_dashboard: "1"}

# Argo CD runs a Helm hook before the application's other objects, even an ExternalSecret that the hook needs.
# With this, init runs in syncWave, once the earlier waves are healthy, and the relays in the next wave.
argoCD:
  enabled: false
  syncWave: 1

# Set to false to render for "kubectl apply": init is then an ordinary Job, and there is no check.
hooks: true
