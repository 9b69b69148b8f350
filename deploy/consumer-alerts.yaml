# Alerts for consumers in Go, Python and Spring, which export the same metrics, for Prometheus ("rule_files") or as the spec of a PrometheusRule.
# docs/monitoring.md#alerts-for-consumers explains them. "promtool test rules consumer-alerts_test.yaml" runs the tests.
groups:
  - name: walpost-consumer
    rules:
      # Restarts and rebalances reset the blocked time, so the second condition finds a lag without any progress.
      - alert: WalpostConsumerBlocked
        expr: |
          group by (cluster, namespace, job, consumer) (
            walpost_consumer_blocked_seconds > 300
              or (min_over_time(walpost_consumer_lag_records[15m]) > 0
                and walpost_consumer_lag_records offset 15m
                and walpost_consumer_lag_records
                unless ignoring (outcome) increase(walpost_consumer_messages_total{outcome!="duplicate"}[15m]) > 0
                unless delta(walpost_consumer_lag_records[15m]) < 0))
        labels: {severity: page}
        annotations:
          summary: Consumer {{ $labels.consumer }} is blocked.
          description: A handler hangs or reports an outage, or the consumer cannot reach Kafka or its database. Its log names the cause.

      # A loss is usually found at a start, so the counter's first sample can be above zero.
      - alert: WalpostConsumerLostRecords
        expr: |
          group by (cluster, namespace, job, consumer) (
            increase(walpost_consumer_lost_records_total[1h]) > 0
              or (max_over_time(walpost_consumer_lost_records_total[1h]) > 0
                unless last_over_time(walpost_consumer_lost_records_total[1h] offset 1h)))
        labels: {severity: page}
        annotations:
          summary: Consumer {{ $labels.consumer }} may have missed records.
          description: >-
            Its log names the cause. If "records were removed before they were read", publish them again with "walpost replay".
            If "the database has no copy of the group's offset", reset the offsets after a restore; after a move
            to another database, check for parked events in the old one. This alert ends after an hour in every case.

      # A topic is often created with its first event, so this does not page.
      - alert: WalpostConsumerMissingTopics
        expr: max by (cluster, namespace, job, consumer) (walpost_consumer_missing_topics) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }} subscribes to a topic that does not exist.
          description: Its log names the topic. Correct the name, or create the topic.

      - alert: WalpostConsumerVersionGap
        expr: max by (cluster, namespace, job, consumer) (walpost_consumer_gap_oldest_seconds) > 900
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }} has waited over 15 minutes for an earlier version.
          description: The earlier event is parked, quarantined or lost. The table parked_events names the aggregate.

      - alert: WalpostConsumerStaleEvents
        expr: max by (cluster, namespace, job, consumer) (walpost_consumer_stale_events) > 0
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }} has skipped new events as stale.
          description: Check that the records' key is the aggregate's id. The view consumer_failures shows the events for a day.

      - alert: WalpostConsumerParkedEvents
        expr: max by (cluster, namespace, job, consumer, reason) (walpost_consumer_parked{reason=~"failed|crash|too_old"}) > 0
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }} has parked events ({{ $labels.reason }}).
          description: The table parked_events has the events and their errors.

      # Such events are normal during a deploy, and are ignored five minutes after the last instance with their handler has stopped.
      - alert: WalpostConsumerUnhandledEvents
        expr: max by (cluster, namespace, job, consumer) (walpost_consumer_parked{reason="unhandled"}) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }} has had events that wait for a handler for 15 minutes.
          description: >-
            Only some of its instances have a handler for their type. Finish the deploy, or roll it back.
            The view consumer_failures names the types.
