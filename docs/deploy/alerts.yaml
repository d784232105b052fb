# Alerts for Prometheus, which names this file under rule_files. They need a `job` label for each cluster.
# Restarts, upgrades and new topics raise none. docs/metrics.md lists them.
groups:
  - name: logdrive
    rules:
      # A job counts as a cluster if a node has answered within a week, or if its name contains `logdrive`.
      - alert: LogdriveClusterDown
        expr: >-
          (group by (job) (last_over_time(logdrive_build_info[7d])) unless on (job) logdrive_build_info)
          or max by (job) (up{job=~".*logdrive.*"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus reaches no node of the cluster, so no other alert can fire.
          description: The targets page of Prometheus shows why. Start the nodes, or renew the token or CA file of Prometheus.

      - alert: LogdriveScrapeFails
        expr: up == 0 and on (job) logdrive_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Prometheus does not reach one node, so its alerts cannot fire.
          description: The targets page of Prometheus shows why. If the node has left the cluster, remove its target.

      - alert: LogdriveNotReady
        expr: logdrive_ready == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A node serves no clients.
          description: '`/readyz?verbose` of the node shows the reason.'

      - alert: LogdriveCheckFails
        expr: logdrive_check_ok == 0 and on (job, instance) logdrive_ready == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node works, but one of its checks fails.
          description: '`check` names it, and `/readyz?verbose` shows the reason.'

      - alert: LogdriveNodeUnreachable
        expr: max by (job, peer) (logdrive_raft_peer_up) == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: No other node reaches this one.
          description: Start it, or replace it if its machine does not return.

      - alert: LogdriveDiskAlmostFull
        expr: logdrive_disk_space_level == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The disk is almost full.
          description: Free space before appends are refused.

      - alert: LogdriveDiskFull
        expr: logdrive_disk_space_level == 2
        labels: { severity: critical }
        annotations:
          summary: The disk is full, and the node refuses appends.
          description: Free space; the node continues by itself.

      - alert: LogdriveDiskFails
        expr: increase(logdrive_scrub_damage_total[7d]) > 0
        labels: { severity: warning }
        annotations:
          summary: Stored records were damaged.
          description: Repaired records are not lost. If it happens again, replace the disk and the node.

      - alert: LogdriveDamageRemains
        expr: increase(logdrive_wal_damage_total[1h]) > increase(logdrive_wal_repairs_total[1h])
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Damaged records are not repaired.
          description: Start the missing nodes. No other one has these records.

      - alert: LogdrivePartitionStopped
        expr: logdrive_partitions_stopped > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A partition is stopped on a node.
          description: Its log cannot be opened, or a record is damaged on every replica. The log of the node names it.

      - alert: LogdriveScrubLate
        expr: time() - (logdrive_scrub_last_round_time_seconds != 0 or logdrive_start_time_seconds) > 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A node has not verified its disk for two weeks.
          description: Increase `scrub.ioBytesPerSecond`. With another `scrub.periodMs`, two periods are the limit.

      - alert: LogdriveCertificateExpires
        expr: logdrive_certificate_expiry_time_seconds - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 30 days.
          description: Replace the files in `tls.dir`. The node loads them by itself.

      - alert: LogdriveElections
        expr: increase(logdrive_raft_leader_changes_total[5m]) > 3
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Partitions change their leaders again and again.
          description: Run `logdrive doctor` on the nodes. It finds pauses, slow disks and short timeouts.

      # What is unread was there ten minutes ago: the lag is larger than what was appended since then.
      - alert: LogdriveGroupBehind
        expr: >-
          (max by (job, group, topic) (logdrive_group_lag_records) > 0)
          > on (job, topic) group_left ()
          (sum by (job, topic) (logdrive_topic_tail) - sum by (job, topic) (logdrive_topic_tail offset 10m))
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A consumer group is more than ten minutes behind.
          description: Start its consumers, or more of them. If nobody needs the group any more, delete it.

      - alert: LogdriveJobsWait
        expr: max by (job, topic, queue) (logdrive_queue_oldest_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A job of a queue has not been settled for an hour.
          description: Start workers, or look for a job that fails. Raise the limit for queues with longer jobs.

      - alert: LogdriveDeadLetters
        expr: sum by (job, topic, queue) (logdrive_queue_dead) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A queue has dead letters that nobody has handled.
          description: '`logdrive queue jobs TOPIC QUEUE --state dead` shows why. Fix the cause, and redrive or drop them.'

      - alert: LogdriveSchedulesLate
        expr: logdrive_later_overdue_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Schedules and delayed records are late.
          description: 'The log of the node says why, after `records that are due cannot be appended`.'

      - alert: LogdriveLaterUndecided
        expr: logdrive_later_undecided > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Delayed records were refused or may be in their topic already, and later ones wait.
          description: 'The log of the node names the topic. Look into it, then run `logdrive later resolve TOPIC`.'

      - alert: LogdriveOutboxUnanswered
        expr: logdrive_outbox_unanswered > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Prepared records of an outbox wait for a verdict.
          description: '`logdrive outbox ls` names the outbox. Start its processes, or decide with `logdrive outbox commit` or `rollback`.'

      - alert: LogdriveRelayStopped
        expr: logdrive_relay_stopped > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Records such as dead letters do not reach their topic.
          description: The log of the node names the topic, and what to do.

      - alert: LogdriveMovesStalled
        expr: max by (job) (logdrive_move_stalled_seconds) > 60 or max by (job) (logdrive_moves_waiting) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Replicas that should move to another node do not advance.
          description: '`logdrive cluster info` says why. Start the node or free disk space, or run `logdrive cluster balance --stop`.'

      - alert: LogdriveLoginsFail
        expr: sum by (job) (increase(logdrive_logins_refused_total[10m])) > 30
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Many logins have failed.
          description: A program has a wrong or expired token, or somebody tries tokens. `.audit` has the addresses.
