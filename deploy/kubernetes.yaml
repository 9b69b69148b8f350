# Two relays for one database. One streams. The other waits for the slot, and takes over when the
# first one stops or dies, or its node does. So a rollout or a drained node delays events by
# seconds and not minutes, and the second one costs little: it needs 30 MB, and no processor.
# "One replica", at the Deployment, says what to change if you do not want it.
#
# 1. Build the image, push it to your registry, and write its name in both places with "image:".
#    There is no public one yet.
# 2. Write the connection strings into the Secrets, and the brokers into the ConfigMap.
# 3. kubectl apply -f kubernetes.yaml
# 4. As the owner of the database, run: walpost init --grant-relay walpost_relay --grant-writer ROLE
# 5. kubectl exec deploy/walpost -- /walpost status
#
# Until the Job has made the slot, the relays end with code 4 and are started again. When the slot is lost or gone
# later, they do so, too, and "kubectl exec" finds no container: use kubernetes-recover.yaml.
apiVersion: v1
kind: Secret
metadata:
  name: walpost
stringData:
  # The relay's role needs few privileges: docs/production.md. A password that is changed here needs no
  # restart. If your server's certificate is not from a public authority, add that authority as
  # ca.crt, and sslrootcert=/run/secrets/walpost/ca.crt to the address.
  dsn: postgres://walpost_relay:PASSWORD@db:5432/shop?sslmode=verify-full
---
# The owner of the outbox table, for the Job alone. Delete it afterwards.
apiVersion: v1
kind: Secret
metadata:
  name: walpost-owner
stringData:
  dsn: postgres://owner:PASSWORD@db:5432/shop?sslmode=verify-full
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: walpost
data:
  # After a change: kubectl rollout restart deploy/walpost
  walpost.yaml: |
    postgres:
      dsn_file: /run/secrets/walpost/dsn
    kafka:
      brokers: [kafka:9092]
    # Published rows are deleted after this time. The relay's role then needs DELETE on the table.
    # retention: {published: 72h}
---
# It makes the publication and the slot, and changes nothing where they are there already. For
# a table of walpost's own form add --create-table.
apiVersion: batch/v1
kind: Job
metadata:
  name: walpost-init
spec:
  backoffLimit: 5
  template:
    metadata:
      labels: {app: walpost-init}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: init
          image: walpost:latest
          args: [init]
          env:
            - name: WALPOST_DSN
              valueFrom: {secretKeyRef: {name: walpost-owner, key: dsn}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {memory: 128Mi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: walpost
spec:
  # One replica: write "replicas: 1" and "strategy: {type: Recreate}", take "?standby=ok" away, and
  # delete the PodDisruptionBudget. A rolling update of one replica would never end: the new pod is
  # not ready before it has the slot, and the old one keeps the slot until the new one is ready.
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: walpost}
  template:
    metadata:
      labels: {app: walpost}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "8642"
    spec:
      automountServiceAccountToken: false
      # A stop waits up to 20 seconds for events on their way (relay.drain_timeout).
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: walpost}
      containers:
        - name: walpost
          image: walpost:latest
          args: [run]
          env:
            - {name: WALPOST_CONFIG, value: /etc/walpost/walpost.yaml}
          ports:
            - {name: admin, containerPort: 8642}
          startupProbe:
            httpGet: {path: /startupz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          # It fails when the process hangs, and not when PostgreSQL or Kafka is away.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            failureThreshold: 3
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: "/readyz?standby=ok", port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          # A relay typically uses 30 to 50 MB. Very large events, a higher relay.max_event_bytes or very
          # many partitions can exceed this limit: see "Known limits" in docs/guarantees.md.
          # There is no limit for the CPU, because a relay that is slowed down publishes late.
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/walpost, readOnly: true}
            - {name: secret, mountPath: /run/secrets/walpost, readOnly: true}
            # After a kill, the relay compares events with Kafka, as "walpost verify" does. Many of them need a temporary file.
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: config
          configMap: {name: walpost}
        - name: secret
          secret: {secretName: walpost}
        - name: tmp
          emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: walpost
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: walpost}
