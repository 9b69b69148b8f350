# Two relays for one database: one streams, and the standby takes over within seconds.
#
# 1. Build the image, push it to your registry, and write its name in both places with "image:".
# 2. Write your brokers into the ConfigMap. Keep passwords in the Secret, and refer to them with the *_file keys.
#    Set postgres.slot to your slot's name. The owner needs REPLICATION only while that slot does not exist.
# 3. Create the Secrets, with the connection strings of the relay's role and of the table's owner:
#      kubectl create secret generic walpost --from-file=dsn=relay.dsn
#      kubectl create secret generic walpost-owner --from-file=dsn=owner.dsn
#    For a private certificate authority, add --from-file=ca.crt to the first command, and
#    sslrootcert=/run/secrets/walpost/ca.crt to both connection strings.
# 4. Add to the Job's args what you need of --create-table, --grant-relay and --grant-writer.
# 5. kubectl apply -f kubernetes.yaml
# 6. kubectl exec deploy/walpost -- /walpost status
#
# After a change to the ConfigMap, run: kubectl rollout restart deploy/walpost
# Deleting these objects does not drop the replication slot, which then retains WAL.
# For other settings, such as a single replica, use the Helm chart: see docs/kubernetes.md.
#
# kubernetes.yaml is rendered from the chart with kubernetes.values.yaml.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "walpost"
  labels:
    app.kubernetes.io/instance: walpost
    app.kubernetes.io/name: walpost
spec:
  maxUnavailable: 1
  # Relays that are not ready, as during a Kafka outage, must not block a node's drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {app: "walpost"}
---
apiVersion: v1
kind: ConfigMap
data:
  walpost.yaml: |
    kafka:
      brokers:
      - kafka:9092
    postgres:
      dsn_file: /run/secrets/walpost/dsn
metadata:
  name: "walpost"
  labels:
    app.kubernetes.io/instance: walpost
    app.kubernetes.io/name: walpost
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: "walpost"
  labels:
    app.kubernetes.io/instance: walpost
    app.kubernetes.io/name: walpost
spec:
  replicas: 2
  strategy:
    type: RollingUpdate
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app: "walpost"}
  template:
    metadata:
      labels:
        app: walpost
        app.kubernetes.io/component: relay
        app.kubernetes.io/instance: walpost
        app.kubernetes.io/name: walpost
      annotations:
        prometheus.io/port: "8642"
        prometheus.io/scrape: "true"
    spec:
      automountServiceAccountToken: false
      # A Service named walpost would otherwise inject WALPOST_* variables.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: config
          configMap: {name: "walpost"}
        - name: secret
          secret: {secretName: "walpost"}
        - name: tmp
          emptyDir: {}
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - labelSelector:
            matchLabels:
              app: walpost
          maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: walpost
          args: [run]
          image: "walpost:latest"
          env:
            - {name: WALPOST_CONFIG, value: /etc/walpost/walpost.yaml}
            - name: WALPOST_STAY_ALIVE
              value: "true"
            - name: WALPOST_ADMIN_TRUST_LOOPBACK
              value: "true"
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 100m
              memory: 64Mi
          volumeMounts:
            - {name: config, mountPath: /etc/walpost, readOnly: true}
            - {name: secret, mountPath: /run/secrets/walpost, readOnly: true}
            - {name: tmp, mountPath: /tmp}
          ports:
            - {name: admin, containerPort: 8642}
          startupProbe:
            httpGet: {path: /startupz, port: admin}
            periodSeconds: 1
            failureThreshold: 60
          # Fails when the process hangs, not when PostgreSQL or Kafka is down.
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            failureThreshold: 3
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: "/readyz?standby=ok", port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
---
apiVersion: batch/v1
kind: Job
metadata:
  name: "walpost-init-9cd19d10"
  labels:
    app.kubernetes.io/instance: walpost
    app.kubernetes.io/name: walpost
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 600
  ttlSecondsAfterFinished: 86400
  template:
    metadata:
      labels:
        app: walpost-init
        app.kubernetes.io/component: init
        app.kubernetes.io/instance: walpost
        app.kubernetes.io/name: walpost
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      # A Service named walpost would otherwise inject WALPOST_* variables.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        seccompProfile:
          type: RuntimeDefault
      volumes:
        - name: config
          configMap: {name: "walpost"}
        - name: secret
          secret: {secretName: "walpost"}
        - name: tmp
          emptyDir: {}
        - name: owner
          secret:
            secretName: walpost-owner
      containers:
        - name: init
          args: ["init","--dsn-file=/run/secrets/walpost-owner/dsn"]
          image: "walpost:latest"
          env:
            - {name: WALPOST_CONFIG, value: /etc/walpost/walpost.yaml}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop:
              - ALL
            readOnlyRootFilesystem: true
          resources:
            limits:
              memory: 128Mi
            requests:
              cpu: 100m
              memory: 64Mi
          volumeMounts:
            - {name: config, mountPath: /etc/walpost, readOnly: true}
            - {name: secret, mountPath: /run/secrets/walpost, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - mountPath: /run/secrets/walpost-owner
              name: owner
              readOnly: true
