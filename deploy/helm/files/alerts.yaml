# Alerts of walpost, for Prometheus ("rule_files"), or as the spec of a PrometheusRule.
# severity=page wakes somebody. severity=ticket waits until the morning.
#
# All relays of one database are one (job, slot): a second instance reports the same slot. If
# you run relays for several databases, give each database a job of its own, or its slot another name.
# "promtool test rules alerts_test.yaml" runs the tests.
groups:
  - name: walpost
    rules:
      # The first excludes the next two, so that one cause pages once.
      - alert: WalpostNotReady
        # It also notices a relay that is gone or ends again and again, and so has no metrics. Announced
        # work silences it, unless there is a gap: that does not pass with the work. While no relay runs,
        # the end that was announced counts, as the last relay has told it.
        expr: |
          group by (job, slot) (max_over_time(walpost_build_info[3d]))
            unless on (job, slot) max by (job, slot) (max_over_time(walpost_ready[5m])) == 1
            unless on (job, slot) (
              max by (job, slot) (max_over_time(walpost_maintenance[5m])) == 1
                unless on (job, slot) max by (job, slot) (walpost_gaps) > 0)
            unless on (job, slot) (
              last_over_time((max by (job, slot) (walpost_maintenance_end_timestamp_seconds))[4h:1m]) > time()
                unless on (job, slot) walpost_maintenance
                unless on (job, slot) last_over_time((max by (job, slot) (walpost_gaps))[4h:1m]) > 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No relay of slot {{ $labels.slot }} has been ready for 5 minutes. Events do not flow, or some may be missing in Kafka.
          description: |
            Run `walpost status`: it names what is wrong, and the command that mends it. It needs no relay.
            PostgreSQL keeps the events, and the WAL with them, so look at the room that status shows.
            If you do not need this relay any more, run `walpost slot drop --reason retired`, and
            silence this alert for 3 days. If Patroni's configuration has the slot under `slots`, take it
            out there, too: else Patroni makes it again, and it holds WAL that nobody reads.

      - alert: WalpostEventsLate
        expr: |
          min by (job, slot) (walpost_oldest_unpublished_age_seconds) > 300
            and on (job, slot) max by (job, slot) (max_over_time(walpost_ready[5m])) == 1
            unless on (job, slot) max by (job, slot) (max_over_time(walpost_maintenance[5m])) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Events of slot {{ $labels.slot }} reach Kafka {{ $value | humanizeDuration }} after their commit.
          description: |
            The relay runs, and is behind. Run `walpost status`: it shows how far, and what holds it up.
            After an outage it catches up by itself. `walpost peek` shows what each event waits for.

      - alert: WalpostOnlyQuarantine
        # The relay is ready while it sets events aside, also when those are all that come. One refused event
        # in a quiet database does not page: the quarantine has to grow for longer than the range.
        expr: |
          sum by (job, slot) (max by (job, slot, state) (delta(walpost_quarantine_events[5m]))) > 0
            unless on (job, slot) sum by (job, slot) (increase(walpost_events_published_total[5m])) > 0
            and on (job, slot) max by (job, slot) (max_over_time(walpost_ready[5m])) == 1
            unless on (job, slot) max by (job, slot) (max_over_time(walpost_maintenance[5m])) == 1
        for: 6m
        labels: {severity: page}
        annotations:
          summary: All new events of slot {{ $labels.slot }} go into quarantine, and none reaches Kafka.
          description: |
            Run `walpost status`: it names the reason, and the command that publishes them. Nothing is lost.

      - alert: WalpostWALNearLimit
        expr: max by (job, slot) (walpost_wal_guard_stage) >= 2
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The WAL that PostgreSQL keeps for slot {{ $labels.slot }} is near its limit. Beyond it the slot is lost, or the disk is full.
          description: |
            Run `walpost status`: it says how long there is room, who holds the WAL, and how to end that.
            If that takes longer, and the disk has room, raise max_slot_wal_keep_size, and reload PostgreSQL.

      - alert: WalpostWALHeldBack
        expr: |
          max by (job, slot) (walpost_wal_guard_stage) == 1
            or (max by (job, slot) (walpost_slot_retained_wal_bytes) > 10e9
              unless on (job, slot) walpost_slot_wal_limit_bytes
              unless on (job, slot) walpost_wal_budget_bytes)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: PostgreSQL keeps more and more WAL for slot {{ $labels.slot }}.
          description: |
            Run `walpost status`: it names who holds the WAL, which may be an old transaction.
            Without max_slot_wal_keep_size in PostgreSQL, the WAL can fill the disk: set it.

      - alert: WalpostStandbySlot
        expr: max by (job, slot) (walpost_standby_slot_problems) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: A failover would lose slot {{ $labels.slot }}, or a standby refuses the login, or has an old slot of that name, which holds WAL there.
          description: |
            Run `walpost status`: it names the standby, and what mends it.

      - alert: WalpostQuarantine
        expr: sum by (job, slot) (max by (job, slot, state) (walpost_quarantine_events)) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} events of slot {{ $labels.slot }} are in quarantine. Their aggregates wait, all others flow."
          description: |
            Run `walpost status`: it names the reason, and the command that publishes them.

      - alert: WalpostTopicDeleted
        expr: max by (job, slot) (walpost_deleted_topics) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: A topic of slot {{ $labels.slot }} is deleted. Its events are not in Kafka any more, and cleanup keeps all rows.
          description: |
            Run `walpost status`: it names the topic, and how to publish its events again.
            If it was deleted on purpose, run `walpost cleanup --forget-topic TOPIC --reason WHY`, and restart the relay.

      - alert: WalpostKafkaOnly
        expr: max by (job, slot) (walpost_kafka_only_events) > 0
        labels: {severity: ticket}
        annotations:
          summary: The database has lost {{ $value }} events that Kafka has, in a failover or a restore.
          description: |
            Consumers have seen these events, or will. Run `walpost kafka-only`: it names them.
            When you have made good for what they caused, run `walpost kafka-only --close REASON`.

      - alert: WalpostProtectionOff
        expr: max by (job, slot, protection) (walpost_protection_off) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The relay of slot {{ $labels.slot }} works without the protection "{{ $labels.protection }}".
          description: |
            Events flow. After a kill some may come twice, or the relay of a copy of the database may take over.
            Run `walpost status`: it names the right or the setting that is missing.

      - alert: WalpostCleanupStopped
        expr: time() - max by (job, slot) (max_over_time(walpost_cleanup_last_success_timestamp_seconds[3d])) > 6 * 3600
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Published rows of slot {{ $labels.slot }} have not been deleted for {{ $value | humanizeDuration }}. The outbox table grows.
          description: |
            Run `walpost cleanup --plan`: it says what would be deleted, and what keeps the rest.

      - alert: WalpostCannotLook
        expr: max by (job, slot) (walpost_postgres_poll_success) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The relay of slot {{ $labels.slot }} cannot look at the slot, so no alert tells when its WAL comes near the limit.
          description: |
            Run `walpost status`: it shows the error of PostgreSQL.
