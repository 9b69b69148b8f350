# Alerts of walpost, for Prometheus ("rule_files"), or as the spec of a PrometheusRule.
# severity=page means that events are late, misrouted or may be lost. Any other fault has severity=ticket.
#
# All relays of one database share cluster, namespace, job and slot; the first two may be absent.
# The relays of another database must differ in one of these labels.
# "promtool test rules alerts_test.yaml" runs the tests.
groups:
  - name: walpost
    rules:
      # The findings that page, but never make a relay unready.
      - record: walpost:risks
        expr: |
          walpost_finding{severity="page",
            code=~"ids_reused|lagging|other_partitioner|publication_changed|routing_changed|topic_compacted|topic_deleted|topic_retention|wal_near_limit"}

      # Present while a relay is ready, or streams and is unready only for a reason that needs no page.
      - record: walpost:flowing
        expr: |
          group by (cluster, namespace, job, slot) (
            walpost_ready == 1
              or (walpost_slot_streaming == 1
                and ignoring (code, severity) walpost_finding{severity="ticket"}
                unless ignoring (code, severity) (walpost_finding{severity="page"} unless walpost:risks)))

      # The gaps, apart from those that are backfilled and only lack a proof.
      - record: walpost:open_gaps
        expr: max by (cluster, namespace, job, slot) ((walpost_gaps - walpost_gaps_unproven) or walpost_gaps)

      # The current time, while a slot has been flowing for two minutes. Slots that can succeed each other share a lineage:
      # their name without a polling cursor's suffix (a switch of source), or their database (a renamed slot).
      - record: walpost:established
        expr: |
          time() * group by (cluster, namespace, job, slot, lineage) (
            label_replace(walpost:flowing, "lineage", "name $1", "slot", "([^.]*).*")
              or label_replace(walpost_slot_info{database!=""}, "lineage", "database $1", "database", "(.*)"))
            and on (cluster, namespace, job, slot) (walpost:flowing and walpost:flowing offset 2m)

      # The slots that flow beside another one of their lineage. A cursor's shares count as one.
      - record: walpost:concurrent
        expr: |
          walpost:established
            and ignoring (slot) count without (slot) (walpost:established{slot!~".*[.]([2-9]|1[0-9])of[0-9]+"}) > 1

      # The slots that need no relay: one whose successor was ready beside it for at most about seven minutes, and one
      # that was never established in a job where another was, and ran for at most ten minutes, such as a mistyped name.
      # A slot whose relay keeps running or restarting is not retired.
      - record: walpost:retired
        expr: |
          (group by (cluster, namespace, job, slot) (
            max_over_time(walpost:established[3d]) < ignoring (slot) group_left max without (slot) (max_over_time(walpost:established[3d]))
              unless count_over_time(walpost:concurrent[3d:1m]) > 5)
          or (sum by (cluster, namespace, job, slot) (count_over_time(max_over_time(walpost_build_info[1m])[3d:1m])) <= 10
            unless ignoring (lineage) max_over_time(walpost:established[3d])
            and ignoring (slot, lineage) max_over_time(walpost:established[3d])))
          unless on (cluster, namespace, job, slot) (
            max_over_time(walpost_build_info[5m]) and on (cluster, namespace, job, slot) max_over_time(walpost_build_info[1h] offset 5m))

      # This alert excludes the next four, so that one cause pages once.
      - alert: WalpostNotReady
        # It also notices a relay that is gone or ends again and again, and so has no metrics. Announced
        # work silences it, unless there is a gap: that does not pass with the work. While no relay runs,
        # the end that was announced counts, as the last relay has told it.
        expr: |
          group by (cluster, namespace, job, slot) (max_over_time(walpost_build_info[3d]))
            unless on (cluster, namespace, job, slot) walpost:retired
            unless on (cluster, namespace, job, slot) max_over_time(walpost:flowing[5m])
            unless on (cluster, namespace, job, slot) (
              max by (cluster, namespace, job, slot) (max_over_time(walpost_maintenance[5m])) == 1
                unless on (cluster, namespace, job, slot) walpost:open_gaps > 0)
            unless on (cluster, namespace, job, slot) (
              last_over_time((max by (cluster, namespace, job, slot) (walpost_maintenance_end_timestamp_seconds))[4h:1m]) > time()
                unless on (cluster, namespace, job, slot) walpost_maintenance
                unless on (cluster, namespace, job, slot) last_over_time(walpost:open_gaps[4h]) > 0)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: No relay of slot {{ $labels.slot }} has been ready for 5 minutes. Events are not being published, or some may be missing in Kafka.
          runbook_url: >-
            https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#
            {{- $findings := "walpost_finding{severity='page',cluster=%q,namespace=%q,job=%q,slot=%q}" }}
            {{- with printf $findings $labels.cluster $labels.namespace $labels.job $labels.slot | query }}
            {{- . | sortByLabel "code" | first | label "code" }}{{ else }}no_relay{{ end }}
          description: |
            Run `walpost status`: it shows the cause and the fix, and works without a relay.
            PostgreSQL retains WAL for unpublished events, so check the WAL limit in its output.
            To retire the relay permanently, see "Drain and drop" in docs/operator-commands.md, and
            silence this alert for 3 days. If Patroni's configuration has the slot under `slots`, remove it
            there too; otherwise Patroni recreates the slot, which then retains WAL indefinitely.

      - alert: WalpostEventsLate
        expr: |
          min by (cluster, namespace, job, slot) (walpost_oldest_unpublished_age_seconds) > 300
            and on (cluster, namespace, job, slot) max_over_time(walpost:flowing[5m])
            unless on (cluster, namespace, job, slot) max by (cluster, namespace, job, slot) (max_over_time(walpost_maintenance[5m])) == 1
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Events of slot {{ $labels.slot }} reach Kafka {{ $value | humanizeDuration }} after their commit.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#lagging
          description: |
            The relay is running but lagging. Run `walpost status`: it shows the lag and its cause.
            After an outage the relay catches up automatically. `walpost peek` shows what each event waits for.

      - alert: WalpostOnlyQuarantine
        # The relay is ready while it sets events aside, also when those are all that come. One refused event
        # in a quiet database does not page: the quarantine has to grow for longer than the range.
        expr: |
          sum by (cluster, namespace, job, slot) (max by (cluster, namespace, job, slot, state) (delta(walpost_quarantine_events[5m]))) > 0
            unless on (cluster, namespace, job, slot) sum by (cluster, namespace, job, slot) (increase(walpost_events_published_total[5m])) > 0
            and on (cluster, namespace, job, slot) max_over_time(walpost:flowing[5m])
            unless on (cluster, namespace, job, slot) max by (cluster, namespace, job, slot) (max_over_time(walpost_maintenance[5m])) == 1
        for: 6m
        labels: {severity: page}
        annotations:
          summary: All new events of slot {{ $labels.slot }} are being quarantined, and none reaches Kafka.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#quarantined
          description: |
            Run `walpost status`: it shows the reason and the command that publishes the events. Nothing is lost.

      - alert: WalpostTopicWaiting
        # The ranges bridge a restart of the relay.
        expr: |
          max by (cluster, namespace, job, slot, topic) (max_over_time(walpost_topic_waiting_events[2m]))
            unless max by (cluster, namespace, job, slot, topic) (max_over_time(walpost_topic_waiting_events[2m]))
              <= max by (cluster, namespace, job, slot, topic) (max_over_time(walpost_topic_waiting_events[2m] offset 5m))
            and on (cluster, namespace, job, slot) max_over_time(walpost:flowing[5m])
            unless on (cluster, namespace, job, slot) ALERTS{alertname="WalpostOnlyQuarantine", alertstate="firing"}
            unless on (cluster, namespace, job, slot) max_over_time(walpost_maintenance[5m]) == 1
        for: 15m
        labels: {severity: page}
        annotations:
          summary: "{{ $value }} events of slot {{ $labels.slot }} wait for topic {{ $labels.topic }}, and their number has grown for 15 minutes."
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#quarantined
          description: |
            Run `walpost status`: it shows why the topic accepts no events, and the fix. The events are kept in quarantine.

      - alert: WalpostEventsAtRisk
        # Every finding that pages, is not why a relay is unready, and has no alert of its own.
        expr: |
          group by (cluster, namespace, job, slot, code) (
            walpost_finding{severity="page", code!~"lagging|wal_near_limit|topic_deleted"}
              and (walpost:risks or (walpost_finding and ignoring (code, severity) walpost_ready == 1)))
        for: 2m
        labels: {severity: page}
        annotations:
          summary: Events of slot {{ $labels.slot }} are misrouted or may be lost ({{ $labels.code }}).
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#{{ $labels.code }}
          description: |
            Run `walpost status`: it shows the cause and the fix.

      - alert: WalpostNeedsAttention
        # Every other fault that has no alert of its own.
        expr: |
          group by (cluster, namespace, job, slot, code) (
            walpost_finding{severity="ticket", code!~"quarantined|standby_slot|kafka_only|protection_off|slot_unchecked|wal_growing"})
            unless on (cluster, namespace, job, slot) walpost_maintenance == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The relay of slot {{ $labels.slot }} needs attention ({{ $labels.code }}).
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#{{ $labels.code }}
          description: |
            Run `walpost status`: it shows the cause and the fix.

      - alert: WalpostStandbyRelay
        expr: |
          group by (cluster, namespace, job, slot, instance) (walpost_state{state="holding"} == 1 and ignoring (state) walpost_slot_streaming == 0)
            and on (cluster, namespace, job, slot) walpost:flowing
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: Events of slot {{ $labels.slot }} are flowing, but the standby relay {{ $labels.instance }} cannot take over.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#standby_relay
          description: |
            Run `walpost status` on that instance: it shows the cause and the fix.

      - alert: WalpostWALNearLimit
        expr: max by (cluster, namespace, job, slot) (walpost_wal_guard_stage) >= 2
        for: 1m
        labels: {severity: page}
        annotations:
          summary: The WAL retained for slot {{ $labels.slot }} is near its limit. At the limit, the slot is lost or the disk fills up.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#wal_near_limit
          description: |
            Run `walpost status`: it shows the time left, what retains the WAL, and the fix.
            If you need more time and the disk has space, raise max_slot_wal_keep_size and reload PostgreSQL.

      - alert: WalpostWALHeldBack
        expr: |
          max by (cluster, namespace, job, slot) (walpost_wal_guard_stage) == 1
            or (max by (cluster, namespace, job, slot) (walpost_slot_retained_wal_bytes) > 10e9
              unless on (cluster, namespace, job, slot) walpost_slot_wal_limit_bytes
              unless on (cluster, namespace, job, slot) walpost_wal_budget_bytes)
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: PostgreSQL retains a growing amount of WAL for slot {{ $labels.slot }}.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#wal_growing
          description: |
            Run `walpost status`: it shows what retains the WAL, which may be an old transaction.
            Set max_slot_wal_keep_size in PostgreSQL; without it, retained WAL can fill the disk.

      - alert: WalpostStandbySlot
        expr: max by (cluster, namespace, job, slot) (walpost_standby_slot_problems) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: A failover would lose slot {{ $labels.slot }}, or a standby refuses the login or has a stale slot of that name that retains WAL.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#standby_slot
          description: |
            Run `walpost status`: it shows the standby and the fix.

      - alert: WalpostQuarantine
        expr: sum by (cluster, namespace, job, slot) (max by (cluster, namespace, job, slot, state) (walpost_quarantine_events)) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} events of slot {{ $labels.slot }} are quarantined. Their aggregates are blocked; others are not affected."
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#quarantined
          description: |
            Run `walpost status`: it shows the reason and the command that publishes the events.

      - alert: WalpostTopicDeleted
        expr: max by (cluster, namespace, job, slot) (walpost_deleted_topics) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: A topic of slot {{ $labels.slot }} was deleted. Its events are no longer in Kafka, and cleanup keeps all rows.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#topic_deleted
          description: |
            Run `walpost status`: it shows the topic and how to publish its events again.
            If the topic was deleted on purpose, see `walpost cleanup --help` for `--forget-topic`.

      - alert: WalpostKafkaOnly
        expr: max by (cluster, namespace, job, slot) (walpost_kafka_only_events) > 0
        labels: {severity: ticket}
        annotations:
          summary: The database has lost {{ $value }} events that Kafka has, in a failover or a restore.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#kafka_only
          description: |
            Consumers have seen these events, or will. Run `walpost kafka-only` to list them.
            After reconciling their effects, run `walpost kafka-only --close REASON`.

      - alert: WalpostProtectionOff
        expr: max by (cluster, namespace, job, slot, protection) (walpost_protection_off) == 1
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The relay of slot {{ $labels.slot }} is running without the protection "{{ $labels.protection }}".
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#protection_off
          description: |
            Events are being published, but a crash may cause duplicates, or the relay of a database clone may take over.
            Run `walpost status`: it shows the missing privilege, ACL or setting.

      - alert: WalpostCleanupStopped
        expr: |
          time() - max by (cluster, namespace, job, slot) (max_over_time(walpost_cleanup_last_success_timestamp_seconds[3d])) > 6 * 3600
            unless walpost:retired
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: Published rows of slot {{ $labels.slot }} have not been deleted for {{ $value | humanizeDuration }}. The outbox table is growing.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#cleanup_failed
          description: |
            Run `walpost cleanup --plan`: it shows which rows would be deleted and why the rest are kept.

      - alert: WalpostCannotLook
        expr: max by (cluster, namespace, job, slot) (walpost_postgres_poll_success) == 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: The relay of slot {{ $labels.slot }} cannot query the slot, so the alerts on retained WAL cannot fire.
          runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#slot_unchecked
          description: |
            Run `walpost status`: it shows the PostgreSQL error.
