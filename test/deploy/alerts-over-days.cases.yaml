# As alerts.cases.yaml, for what takes days.
rule_files: [../../docs/deploy/alerts.yaml]
evaluation_interval: 1h
tests:
  # n1 has started yesterday, n2 two weeks ago.
  - name: a node reports nothing until it has verified its disk
    interval: 4m
    input_series:
      - { series: 'logdrive_start_time_seconds{job="a", instance="n1"}', values: '1209600x5500' }
      - { series: 'logdrive_start_time_seconds{job="a", instance="n2"}', values: '60x5500' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15d
        exp_samples:
          - { labels: '{alertname="LogdriveScrubLate", instance="n2"}', value: 1 }

  - name: a chain of backups that is never replaced, but not one of last week or an unknown one
    interval: 4m
    input_series:
      - { series: 'logdrive_backup_chain_timestamp_seconds{job="old"}', values: '1x3700' }
      - { series: 'logdrive_backup_interval_seconds{job="old"}', values: '60x3700' }
      - { series: 'logdrive_backup_chain_timestamp_seconds{job="weekly"}', values: '172800x3700' }
      - { series: 'logdrive_backup_interval_seconds{job="weekly"}', values: '60x3700' }
      - { series: 'logdrive_backup_chain_timestamp_seconds{job="unknown"}', values: '0x3700' }
      - { series: 'logdrive_backup_interval_seconds{job="unknown"}', values: '60x3700' }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="LogdriveFullBackupFails", alertstate="firing"})
        eval_time: 10d
        exp_samples:
          - { labels: '{job="old"}', value: 1 }
