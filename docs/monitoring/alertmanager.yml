# Install as /etc/prometheus/alertmanager.yml. Replace the two example webhooks with your pager and ticket queue.
route:
  receiver: tickets
  group_by: [alertname]
  routes:
    # Group alerts by cluster, because one failure often triggers several rules.
    - matchers: [alertname=~"Dabbawal.*", severity="critical"]
      receiver: pager
      group_by: [cluster]
      group_wait: 10s
      group_interval: 1m
      repeat_interval: 1h
    - matchers: [alertname=~"Dabbawal.*"]
      receiver: tickets
      group_by: [cluster]
      group_wait: 1m
      group_interval: 2m
      repeat_interval: 12h

receivers:
  - name: pager
    webhook_configs:
      - url: http://127.0.0.1:5001/pager
  - name: tickets
    webhook_configs:
      - url: http://127.0.0.1:5001/tickets

# While an alert for a root cause is firing, suppress the alerts for its symptoms in the same cluster or on the same node.
inhibit_rules:
  - source_matchers: [alertname="DabbawalNoPrimary"]
    target_matchers: [alertname=~"DabbawalNotFollowing|DabbawalDelayedFollowerCutOff"]
    equal: [cluster]
  - source_matchers: [alertname=~"DabbawalTooFewFollowers|DabbawalRegionLost"]
    target_matchers: [alertname=~"DabbawalNoFailover|DabbawalSlowCommits"]
    equal: [cluster]
  - source_matchers: [alertname=~"DabbawalWritesInDoubt|DabbawalDegraded"]
    target_matchers: [alertname="DabbawalSlowCommits"]
    equal: [cluster]
  - source_matchers: [alertname=~"DabbawalArchiveGap|DabbawalArchiveGapSoon"]
    target_matchers: [alertname="DabbawalArchiveBehind"]
    equal: [cluster]
  - source_matchers: [alertname="DabbawalNodeFailed"]
    target_matchers: [alertname=~"DabbawalLogDamaged|DabbawalNotFollowing|DabbawalNoAudit"]
    equal: [cluster, instance]
  - source_matchers: [alertname="DabbawalDiskFull"]
    target_matchers: [alertname=~"DabbawalDiskFullSoon|DabbawalDiskFills|DabbawalNotFollowing|DabbawalNoAudit"]
    equal: [cluster, instance]
  - source_matchers: [alertname="DabbawalDiskFullSoon"]
    target_matchers: [alertname="DabbawalDiskFills"]
    equal: [cluster, instance]
  - source_matchers: [alertname="DabbawalCertificateEnds"]
    target_matchers: [alertname="DabbawalCertificate"]
    equal: [cluster, instance]
