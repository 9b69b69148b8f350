rule_files: [consumer-alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a handler hangs on one instance, and returns
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_blocked_seconds{consumer="billing", instance="a"}', values: 0+60x10 0x10}
      - {series: 'walpost_consumer_blocked_seconds{consumer="billing", instance="b"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerBlocked", consumer="billing"}', value: 1}
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: []

  - name: a lag alerts only without progress
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_lag_records{consumer="restarting"}', values: 5+1x30}
      - {series: 'walpost_consumer_messages_total{consumer="restarting", outcome="duplicate"}', values: 0+1x30}
      - {series: 'walpost_consumer_lag_records{consumer="busy"}', values: 5+1x30}
      - {series: 'walpost_consumer_messages_total{consumer="busy", outcome="applied"}', values: 0+9x30}
      - {series: 'walpost_consumer_lag_records{consumer="ignoring"}', values: 5+1x30}
      - {series: 'walpost_consumer_messages_total{consumer="ignoring", outcome="ignored"}', values: 0+9x30}
      - {series: 'walpost_consumer_lag_records{consumer="replaying"}', values: 900-9x30}
      - {series: 'walpost_consumer_lag_records{consumer="idle"}', values: 0x30}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerBlocked", consumer="restarting"}', value: 1}

  - name: a loss at a start, and while running
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_lost_records_total{consumer="started"}', values: _x70 20x90}
      - {series: 'walpost_consumer_lost_records_total{consumer="running"}', values: 0x70 3x90}
      - {series: 'walpost_consumer_lost_records_total{consumer="healthy"}', values: 0x160}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 75m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerLostRecords", consumer="started"}', value: 1}
          - {labels: '{alertname="WalpostConsumerLostRecords", consumer="running"}', value: 1}
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 140m
        exp_samples: []

  - name: a missing topic is a ticket after an hour
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_missing_topics{consumer="misspelled"}', values: 1x70}
      - {series: 'walpost_consumer_missing_topics{consumer="early"}', values: 1x50 0x20}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples: []
      - expr: count by (alertname, consumer, severity) (ALERTS{alertstate="firing"})
        eval_time: 62m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerMissingTopics", consumer="misspelled", severity="ticket"}', value: 1}

  - name: a version gap grows old
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_gap_oldest_seconds{consumer="billing"}', values: 0+60x20}
      - {series: 'walpost_consumer_parked{consumer="billing", reason="gap"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerVersionGap", consumer="billing"}', value: 1}

  - name: stale events alert only if they were never applied
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_stale_events{consumer="billing", instance="a"}', values: 0 24x5}
      - {series: 'walpost_consumer_stale_events{consumer="billing", instance="b"}', values: 0 24x5}
      - {series: 'walpost_consumer_stale_events{consumer="replaying"}', values: 0x6}
      - {series: 'walpost_consumer_messages_total{consumer="replaying", outcome="stale"}', values: 0+100x6}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerStaleEvents", consumer="billing"}', value: 1}

  - name: a parked event alerts once, unless a retry applies it
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_parked{consumer="billing", reason="failed", instance="a"}', values: 1x20}
      - {series: 'walpost_consumer_parked{consumer="billing", reason="failed", instance="b"}', values: 1x20}
      - {series: 'walpost_consumer_parked{consumer="retried", reason="failed"}', values: 1x5 0x15}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerParkedEvents", consumer="billing"}', value: 1}

  - name: events without a handler are a ticket after 15 minutes, and ignored ones never
    interval: 1m
    input_series:
      - {series: 'walpost_consumer_parked{consumer="stuck", reason="unhandled", instance="a"}', values: 3x30}
      - {series: 'walpost_consumer_parked{consumer="stuck", reason="unhandled", instance="b"}', values: 3x30}
      - {series: 'walpost_consumer_parked{consumer="deployed", reason="unhandled"}', values: 3x14 0x15}
      - {series: 'walpost_consumer_parked{consumer="rolled-back", reason="unhandled"}', values: 3x6 0x23}
      - {series: 'walpost_consumer_messages_total{consumer="rolled-back", outcome="ignored"}', values: 0x6 3+5x23}
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples: []
      - expr: count by (alertname, consumer, severity) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - {labels: '{alertname="WalpostConsumerUnhandledEvents", consumer="stuck", severity="ticket"}', value: 1}
