# Tests of the rules in docs/monitoring.md, which TestOffsetAlerts writes to rules.yaml.
rule_files: [rules.yaml]
evaluation_interval: 1m
tests:
  - name: one unread event alerts until the offset moves
    interval: 1m
    input_series:
      - {series: 'kafka_topic_partition_current_offset{topic="blocked", partition="0"}', values: 8x29 9x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="blocked", partition="0"}', values: 8x99 9x20}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="blocked", partition="0"}', values: 0x29 1x69 0x20}
      - {series: 'kafka_topic_partition_oldest_offset{topic="blocked", partition="0"}', values: 0x79 9x40}
      - {series: 'kafka_topic_partition_current_offset{topic="first-record", partition="0"}', values: 0x29 1x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="first-record", partition="0"}', values: -1x99 1x20}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="first-record", partition="0"}', values: -1x99 0x20}
      - {series: 'kafka_topic_partition_oldest_offset{topic="first-record", partition="0"}', values: 0x120}
      - {series: 'kafka_topic_partition_current_offset{topic="busy", partition="0"}', values: 500+9x120}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="busy", partition="0"}', values: 0+9x120}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="busy", partition="0"}', values: 500x120}
      - {series: 'kafka_topic_partition_current_offset{topic="quiet", partition="0"}', values: 8x29 9x90}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="quiet", partition="0"}', values: 8x30 9x89}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="quiet", partition="0"}', values: 0x29 1 0x89}
      - {series: 'kafka_topic_partition_current_offset{topic="empty", partition="0"}', values: 0x120}
      - {series: 'kafka_consumergroup_current_offset{consumergroup="billing", topic="empty", partition="0"}', values: -1x120}
      - {series: 'kafka_consumergroup_lag{consumergroup="billing", topic="empty", partition="0"}', values: -1x120}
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
