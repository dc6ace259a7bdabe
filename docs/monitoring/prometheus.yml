# For /etc/prometheus/prometheus.yml: nodes with TLS and users. Names of files are relative to this one.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [dabbawal/rules.yml]

alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]

scrape_configs:
  - job_name: dabbawal # rules and dashboard go by this name
    # Nodes without TLS need neither scheme nor tls_config; those without users, or with open-metrics, no basic_auth.
    scheme: https
    tls_config:
      ca_file: dabbawal/ca.crt
    basic_auth:
      username: prometheus
      password_file: dabbawal/password
    static_configs: # one entry for each cluster, with the http ports of all its nodes
      - targets: ["db1:8400", "db2:8400", "db3:8400"]
        labels: {cluster: shop}
