# Scrapes the nodes of compose.yaml. docs/guide/monitoring.md has the account; put its key into the file prometheus-password.
#   prometheus --config.file prometheus.yaml
global: { scrape_interval: 15s, evaluation_interval: 15s }
rule_files: [prometheus-alerts.yaml]
scrape_configs:
  - job_name: scalebus
    basic_auth: { username: prometheus, password_file: prometheus-password }
    # Name each node, never a load balancer. In Kubernetes: scalebus-0.scalebus-nodes:7780 and so on.
    static_configs:
      - targets: ['127.0.0.1:7780', '127.0.0.1:7781', '127.0.0.1:7782']
