# Alerts for Prometheus, which names this file under rule_files. They need a `job` label for each cluster.
# Restarts, upgrades and new topics raise none. docs/metrics.md lists them.
groups:
  - name: logdrive
    rules:
      # A job counts as a cluster if a node has answered within a week, or if its name contains `logdrive`.
      - alert: LogdriveClusterDown
        expr: >-
          (group by (job) (last_over_time(logdrive_build_info[7d])) unless on (job) logdrive_build_info)
          or max by (job) (up{job=~".*logdrive.*", job!~".*logdrive-(mirror|backup).*"}) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Prometheus reaches no node of the cluster, so no other alert can fire.
          description: Check the Prometheus targets page. Start the nodes, or renew Prometheus's token or CA file.
          runbook: docs/operations.md#what-to-monitor

      - alert: LogdriveScrapeFails
        expr: up == 0 and on (job) logdrive_build_info
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: Prometheus cannot reach a node, so its alerts cannot fire.
          description: Check the Prometheus targets page. If the node has left the cluster, remove its target.
          runbook: docs/operations.md#what-to-monitor

      - alert: LogdriveNotReady
        expr: logdrive_ready == 0 unless on (job, instance) logdrive_check_ok{check="backlog"} == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A node is not serving clients.
          description: 'Its `/readyz?verbose` shows the reason.'
          runbook: docs/troubleshooting.md#the-network-and-the-machine

      - alert: LogdriveCheckFails
        expr: logdrive_check_ok == 0 and on (job, instance) logdrive_ready == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node is ready, but a health check fails.
          description: '`check` names it, and `/readyz?verbose` shows the reason.'
          runbook: docs/http.md#health-and-metrics

      - alert: LogdriveNodeUnreachable
        expr: max by (job, peer) (logdrive_raft_peer_up) == 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: No other node reaches this one.
          description: Start it, or replace it if its machine is lost.
          runbook: docs/troubleshooting.md#the-network-and-the-machine

      # A node that is down has its own alert.
      - alert: LogdriveFollowerLags
        expr: max by (job, peer) (logdrive_follower_lag_seconds > 30 and logdrive_raft_peer_up == 1)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A node is far behind the leaders of its partitions, so the cluster may not survive another failure.
          description: '`peer` names it. Stop no other node, and check its disk and links.'
          runbook: docs/troubleshooting.md#a-lagging-node

      - alert: LogdriveDiskAlmostFull
        expr: logdrive_disk_space_level == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: The disk is almost full.
          description: Free space before appends are refused.
          runbook: docs/troubleshooting.md#freeing-space

      - alert: LogdriveDiskFull
        expr: logdrive_disk_space_level == 2
        labels: { severity: critical }
        annotations:
          summary: The disk is full, and the node refuses appends.
          description: Free space; appends resume automatically.
          runbook: docs/troubleshooting.md#freeing-space

      - alert: LogdriveLimitNear
        expr: logdrive_limit_used_ratio > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A topic, queue or client has used over 80% of a shared limit.
          description: '`limit` names it. Look it up in `docs/sizing.md`, then raise it or reduce the use.'
          runbook: docs/sizing.md#shared-limits

      - alert: LogdriveJobNamesFill
        expr: logdrive_limit_used_ratio{limit="JOB_NAMES_MAX"} > 0.5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Jobs have taken over half of the names that a partition can hold.
          description: With BullMQ, set `removeOnComplete` or call `clean()`. Otherwise shorten `keepNameMs`.
          runbook: docs/sizing.md#job-names

      - alert: LogdriveDiskFails
        expr: increase(logdrive_scrub_damage_total[7d]) > 0
        labels: { severity: warning }
        annotations:
          summary: Stored records were damaged.
          description: Repaired records are safe. If the damage recurs, replace the disk and the node.
          runbook: docs/troubleshooting.md#damaged-files

      - alert: LogdriveDamageRemains
        expr: increase(logdrive_wal_damage_total[1h]) > increase(logdrive_wal_repairs_total[1h])
        for: 15m
        labels: { severity: critical }
        annotations:
          summary: Damaged records remain unrepaired.
          description: Start the missing nodes; only they have these records.
          runbook: docs/troubleshooting.md#when-replicas-cannot-repair-each-other

      - alert: LogdrivePartitionStopped
        expr: logdrive_partitions_stopped > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: A partition is stopped on a node.
          description: Its log cannot be opened, or a record is damaged on every replica. The node's log names it.
          runbook: docs/troubleshooting.md#damaged-files

      - alert: LogdriveScrubLate
        expr: time() - (logdrive_scrub_last_round_time_seconds or logdrive_start_time_seconds) > 14 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A node has not verified its disk for two weeks.
          description: Increase `scrub.ioBytesPerSecond`. If you changed `scrub.periodMs`, alert after two periods.
          runbook: docs/configuration.md#keys

      - alert: LogdriveCertificateExpires
        expr: logdrive_certificate_expiry_time_seconds - time() < 30 * 86400
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: A certificate expires within 30 days.
          description: Replace the files in `tls.dir`. The node reloads them automatically.
          runbook: docs/security.md#replacing-certificates

      - alert: LogdriveElections
        expr: increase(logdrive_raft_leader_changes_total[5m]) > 3
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Partition leaders keep changing.
          description: Run `logdrive doctor` on the nodes. It finds pauses, slow disks and short timeouts.
          runbook: docs/troubleshooting.md#the-network-and-the-machine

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
          description: Start more consumers, or delete the group if it is obsolete.
          runbook: docs/troubleshooting.md#consumer-lag-and-slow-consumers

      - alert: LogdriveJobsWait
        expr: max by (job, topic, queue) (logdrive_queue_oldest_seconds) > 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A job has been due for an hour, and is not settled.
          description: Start workers if `logdrive_queue_waiting` is high, or ask `logdrive queue job` why the job waits or fails. Raise the threshold for long jobs.
          runbook: docs/troubleshooting.md#stuck-jobs

      # Each node sees only the partitions that it leads. A worker or a success on any node rules out a stall.
      - alert: LogdriveQueueStalled
        expr: >-
          max by (job, topic, queue, reason) (logdrive_queue_stalled_seconds) >= 600
          and 600 <= min by (job, topic, queue, reason) (logdrive_queue_healthy_age_seconds)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: For ten minutes, a queue has had waiting jobs and no worker, or only failed attempts.
          description: Start a worker, or read the errors with `logdrive queue jobs TOPIC QUEUE --state postponed`. Pause a queue that is meant to wait.
          runbook: docs/troubleshooting.md#stuck-jobs

      - alert: LogdriveDeadLetters
        expr: sum by (job, topic, queue) (logdrive_queue_dead) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A queue has unhandled dead letters.
          description: '`logdrive queue jobs TOPIC QUEUE --state dead` shows why. Fix the cause, and redrive or drop them.'
          runbook: docs/work-queues.md#dead-letters

      - alert: LogdriveScheduleFailing
        expr: max by (job, schedule) (logdrive_schedule_failing) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A schedule keeps failing.
          description: '`logdrive schedule info NAME` shows the error.'
          runbook: docs/schedules.md#missed-and-failed-runs

      - alert: LogdriveScheduleOverdue
        expr: max by (job, schedule) (logdrive_schedule_overdue) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Nothing runs a schedule that is due.
          description: 'Start its application, run `logdrive schedule resume-restored` after a restore, or delete it with `logdrive schedule rm`.'
          runbook: docs/schedules.md#missed-and-failed-runs

      - alert: LogdriveSchedulesLate
        expr: logdrive_later_overdue_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Delayed records are late.
          description: 'The node logs the reason, after `records that are due cannot be appended`.'
          runbook: docs/troubleshooting.md#stalled-delayed-records

      - alert: LogdriveLaterUndecided
        expr: logdrive_later_undecided > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: Delayed records were refused or may already be delivered, and block later ones.
          description: 'The node logs the topic. Inspect it, then run `logdrive later resolve TOPIC`.'
          runbook: docs/troubleshooting.md#stalled-delayed-records

      - alert: LogdriveOutboxUnanswered
        expr: logdrive_outbox_unanswered > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Prepared records of an outbox wait for a verdict.
          description: '`logdrive outbox ls` names the outbox. Start its processes, or decide with `logdrive outbox commit` or `rollback`.'
          runbook: docs/outbox.md#operating

      - alert: LogdriveCommitStalled
        expr: logdrive_transactions_stalled > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The commit of a transaction cannot finish, and its application waits.
          description: '`logdrive transaction ls` names the partition and the error. The commit continues once the cause is gone.'
          runbook: docs/troubleshooting.md#stalled-transactions

      - alert: LogdriveTransactionLogFills
        expr: logdrive_transactions_log_used_ratio >= 0.5
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: An unfinished transaction retains half of the log size at which new transactions must wait.
          description: Find the oldest transaction with `logdrive transaction ls`, and let it finish or abort it.
          runbook: docs/troubleshooting.md#stalled-transactions

      - alert: LogdriveRelayStopped
        expr: logdrive_relay_stopped > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: Records such as dead letters do not reach their topic.
          description: The node logs the topic and what to do.
          runbook: docs/queue-reference.md#dead-letters

      - alert: LogdriveMovesStalled
        expr: max by (job) (logdrive_move_stalled_seconds) > 60 or max by (job) (logdrive_moves_waiting) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Replica moves are making no progress.
          description: '`logdrive cluster info` says why. Start the node or free disk space, or run `logdrive cluster balance --stop`.'
          runbook: docs/growing.md#problems

      - alert: LogdriveLoginsFail
        expr: sum by (job) (increase(logdrive_logins_refused_total[10m])) > 30
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: Many logins have failed.
          description: A client has an invalid or expired token, or is guessing tokens. `.audit` lists the addresses.
          runbook: docs/security.md#audit

      - alert: LogdriveArchiveObjectsMissing
        expr: logdrive_archive_missing_objects > 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The store lacks objects of the archive, so their records may be unreadable.
          description: Check the node's `archive.url` and the bucket's lifecycle rules, and restore the objects.
          runbook: docs/operations.md#missing-objects

      - alert: LogdriveArchiveContested
        expr: max by (job) (logdrive_archive_contested) == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A copy of this cluster has used the archive, so no object is deleted.
          description: Stop the copy permanently, and then run `logdrive archive release`.
          runbook: docs/operations.md#a-contested-archive

      - alert: LogdriveArchiveStalled
        expr: logdrive_archive_stalled == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: Uploads, evictions or deletions of the archive have stopped on a node.
          description: The label `cause` says why, and `logdrive cluster info` has the remedy.
          runbook: docs/operations.md#a-stalled-archive

      - alert: LogdriveArchiveFails
        expr: increase(logdrive_archive_failures_total[5m]) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: A node keeps failing to upload, verify or sweep objects of the archive.
          description: Its log has the store's error. Run `logdrive doctor` with the node's configuration.
          runbook: docs/operations.md#failing-uploads

      - alert: LogdriveArchiveBehind
        expr: logdrive_archive_waiting_seconds > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A segment has waited over 15 minutes for its upload or eviction, so the disk keeps filling.
          description: Check that the node reaches the store, and that uploads keep up with appends.
          runbook: docs/operations.md#waiting-segments

      # Give the mirrors of each source a job of their own. It counts as one if a mirror has answered within a week, or
      # if its name contains `logdrive-mirror`.
      - alert: LogdriveMirrorBehind
        expr: >-
          group by (job) (last_over_time(logdrive_mirror_active[7d]) or up{job=~".*logdrive-mirror.*"})
          unless max by (job) (logdrive_mirror_lag_seconds) <= 60
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The recovery point of a mirrored topic is unknown or over a minute old, or no mirror is copying.
          description: '`logdrive mirror status` names the topic and the reason. Check that the mirror runs, and read its log.'
          runbook: docs/losing-a-region.md#watch

      # Give the backups of each cluster a job of their own. It counts as one if `snapshot save --every` has answered
      # within a week, or if its name contains `logdrive-backup`.
      - alert: LogdriveBackupStale
        expr: >-
          group by (job) (last_over_time(logdrive_backup_interval_seconds[7d]) or up{job=~".*logdrive-backup.*"})
          unless min by (job) (
            time() - logdrive_backup_recovery_point_timestamp_seconds - 2 * logdrive_backup_interval_seconds
          ) <= 900
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: The newest backup is unknown or older than two intervals and 15 minutes, or no backup command runs.
          description: Check that `logdrive snapshot save --every` runs. Its log says why backups fail.
          runbook: docs/backups.md#monitoring

      - alert: LogdriveFullBackupFails
        expr: >-
          max by (job) (logdrive_backup_full_failures) >= 3
          or min by (job) (
            time() - (logdrive_backup_chain_timestamp_seconds > 0) - logdrive_backup_interval_seconds
          ) > 9 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A full backup has failed three times, or the last one is nine days old. Its chain grows and cannot expire.
          description: The log of `logdrive snapshot save --every` says why. Check that the command is not being restarted.
          runbook: docs/backup-reference.md#chains-and-expiry
