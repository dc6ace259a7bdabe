# Alerts for dabbawal. They need the job `dabbawal` and a label `cluster` on each target, as in prometheus.yml.
#
# critical wakes somebody: writes fail, or acknowledged ones are at risk. warning can wait for the morning.
# What a switchover or a restart causes lasts for seconds, so no rule that they could meet has less than a minute of `for`.
# Each rule has a situation that fires it, and one that must not, in rules_test.yml.
groups:
  - name: dabbawal-writes
    rules:
      - alert: DabbawalNoPrimary
        expr: count by (cluster) (up{job="dabbawal"}) unless on (cluster) dabbawal_writable == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: no node that Prometheus reaches is the primary."
          action: Run dabbawal doctor on all nodes. Start the primary again, or promote the follower with the longest log.
          runbook: docs/operations/primary-is-dead.md

      - alert: DabbawalTwoPrimaries
        expr: sum by (cluster) (dabbawal_writable) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $value }} nodes take themselves for the primary."
          action: Keep clients away from the one with the lower term, and let it rejoin the other.
          runbook: docs/operations/primary-is-dead.md#two-primaries

      - alert: DabbawalTooFewFollowers
        expr: dabbawal_problem{problem="few-followers"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} refuses writes, since too few followers are connected."
          action: Bring a follower back. Writes go on by themselves then.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalWritesInDoubt
        expr: dabbawal_problem{problem="writes-in-doubt"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has logged writes that no follower acknowledges."
          action: Look at the followers' disks and at the network. Do not send those writes again without their tokens.
          runbook: docs/operations/writes-in-doubt.md

      - alert: DabbawalDegraded
        expr: dabbawal_problem{problem="degraded"} == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} answers semi-sync writes that no follower has."
          action: Bring a follower back, or let it catch up. Until then the loss of the primary loses writes.
          runbook: docs/operations/follower-behind.md

      - alert: DabbawalSlowCommits
        expr: histogram_quantile(0.99, sum by (cluster, instance, mode, le) (rate(dabbawal_commit_duration_seconds_bucket[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: one in a hundred {{ $labels.mode }} commits at {{ $labels.instance }} takes {{ $value | humanizeDuration }} or more."
          action: Compare the times of syncs and of acknowledgements on the dashboard. The slower one is what commits wait for.
          runbook: docs/operations/follower-behind.md#commits-are-slow

  - name: dabbawal-nodes
    rules:
      - alert: DabbawalNotScraped
        expr: absent(up{job="dabbawal"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Prometheus has no target in the job dabbawal, so no other rule can fire.
          action: Add the nodes to its scrape_configs.
          runbook: docs/monitoring/README.md#prometheus

      - alert: DabbawalNodeDown
        expr: up{job="dabbawal"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: Prometheus gets no metrics from {{ $labels.instance }}."
          action: Start it. If it runs, Prometheus' page of targets says why it is not let in.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalNodeRestarts
        expr: changes(dabbawal_process_start_time_seconds[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} was started {{ $value }} times in half an hour."
          action: Its log says why it ends.
          runbook: docs/operations/logs.md

      - alert: DabbawalNodeFailed
        expr: dabbawal_problem{problem=~"log-stopped|disk-hangs|store-refuses|log-damaged"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} can't use its data ({{ $labels.problem }})."
          action: If it is the primary let another node take over. See to its disk, then restart it.
          runbook: docs/operations/damage.md

      - alert: DabbawalLogDamaged
        expr: dabbawal_log_damaged_segments > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: no peer has repaired the damaged log of {{ $labels.instance }}."
          action: Check its disk. Repair the log from a node that has those blocks, or replace the node.
          runbook: docs/operations/damage.md

      - alert: DabbawalOutOfFiles
        expr: process_open_fds{job="dabbawal"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has {{ $value | humanizePercentage }} of the files open that it may."
          action: Look for clients that leak connections, or raise LimitNOFILE.
          runbook: docs/operations/settings.md#limits

      - alert: DabbawalOutOfClients
        expr: dabbawal_resp_connections / dabbawal_resp_connections_limit > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has {{ $value | humanizePercentage }} of the clients that it takes."
          action: Look for clients that leak connections, or raise max-clients.
          runbook: docs/operations/settings.md#limits

      - alert: DabbawalClockWrong
        expr: dabbawal_problem{problem="clock-wrong"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: commits at {{ $labels.instance }} do not go by its wall clock."
          action: Set its clock right. If the cluster was restored from a backup, run dabbawal go-on.
          runbook: docs/concepts/guarantees.md#time

      - alert: DabbawalSettingsDiffer
        expr: max by (cluster) (dabbawal_settings_differ) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: its nodes differ in mode, acks or peers."
          action: dabbawal status names them. Give all nodes the same.
          runbook: docs/operations/settings.md

  - name: dabbawal-disks
    rules:
      - alert: DabbawalDiskFull
        expr: dabbawal_problem{problem="disk-full"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the disk of {{ $labels.instance }} is full, and it takes no writes."
          action: Make room, but remove no file of the log or the store. Writes go on by themselves then.
          runbook: docs/operations/full-disk.md

      - alert: DabbawalDiskFullSoon
        expr: dabbawal_disk_full_in_seconds < 2 * 3600
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the disk of {{ $labels.instance }} is full in {{ $value | humanizeDuration }}."
          action: Make room, or stop what writes so much.
          runbook: docs/operations/full-disk.md

      - alert: DabbawalDiskFills
        expr: dabbawal_disk_full_in_seconds < 2 * 86400 or dabbawal_disk_left_bytes / dabbawal_disk_size_bytes < 0.1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has less than two days, or a tenth, of its disk left."
          action: dabbawal doctor says what takes the room.
          runbook: docs/operations/full-disk.md

  - name: dabbawal-followers
    rules:
      - alert: DabbawalFollowerAway
        expr: dabbawal_follower_connected == 0 and on (cluster, instance) dabbawal_writable == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: node {{ $labels.follower }} is not connected to the primary, {{ $labels.instance }}."
          action: Start it, or remove it from the cluster if it is gone for good.
          runbook: docs/operations/restart.md#a-node-is-down

      - alert: DabbawalNotFollowing
        expr: dabbawal_problem{problem=~"refused|not-following|fenced|lease-over|log-newer"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} runs, but gets no commits ({{ $labels.problem }})."
          action: dabbawal status of that node has the reason, and the command that mends it.
          runbook: docs/operations/follower-behind.md#it-does-not-follow-at-all

      - alert: DabbawalFollowerBehind
        expr: |
          dabbawal_follower_lag_seconds > 30
            and on (cluster, instance, follower) dabbawal_follower_connected == 1
            unless on (cluster, instance, follower) dabbawal_follower_delayed == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: node {{ $labels.follower }} is {{ $value | humanizeDuration }} behind {{ $labels.instance }}."
          action: dabbawal doctor says whether the network, its disk or its processor is why, and when it will have caught up.
          runbook: docs/operations/follower-behind.md

      - alert: DabbawalDelayedFollowerCutOff
        expr: dabbawal_primary_heard_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the delayed follower {{ $labels.instance }} hears no primary."
          action: Give it peers, so that it finds a new primary, or tell it whom to follow.
          runbook: docs/operations/follower-behind.md#it-does-not-follow-at-all

      - alert: DabbawalHoldForgotten
        expr: dabbawal_hold == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} is held, and its log grows."
          action: Once the keys are put back, run dabbawal hold --release.
          runbook: docs/operations/backup/delayed-follower.md#after-a-mistake

      - alert: DabbawalDiverged
        expr: dabbawal_diverged_commits > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} keeps {{ $value }} commits that the cluster's history has not."
          action: Look at them, replay what is to be kept, and remove the files.
          runbook: docs/operations/writes-in-doubt.md#after-a-failover

  - name: dabbawal-failover
    rules:
      # A node that is meant to be alone expects no follower.
      - alert: DabbawalNoFailover
        expr: |
          dabbawal_failover_ready == 0
            and on (cluster, instance) dabbawal_writable == 1
            and on (cluster, instance) dabbawal_follower_connected
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: nobody could take over from {{ $labels.instance }}."
          action: The line `failover:` of dabbawal status says what stands in the way. Do not restart the primary now.
          runbook: docs/operations/nodes.md

      - alert: DabbawalFailedOver
        # increase() needs a sample from before the takeover. A node that was just started, or was never scraped before, has none.
        expr: >-
          increase(dabbawal_failovers_total[15m]) > 0
          or (dabbawal_failovers_total > 0 and time() - dabbawal_process_start_time_seconds < 15 * 60)
          or (dabbawal_failovers_total > 0 unless last_over_time(dabbawal_failovers_total[1d] offset 15m))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} has taken over by itself."
          action: Find out what became of the old primary, and bring it back.
          runbook: docs/operations/automatic-failover.md#after-a-failover

      - alert: DabbawalFailoverPaused
        expr: max by (cluster) (dabbawal_failover_paused) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: failover has been paused for an hour."
          action: If the maintenance is over, run dabbawal resume.
          runbook: docs/operations/automatic-failover.md#maintenance

      - alert: DabbawalCoordinatorUnusable
        expr: dabbawal_coordinator_reachable == 0 or dabbawal_coordinator_writable == 0 or dabbawal_coordinator_stranger == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} can't take the lease in etcd."
          action: dabbawal status says whether etcd is out of reach, is full, or knows another cluster by this name.
          runbook: docs/operations/automatic-failover.md#when-it-does-not-work

  - name: dabbawal-archive
    rules:
      - alert: DabbawalArchiveBehind
        expr: max by (cluster) (dabbawal_problem{problem="archive-behind"}) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: commits wait to be archived."
          action: dabbawal status has the archive's last error. Mount it, or make room in it.
          runbook: docs/operations/backup.md#when-the-archive-is-away

      - alert: DabbawalArchiveGapSoon
        expr: max by (cluster) (dabbawal_archive_headroom_seconds and dabbawal_archive_waiting_seconds > 30) < 1800
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: in {{ $value | humanizeDuration }} the last node lets go of log that is not archived."
          action: Bring the archive back, or raise retain-bytes.
          runbook: docs/operations/backup.md#when-the-archive-is-away

      - alert: DabbawalArchiveGap
        expr: max by (cluster) (dabbawal_problem{problem="archive-gap"}) == 1
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the newest commits could not be restored from the archive."
          action: Bring the archive back, and make a base with dabbawal backup --max-replay 0.
          runbook: docs/operations/backup.md#when-the-archive-is-away

      - alert: DabbawalArchiveLoss
        expr: max by (cluster) (dabbawal_problem{problem="archive-loss"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: objects were deleted from the archive."
          action: Check the bucket's lifecycle rules and who may delete. dabbawal backups shows what can still be restored.
          runbook: docs/operations/backup/archive.md#deleted-objects

      - alert: DabbawalArchiveMaintenance
        expr: max by (cluster) (dabbawal_problem{problem="archive-maintenance"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: archive maintenance keeps failing."
          action: dabbawal status shows the error. Nodes must be allowed to list, read, write and delete in the archive.
          runbook: docs/operations/backup/archive.md#failing-maintenance

  - name: dabbawal-security
    rules:
      - alert: DabbawalCertificate
        expr: dabbawal_problem{problem="certificate"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: the certificate of {{ $labels.instance }} has 30 days left or fewer, or can't be used."
          action: Renew it. No restart is needed.
          runbook: docs/operations/certificates.md

      - alert: DabbawalCertificateEnds
        expr: dabbawal_tls_certificate_left_seconds < 3 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: the certificate of {{ $labels.instance }} has less than three days left."
          action: Renew it now. Once it has ended no client and no node can connect.
          runbook: docs/operations/certificates.md

      - alert: DabbawalInsecure
        expr: dabbawal_security_warning == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: other machines reach {{ $labels.instance }} without TLS or without a log-in."
          action: The line INSECURE of dabbawal status says who can do what. Change over to TLS and users.
          runbook: docs/operations/security/tls.md#changing-over-without-a-stop

      - alert: DabbawalNoAudit
        expr: dabbawal_audit_problem == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.instance }} can't write its audit log."
          action: The line NO AUDIT of dabbawal status says why.
          runbook: docs/operations/logs.md#who-did-what
