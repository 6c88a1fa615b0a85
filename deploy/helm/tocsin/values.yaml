image:
  repository: tocsin
  tag: "" # Defaults to the chart's appVersion.
  pullPolicy: IfNotPresent
imagePullSecrets: []

# A value of 1 disables clustering.
replicas: 3

# The contents of alertmanager.yml. Add sections of prometheus.yml and set `server.enabled` to run
# both components. If it is empty, no notifications are sent. There is no default, because Helm
# would merge it into your configuration.
config: {}
# Additional files by name, such as templates and rules. Refer to them by relative path.
files: {}
# Secrets to mount below /run/secrets/NAME, for *_file settings.
secrets: []
extraArgs: []

# The URL of the web UI, used for links in notifications. The default is the pod's name, which
# browsers cannot resolve. An ingress must strip the URL's path.
externalURL: ""

# An existing secret with gossip.keys, for rendering without cluster access (GitOps). If it is
# empty, the chart generates one at the first installation.
keysSecret: ""

# There is no default limit, because Helm would merge it into your values, and a limit suitable for
# alerting alone would kill a replica that stores samples.
resources:
  requests: { cpu: 10m, memory: 32Mi }
storage:
  size: 1Gi
  className: ""
service:
  type: ClusterIP
  annotations: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []

# The Prometheus component, which scrapes, stores and queries samples.
server:
  enabled: false
  retention: 15d
  discovery: true # Permits listing pods, services, endpoints, ingresses and nodes, for kubernetes_sd_configs

# Object storage (objstore.yml). Servers upload their blocks, and the chart also deploys a store
# gateway, a querier and a compactor.
bucket:
  config: {}
  retention: { raw: 30d, fiveMinutes: 60d, hour: 365d }
  cacheSize: 10Gi
  compactSize: 50Gi
  resources:
    requests: { cpu: 10m, memory: 128Mi }
