# tocsin scrapes itself. Add jobs under scrape_configs, and rule files under rule_files.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: []

scrape_configs:
  - job_name: prometheus
    static_configs:
      - targets: ["localhost:9090"]
