# Unit tests for rules.yml. Run them with: promtool test rules rules_test.yml
#
# Each series has one value per minute; `1x4` expands to five values of 1. `exp_alerts: []` asserts that a rule is not firing.
# A query for ALERTS lists every alert that is firing at that time, so it also asserts that no other alert is firing.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - name: a planned switchover followed by a restart of the old primary fires no alert
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1 1 1 1 0 1x10}
      - {series: 'up{cluster="shop", instance="db2", job="dabbawal"}', values: 1x15}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1 1 0 0 stale 0x10}
      - {series: 'dabbawal_writable{cluster="shop", instance="db2"}', values: 0 1 0 1x12}
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="fenced"}', values: 0 0 1 0 stale 0x10}
      - {series: 'dabbawal_problem{cluster="shop", instance="db2", problem="not-following"}', values: 0 0 1 0x12}
      - {series: 'dabbawal_problem{cluster="shop", instance="db2", problem="few-followers"}', values: 0 0 0 0 1 0x10}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db2", follower="1"}', values: _ _ _ 1 0 1x10}
      - {series: 'dabbawal_failover_ready{cluster="shop", instance="db2"}', values: 1 1 1 1 0 1x10}
      - {series: 'dabbawal_failovers_total{cluster="shop", instance="db2"}', values: 0x15}
      - {series: 'dabbawal_process_start_time_seconds{cluster="shop", instance="db1"}', values: 100x3 stale 400x10}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 15m, exp_samples: []}

  - name: a follower that is delayed by one hour fires no alert
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x20}
      - {series: 'up{cluster="shop", instance="db3", job="dabbawal"}', values: 1x20}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x20}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="3"}', values: 1x20}
      - {series: 'dabbawal_follower_delayed{cluster="shop", instance="db1", follower="3"}', values: 1x20}
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="3"}', values: 3600x20}
      - {series: 'dabbawal_staleness_seconds{cluster="shop", instance="db3"}', values: 3600x20}
      - {series: 'dabbawal_primary_heard_seconds{cluster="shop", instance="db3"}', values: 0.5x20}
      - {series: 'dabbawal_hold{cluster="shop", instance="db3"}', values: 0x20}
    alert_rule_test:
      - {alertname: DabbawalFollowerBehind, eval_time: 20m, exp_alerts: []}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 20m, exp_samples: []}

  - name: a standalone node fires no alert
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x15}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x15}
      - {series: 'dabbawal_failover_ready{cluster="shop", instance="db1"}', values: 0x15}
    alert_rule_test:
      - {alertname: DabbawalNoFailover, eval_time: 15m, exp_alerts: []}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 15m, exp_samples: []}

  - name: the primary is killed; another cluster's primary counts neither as a replacement nor as a second primary
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1 1 0x3}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1 1 stale}
      - {series: 'up{cluster="shop", instance="db2", job="dabbawal"}', values: 1x5}
      - {series: 'dabbawal_writable{cluster="shop", instance="db2"}', values: 0x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x5}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x5}
    alert_rule_test:
      - {alertname: DabbawalNoPrimary, eval_time: 2m, exp_alerts: []}
      - {alertname: DabbawalNodeDown, eval_time: 3m, exp_alerts: []}
      - {alertname: DabbawalTwoPrimaries, eval_time: 1m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNoPrimary", alertstate="firing", severity="critical", cluster="shop"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNodeDown", alertstate="firing", severity="warning", cluster="shop", instance="db1", job="dabbawal"}'}

  - name: all nodes go down at once
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1 0 0}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1 stale}
    alert_rule_test:
      - {alertname: DabbawalNoPrimary, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNoPrimary", alertstate="firing", severity="critical", cluster="shop"}'}

  - name: two nodes keep acting as the primary
    interval: 1m
    input_series:
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x3}
      - {series: 'dabbawal_writable{cluster="shop", instance="db2"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalTwoPrimaries, eval_time: 2m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalTwoPrimaries", alertstate="firing", severity="critical", cluster="shop"}'}

  - name: followers are missing for more than a moment
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="few-followers"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalTooFewFollowers, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalTooFewFollowers", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="few-followers"}'}

  - name: writes stay in doubt
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="writes-in-doubt"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalWritesInDoubt, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalWritesInDoubt", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="writes-in-doubt"}'}

  - name: semi-sync stays degraded
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="degraded"}', values: 1x4 0 1x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalDegraded, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDegraded", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="degraded"}'}

  - name: one commit in 200 is slow, and later all commits are slow
    interval: 1m
    input_series:
      - {series: 'dabbawal_commit_duration_seconds_bucket{cluster="shop", instance="db1", mode="sync", le="0.5"}', values: 0+199x12 2388x12}
      - {series: 'dabbawal_commit_duration_seconds_bucket{cluster="shop", instance="db1", mode="sync", le="2.5"}', values: 0+200x25}
      - {series: 'dabbawal_commit_duration_seconds_bucket{cluster="shop", instance="db1", mode="sync", le="+Inf"}', values: 0+200x25}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x25}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x25}
    alert_rule_test:
      - {alertname: DabbawalSlowCommits, eval_time: 12m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalSlowCommits", alertstate="firing", severity="warning", cluster="shop", instance="db1", mode="sync"}'}

  - name: the scrape job is removed from the configuration
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x5 stale}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x5 stale}
    alert_rule_test:
      - {alertname: DabbawalNotScraped, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNotScraped", alertstate="firing", severity="warning", job="dabbawal"}'}

  - name: three restarts are treated as maintenance, and four as a crash loop
    interval: 1m
    input_series:
      - {series: 'dabbawal_process_start_time_seconds{cluster="shop", instance="db1"}', values: 100+60x4}
    alert_rule_test:
      - {alertname: DabbawalNodeRestarts, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNodeRestarts", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: a store error fires only if it persists
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="store-refuses"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalNodeFailed, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNodeFailed", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="store-refuses"}'}

  - name: a damaged store and a failed hook fire at once, and a stall only if it persists
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="store-damaged"}', values: 0 0 0 1}
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="commit-stalled"}', values: 1 0 1 1}
      - {series: 'dabbawal_role_hook_failed{cluster="shop", instance="db1"}', values: 0 0 0 1}
    alert_rule_test:
      - {alertname: DabbawalStoreDamaged, eval_time: 2m, exp_alerts: []}
      - {alertname: DabbawalCommitsStalled, eval_time: 2m, exp_alerts: []}
      - {alertname: DabbawalRoleHookFailed, eval_time: 2m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalStoreDamaged", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="store-damaged"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCommitsStalled", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="commit-stalled"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalRoleHookFailed", alertstate="firing", severity="critical", cluster="shop", instance="db1"}'}

  - name: suspended keys fire only if they stay suspended
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="keys-suspended"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalKeysSuspended, eval_time: 2m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalKeysSuspended", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="keys-suspended"}'}

  - name: log damage is repaired from a peer the first time, but not the second time
    interval: 1m
    input_series:
      - {series: 'dabbawal_log_damaged_segments{cluster="shop", instance="db1"}', values: 1x9 0 1x10}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalLogDamaged, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalLogDamaged", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: the number of open files approaches the limit
    interval: 1m
    input_series:
      - {series: 'process_open_fds{cluster="shop", instance="db1", job="dabbawal"}', values: 800x5 801x5}
      - {series: 'process_max_fds{cluster="shop", instance="db1", job="dabbawal"}', values: 1000x11}
      - {series: 'process_open_fds{cluster="shop", instance="db1", job="etcd"}', values: 999x11}
      - {series: 'process_max_fds{cluster="shop", instance="db1", job="etcd"}', values: 1000x11}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalOutOfFiles, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalOutOfFiles", alertstate="firing", severity="warning", cluster="shop", instance="db1", job="dabbawal"}'}

  - name: the number of clients approaches the limit
    interval: 1m
    input_series:
      - {series: 'dabbawal_resp_connections{cluster="shop", instance="db1"}', values: 8000x5 8001x5}
      - {series: 'dabbawal_resp_connections_limit{cluster="shop", instance="db1"}', values: 10000x11}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalOutOfClients, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalOutOfClients", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: a clock stays wrong
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="clock-wrong"}', values: 1x9 0 1x10}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalClockWrong, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalClockWrong", alertstate="firing", severity="warning", cluster="shop", instance="db1", problem="clock-wrong"}'}

  - name: one settings change reaches all nodes within 30 minutes, and the next one does not
    interval: 1m
    input_series:
      - {series: 'dabbawal_settings_differ{cluster="shop", instance="db1"}', values: 1x29 0 1x30}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x61}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x61}
    alert_rule_test:
      - {alertname: DabbawalSettingsDiffer, eval_time: 29m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalSettingsDiffer", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: a disk stays full
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="disk-full"}', values: 1 0 1 1}
    alert_rule_test:
      - {alertname: DabbawalDiskFull, eval_time: 0m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDiskFull", alertstate="firing", severity="critical", cluster="shop", instance="db1", problem="disk-full"}'}

  - name: a disk is predicted to be full in two hours, and then sooner
    interval: 1m
    input_series:
      - {series: 'dabbawal_disk_full_in_seconds{cluster="shop", instance="db1"}', values: 7200x10 7000x10}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalDiskFullSoon, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDiskFullSoon", alertstate="firing", severity="critical", cluster="shop", instance="db1"}'}

  - name: one disk is predicted to be full within two days, and another has less than 10% left
    interval: 1m
    input_series:
      - {series: 'dabbawal_disk_full_in_seconds{cluster="shop", instance="db1"}', values: 172800x30 100000x30}
      - {series: 'dabbawal_disk_left_bytes{cluster="shop", instance="db2"}', values: 100x30 99x30}
      - {series: 'dabbawal_disk_size_bytes{cluster="shop", instance="db2"}', values: 1000x61}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x61}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x61}
    alert_rule_test:
      - {alertname: DabbawalDiskFills, eval_time: 30m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDiskFills", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDiskFills", alertstate="firing", severity="warning", cluster="shop", instance="db2"}'}

  - name: a follower restarts and later stays down; only the metrics of its primary trigger the alert
    interval: 1m
    input_series:
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="3"}', values: 0 0 1 0x2}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x5}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db2", follower="3"}', values: 0x5}
      - {series: 'dabbawal_writable{cluster="shop", instance="db2"}', values: 0x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x5}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x5}
    alert_rule_test:
      - {alertname: DabbawalFollowerAway, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFollowerAway", alertstate="firing", severity="warning", cluster="shop", instance="db1", follower="3"}'}

  - name: the primary keeps rejecting a follower
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="refused"}', values: 1x4 0 1x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalNotFollowing, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNotFollowing", alertstate="firing", severity="warning", cluster="shop", instance="db1", problem="refused"}'}

  - name: a follower lags while a delayed follower in another cluster has the same ID
    interval: 1m
    input_series:
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="2"}', values: 30x5 31x5}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="2"}', values: 1x11}
      - {series: 'dabbawal_follower_delayed{cluster="shop", instance="db1", follower="2"}', values: 0x11}
      - {series: 'dabbawal_follower_delayed{cluster="other", instance="db9", follower="2"}', values: 1x11}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalFollowerBehind, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFollowerBehind", alertstate="firing", severity="warning", cluster="shop", instance="db1", follower="2"}'}

  - name: a member's own lag limit replaces the general one, except on a delayed follower
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x11}
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="2", follower_region="pune"}', values: 0x2 2x8}
      - {series: 'dabbawal_follower_max_lag_seconds{cluster="shop", instance="db1", follower="2"}', values: 1x11}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="2"}', values: 1x11}
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="3", follower_region="pune"}', values: 200x11}
      - {series: 'dabbawal_follower_max_lag_seconds{cluster="shop", instance="db1", follower="3"}', values: 300x11}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="3"}', values: 1x11}
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="4", follower_region="pune"}', values: 31x11}
      - {series: 'dabbawal_follower_max_lag_seconds{cluster="shop", instance="db1", follower="4"}', values: 0x11}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="4"}', values: 1x11}
      - {series: 'dabbawal_follower_lag_seconds{cluster="shop", instance="db1", follower="5", follower_region="pune"}', values: 3600x11}
      - {series: 'dabbawal_follower_max_lag_seconds{cluster="shop", instance="db1", follower="5"}', values: 1x11}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="5"}', values: 1x11}
      - {series: 'dabbawal_follower_delayed{cluster="shop", instance="db1", follower="5"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalFollowerBehind, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFollowerBehind", alertstate="firing", severity="warning", cluster="shop", instance="db1", follower="2", follower_region="pune"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFollowerBehind", alertstate="firing", severity="warning", cluster="shop", instance="db1", follower="4", follower_region="pune"}'}

  - name: a lost region blocks writes, which is not reported as a lack of followers
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x11}
      - {series: 'dabbawal_region_blocked{cluster="shop", instance="db1"}', values: 0 1 0 1 1 1}
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="few-followers"}', values: 0 1 0 1 1 1}
      - {series: 'dabbawal_region_blocked{cluster="shop", instance="db2"}', values: 1x5}
      - {series: 'dabbawal_problem{cluster="shop", instance="db2", problem="few-followers"}', values: 0x5}
    alert_rule_test:
      - {alertname: DabbawalRegionLost, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalRegionLost", alertstate="firing", severity="critical", cluster="shop", instance="db1"}'}

  - name: the cluster continues without its second region; a follower's view does not count
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x8}
      - {series: 'dabbawal_region_protection{cluster="shop", instance="db1", state="reduced"}', values: 0 0 1x6}
      - {series: 'dabbawal_region_protection{cluster="shop", instance="db1", state="full"}', values: 1 1 0x6}
      - {series: 'dabbawal_region_in_sync{cluster="shop", instance="db1", voter_region="delhi"}', values: 1 1 0x6}
      - {series: 'dabbawal_writable{cluster="shop", instance="db2"}', values: 0x8}
      - {series: 'dabbawal_region_protection{cluster="shop", instance="db2", state="unknown"}', values: 1x8}
    alert_rule_test:
      - {alertname: DabbawalProtectionReduced, eval_time: 6m, exp_alerts: []}
      - {alertname: DabbawalRegionOutOfSync, eval_time: 8m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalProtectionReduced", alertstate="firing", severity="critical", cluster="shop", instance="db1", state="reduced"}'}

  - name: the cluster continues without one of three regions
    interval: 1m
    input_series:
      - {series: 'up{cluster="shop", instance="db1", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x8}
      - {series: 'dabbawal_region_protection{cluster="shop", instance="db1", state="full"}', values: 1x8}
      - {series: 'dabbawal_region_in_sync{cluster="shop", instance="db1", voter_region="pune"}', values: 1x8}
      - {series: 'dabbawal_region_in_sync{cluster="shop", instance="db1", voter_region="delhi"}', values: 1 1 0x6}
    alert_rule_test:
      - {alertname: DabbawalRegionOutOfSync, eval_time: 6m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalRegionOutOfSync", alertstate="firing", severity="warning", cluster="shop", instance="db1", voter_region="delhi"}'}

  - name: a delayed follower loses its primary
    interval: 1m
    input_series:
      - {series: 'dabbawal_primary_heard_seconds{cluster="shop", instance="db1"}', values: 300x5 301x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalDelayedFollowerCutOff, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDelayedFollowerCutOff", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: the apply stop point of a delayed follower is not released
    interval: 1m
    input_series:
      - {series: 'dabbawal_hold{cluster="shop", instance="db1"}', values: 1x60}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x60}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x60}
    alert_rule_test:
      - {alertname: DabbawalHoldForgotten, eval_time: 59m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 60m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalHoldForgotten", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: a former primary has saved diverged commits
    interval: 1m
    input_series:
      - {series: 'dabbawal_diverged_commits{cluster="shop", instance="db1"}', values: 0x5 3x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalDiverged, eval_time: 5m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalDiverged", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: no follower can be promoted for ten minutes
    interval: 1m
    input_series:
      - {series: 'dabbawal_failover_ready{cluster="shop", instance="db1"}', values: 0x9 1 0x10}
      - {series: 'dabbawal_writable{cluster="shop", instance="db1"}', values: 1x21}
      - {series: 'dabbawal_follower_connected{cluster="shop", instance="db1", follower="2"}', values: 1x21}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalNoFailover, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNoFailover", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: a membership change stays pending on the primary; a brief one, a follower and a fenced primary do not count
    interval: 1m
    input_series:
      - {series: 'dabbawal_membership_pending{cluster="shop", instance="db1"}', values: 0 1 0 1 1 1}
      - {series: 'dabbawal_node_info{cluster="shop", instance="db1", role="primary"}', values: 1x5}
      - {series: 'dabbawal_membership_pending{cluster="shop", instance="db2"}', values: 1x5}
      - {series: 'dabbawal_node_info{cluster="shop", instance="db2", role="follower"}', values: 1x5}
      - {series: 'dabbawal_membership_pending{cluster="shop", instance="db3"}', values: 1x5}
      - {series: 'dabbawal_node_info{cluster="shop", instance="db3", role="primary"}', values: 1x5}
      - {series: 'dabbawal_fenced{cluster="shop", instance="db3"}', values: 1x5}
    alert_rule_test:
      - {alertname: DabbawalMembershipPending, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing", alertname="DabbawalMembershipPending"}
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalMembershipPending", alertstate="firing", severity="critical", cluster="shop", instance="db1"}'}

  - name: a node is restarted long after its last failover, and then takes over again
    interval: 1m
    input_series:
      - {series: 'dabbawal_failovers_total{cluster="shop", instance="db1"}', values: 1 1 0 0 1}
    alert_rule_test:
      - {alertname: DabbawalFailedOver, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFailedOver", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: a failover happens before the first scrape, on a new target (db1) and on a restarted node whose counter was already 1 (db2)
    interval: 1m
    input_series:
      - {series: 'dabbawal_failovers_total{cluster="shop", instance="db1"}', values: _x30 1x30}
      - {series: 'dabbawal_failovers_total{cluster="shop", instance="db2"}', values: 1x60}
      - {series: 'dabbawal_process_start_time_seconds{cluster="shop", instance="db2"}', values: -9000x29 1790x30}
    alert_rule_test:
      - {alertname: DabbawalFailedOver, eval_time: 29m, exp_alerts: []}
      - {alertname: DabbawalFailedOver, eval_time: 47m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname="DabbawalFailedOver"}
        eval_time: 31m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFailedOver", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFailedOver", alertstate="firing", severity="warning", cluster="shop", instance="db2"}'}

  - name: failover stays paused
    interval: 1m
    input_series:
      - {series: 'dabbawal_failover_paused{cluster="shop", instance="db1"}', values: 1x60}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x60}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x60}
    alert_rule_test:
      - {alertname: DabbawalFailoverPaused, eval_time: 59m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 60m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalFailoverPaused", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: etcd is briefly unavailable; then one node cannot reach it, one finds it full, and one has a cluster name conflict
    interval: 1m
    input_series:
      - {series: 'dabbawal_coordinator_reachable{cluster="shop", instance="db1"}', values: 0 0 1 0x2}
      - {series: 'dabbawal_coordinator_writable{cluster="shop", instance="db2"}', values: 1x2 0x2}
      - {series: 'dabbawal_coordinator_stranger{cluster="shop", instance="db3"}', values: 0x2 1x2}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x5}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x5}
    alert_rule_test:
      - {alertname: DabbawalCoordinatorUnusable, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCoordinatorUnusable", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCoordinatorUnusable", alertstate="firing", severity="warning", cluster="shop", instance="db2"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCoordinatorUnusable", alertstate="firing", severity="warning", cluster="shop", instance="db3"}'}

  - name: the archive stays unavailable
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="archive-behind"}', values: 1x4 0 1x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalArchiveBehind, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveBehind", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: low archive headroom fires only if commits are waiting and no node has more headroom
    interval: 1m
    input_series:
      - {series: 'dabbawal_archive_waiting_seconds{cluster="shop", instance="db1"}', values: 5 5 60x3}
      - {series: 'dabbawal_archive_headroom_seconds{cluster="shop", instance="db1"}', values: 600x5}
      - {series: 'dabbawal_archive_waiting_seconds{cluster="shop", instance="db2"}', values: 5 5 60x3}
      - {series: 'dabbawal_archive_headroom_seconds{cluster="shop", instance="db2"}', values: 600 600 7200 7200 900 900}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x5}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x5}
    alert_rule_test:
      - {alertname: DabbawalArchiveGapSoon, eval_time: 3m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveGapSoon", alertstate="firing", severity="critical", cluster="shop"}'}

  - name: a new base backup resolves the first archive gap, but not the second
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="archive-gap"}', values: 1x14 0 1x15}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x31}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x31}
    alert_rule_test:
      - {alertname: DabbawalArchiveGap, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 31m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveGap", alertstate="firing", severity="critical", cluster="shop"}'}

  - name: a restarted node finds an old archive gap again, and later a new one
    interval: 1m
    input_series:
      - {series: 'dabbawal_archive_gaps{cluster="shop", instance="db1"}', values: 1x10 0x2 1x15 2x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x35}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x35}
    alert_rule_test:
      - {alertname: DabbawalArchiveNewGap, eval_time: 23m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 32m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveNewGap", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: objects are deleted from the archive
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="archive-loss"}', values: 0x4 1x2}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x7}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x7}
    alert_rule_test:
      - {alertname: DabbawalArchiveLoss, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveLoss", alertstate="firing", severity="critical", cluster="shop"}'}

  - name: archive maintenance recovers once, and then keeps failing
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="archive-maintenance"}', values: 1x14 0 1x15}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x31}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x31}
    alert_rule_test:
      - {alertname: DabbawalArchiveMaintenance, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 31m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalArchiveMaintenance", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: a certificate is not renewed
    interval: 1m
    input_series:
      - {series: 'dabbawal_problem{cluster="shop", instance="db1", problem="certificate"}', values: 1x9 0 1x10}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalCertificate, eval_time: 9m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCertificate", alertstate="firing", severity="warning", cluster="shop", instance="db1", problem="certificate"}'}

  - name: a certificate has three days left, and then two
    interval: 1m
    input_series:
      - {series: 'dabbawal_tls_certificate_left_seconds{cluster="shop", instance="db1"}', values: 259200x10 172800x10}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x21}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x21}
    alert_rule_test:
      - {alertname: DabbawalCertificateEnds, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 21m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCertificateEnds", alertstate="firing", severity="critical", cluster="shop", instance="db1"}'}

  - name: one migration to TLS is completed, and the next one is not
    interval: 1m
    input_series:
      - {series: 'dabbawal_security_warning{cluster="shop", instance="db1"}', values: 1x29 0 1x30}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x61}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x61}
    alert_rule_test:
      - {alertname: DabbawalInsecure, eval_time: 29m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 61m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalInsecure", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: the audit log stays unwritable
    interval: 1m
    input_series:
      - {series: 'dabbawal_audit_problem{cluster="shop", instance="db1"}', values: 1x4 0 1x5}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x11}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x11}
    alert_rule_test:
      - {alertname: DabbawalNoAudit, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalNoAudit", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}

  - name: one feed consumer falls behind, one has lost its log, and one keeps up
    interval: 1m
    input_series:
      - {series: 'dabbawal_consumer_lag_bytes{cluster="shop", instance="db1", consumer="slow"}', values: 600x20}
      - {series: 'dabbawal_consumer_retain_bytes{cluster="shop", instance="db1", consumer="slow"}', values: 1000x20}
      - {series: 'dabbawal_consumer_lag_bytes{cluster="shop", instance="db1", consumer="fast"}', values: 400x20}
      - {series: 'dabbawal_consumer_retain_bytes{cluster="shop", instance="db1", consumer="fast"}', values: 1000x20}
      - {series: 'dabbawal_consumer_trimmed{cluster="shop", instance="db1", consumer="gone"}', values: 1x20}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x20}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x20}
    alert_rule_test:
      - {alertname: DabbawalConsumerBehind, eval_time: 14m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalConsumerBehind", alertstate="firing", severity="warning", cluster="shop", consumer="slow"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalConsumerBehind", alertstate="firing", severity="warning", cluster="shop", consumer="gone"}'}

  - name: a follower in a forbidden region keeps asking for the log
    interval: 1m
    input_series:
      - {series: 'dabbawal_residency_refusals_total{cluster="shop", instance="db1"}', values: 3x4 4+5x10}
    alert_rule_test:
      - {alertname: DabbawalResidencyRefusals, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname="DabbawalResidencyRefusals", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalResidencyRefusals", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: a node was restarted in a mode that does not protect a policy
    interval: 1m
    input_series:
      - {series: 'dabbawal_policies_unprotected{cluster="shop", instance="db1"}', values: 1x20}
      - {series: 'dabbawal_policies_unprotected{cluster="other", instance="db9"}', values: 0x20}
    alert_rule_test:
      - {alertname: DabbawalPolicyUnprotected, eval_time: 4m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname="DabbawalPolicyUnprotected", alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalPolicyUnprotected", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: one cluster is overloaded, and another loses its clients
    interval: 1m
    input_series:
      - {series: 'dabbawal_write_saturation_ratio{cluster="shop", instance="db1"}', values: 0.2x60 1x20}
      - {series: 'dabbawal_resp_busy_seconds_total{cluster="shop", instance="db1"}', values: 0+6x60 414+54x19}
      - {series: 'dabbawal_resp_commands_total{cluster="shop", instance="db1"}', values: 0+6000x80}
      - {series: 'dabbawal_resp_errors_total{cluster="shop", instance="db1"}', values: 0x60 600+600x19}
      - {series: 'dabbawal_resp_commands_total{cluster="other", instance="db9"}', values: 0+6000x60 360000x19}
      - {series: 'up{cluster="other", instance="db9", job="dabbawal"}', values: 1x80}
      - {series: 'dabbawal_writable{cluster="other", instance="db9"}', values: 1x80}
    alert_rule_test:
      - {alertname: DabbawalWritesSaturated, eval_time: 62m, exp_alerts: []}
      - {alertname: DabbawalErrorRate, eval_time: 62m, exp_alerts: []}
      - {alertname: DabbawalVolumeFell, eval_time: 62m, exp_alerts: []}
      - {alertname: DabbawalAddFollower, eval_time: 62m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 78m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalWritesSaturated", alertstate="firing", severity="warning", cluster="shop", instance="db1"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalErrorRate", alertstate="firing", severity="warning", cluster="shop"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalVolumeFell", alertstate="firing", severity="warning", cluster="other"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalAddFollower", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: one link has stopped, one is behind, one keeps up, and one cluster has many conflicts
    interval: 1m
    input_series:
      - {series: 'dabbawal_link_state{cluster="shop", instance="db1", link="broken", state="stopped"}', values: 1x70}
      - {series: 'dabbawal_link_lag_seconds{cluster="shop", instance="db1", link="broken"}', values: 0+60x70}
      - {series: 'dabbawal_link_state{cluster="shop", instance="db1", link="slow", state="stopped"}', values: 0x70}
      - {series: 'dabbawal_link_lag_seconds{cluster="shop", instance="db1", link="slow"}', values: 90x70}
      - {series: 'dabbawal_link_lag_seconds{cluster="shop", instance="db1", link="fast"}', values: 1x70}
      - {series: 'dabbawal_conflicts_total{cluster="shop", instance="db1"}', values: 0+20x70}
      - {series: 'dabbawal_conflicts_total{cluster="other", instance="db9"}', values: 0+10x70}
    alert_rule_test:
      - {alertname: DabbawalLinkStopped, eval_time: 1m, exp_alerts: []}
      - {alertname: DabbawalLinkBehind, eval_time: 4m, exp_alerts: []}
      - {alertname: DabbawalManyConflicts, eval_time: 40m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname=~"DabbawalLink.*|DabbawalManyConflicts", alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalLinkStopped", alertstate="firing", severity="warning", cluster="shop", link="broken"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalLinkBehind", alertstate="firing", severity="warning", cluster="shop", link="slow"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalManyConflicts", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: one shard is unconfirmed, and another cannot reach a third
    interval: 1m
    input_series:
      - {series: 'dabbawal_shard_confirmed{cluster="a", instance="db1"}', values: 0x15}
      - {series: 'dabbawal_shard_confirmed{cluster="b", instance="db2"}', values: 1x15}
      - {series: 'dabbawal_shard_unserved_slots{cluster="b", instance="db2"}', values: 0x15}
      - {series: 'dabbawal_shard_unserved_slots{cluster="d", instance="db4"}', values: 5x15}
      - {series: 'dabbawal_shard_waiting{cluster="b", instance="db2"}', values: 0x15}
      - {series: 'dabbawal_shard_waiting{cluster="e", instance="db5"}', values: 1x15}
      - {series: 'dabbawal_shard_peer_reachable{cluster="b", instance="db2", peer_shard="a"}', values: 1x15}
      - {series: 'dabbawal_shard_peer_reachable{cluster="b", instance="db2", peer_shard="c"}', values: 0x15}
      - {series: 'dabbawal_shard_move_stalled_seconds{cluster="b", instance="db2"}', values: 0+60x15}
    alert_rule_test:
      - {alertname: DabbawalSlotsUnserved, eval_time: 0m, exp_alerts: []}
      - {alertname: DabbawalShardUnreachable, eval_time: 4m, exp_alerts: []}
      - {alertname: DabbawalMoveStalled, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname=~"DabbawalSlotsUnserved|DabbawalShardUnreachable|DabbawalMoveStalled", alertstate="firing"}
        eval_time: 14m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalSlotsUnserved", alertstate="firing", severity="critical", cluster="a"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalSlotsUnserved", alertstate="firing", severity="critical", cluster="d"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalSlotsUnserved", alertstate="firing", severity="critical", cluster="e"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalShardUnreachable", alertstate="firing", severity="warning", cluster="b", peer_shard="c"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalMoveStalled", alertstate="firing", severity="warning", cluster="b"}'}

  - name: a transaction stays prepared in one cluster, and only on a delayed follower in another
    interval: 1m
    input_series:
      - {series: 'dabbawal_node_info{cluster="shop", instance="db1", role="primary"}', values: 1x15}
      - {series: 'dabbawal_prepared_oldest_seconds{cluster="shop", instance="db1"}', values: 0+60x15}
      - {series: 'dabbawal_prepared_oldest_unconfirmed_seconds{cluster="shop", instance="db1"}', values: 0+60x15}
      - {series: 'dabbawal_node_info{cluster="other", instance="db9", role="follower"}', values: 1x15}
      - {series: 'dabbawal_prepared_oldest_seconds{cluster="other", instance="db9"}', values: 0+60x15}
    alert_rule_test:
      - {alertname: DabbawalPreparedTransactionOld, eval_time: 0m, exp_alerts: []}
      - {alertname: DabbawalCommitUnconfirmed, eval_time: 10m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname=~"DabbawalPreparedTransactionOld|DabbawalCommitUnconfirmed", alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalPreparedTransactionOld", alertstate="firing", severity="warning", cluster="shop"}'}
          - {value: 1, labels: 'ALERTS{alertname="DabbawalCommitUnconfirmed", alertstate="firing", severity="warning", cluster="shop"}'}

  - name: an erasure stays open
    interval: 1m
    input_series:
      - {series: 'dabbawal_erasure_oldest_open_seconds{cluster="shop", instance="db1"}', values: 0+60x70}
    alert_rule_test:
      - {alertname: DabbawalErasureOpen, eval_time: 60m, exp_alerts: []}
    promql_expr_test:
      - expr: ALERTS{alertname="DabbawalErasureOpen", alertstate="firing"}
        eval_time: 68m
        exp_samples:
          - {value: 1, labels: 'ALERTS{alertname="DabbawalErasureOpen", alertstate="firing", severity="warning", cluster="shop"}'}
