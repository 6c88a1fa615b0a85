# Runs only the Alertmanager component, for alerts from other Prometheus servers.
server: { enabled: false }
# If you may enable scraping later, remove this line. The size of the volumes is hard to change.
storage: { size: 1Gi }
resources:
  requests: { cpu: 10m, memory: 32Mi }
  limits: { memory: 512Mi }
