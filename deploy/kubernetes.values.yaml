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
hooks: false
databases:
  - name: walpost
    secret: walpost
    configKind: ConfigMap
    config:
      kafka:
        brokers: ["kafka:9092"]
    init:
      secret: walpost-owner
    serviceAccount:
      create: false
