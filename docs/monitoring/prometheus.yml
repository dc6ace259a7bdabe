# Scrapes nodes that use TLS and authentication. Install as /etc/prometheus/prometheus.yml.
# File paths are relative to the directory that contains this file.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [dabbawal/rules.yml]

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  - job_name: dabbawal # The alert rules and the dashboard require this job name.
    # Remove scheme and tls_config if the nodes do not use TLS.
    # Remove basic_auth if the cluster has no users, or if the nodes have open-metrics enabled.
    scheme: https
    tls_config:
      ca_file: dabbawal/ca.crt
    basic_auth:
      username: prometheus
      password_file: dabbawal/password
    static_configs: # Add one entry per cluster, listing the http ports of all its nodes.
      - targets: ["db1:8400", "db2:8400", "db3:8400"]
        labels: {cluster: shop}
