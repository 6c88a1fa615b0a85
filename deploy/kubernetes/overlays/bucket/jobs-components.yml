scrape_configs:
- job_name: tocsin-components
  static_configs:
  - targets: ["tocsin-query:10902", "tocsin-store:10902", "tocsin-compact:10902"]
