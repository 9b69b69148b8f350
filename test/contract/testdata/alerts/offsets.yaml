# Tests of the rules in docs/reference/consumer-alerts.md, which TestOffsetAlerts writes to rules.yaml.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: markers of a restart, a reconnect, a takeover and a late fence add up and expire, and never alert
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="walpost"}', values: 0x29 1800x149}
      - {series: 'walpost_stream_connects_total{job="walpost", result="ok"}', values: 1x59 2x119}
      - {series: 'walpost_state{job="walpost", state="streaming"}', values: 0x89 1x89}
      - {series: 'walpost_protection_off{job="walpost", protection="fence"}', values: 1x119 0x59}
      - {series: 'kafka_topic_partition_current_offset{topic="idle", partition="0"}', values: 7x29 8x29 9x29 10x29 11x59}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="idle", partition="0"}', values: 7x179}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="idle", partition="0"}', values: 0x29 1x29 2x29 3x29 4x59}
      - {series: 'kafka_topic_partition_oldest_offset{topic="idle", partition="0"}', values: 0x149 11x29}
    promql_expr_test:
      - expr: group by (alertname, topic) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 179m
        exp_samples: []

  - name: one unread event alerts until the offset moves
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="walpost"}', values: 0x120}
      - {series: 'kafka_topic_partition_current_offset{topic="blocked", partition="0"}', values: 8x29 9x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="blocked", partition="0"}', values: 7x99 9x20}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="blocked", partition="0"}', values: 1x29 2x69 0x20}
      - {series: 'kafka_topic_partition_oldest_offset{topic="blocked", partition="0"}', values: 0x79 9x40}
      - {series: 'kafka_topic_partition_current_offset{topic="first-record", partition="0"}', values: 0x29 1x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="first-record", partition="0"}', values: -1x99 1x20}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="first-record", partition="0"}', values: -1x99 0x20}
      - {series: 'kafka_topic_partition_oldest_offset{topic="first-record", partition="0"}', values: 0x120}
      - {series: 'kafka_topic_partition_current_offset{topic="busy", partition="0"}', values: 500+9x120}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="busy", partition="0"}', values: 0+9x120}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="busy", partition="0"}', values: 500x120}
      - {series: 'kafka_topic_partition_current_offset{topic="quiet", partition="0"}', values: 8x29 9x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="quiet", partition="0"}', values: 7x30 9x89}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="quiet", partition="0"}', values: 1x29 2 0x89}
    promql_expr_test:
      - expr: group by (alertname, topic) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 34m
        exp_samples: []
      - expr: group by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 36m
        exp_samples:
          - {labels: '{alertname="BillingBlocked", topic="blocked"}', value: 1}
          - {labels: '{alertname="BillingBlocked", topic="first-record"}', value: 1}
      - expr: group by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - {labels: '{alertname="BillingBlocked", topic="blocked"}', value: 1}
          - {labels: '{alertname="BillingLostRecords", topic="blocked"}', value: 1}
          - {labels: '{alertname="BillingBlocked", topic="first-record"}', value: 1}
      - expr: group by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 102m
        exp_samples: []

  - name: a block during a restart alerts at the next event
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="walpost"}', values: 0x29 1800x60}
      - {series: 'kafka_topic_partition_current_offset{topic="blocked", partition="0"}', values: 7x29 9x29 10x30}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="blocked", partition="0"}', values: 7x90}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="blocked", partition="0"}', values: 0x29 2x29 3x30}
    promql_expr_test:
      - expr: group by (alertname, topic) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 59m
        exp_samples: []
      - expr: group by (alertname, topic) (ALERTS{alertstate="firing"})
        eval_time: 66m
        exp_samples:
          - {labels: '{alertname="BillingBlocked", topic="blocked"}', value: 1}

  - name: without the relay's metrics, only large numbers alert
    interval: 1m
    input_series:
      - {series: 'kafka_topic_partition_current_offset{topic="idle", partition="0"}', values: 7x9 8x20}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="idle", partition="0"}', values: 7x30}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="idle", partition="0"}', values: 0x9 1x20}
      - {series: 'kafka_topic_partition_current_offset{topic="blocked", partition="0"}', values: 7+20x30}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="blocked", partition="0"}', values: 7x30}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="blocked", partition="0"}', values: 0+20x30}
      - {series: 'kafka_topic_partition_current_offset{topic="overtaken", partition="0"}', values: 900+9x30}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="overtaken", partition="0"}', values: 0+9x30}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="overtaken", partition="0"}', values: 900x30}
      - {series: 'kafka_topic_partition_oldest_offset{topic="overtaken", partition="0"}', values: 0x19 800x10}
    promql_expr_test:
      - expr: group by (alertname, topic) (max_over_time(ALERTS{alertstate="firing"}[3h]))
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="BillingBlocked", topic="blocked"}', value: 1}
          - {labels: '{alertname="BillingLostRecords", topic="overtaken"}', value: 1}
