# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: one relay streams, the other waits, and nothing is wrong
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_build_info{job="w", slot="s", instance="b"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="s", instance="b"}', values: 0x60}
      - {series: 'walpost_oldest_unpublished_age_seconds{job="w", slot="s", instance="a"}', values: 0x60}
      # It has streamed before, and does not know more than that.
      - {series: 'walpost_oldest_unpublished_age_seconds{job="w", slot="s", instance="b"}', values: 0+60x60}
      - {series: 'walpost_wal_guard_stage{job="w", slot="s", instance="a"}', values: 0x60}
      - {series: 'walpost_quarantine_events{job="w", slot="s", instance="a", state="refused"}', values: 0x60}
      - {series: 'walpost_postgres_poll_success{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_protection_off{job="w", slot="s", instance="a", protection="fence"}', values: 0x60}
      - {series: 'walpost_kafka_only_events{job="w", slot="s", instance="a"}', values: 0x60}
      - {series: 'walpost_standby_slot_problems{job="w", slot="s", instance="a"}', values: 0x60}
    promql_expr_test:
      - {expr: 'ALERTS', eval_time: 59m, exp_samples: []}

  - name: Kafka is away; two relays report it, and one alert comes
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_build_info{job="w", slot="s", instance="b"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x9 0x50}
      - {series: 'walpost_ready{job="w", slot="s", instance="b"}', values: 0x60}
      - {series: 'walpost_oldest_unpublished_age_seconds{job="w", slot="s", instance="a"}', values: 0x9 0+60x50}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="WalpostNotReady", severity="page"}', value: 1}]

  - name: the slot is lost, the relay ends again and again, and its other series are gone
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x9 _x5 1 _x5 1 _x30}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x9 _x5 0 _x5 0 _x30}
      - {series: 'walpost_wal_guard_stage{job="w", slot="s", instance="a"}', values: 3x9}
    alert_rule_test:
      - {eval_time: 5m, alertname: WalpostWALNearLimit, exp_alerts: [{exp_labels: {job: w, slot: s, severity: page}, exp_annotations: {
          runbook_url: "https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#wal_near_limit",
          summary: "The WAL retained for slot s is near its limit. At the limit, the slot is lost or the disk fills up.",
          description: "Run `walpost status`: it shows the time left, what retains the WAL, and the fix.\nIf you need more time and the disk has space, raise max_slot_wal_keep_size and reload PostgreSQL.\n"}}]}
      - {eval_time: 30m, alertname: WalpostWALNearLimit, exp_alerts: []}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{alertname="WalpostNotReady"}', value: 1}]

  - name: somebody has deleted the relay yesterday
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x9}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x9}
      - {series: 'walpost_build_info{job="w", slot="other", instance="c"}', values: 1x1900}
      - {series: 'walpost_ready{job="w", slot="other", instance="c"}', values: 1x1900}
    promql_expr_test:
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing"})
        eval_time: 30h
        exp_samples: [{labels: '{alertname="WalpostNotReady", slot="s"}', value: 1}]

  - name: a restart of three minutes, in another pod
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x9}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x9}
      - {series: 'walpost_build_info{job="w", slot="s", instance="b"}', values: _x12 1x40}
      - {series: 'walpost_ready{job="w", slot="s", instance="b"}', values: _x12 1x40}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[50m])', eval_time: 50m, exp_samples: []}

  - name: the relay is ready and behind
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_oldest_unpublished_age_seconds{job="w", slot="s", instance="a"}', values: 0+60x60}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: []}
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="WalpostEventsLate", severity="page"}', value: 1}]

  - name: announced work silences delays, and neither the WAL nor a gap
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x60}
      - {series: 'walpost_build_info{job="w", slot="t", instance="b"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 0x60}
      - {series: 'walpost_ready{job="w", slot="t", instance="b"}', values: 1x60}
      - {series: 'walpost_oldest_unpublished_age_seconds{job="w", slot="t", instance="b"}', values: 600x60}
      - {series: 'walpost_build_info{job="w", slot="gap", instance="c"}', values: 1x60}
      - {series: 'walpost_ready{job="w", slot="gap", instance="c"}', values: 0x60}
      - {series: 'walpost_gaps{job="w", slot="gap", instance="c"}', values: 1x60}
      - {series: 'walpost_maintenance{job="w", slot="gap", instance="c"}', values: 1x60}
      - {series: 'walpost_maintenance{job="w", slot="s", instance="a"}', values: 1x30 0x30}
      - {series: 'walpost_maintenance{job="w", slot="t", instance="b"}', values: 1x30 0x30}
      - {series: 'walpost_wal_guard_stage{job="w", slot="s", instance="a"}', values: 2x60}
    promql_expr_test:
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WalpostWALNearLimit", slot="s"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="gap"}', value: 1}
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples:
          - {labels: '{alertname="WalpostWALNearLimit", slot="s"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="gap"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="s"}', value: 1}
          - {labels: '{alertname="WalpostEventsLate", slot="t"}', value: 1}

  - name: the relays are stopped in announced work, which ends at minute 60, or was ended at minute 5
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s", instance="a"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="w", slot="s", instance="a"}', values: 1x10 stale}
      - {series: 'walpost_maintenance{job="w", slot="s", instance="a"}', values: 1x10 stale}
      - {series: 'walpost_maintenance_end_timestamp_seconds{job="w", slot="s", instance="a"}', values: 3600x10 stale}
      - {series: 'walpost_build_info{job="w", slot="ended", instance="b"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="w", slot="ended", instance="b"}', values: 1x10 stale}
      - {series: 'walpost_maintenance{job="w", slot="ended", instance="b"}', values: 1x4 0x5 stale}
      - {series: 'walpost_maintenance_end_timestamp_seconds{job="w", slot="ended", instance="b"}', values: 3600x4 0x5 stale}
      - {series: 'walpost_maintenance_end_timestamp_seconds{job="w", slot="ended", instance="replaced"}', values: 3600x2 stale}
    promql_expr_test:
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing"})
        eval_time: 50m
        exp_samples: [{labels: '{alertname="WalpostNotReady", slot="ended"}', value: 1}]
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing"})
        eval_time: 70m
        exp_samples:
          - {labels: '{alertname="WalpostNotReady", slot="ended"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="s"}', value: 1}

  - name: 12 GB are a ticket only where the server has no limit, which the guard compares them with
    interval: 1m
    input_series:
      - {series: 'walpost_slot_retained_wal_bytes{job="w", slot="none", instance="a"}', values: 12000000000x60}
      - {series: 'walpost_slot_retained_wal_bytes{job="w", slot="large", instance="b"}', values: 12000000000x60}
      - {series: 'walpost_slot_wal_limit_bytes{job="w", slot="large", instance="b"}', values: 100000000000x60}
      - {series: 'walpost_slot_retained_wal_bytes{job="w", slot="budget", instance="d"}', values: 12000000000x60}
      - {series: 'walpost_wal_budget_bytes{job="w", slot="budget", instance="d"}', values: 100000000000x60}
      - {series: 'walpost_wal_guard_stage{job="w", slot="notice", instance="c"}', values: 1x60}
    promql_expr_test:
      - expr: count by (alertname, slot, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WalpostWALHeldBack", slot="none", severity="ticket"}', value: 1}
          - {labels: '{alertname="WalpostWALHeldBack", slot="notice", severity="ticket"}', value: 1}

  - name: the quarantine pages when it gets all events, and only then
    interval: 1m
    input_series:
      - {series: 'walpost_ready{job="w", slot="all"}', values: 1x60}
      - {series: 'walpost_quarantine_events{job="w", slot="all", state="refused"}', values: 0x9 100+100x50}
      - {series: 'walpost_events_published_total{job="w", slot="all", topic="t"}', values: 0+100x9 900x50}
      - {series: 'walpost_ready{job="w", slot="some"}', values: 1x60}
      - {series: 'walpost_quarantine_events{job="w", slot="some", state="held"}', values: 0x9 100+100x50}
      - {series: 'walpost_events_published_total{job="w", slot="some", topic="t"}', values: 0+100x60}
      - {series: 'walpost_ready{job="w", slot="quiet"}', values: 1x60}
      - {series: 'walpost_quarantine_events{job="w", slot="quiet", state="refused"}', values: 0x13 1x46}
      - {series: 'walpost_ready{job="w", slot="announced"}', values: 1x60}
      - {series: 'walpost_maintenance{job="w", slot="announced"}', values: 1x60}
      - {series: 'walpost_quarantine_events{job="w", slot="announced", state="refused"}', values: 0x9 100+100x50}
    promql_expr_test:
      - expr: count by (alertname, slot) (count_over_time(ALERTS{alertstate="firing", severity="page"}[1h]))
        eval_time: 59m
        exp_samples:
          - {labels: '{alertname="WalpostOnlyQuarantine", slot="all"}', value: 1}

  - name: what waits for the morning
    interval: 1m
    input_series:
      # Both relays show the same quarantine: it is counted once.
      - {series: 'walpost_quarantine_events{job="w", slot="s", instance="a", state="refused"}', values: 1x600}
      - {series: 'walpost_quarantine_events{job="w", slot="s", instance="a", state="held"}', values: 2x600}
      - {series: 'walpost_quarantine_events{job="w", slot="s", instance="b", state="refused"}', values: 1x600}
      - {series: 'walpost_quarantine_events{job="w", slot="s", instance="b", state="held"}', values: 2x600}
      - {series: 'walpost_kafka_only_events{job="w", slot="s", instance="a"}', values: 7x600}
      - {series: 'walpost_standby_slot_problems{job="w", slot="s", instance="a"}', values: 1x600}
      - {series: 'walpost_protection_off{job="w", slot="s", instance="a", protection="fence"}', values: 1x600}
      - {series: 'walpost_protection_off{job="w", slot="s", instance="a", protection="copy"}', values: 0x600}
      - {series: 'walpost_postgres_poll_success{job="w", slot="s", instance="a"}', values: 0x600}
      # A restart forgets when the last cleanup was.
      - {series: 'walpost_cleanup_last_success_timestamp_seconds{job="w", slot="s", instance="a"}', values: 60x5}
    alert_rule_test:
      - eval_time: 30m
        alertname: WalpostQuarantine
        exp_alerts:
          - exp_labels: {job: w, slot: s, severity: ticket}
            exp_annotations:
              runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#quarantined
              summary: 3 events of slot s are quarantined. Their aggregates are blocked; others are not affected.
              description: "Run `walpost status`: it shows the reason and the command that publishes the events.\n"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing", severity="ticket"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="WalpostQuarantine"}', value: 1}
          - {labels: '{alertname="WalpostKafkaOnly"}', value: 1}
          - {labels: '{alertname="WalpostStandbySlot"}', value: 1}
          - {labels: '{alertname="WalpostProtectionOff"}', value: 1}
          - {labels: '{alertname="WalpostCannotLook"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing", alertname="WalpostCleanupStopped"})
        eval_time: 7h
        exp_samples: [{labels: '{alertname="WalpostCleanupStopped"}', value: 1}]

  - name: the severity follows from the findings
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="routed"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="routed"}', values: 1x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="routed"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="routed", code="routing_changed", severity="page"}', values: 1x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="unproven"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="unproven"}', values: 0x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="unproven"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="unproven", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="late"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="late"}', values: 0x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="late"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="late", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_oldest_unpublished_age_seconds{cluster="eu", namespace="prod", slot="late"}', values: 600x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="both"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="both"}', values: 0x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="both"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="both", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="both", code="gap", severity="page"}', values: 1x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="deleted"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="deleted"}', values: 1x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="deleted"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="deleted", code="topic_deleted", severity="page"}', values: 1x30}
      - {series: 'walpost_deleted_topics{cluster="eu", namespace="prod", slot="deleted"}', values: 1x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="announced"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="announced"}', values: 0x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="announced"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="announced", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="announced", code="kafka_unreachable", severity="page"}', values: 1x30}
      - {series: 'walpost_maintenance{cluster="eu", namespace="prod", slot="announced"}', values: 1x30}
      - {series: 'walpost_gaps{cluster="eu", namespace="prod", slot="announced"}', values: 1x30}
      - {series: 'walpost_gaps_unproven{cluster="eu", namespace="prod", slot="announced"}', values: 1x30}
      - {series: 'walpost_build_info{cluster="eu", namespace="prod", slot="pair"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="pair"}', values: 1x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="pair"}', values: 1x30}
      - {series: 'walpost_ready{cluster="eu", namespace="prod", slot="pair", instance="b"}', values: 0x30}
      - {series: 'walpost_slot_streaming{cluster="eu", namespace="prod", slot="pair", instance="b"}', values: 0x30}
      - {series: 'walpost_state{cluster="eu", namespace="prod", slot="pair", instance="b", state="holding"}', values: 1x30}
      - {series: 'walpost_finding{cluster="eu", namespace="prod", slot="pair", instance="b", code="postgres_unreachable", severity="page"}', values: 1x30}
      # Healthy relays elsewhere hide nothing.
      - {series: 'walpost_ready{cluster="eu", namespace="staging", slot="both"}', values: 1x30}
      - {series: 'walpost_ready{cluster="us", namespace="prod", slot="both"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, slot, severity) (ALERTS{alertstate="firing", cluster="eu", namespace="prod"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="WalpostEventsAtRisk", slot="routed", severity="page"}', value: 1}
          - {labels: '{alertname="WalpostNeedsAttention", slot="unproven", severity="ticket"}', value: 1}
          - {labels: '{alertname="WalpostNeedsAttention", slot="late", severity="ticket"}', value: 1}
          - {labels: '{alertname="WalpostEventsLate", slot="late", severity="page"}', value: 1}
          - {labels: '{alertname="WalpostNeedsAttention", slot="both", severity="ticket"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="both", severity="page"}', value: 1}
          - {labels: '{alertname="WalpostTopicDeleted", slot="deleted", severity="page"}', value: 1}
          - {labels: '{alertname="WalpostStandbyRelay", slot="pair", severity="ticket"}', value: 1}
    alert_rule_test:
      - eval_time: 25m
        alertname: WalpostNotReady
        exp_alerts:
          - exp_labels: {cluster: eu, namespace: prod, slot: both, severity: page}
            exp_annotations:
              summary: No relay of slot both has been ready for 5 minutes. Events are not being published, or some may be missing in Kafka.
              runbook_url: https://github.com/walpost/walpost/blob/main/docs/reference/codes.md#gap
              description: |
                Run `walpost status`: it shows the cause and the fix, and works without a relay.
                PostgreSQL retains WAL for unpublished events, so check the WAL limit in its output.
                To retire the relay permanently, see "Drain and drop" in docs/operator-commands.md, and
                silence this alert for 3 days. If Patroni's configuration has the slot under `slots`, remove it
                there too; otherwise Patroni recreates the slot, which then retains WAL indefinitely.

  - name: an unproven gap hides no other risk
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{slot="compacted"}', values: 1x30}
      - {series: 'walpost_ready{slot="compacted"}', values: 0x30}
      - {series: 'walpost_slot_streaming{slot="compacted"}', values: 1x30}
      - {series: 'walpost_maintenance{slot="compacted"}', values: 1x30}
      - {series: 'walpost_finding{slot="compacted", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_finding{slot="compacted", code="topic_compacted", severity="page"}', values: 1x30}
      - {series: 'walpost_build_info{slot="routed"}', values: 1x30}
      - {series: 'walpost_ready{slot="routed"}', values: 0x30}
      - {series: 'walpost_slot_streaming{slot="routed"}', values: 1x30}
      - {series: 'walpost_maintenance{slot="routed"}', values: 0x30}
      - {series: 'walpost_finding{slot="routed", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_finding{slot="routed", code="routing_changed", severity="page"}', values: 1x30}
      - {series: 'walpost_build_info{slot="moved"}', values: 1x30}
      - {series: 'walpost_ready{slot="moved"}', values: 0x30}
      - {series: 'walpost_slot_streaming{slot="moved"}', values: 1x30}
      - {series: 'walpost_maintenance{slot="moved"}', values: 0x30}
      - {series: 'walpost_finding{slot="moved", code="gap_unproven", severity="ticket"}', values: 1x30}
      - {series: 'walpost_finding{slot="moved", code="kafka_moved", severity="page"}', values: 1x30}
    promql_expr_test:
      - expr: count by (alertname, slot) (ALERTS{alertstate="firing", severity="page"})
        eval_time: 25m
        exp_samples:
          - {labels: '{alertname="WalpostEventsAtRisk", slot="compacted"}', value: 1}
          - {labels: '{alertname="WalpostEventsAtRisk", slot="routed"}', value: 1}
          - {labels: '{alertname="WalpostNotReady", slot="moved"}', value: 1}

  - name: a switch of source, a renamed slot and a mistyped one never page
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="switch", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="switch", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_cleanup_last_success_timestamp_seconds{job="switch", slot="s"}', values: -20000x10 stale}
      - {series: 'walpost_build_info{job="switch", slot="s.poll"}', values: _x12 1x50}
      - {series: 'walpost_ready{job="switch", slot="s.poll"}', values: _x12 1x50}
      - {series: 'walpost_build_info{job="back", slot="s"}', values: 1x10 stale _x19 1x30}
      - {series: 'walpost_ready{job="back", slot="s"}', values: 1x10 stale _x19 1x30}
      - {series: 'walpost_build_info{job="back", slot="s.poll"}', values: _x11 1x19 stale}
      - {series: 'walpost_ready{job="back", slot="s.poll"}', values: _x11 1x19 stale}
      - {series: 'walpost_build_info{job="shares", slot="s.poll.1of2"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="shares", slot="s.poll.1of2"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="shares", slot="s.poll.2of2"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="shares", slot="s.poll.2of2"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="shares", slot="s"}', values: _x12 1x50}
      - {series: 'walpost_ready{job="shares", slot="s"}', values: _x12 1x50}
      - {series: 'walpost_build_info{job="rename", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="rename", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_slot_info{job="rename", slot="s", database="shop"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="rename", slot="t"}', values: _x12 1x50}
      - {series: 'walpost_ready{job="rename", slot="t"}', values: _x12 1x50}
      - {series: 'walpost_slot_info{job="rename", slot="t", database="shop"}', values: _x12 1x50}
      - {series: 'walpost_build_info{job="typo", slot="s"}', values: 1x60}
      - {series: 'walpost_ready{job="typo", slot="s"}', values: 1x30 0x29}
      - {series: 'walpost_maintenance{job="typo", slot="s"}', values: 0x29 1x30}
      - {series: 'walpost_build_info{job="typo", slot="missing"}', values: _x10 1 stale}
      - {series: 'walpost_ready{job="typo", slot="missing"}', values: _x10 0 stale}
      - {series: 'walpost_build_info{job="typo", slot="created"}', values: _x10 1 stale}
      - {series: 'walpost_ready{job="typo", slot="created"}', values: _x10 1 stale}
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertstate="firing"}[1h])
        eval_time: 60m
        exp_samples: []

  - name: a relay that disappears or never becomes ready pages beside other relays
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="neighbor", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="neighbor", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_slot_info{job="neighbor", slot="s", database="shop"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="neighbor", slot="s.poll"}', values: 1x60}
      - {series: 'walpost_ready{job="neighbor", slot="s.poll"}', values: 1x60}
      - {series: 'walpost_build_info{job="neighbor", slot="t"}', values: 1x60}
      - {series: 'walpost_ready{job="neighbor", slot="t"}', values: 1x60}
      - {series: 'walpost_slot_info{job="neighbor", slot="t", database="shop"}', values: 1x60}
      - {series: 'walpost_build_info{job="newcomer", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="newcomer", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_slot_info{job="newcomer", slot="s", database="shop"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="newcomer", slot="t"}', values: _x12 1x50}
      - {series: 'walpost_ready{job="newcomer", slot="t"}', values: _x12 1x50}
      - {series: 'walpost_slot_info{job="newcomer", slot="t", database="billing"}', values: _x12 1x50}
      - {series: 'walpost_build_info{job="successor", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="successor", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="successor", slot="s.poll"}', values: _x12 1x10 stale}
      - {series: 'walpost_ready{job="successor", slot="s.poll"}', values: _x12 1x10 stale}
      - {series: 'walpost_build_info{job="typo", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_ready{job="typo", slot="s"}', values: 1x10 stale}
      - {series: 'walpost_slot_info{job="typo", slot="s", database="shop"}', values: 1x10 stale}
      - {series: 'walpost_build_info{job="typo", slot="created"}', values: _x12 1 stale}
      - {series: 'walpost_ready{job="typo", slot="created"}', values: _x12 1 stale}
      - {series: 'walpost_slot_info{job="typo", slot="created", database="shop"}', values: _x12 1 stale}
      - {series: 'walpost_build_info{job="unready", slot="s"}', values: 1x60}
      - {series: 'walpost_ready{job="unready", slot="s"}', values: 0x60}
      - {series: 'walpost_build_info{job="unready", slot="t"}', values: 1x60}
      - {series: 'walpost_ready{job="unready", slot="t"}', values: 1x60}
      - {series: 'walpost_build_info{job="gave up", slot="s"}', values: 1x30 stale}
      - {series: 'walpost_ready{job="gave up", slot="s"}', values: 0x30 stale}
      - {series: 'walpost_build_info{job="gave up", slot="t"}', values: 1x60}
      - {series: 'walpost_ready{job="gave up", slot="t"}', values: 1x60}
      - {series: 'walpost_build_info{job="alone", slot="s"}', values: 1 stale}
      - {series: 'walpost_ready{job="alone", slot="s"}', values: 0 stale}
    promql_expr_test:
      - expr: count by (job, slot) (ALERTS{alertname="WalpostNotReady", alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - {labels: '{job="neighbor", slot="s"}', value: 1}
          - {labels: '{job="newcomer", slot="s"}', value: 1}
          - {labels: '{job="successor", slot="s.poll"}', value: 1}
          - {labels: '{job="typo", slot="s"}', value: 1}
          - {labels: '{job="unready", slot="s"}', value: 1}
          - {labels: '{job="gave up", slot="s"}', value: 1}
          - {labels: '{job="alone", slot="s"}', value: 1}

  - name: the page for a deleted topic ends when the topic is forgotten
    interval: 1m
    input_series:
      - {series: 'walpost_build_info{job="w", slot="s"}', values: 1x20}
      - {series: 'walpost_ready{job="w", slot="s"}', values: 1x20}
      - {series: 'walpost_deleted_topics{job="w", slot="s"}', values: 1x10 0x9}
      - {series: 'walpost_finding{job="w", slot="s", code="topic_deleted", severity="page"}', values: 1x10 stale}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="WalpostTopicDeleted"}', value: 1}
      - expr: ALERTS
        eval_time: 11m
        exp_samples: []

  - name: a topic pages while its waiting events keep growing, also across a takeover
    interval: 1m
    input_series:
      - {series: 'walpost_ready{job="w", slot="s"}', values: 1x60}
      - {series: 'walpost_topic_waiting_events{job="w", slot="s", topic="growing", instance="a"}', values: 10+10x7 stale}
      - {series: 'walpost_topic_waiting_events{job="w", slot="s", topic="growing", instance="b"}', values: _x9 100+10x21 stale}
      - {series: 'walpost_topic_waiting_events{job="w", slot="s", topic="burst", instance="a"}', values: 10+10x5 60x54}
      - {series: 'walpost_ready{job="w", slot="announced"}', values: 1x60}
      - {series: 'walpost_maintenance{job="w", slot="announced"}', values: 1x60}
      - {series: 'walpost_topic_waiting_events{job="w", slot="announced", topic="t", instance="a"}', values: 10+10x60}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, severity, topic) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="WalpostTopicWaiting", severity="page", topic="growing"}', value: 1}
      - expr: ALERTS{alertstate="firing"}
        eval_time: 35m
        exp_samples: []
