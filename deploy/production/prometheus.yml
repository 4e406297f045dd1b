# If Prometheus has other jobs, add these sections to its file instead of replacing it.

rule_files:
  - /etc/prometheus/tollbook-alerts.yaml

scrape_configs:
  - job_name: tollbook
    scrape_interval: 15s
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/tollbook.token
    static_configs:
      - targets: [a.example.com:7301, b.example.com:7301, c.example.com:7301]
