# Alert rules for dabbawal. They require the job name `dabbawal` and a `cluster` label on each target; see prometheus.yml.
#
# A critical alert should page the on-call engineer: writes are failing or will fail soon, or acknowledged writes are at risk.
# A warning can wait until working hours.
#
# A switchover or restart disrupts a cluster for a few seconds, so every rule that it could trigger has a `for` of at least one minute.
# For each rule, rules_test.yml has one case in which it must fire and one in which it must not.
groups:
  - name: dabbawal-writes
    rules:
      - alert: DabbawalNoPrimary
        expr: count by (cluster) (up{job="dabbawal"}) unless on (cluster) dabbawal_writable == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: none of the nodes that Prometheus can reach is the primary."
          action: Run dabbawal doctor with the addresses of all nodes. Restart the primary, or promote the follower with the most up-to-date log.
          runbook: docs/operations/primary-is-dead.md

      - alert: DabbawalTwoPrimaries
        expr: sum by (cluster) (dabbawal_writable) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} nodes are acting as the primary at the same time."
          action: Keep clients away from the node with the lower term in dabbawal status, and rejoin that node as a follower.
          runbook: docs/operations/primary-is-dead.md#two-primaries

      - alert: DabbawalTooFewFollowers
        expr: dabbawal_problem{problem="few-followers"} == 1 unless on (cluster, instance) dabbawal_region_blocked == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is rejecting writes because too few followers are connected."
          action: Start or reconnect a follower. Writes then resume automatically.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalRegionLost
        expr: dabbawal_region_blocked == 1 and on (cluster, instance) dabbawal_problem{problem="few-followers"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is rejecting writes because too few regions are connected."
          action: Run dabbawal status to see which region is missing. Reconnect it, or continue without it.
          runbook: docs/operations/two-sites.md#losses

      - alert: DabbawalProtectionReduced
        expr: dabbawal_region_protection{state=~"reduced|unknown"} == 1 and on (cluster, instance) dabbawal_writable == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the protection against the loss of a region is {{ $labels.state }}."
          action: If it is reduced, run dabbawal status to see why. If it is unknown, check etcd.
          runbook: docs/operations/two-sites.md#losses

      # With three or more regions, the others may still give full protection.
      - alert: DabbawalRegionOutOfSync
        expr: |
          dabbawal_region_in_sync == 0
            and on (cluster, instance) dabbawal_region_protection{state="full"} == 1
            and on (cluster, instance) dabbawal_writable == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: region {{ $labels.voter_region }} is out of sync, so its nodes cannot be promoted."
          action: Bring the region's voters back. The region is in sync again once they have caught up.
          runbook: docs/operations/two-sites.md#the-way-back

      - alert: DabbawalWritesInDoubt
        expr: dabbawal_problem{problem="writes-in-doubt"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has logged writes that cannot commit because followers are not acknowledging them."
          action: Check the followers' disks and the network. Do not retry these writes without their idempotency tokens.
          runbook: docs/operations/writes-in-doubt.md

      - alert: DabbawalDegraded
        expr: dabbawal_problem{problem="degraded"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is committing semi-sync writes without follower acknowledgements."
          action: Reconnect a follower, or let it catch up. Until then, these writes will be lost if the primary is lost.
          runbook: docs/operations/follower-behind.md

      - alert: DabbawalSlowCommits
        expr: histogram_quantile(0.99, sum by (cluster, instance, mode, le) (rate(dabbawal_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the 99th percentile latency of {{ $labels.mode }} commits on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          action: Compare log sync latency with follower acknowledgement latency on the dashboard. Commits wait for the slower of the two.
          runbook: docs/operations/follower-behind.md#commits-are-slow

  - name: dabbawal-nodes
    rules:
      - alert: DabbawalNotScraped
        expr: absent(up{job="dabbawal"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no targets in the dabbawal job, so no other dabbawal alert can fire.
          action: Add the nodes to scrape_configs in the Prometheus configuration.
          runbook: docs/monitoring/README.md#prometheus

      - alert: DabbawalNodeDown
        expr: up{job="dabbawal"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: Prometheus cannot scrape {{ $labels.instance }}."
          action: Start the node. If it is already running, read the scrape error on the Targets page in Prometheus.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalNodeRestarts
        expr: changes(dabbawal_process_start_time_seconds[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has restarted {{ $value }} times in the last 30 minutes."
          action: Read the node's log to find out why it keeps stopping.
          runbook: docs/operations/logs.md

      - alert: DabbawalNodeFailed
        expr: dabbawal_problem{problem=~"log-stopped|disk-hangs|store-refuses|log-damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has a storage failure ({{ $labels.problem }})."
          action: If the node is the primary, promote another node. Fix the disk, and then restart the failed node.
          runbook: docs/operations/damage.md

      - alert: DabbawalStoreDamaged
        expr: dabbawal_problem{problem="store-damaged"} == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: a file of the store on {{ $labels.instance }} is corrupt or unreadable, so some reads fail."
          action: Check the node's disk. If the file is corrupt, replace the node, because a restart does not repair it.
          runbook: docs/operations/damage.md

      - alert: DabbawalCommitsStalled
        expr: dabbawal_problem{problem="commit-stalled"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: writes on {{ $labels.instance }} are making no progress."
          action: Run dabbawal status to see what the primary is doing.
          runbook: docs/monitoring/health.md#stalled-commits

      - alert: DabbawalKeysSuspended
        expr: dabbawal_problem{problem="keys-suspended"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} runs on older data, and serves no keys until it has found and applied its missing erasures."
          action: Make sure that the cluster has a primary with the same archive, and read that node's log.
          runbook: docs/operations/security/erasure.md#a-start-from-older-data

      - alert: DabbawalRoleHookFailed
        expr: dabbawal_role_hook_failed == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the on-role-change command of {{ $labels.instance }} has failed, so clients may not reach the primary."
          action: Read the command's output in the node's log, fix the cause, and move the address by hand.
          runbook: docs/operations/role-change-hook.md#when-the-command-fails

      - alert: DabbawalLogDamaged
        expr: dabbawal_log_damaged_segments > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the write-ahead log on {{ $labels.instance }} is damaged and has not been repaired from a peer."
          action: Check the node's disk. Repair the log from a node that has the damaged blocks intact, or replace the node.
          runbook: docs/operations/damage.md

      - alert: DabbawalOutOfFiles
        expr: process_open_fds{job="dabbawal"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is using {{ $value | humanizePercentage }} of its open file limit."
          action: Look for clients that leak connections, or raise LimitNOFILE in the systemd unit.
          runbook: docs/operations/settings.md#connection-and-open-file-limits

      - alert: DabbawalOutOfClients
        expr: dabbawal_resp_connections / dabbawal_resp_connections_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is using {{ $value | humanizePercentage }} of its client connection limit."
          action: Look for clients that leak connections, or raise max-clients.
          runbook: docs/operations/settings.md#connection-and-open-file-limits

      - alert: DabbawalClockWrong
        expr: dabbawal_problem{problem="clock-wrong"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: commit timestamps on {{ $labels.instance }} do not follow its system clock."
          action: Correct the node's system clock. If the cluster was restored from a backup, run dabbawal go-on to resume key expiry.
          runbook: docs/concepts/guarantees.md#time

      - alert: DabbawalSettingsDiffer
        expr: max by (cluster) (dabbawal_settings_differ) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the nodes have different values for mode, acks or peers."
          action: Run dabbawal status to see the differences, and use the same values on all nodes.
          runbook: docs/operations/settings.md

  - name: dabbawal-disks
    rules:
      - alert: DabbawalDiskFull
        expr: dabbawal_problem{problem="disk-full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the disk on {{ $labels.instance }} is full, and writes that add data are rejected."
          action: Free disk space, but never remove files of the write-ahead log or the store. Writes then resume automatically.
          runbook: docs/operations/full-disk.md

      - alert: DabbawalDiskFullSoon
        expr: dabbawal_disk_full_in_seconds < 2 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the disk on {{ $labels.instance }} is predicted to be full in {{ $value | humanizeDuration }}."
          action: Free disk space, or stop the workload that is filling the disk.
          runbook: docs/operations/full-disk.md

      - alert: DabbawalDiskFills
        expr: dabbawal_disk_full_in_seconds < 2 * 86400 or dabbawal_disk_left_bytes / dabbawal_disk_size_bytes < 0.1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the disk on {{ $labels.instance }} has less than 10% of its space left, or is predicted to be full within two days."
          action: Run dabbawal doctor to see what is using the space.
          runbook: docs/operations/full-disk.md

  - name: dabbawal-followers
    rules:
      - alert: DabbawalFollowerAway
        expr: dabbawal_follower_connected == 0 and on (cluster, instance) dabbawal_writable == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: node {{ $labels.follower }} is not connected to the primary, {{ $labels.instance }}."
          action: Start the follower. If it is permanently lost, remove it from the cluster.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalNotFollowing
        expr: dabbawal_problem{problem=~"refused|not-following|fenced|lease-over|log-newer|removed"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is running but is not replicating ({{ $labels.problem }})."
          action: Run dabbawal status against this node to see the reason and the command that fixes it.
          runbook: docs/operations/follower-behind.md#a-follower-is-not-replicating

      # The threshold is the member's own limit (dabbawal member set ... max-lag=TIME), or else 30 seconds.
      - alert: DabbawalFollowerBehind
        expr: |
          (
            dabbawal_follower_lag_seconds > on (cluster, instance, follower) group_left () (dabbawal_follower_max_lag_seconds > 0)
            or (dabbawal_follower_lag_seconds > 30 unless on (cluster, instance, follower) dabbawal_follower_max_lag_seconds > 0)
          )
            and on (cluster, instance, follower) dabbawal_follower_connected == 1
            unless on (cluster, instance, follower) dabbawal_follower_delayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: node {{ $labels.follower }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}."
          action: Run dabbawal doctor to see whether the cause is the network, the follower's disk or its CPU, and when the follower will catch up.
          runbook: docs/operations/follower-behind.md

      - alert: DabbawalDelayedFollowerCutOff
        expr: dabbawal_primary_heard_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the delayed follower {{ $labels.instance }} has lost contact with the primary."
          action: Set peers on the follower so that it can discover a new primary, or point it at the primary with dabbawal follow.
          runbook: docs/operations/follower-behind.md#a-follower-is-not-replicating

      - alert: DabbawalHoldForgotten
        expr: dabbawal_hold == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the delayed follower {{ $labels.instance }} has had an apply stop point (hold) for over an hour, and its log keeps growing."
          action: When you have finished restoring keys, run dabbawal hold --release.
          runbook: docs/operations/backup/delayed-follower.md#after-a-mistake

      - alert: DabbawalDiverged
        expr: dabbawal_diverged_commits > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has saved {{ $value }} commits that were left out of the cluster's log by a failover."
          action: Review the commits with dabbawal diverged, replay the ones that you need, and remove the files.
          runbook: docs/operations/writes-in-doubt.md#recover-writes-after-a-failover

  - name: dabbawal-failover
    rules:
      # The last condition excludes standalone nodes, which have no dabbawal_follower_connected series.
      - alert: DabbawalNoFailover
        expr: |
          dabbawal_failover_ready == 0
            and on (cluster, instance) dabbawal_writable == 1
            and on (cluster, instance) dabbawal_follower_connected
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no follower could be promoted if the primary {{ $labels.instance }} failed."
          action: Do not restart the primary now. The failover line of dabbawal status shows what prevents a promotion.
          runbook: docs/operations/members.md

      # A follower that is cut off may never learn that a change was committed, so only the primary counts.
      - alert: DabbawalMembershipPending
        expr: |
          dabbawal_membership_pending == 1
            and on (cluster, instance) dabbawal_node_info{role="primary"}
            unless on (cluster, instance) dabbawal_fenced == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: a membership change on the primary {{ $labels.instance }} has not committed, and all writes wait behind it."
          action: Bring the missing voters back. If they will never return, repeat the change with --force.
          runbook: docs/operations/members.md#when-a-change-stays-pending

      - alert: DabbawalFailedOver
        # increase() needs a sample from before the failover. The other two conditions cover nodes that have no such sample
        # because they have just started or were never scraped before.
        expr: >-
          increase(dabbawal_failovers_total[15m]) > 0
          or (dabbawal_failovers_total > 0 and time() - dabbawal_process_start_time_seconds < 15 * 60)
          or (dabbawal_failovers_total > 0 unless last_over_time(dabbawal_failovers_total[1d] offset 15m))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} became the primary in an automatic failover."
          action: Find out why the old primary failed, and bring it back as a follower.
          runbook: docs/operations/automatic-failover.md#after-a-failover

      - alert: DabbawalFailoverPaused
        expr: max by (cluster) (dabbawal_failover_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: automatic failover has been paused for over an hour."
          action: If the maintenance is finished, run dabbawal resume.
          runbook: docs/operations/automatic-failover.md#pause-failover-for-maintenance

      - alert: DabbawalCoordinatorUnusable
        expr: dabbawal_coordinator_reachable == 0 or dabbawal_coordinator_writable == 0 or dabbawal_coordinator_stranger == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} cannot use etcd for automatic failover."
          action: Run dabbawal status to see whether etcd is unreachable, is full, or has another cluster registered under the same name.
          runbook: docs/operations/automatic-failover.md#troubleshooting

  - name: dabbawal-archive
    rules:
      - alert: DabbawalArchiveBehind
        expr: max by (cluster) (dabbawal_problem{problem="archive-behind"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: log archiving is falling behind."
          action: Run dabbawal status to see the last archive error. Check that the archive is mounted or reachable and has free space.
          runbook: docs/operations/backup.md#if-the-archive-is-unavailable

      - alert: DabbawalArchiveGapSoon
        expr: max by (cluster) (dabbawal_archive_headroom_seconds and dabbawal_archive_waiting_seconds > 30) < 1800
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: in {{ $value | humanizeDuration }}, the last copy of log that has not been archived will be discarded."
          action: Make the archive available again, or raise retain-bytes.
          runbook: docs/operations/backup.md#if-the-archive-is-unavailable

      - alert: DabbawalArchiveGap
        expr: max by (cluster) (dabbawal_problem{problem="archive-gap"}) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the archive has a gap, so the latest commits cannot be restored from it."
          action: Make the archive available again, and create a base backup with dabbawal backup --max-replay 0.
          runbook: docs/operations/backup.md#if-the-archive-is-unavailable

      # A base backup can end the problem archive-gap before its alert fires, but the gap remains.
      # The comparison with an hour's maximum keeps a restarted node from reporting an old gap as new.
      - alert: DabbawalArchiveNewGap
        expr: max by (cluster) (dabbawal_archive_gaps) > max by (cluster) (max_over_time(dabbawal_archive_gaps[1h] offset 10m))
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the archive has a new gap, so some points in time cannot be restored."
          action: Run dabbawal backups to see what is missing. If the archive was unavailable, consider raising retain-bytes.
          runbook: docs/operations/backup.md#if-the-archive-is-unavailable

      - alert: DabbawalArchiveLoss
        expr: max by (cluster) (dabbawal_problem{problem="archive-loss"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: objects were unexpectedly deleted from the archive."
          action: Check the bucket's lifecycle rules and delete permissions. Run dabbawal backups to see what can still be restored.
          runbook: docs/operations/backup/archive.md#deleted-objects

      - alert: DabbawalArchiveMaintenance
        expr: max by (cluster) (dabbawal_problem{problem="archive-maintenance"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: archive maintenance keeps failing."
          action: Run dabbawal status to see the error. The nodes need permission to list, read, write and delete objects in the archive.
          runbook: docs/operations/backup/archive.md#failing-maintenance

  - name: dabbawal-feed
    rules:
      - alert: DabbawalConsumerBehind
        expr: >
          max by (cluster, consumer) (dabbawal_consumer_lag_bytes / dabbawal_consumer_retain_bytes) > 0.5
          or max by (cluster, consumer) (dabbawal_consumer_trimmed) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the feed consumer {{ $labels.consumer }} needs more than half of the log that is kept for it."
          action: Check that its reader runs and keeps up. If it is no longer needed, run dabbawal consumer remove.
          runbook: docs/guides/change-feed.md#monitoring

      - alert: DabbawalPolicyUnprotected
        expr: max by (cluster) (dabbawal_policies_unprotected) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster's mode, acks or members no longer support a write policy."
          action: Run dabbawal policy list. Restore the cluster's settings, or change the policy.
          runbook: docs/guides/policies.md#policies-that-are-refused

      - alert: DabbawalErasureOpen
        expr: max by (cluster) (dabbawal_erasure_oldest_open_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: an erasure has been open for more than an hour."
          action: Run dabbawal erasure list on the primary. It says what the erasure waits for.
          runbook: docs/operations/security/erasure.md#an-erasure-that-stays-open

      - alert: DabbawalResidencyRefusals
        expr: sum by (cluster) (increase(dabbawal_residency_refusals_total[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a residency rule keeps a follower, link, client or archive from getting data."
          action: Search the audit logs for residency-refused, and run dabbawal doctor --compliance.
          runbook: docs/operations/security/residency.md#monitoring

      - alert: DabbawalPreparedTransactionOld
        expr: max by (cluster) (dabbawal_prepared_oldest_seconds and on (instance) dabbawal_node_info{role="primary"}) > 30
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a prepared transaction has held its locks for more than a minute."
          action: Run dabbawal prepared list. The primary's log says why it cannot get the decision.
          runbook: docs/guides/two-phase-commit.md#a-transaction-that-stays-prepared

      - alert: DabbawalCommitUnconfirmed
        expr: max by (cluster) (dabbawal_prepared_oldest_unconfirmed_seconds and on (instance) dabbawal_node_info{role="primary"}) > 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a commit across clusters has not been confirmed for 10 minutes."
          action: Run dabbawal prepared list, and check that each participant can reach the decider and log in there.
          runbook: docs/guides/two-phase-commit.md#a-transaction-that-stays-prepared

      - alert: DabbawalLinkStopped
        expr: max by (cluster, link) (dabbawal_link_state{state="stopped"}) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the link {{ $labels.link }} has stopped, and needs an operator."
          action: dabbawal link list shows the reason. The link continues by itself once the cause is fixed.
          runbook: docs/guides/multi-primary.md#failures

      - alert: DabbawalLinkBehind
        expr: >-
          max by (cluster, link) (dabbawal_link_lag_seconds) > 60
          unless max by (cluster, link) (dabbawal_link_state{state="stopped"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the link {{ $labels.link }} lags by more than a minute."
          action: Run dabbawal link list. Check the network, the remote cluster, and whether the link is paused or has a rate limit.
          runbook: docs/guides/multi-primary.md#failures

      - alert: DabbawalManyConflicts
        expr: max by (cluster) (increase(dabbawal_conflicts_total[1h])) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: more than 1,000 values lost to concurrent writes in an hour. The conflict log keeps the last 10,000."
          action: Save the output of dabbawal conflicts list. Give these keys a rule that cannot lose a write, or a home.
          runbook: docs/guides/multi-primary.md#conflicts

  - name: dabbawal-shards
    rules:
      - alert: DabbawalSlotsUnserved
        expr: max by (cluster) (dabbawal_shard_unserved_slots > 0 or dabbawal_shard_confirmed == 0 or dabbawal_shard_waiting == 1)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: this shard is unconfirmed or waiting, or no shard serves some slots."
          action: Run dabbawal doctor on this shard. It says what to do.
          runbook: docs/guides/shard-recovery.md

      - alert: DabbawalShardUnreachable
        expr: min by (cluster, peer_shard) (dabbawal_shard_peer_reachable) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: a node cannot reach the shard {{ $labels.peer_shard }}, so its redirects may be out of date."
          action: dabbawal status shows the reason. Check that shard, the network and the node's credentials.
          runbook: docs/guides/shard-recovery.md#troubleshooting

      - alert: DabbawalMoveStalled
        expr: max by (cluster) (dabbawal_shard_move_stalled_seconds) > 600
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the move of slots to this shard has made no progress for 10 minutes."
          action: dabbawal shard status shows the reason. The move continues by itself once the cause is fixed.
          runbook: docs/guides/shard-recovery.md#troubleshooting

  - name: dabbawal-security
    rules:
      - alert: DabbawalCertificate
        expr: dabbawal_problem{problem="certificate"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the TLS certificate of {{ $labels.instance }} expires within 30 days or is unusable."
          action: Renew the certificate. The node does not need a restart.
          runbook: docs/operations/certificates.md

      - alert: DabbawalCertificateEnds
        expr: dabbawal_tls_certificate_left_seconds < 3 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the TLS certificate of {{ $labels.instance }} expires in less than three days, or has expired."
          action: Renew the certificate now. After it expires, clients and other nodes cannot connect to this node.
          runbook: docs/operations/certificates.md

      - alert: DabbawalInsecure
        expr: dabbawal_security_warning == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} accepts connections from other machines without TLS or without authentication."
          action: The INSECURE line of dabbawal status shows what is exposed. Enable TLS and create users.
          runbook: docs/operations/security/tls.md#enabling-tls-without-downtime

      - alert: DabbawalNoAudit
        expr: dabbawal_audit_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} cannot write its audit log."
          action: The NO AUDIT line of dabbawal status shows the reason.
          runbook: docs/operations/logs.md#audit-user-activity

      - alert: DabbawalWritesSaturated
        expr: avg_over_time(dabbawal_write_saturation_ratio[5m]) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the write latency of {{ $labels.instance }} is close to --overload-target, or above it."
          action: Move reads to followers, use a faster disk, or split the data over several clusters.
          runbook: docs/operations/overload.md#alerts

      - alert: DabbawalAddFollower
        expr: avg by (cluster) (rate(dabbawal_resp_busy_seconds_total[5m])) > 0.7
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the threads that serve Redis clients are more than 70% busy, on average over all nodes."
          action: Add a follower and send reads to it, or raise --resp-threads if the machines have idle CPUs.
          runbook: docs/operations/overload.md#alerts

      - alert: DabbawalErrorRate
        expr: >-
          sum by (cluster) (rate(dabbawal_resp_errors_total[5m])) / sum by (cluster) (rate(dabbawal_resp_commands_total[5m])) > 0.05
          and sum by (cluster) (rate(dabbawal_resp_errors_total[5m])) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: more than 5% of the Redis commands fail."
          action: INFO errorstats shows which errors occur.
          runbook: docs/operations/overload.md#alerts

      - alert: DabbawalVolumeFell
        expr: >-
          sum by (cluster) (rate(dabbawal_resp_commands_total[5m])) < 0.5 * sum by (cluster) (rate(dabbawal_resp_commands_total[1h] offset 5m))
          and sum by (cluster) (rate(dabbawal_resp_commands_total[1h] offset 5m)) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the cluster receives less than half as many commands as in the hour before."
          action: Check that the applications are running and can connect.
          runbook: docs/operations/overload.md#alerts
