# What docs/deploy/alerts.yaml fires on, and what it does not: promtool test rules test/deploy/alerts.cases.yaml
# Times are minutes from 1970 on, with one scrape a minute. `_` is a failed scrape.
rule_files: [../../docs/deploy/alerts.yaml]
evaluation_interval: 1m
tests:
  # A restart of n1, which leads 40 partitions: two minutes without an answer, then counters from 0. The others elect leaders,
  # the coordinator of the group moves, and the partitions of the topic are counted at other nodes.
  - name: silent through a restart
    interval: 1m
    input_series:
      - { series: 'logdrive_ready{job="a", instance="n1"}', values: '1x20 0 stale _ 0 0 1x40' }
      - { series: 'logdrive_ready{job="a", instance="n2"}', values: '1x70' }
      - { series: 'up{job="a", instance="n1"}', values: '1x21 0 0 1x42' }
      - { series: 'logdrive_build_info{job="a", instance="n1"}', values: '1x21 stale _ 1x42' }
      - { series: 'logdrive_build_info{job="a", instance="n2"}', values: '1x70' }
      - { series: 'up{job="logdrive-single", instance="n1"}', values: '1x21 0 0 1x42' }
      - { series: 'logdrive_build_info{job="logdrive-single", instance="n1"}', values: '1x21 stale _ 1x42' }
      - { series: 'logdrive_check_ok{job="a", instance="n1", check="recovered"}', values: '1x20 1 stale _ 0 0 1x40' }
      - { series: 'logdrive_check_ok{job="a", instance="n2", check="leaders"}', values: '1x20 0 0 1x50' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n2", peer="n1"}', values: '1x20 0 0 0 1x50' }
      - { series: 'logdrive_follower_lag_seconds{job="a", instance="n2", peer="n1"}', values: '0x20 60 120 180 200 90 0x48' }
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n1"}', values: '900x21 stale _ 0 40 80x40' }
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n2"}', values: '900x20 940 940 940 980x50' }
      - { series: 'logdrive_wal_damage_total{job="a", instance="n1"}', values: '7x21 stale _ 0x42' }
      - { series: 'logdrive_wal_repairs_total{job="a", instance="n1"}', values: '7x21 stale _ 0x42' }
      - { series: 'logdrive_scrub_damage_total{job="a", instance="n1"}', values: '7x21 stale _ 0x42' }
      - { series: 'logdrive_start_time_seconds{job="a", instance="n1"}', values: '0x21 stale _ 1380x42' }
      - { series: 'logdrive_topic_tail{job="a", instance="n1", topic="t"}', values: '0+600x21 stale _ 0x5 16800+600x40' }
      - { series: 'logdrive_topic_tail{job="a", instance="n2", topic="t"}', values: '0+600x20 25200+1200x7 16800+600x40' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="g", topic="t"}', values: '90x21 stale _x45' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n2", group="g", topic="t"}', values: '_x21 3000 90x45' }
      - { series: 'logdrive_queue_oldest_seconds{job="a", instance="n1", topic="t", queue="q"}', values: '5x21 stale _x45' }
      - { series: 'logdrive_queue_oldest_seconds{job="a", instance="n2", topic="t", queue="q"}', values: '_x21 130 5x45' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n2", topic="t", queue="q", reason="no-worker"}', values: '_x21 20 0x45' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n2", topic="t", queue="q", reason="no-worker"}', values: '_x21 20 0x45' }
      - { series: 'logdrive_queue_dead{job="a", instance="n2", topic="t", queue="q"}', values: '0x66' }
      - { series: 'logdrive_relay_stopped{job="a", instance="n2"}', values: '0x20 1 1 0x50' }
      - { series: 'logdrive_limit_used_ratio{job="a", instance="n1", limit="streams.memoryBytes"}', values: '0.5x21 stale _ 0.9 0.9 0.5x40' }
      - { series: 'logdrive_logins_refused_total{job="a", instance="n1"}', values: '500x21 stale _ 0x42' }
      - { series: 'logdrive_archive_failures_total{job="a", instance="n1"}', values: '7x21 stale _ 0 2 3x40' }
      - { series: 'logdrive_archive_waiting_seconds{job="a", instance="n1"}', values: '5x21 stale _ 200 260 5x40' }
      - { series: 'logdrive_archive_missing_objects{job="a", instance="n1"}', values: '0x21 stale _ _ 0x41' }
      - { series: 'logdrive_archive_contested{job="a", instance="n1"}', values: '0x21 stale _ _ 0x41' }
      - { series: 'logdrive_transactions_stalled{job="a", instance="n2"}', values: '0x20 3 3 3 0x50' }
      - { series: 'logdrive_transactions_log_used_ratio{job="a", instance="n2"}', values: '0x20 0.1 0.2 0.3 0x50' }
    promql_expr_test: &silent
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[1d])', eval_time: 70m, exp_samples: [] }

  # 200 partitions get their first leaders, and a group begins at their start.
  - name: silent after a new topic
    interval: 1m
    input_series:
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n1"}', values: '3x20 203x50' }
      - { series: 'logdrive_check_ok{job="a", instance="n1", check="leaders"}', values: '1x20 0 1x50' }
      - { series: 'logdrive_ready{job="a", instance="n1"}', values: '1x70' }
      - { series: 'logdrive_topic_tail{job="a", instance="n1", topic="new"}', values: '_x20 0 100000+6000x50' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="g", topic="new"}', values: '_x20 0 100000-10000x9 50x41' }
    promql_expr_test: *silent

  # Five nodes, one every four minutes, each with 20 partitions that move away and come back.
  - name: silent through an upgrade
    interval: 1m
    input_series:
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n5"}', values: '0x3 20 40 40 40 60 80 80 80 100 120 120 120 140 160x50' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n5", peer="n1"}', values: '1x3 0 0 1x60' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n5", peer="n2"}', values: '1x7 0 0 1x60' }
      - { series: 'logdrive_ready{job="a", instance="n1"}', values: '1x3 stale 0 1x60' }
      - { series: 'logdrive_ready{job="a", instance="n2"}', values: '1x7 stale 0 1x60' }
    promql_expr_test: *silent

  # `a` has died, the targets of `b` have left service discovery, and `logdrive-new` has never answered. `c` has lost one
  # node of two, and `database` is somebody else's job.
  - name: clusters and nodes that Prometheus does not reach
    interval: 1m
    input_series:
      - { series: 'up{job="a", instance="n1"}', values: '1x5 0x120' }
      - { series: 'logdrive_build_info{job="a", instance="n1"}', values: '1x5 stale' }
      - { series: 'up{job="b", instance="n1"}', values: '1x5 stale' }
      - { series: 'logdrive_build_info{job="b", instance="n1"}', values: '1x5 stale' }
      - { series: 'up{job="logdrive-new", instance="n1"}', values: '0x125' }
      - { series: 'up{job="c", instance="n1"}', values: '1x5 0x120' }
      - { series: 'up{job="c", instance="n2"}', values: '1x125' }
      - { series: 'logdrive_build_info{job="c", instance="n2"}', values: '1x125' }
      - { series: 'up{job="database", instance="d1"}', values: '0x125' }
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="LogdriveClusterDown", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveClusterDown", job="b"}', value: 1 }
          - { labels: '{alertname="LogdriveClusterDown", job="logdrive-new"}', value: 1 }
          - { labels: '{alertname="LogdriveScrapeFails", job="c", instance="n1"}', value: 1 }

  - name: a node that is not ready, one that is ready but has a full disk, and one that is gone
    interval: 1m
    input_series:
      - { series: 'logdrive_ready{job="a", instance="n1"}', values: '0x20' }
      - { series: 'logdrive_check_ok{job="a", instance="n1", check="catalog"}', values: '0x20' }
      - { series: 'logdrive_ready{job="a", instance="n2"}', values: '1x20' }
      - { series: 'logdrive_check_ok{job="a", instance="n2", check="disk"}', values: '0x20' }
      - { series: 'logdrive_disk_space_level{job="a", instance="n1"}', values: '1x20' }
      - { series: 'logdrive_disk_space_level{job="a", instance="n2"}', values: '2x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n1", peer="n2"}', values: '0x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n3", peer="n2"}', values: '1x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n1", peer="n4"}', values: '0x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n3", peer="n4"}', values: '0x20' }
    promql_expr_test:
      - expr: count by (alertname, instance, peer, check) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="LogdriveNotReady", instance="n1"}', value: 1 }
          - { labels: '{alertname="LogdriveCheckFails", instance="n2", check="disk"}', value: 1 }
          - { labels: '{alertname="LogdriveDiskAlmostFull", instance="n1"}', value: 1 }
          - { labels: '{alertname="LogdriveDiskFull", instance="n2"}', value: 1 }
          - { labels: '{alertname="LogdriveNodeUnreachable", peer="n4"}', value: 1 }

  # n3 is fetching its backlog after a start, and n4 is down.
  - name: a node that lags
    interval: 1m
    input_series:
      - { series: 'logdrive_follower_lag_seconds{job="a", instance="n1", peer="n2"}', values: '20x20' }
      - { series: 'logdrive_follower_lag_seconds{job="a", instance="n1", peer="n3"}', values: '900x20' }
      - { series: 'logdrive_follower_lag_seconds{job="a", instance="n1", peer="n4"}', values: '0+60x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n1", peer="n2"}', values: '1x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n1", peer="n3"}', values: '1x20' }
      - { series: 'logdrive_raft_peer_up{job="a", instance="n1", peer="n4"}', values: '0x20' }
      - { series: 'logdrive_ready{job="a", instance="n3"}', values: '0x20' }
      - { series: 'logdrive_check_ok{job="a", instance="n3", check="backlog"}', values: '0x20' }
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="LogdriveFollowerLags", peer="n3"}', value: 1 }
          - { labels: '{alertname="LogdriveNodeUnreachable", peer="n4"}', value: 1 }

  - name: damage that is repaired, damage that is not, and a stopped partition
    interval: 1m
    input_series:
      - { series: 'logdrive_wal_damage_total{job="a", instance="n1"}', values: '0x5 4x40' }
      - { series: 'logdrive_wal_repairs_total{job="a", instance="n1"}', values: '0x6 4x40' }
      - { series: 'logdrive_scrub_damage_total{job="a", instance="n1"}', values: '0x5 1x40' }
      - { series: 'logdrive_wal_damage_total{job="a", instance="n2"}', values: '0x5 4x40' }
      - { series: 'logdrive_wal_repairs_total{job="a", instance="n2"}', values: '0x6 1x40' }
      - { series: 'logdrive_partitions_stopped{job="a", instance="n3"}', values: '0x5 1x40' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="LogdriveDiskFails", instance="n1"}', value: 1 }
          - { labels: '{alertname="LogdriveDamageRemains", instance="n2"}', value: 1 }
          - { labels: '{alertname="LogdrivePartitionStopped", instance="n3"}', value: 1 }

  # n1 has run for 15 days and verified nothing, n2 has a day ago, and n3 started yesterday. Times before 1970 are negative.
  - name: a disk that is not verified, and a certificate that expires
    interval: 1m
    input_series:
      - { series: 'logdrive_start_time_seconds{job="a", instance="n1"}', values: '-1296000x90' }
      - { series: 'logdrive_start_time_seconds{job="a", instance="n2"}', values: '-1296000x90' }
      - { series: 'logdrive_scrub_last_round_time_seconds{job="a", instance="n2"}', values: '-86400x90' }
      - { series: 'logdrive_start_time_seconds{job="a", instance="n3"}', values: '-86400x90' }
      - { series: 'logdrive_certificate_expiry_time_seconds{job="a", instance="n1", port="client"}', values: '2505600x90' }
      - { series: 'logdrive_certificate_expiry_time_seconds{job="a", instance="n2", port="client"}', values: '2678400x90' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="LogdriveScrubLate", instance="n1"}', value: 1 }
          - { labels: '{alertname="LogdriveCertificateExpires", instance="n1"}', value: 1 }

  - name: leaders that change every minute
    interval: 1m
    input_series:
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n1"}', values: '0+2x60' }
      - { series: 'logdrive_raft_leader_changes_total{job="a", instance="n2"}', values: '0x60' }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 45m
        exp_samples:
          - { labels: '{alertname="LogdriveElections", instance="n1"}', value: 1 }

  # The topic gets 100 records a minute. `slow` has stopped, `busy` is always half a minute behind, and `rare` has left the
  # last record of a topic that gets no more.
  - name: groups that are behind
    interval: 1m
    input_series:
      - { series: 'logdrive_topic_tail{job="a", instance="n1", topic="t"}', values: '0+50x60' }
      - { series: 'logdrive_topic_tail{job="a", instance="n2", topic="t"}', values: '0+50x60' }
      - { series: 'logdrive_topic_tail{job="a", instance="n2", topic="idle"}', values: '8x60' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="slow", topic="t"}', values: '0+100x60' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="busy", topic="t"}', values: '50x60' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="rare", topic="idle"}', values: '1x60' }
      - { series: 'logdrive_group_lag_records{job="a", instance="n1", group="done", topic="idle"}', values: '0x60' }
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveGroupBehind", group="slow"}', value: 1 }
          - { labels: '{alertname="LogdriveGroupBehind", group="rare"}', value: 1 }

  - name: schedules that fail or have no process, also across a change of the leader
    interval: 1m
    input_series:
      - { series: 'logdrive_schedule_failing{job="a", instance="n1", schedule="payouts"}', values: '1x30 stale' }
      - { series: 'logdrive_schedule_failing{job="a", instance="n2", schedule="payouts"}', values: '_x31 1x20' }
      - { series: 'logdrive_schedule_failing{job="a", instance="n2", schedule="retried"}', values: '_x35 1x8' }
      - { series: 'logdrive_schedule_overdue{job="a", instance="n2", schedule="report"}', values: '_x31 1x20' }
    promql_expr_test:
      - expr: count by (alertname, schedule) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveScheduleFailing", schedule="payouts"}', value: 1 }
          - { labels: '{alertname="LogdriveScheduleOverdue", schedule="report"}', value: 1 }

  - name: stalled queues, but not one that completes jobs on another node
    interval: 1m
    input_series:
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n1", topic="t", queue="mails", reason="no-worker"}', values: '0+60x20' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n2", topic="t", queue="mails", reason="no-worker"}', values: '0x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n1", topic="t", queue="mails", reason="no-worker"}', values: '0+60x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n2", topic="t", queue="mails", reason="no-worker"}', values: '0+60x20' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n1", topic="t", queue="bills", reason="failing"}', values: '0+60x20' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n2", topic="t", queue="bills", reason="failing"}', values: '0x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n1", topic="t", queue="bills", reason="failing"}', values: '0+60x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n2", topic="t", queue="bills", reason="failing"}', values: '0+60x20' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n1", topic="t", queue="mixed", reason="failing"}', values: '0+60x20' }
      - { series: 'logdrive_queue_stalled_seconds{job="a", instance="n2", topic="t", queue="mixed", reason="failing"}', values: '0x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n1", topic="t", queue="mixed", reason="failing"}', values: '0+60x20' }
      - { series: 'logdrive_queue_healthy_age_seconds{job="a", instance="n2", topic="t", queue="mixed", reason="failing"}', values: '3x20' }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 9m, exp_samples: [] }
      - expr: count by (alertname, queue, reason) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - { labels: '{alertname="LogdriveQueueStalled", queue="mails", reason="no-worker"}', value: 1 }
          - { labels: '{alertname="LogdriveQueueStalled", queue="bills", reason="failing"}', value: 1 }

  - name: jobs that wait, records that do not arrive, and logins that fail
    interval: 1m
    input_series:
      - { series: 'logdrive_queue_oldest_seconds{job="a", instance="n1", topic="t", queue="mails"}', values: '3000+60x60' }
      - { series: 'logdrive_queue_oldest_seconds{job="a", instance="n1", topic="t", queue="bills"}', values: '40x60' }
      - { series: 'logdrive_queue_dead{job="a", instance="n1", topic="t", queue="mails"}', values: '0x60' }
      - { series: 'logdrive_queue_dead{job="a", instance="n1", topic="t", queue="bills"}', values: '0x5 1x60' }
      - { series: 'logdrive_later_overdue_seconds{job="a", instance="n1"}', values: '0+60x60' }
      - { series: 'logdrive_later_overdue_seconds{job="a", instance="n2"}', values: '0x9 70 1x60' }
      - { series: 'logdrive_later_undecided{job="a", instance="n1"}', values: '1x60' }
      - { series: 'logdrive_outbox_unanswered{job="a", instance="n1"}', values: '3x60' }
      - { series: 'logdrive_outbox_unanswered{job="a", instance="n2"}', values: '0 3x10 0x60' }
      - { series: 'logdrive_relay_stopped{job="a", instance="n1"}', values: '1x60' }
      - { series: 'logdrive_move_stalled_seconds{job="a", instance="n1", member="n4"}', values: '0+60x60' }
      - { series: 'logdrive_move_stalled_seconds{job="b", instance="n1", member="n4"}', values: '5x60' }
      - { series: 'logdrive_moves_waiting{job="b", instance="n1"}', values: '1x10 0x50' }
      - { series: 'logdrive_moves_waiting{job="c", instance="n1"}', values: '1x60' }
      - { series: 'logdrive_logins_refused_total{job="a", instance="n1"}', values: '0+3x60' }
      - { series: 'logdrive_logins_refused_total{job="a", instance="n2"}', values: '0+3x60' }
      - { series: 'logdrive_logins_refused_total{job="b", instance="n1"}', values: '0+1x60' }
    promql_expr_test:
      - expr: count by (alertname, job, queue) (ALERTS{alertstate="firing"})
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveJobsWait", job="a", queue="mails"}', value: 1 }
          - { labels: '{alertname="LogdriveDeadLetters", job="a", queue="bills"}', value: 1 }
          - { labels: '{alertname="LogdriveSchedulesLate", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveLaterUndecided", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveOutboxUnanswered", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveRelayStopped", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveMovesStalled", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveMovesStalled", job="c"}', value: 1 }
          - { labels: '{alertname="LogdriveLoginsFail", job="a"}', value: 1 }

  - name: a stalled commit, and a log of transactions at half of its limit
    interval: 1m
    input_series:
      - { series: 'logdrive_transactions_stalled{job="a", instance="n2"}', values: '1x20' }
      - { series: 'logdrive_transactions_log_used_ratio{job="a", instance="n2"}', values: '0.49x20' }
      - { series: 'logdrive_transactions_stalled{job="b", instance="n2"}', values: '0x20' }
      - { series: 'logdrive_transactions_log_used_ratio{job="b", instance="n2"}', values: '0.5x20' }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="LogdriveCommitStalled", job="a"}', value: 1 }
          - { labels: '{alertname="LogdriveTransactionLogFills", job="b"}', value: 1 }

  - name: a shared limit that is almost reached, but not a burst
    interval: 1m
    input_series:
      - { series: 'logdrive_limit_used_ratio{job="a", instance="n1", limit="streams.memoryBytes"}', values: '0.7+0.005x40' }
      - { series: 'logdrive_limit_used_ratio{job="a", instance="n1", limit="history"}', values: '0.8x40' }
      - { series: 'logdrive_limit_used_ratio{job="b", instance="n1", limit="streams.memoryBytes"}', values: '0x10 1 1 1 0x30' }
    promql_expr_test:
      - expr: count by (alertname, job, limit) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveLimitNear", job="a", limit="streams.memoryBytes"}', value: 1 }

  - name: job names at half of their limit, but no other limit
    interval: 1m
    input_series:
      - { series: 'logdrive_limit_used_ratio{job="a", instance="n1", limit="JOB_NAMES_MAX"}', values: '0.51x20' }
      - { series: 'logdrive_limit_used_ratio{job="a", instance="n1", limit="history"}', values: '0.51x20' }
      - { series: 'logdrive_limit_used_ratio{job="b", instance="n1", limit="JOB_NAMES_MAX"}', values: '0.5x20' }
    promql_expr_test:
      - expr: count by (alertname, job, limit) (count_over_time(ALERTS{alertstate="firing"}[20m]))
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="LogdriveJobNamesFill", job="a", limit="JOB_NAMES_MAX"}', value: 1 }

  - name: backups that fail, never succeed or are dead, but not daily ones or a restart
    interval: 1m
    input_series:
      - { series: 'logdrive_backup_interval_seconds{job="restart", instance="b1"}', values: '60x20 stale _ 60x40' }
      - { series: 'logdrive_backup_recovery_point_timestamp_seconds{job="restart", instance="b1"}', values: '0+60x20 stale _ 0 1440+60x39' }
      - { series: 'logdrive_backup_interval_seconds{job="daily", instance="b1"}', values: '86400x60' }
      - { series: 'logdrive_backup_recovery_point_timestamp_seconds{job="daily", instance="b1"}', values: '1x60' }
      - { series: 'logdrive_backup_interval_seconds{job="failing", instance="b1"}', values: '60x60' }
      - { series: 'logdrive_backup_recovery_point_timestamp_seconds{job="failing", instance="b1"}', values: '0+60x10 600x50' }
      - { series: 'logdrive_backup_interval_seconds{job="refused", instance="b1"}', values: '60x60' }
      - { series: 'logdrive_backup_recovery_point_timestamp_seconds{job="refused", instance="b1"}', values: '0x60' }
      - { series: 'logdrive_backup_interval_seconds{job="dead", instance="b1"}', values: '60x5 stale' }
      - { series: 'logdrive_backup_recovery_point_timestamp_seconds{job="dead", instance="b1"}', values: '0+60x5 stale' }
      - { series: 'up{job="logdrive-backup", instance="b1"}', values: '0x60' }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[50m]))
        eval_time: 50m
        exp_samples:
          - { labels: '{alertname="LogdriveBackupStale", job="failing"}', value: 1 }
          - { labels: '{alertname="LogdriveBackupStale", job="refused"}', value: 1 }
          - { labels: '{alertname="LogdriveBackupStale", job="dead"}', value: 1 }
          - { labels: '{alertname="LogdriveBackupStale", job="logdrive-backup"}', value: 1 }

  - name: a full backup that keeps failing, but not one that succeeds at its third attempt
    interval: 1m
    input_series:
      - { series: 'logdrive_backup_full_failures{job="failing", instance="b1"}', values: '1x2 2x4 3x8 4x20' }
      - { series: 'logdrive_backup_full_failures{job="cured", instance="b1"}', values: '1x2 2x20 0x20' }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[30m]))
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="LogdriveFullBackupFails", job="failing"}', value: 1 }

  - name: mirrors that are stuck, unconnected or dead, but not a takeover by the standby
    interval: 1m
    input_series:
      - { series: 'logdrive_mirror_active{job="takeover", instance="m1"}', values: '1x10 0x50' }
      - { series: 'logdrive_mirror_lag_seconds{job="takeover", instance="m1"}', values: '12x10 stale' }
      - { series: 'logdrive_mirror_active{job="takeover", instance="m2"}', values: '0x12 1x50' }
      - { series: 'logdrive_mirror_lag_seconds{job="takeover", instance="m2"}', values: '_x12 130 12x50' }
      - { series: 'logdrive_mirror_active{job="stuck", instance="m1"}', values: '1x60' }
      - { series: 'logdrive_mirror_lag_seconds{job="stuck", instance="m1"}', values: '0+60x60' }
      - { series: 'logdrive_mirror_active{job="unconnected", instance="m1"}', values: '0x60' }
      - { series: 'logdrive_mirror_active{job="dead", instance="m1"}', values: '1x5 stale' }
      - { series: 'logdrive_mirror_lag_seconds{job="dead", instance="m1"}', values: '12x5 stale' }
      - { series: 'up{job="logdrive-mirror", instance="m1"}', values: '0x60' }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveMirrorBehind", job="stuck"}', value: 1 }
          - { labels: '{alertname="LogdriveMirrorBehind", job="unconnected"}', value: 1 }
          - { labels: '{alertname="LogdriveMirrorBehind", job="dead"}', value: 1 }
          - { labels: '{alertname="LogdriveMirrorBehind", job="logdrive-mirror"}', value: 1 }

  - name: lasting faults of the archive, but not a short outage of its store
    interval: 1m
    input_series:
      - { series: 'logdrive_archive_failures_total{job="short", instance="n1"}', values: '0x5 0+20x8 160x40' }
      - { series: 'logdrive_archive_waiting_seconds{job="short", instance="n1"}', values: '0x5 0+60x9 0x40' }
      - { series: 'logdrive_archive_failures_total{job="away", instance="n1"}', values: '0x5 0+20x50' }
      - { series: 'logdrive_archive_waiting_seconds{job="away", instance="n1"}', values: '0x5 0+60x50' }
      - { series: 'logdrive_archive_stalled{job="short", instance="n1", cause="unavailable"}', values: '_x6 1x8 0x40' }
      - { series: 'logdrive_archive_stalled{job="removed", instance="n1", cause="removed-node"}', values: '_x6 1x50' }
      - { series: 'logdrive_archive_missing_objects{job="deleted", instance="n1"}', values: '0x5 2x50' }
      - { series: 'logdrive_archive_contested{job="cloned", instance="n1"}', values: '0x5 1x50' }
      - { series: 'logdrive_archive_contested{job="cloned", instance="n2"}', values: '0x9 1x50' }
    promql_expr_test:
      - expr: count by (alertname, job) (count_over_time(ALERTS{alertstate="firing"}[40m]))
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="LogdriveArchiveFails", job="away"}', value: 1 }
          - { labels: '{alertname="LogdriveArchiveBehind", job="away"}', value: 1 }
          - { labels: '{alertname="LogdriveArchiveStalled", job="removed"}', value: 1 }
          - { labels: '{alertname="LogdriveArchiveObjectsMissing", job="deleted"}', value: 1 }
          - { labels: '{alertname="LogdriveArchiveContested", job="cloned"}', value: 1 }
