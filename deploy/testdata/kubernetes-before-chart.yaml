apiVersion: v1
kind: Secret
metadata:
  name: walpost
stringData:
  dsn: postgres://walpost_relay:PASSWORD@db:5432/shop?sslmode=verify-full
---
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
  walpost.yaml: |
    postgres:
      dsn_file: /run/secrets/walpost/dsn
    kafka:
      brokers: [kafka:9092]
---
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
          resources:
            requests: {cpu: 100m, memory: 64Mi}
            limits: {memory: 128Mi}
          volumeMounts:
            - {name: config, mountPath: /etc/walpost, readOnly: true}
            - {name: secret, mountPath: /run/secrets/walpost, readOnly: true}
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
