# A realistic configuration with three teams, working hours, escalation and maintenance windows. It
# shows the sections of the Alertmanager component; docs/reference/configuration.md lists every key.
#
#   tocsinctl check config/tocsin-full.yml
#   tocsinctl config routes test --config.file=config/tocsin-full.yml team=database severity=critical

global:
  # An alert without an end time resolves if it is not received again within this time.
  resolve_timeout: 5m

  # Defaults for email receivers. The password is read for each notification, so it can be rotated.
  smtp_smarthost: mail.example.org:587
  smtp_from: 'Alerts <alerts@example.org>'
  smtp_auth_username: alerts
  smtp_auth_password_file: /etc/tocsin/secrets/smtp_password

  slack_api_url_file: /etc/tocsin/secrets/slack_url

  # Default HTTP settings for receivers.
  http_config:
    proxy_from_environment: true

# Files with named templates, which any receiver can use.
templates: [on-call.tmpl]

route:
  receiver: operations-mail
  group_by: [alertname, cluster, service]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 4h

  routes:
  # This heartbeat alert always fires. An external service pages when its notifications stop.
  - receiver: deadman
    matchers: [alertname="Watchdog"]
    group_wait: 0s
    group_interval: 1m
    repeat_interval: 50s

  # Do not notify about test systems at night.
  - receiver: operations-chat
    matchers: ['environment=~"test|staging"']
    active_time_intervals: [working-hours]

  - receiver: database-mail
    matchers: [team="database"]
    group_by: [alertname, cluster, database]
    routes:
    - receiver: database-pager
      matchers: [severity="critical"]
      group_wait: 10s
      repeat_interval: 1h

  - receiver: frontend-chat
    matchers: [team="frontend"]
    routes:
    # Page, and continue to the next route so that the chat is also notified.
    - receiver: frontend-pager
      matchers: [severity="critical"]
      continue: true
    - receiver: frontend-chat
      matchers: ['severity=~"warning|critical"']
      mute_time_intervals: [release-window]

inhibit_rules:
# When a cluster is down, inhibit its other alerts.
- name: cluster-down
  source_matchers: [alertname="ClusterDown"]
  target_matchers: ['alertname!="ClusterDown"']
  equal: [cluster]
# Critical alerts inhibit warnings for the same service.
- name: critical-over-warning
  source_matchers: [severity="critical"]
  target_matchers: [severity="warning"]
  equal: [alertname, cluster, service]

time_intervals:
- name: working-hours
  time_intervals:
  - weekdays: ['monday:friday']
    times:
    - start_time: '08:00'
      end_time: '18:00'
    location: Europe/Berlin
- name: release-window
  time_intervals:
  - weekdays: [tuesday]
    times:
    - start_time: '14:00'
      end_time: '15:00'
    location: Europe/Berlin

receivers:
- name: operations-mail
  email_configs:
  - to: operations@example.org
    send_resolved: true

- name: operations-chat
  slack_configs:
  - channel: '#operations'
    send_resolved: true

- name: deadman
  webhook_configs:
  - url_file: /etc/tocsin/secrets/deadman_url
    send_resolved: false
    max_alerts: 1

- name: database-mail
  email_configs:
  - to: database@example.org
    headers:
      Subject: '[{{ .Status | toUpper }}] {{ .CommonLabels.database }}: {{ .CommonLabels.alertname }}'

- name: database-pager
  labels:
    team: database
  pagerduty_configs:
  - routing_key_file: /etc/tocsin/secrets/pagerduty_database
    severity: '{{ .CommonLabels.severity }}'
    details:
      runbook: '{{ .CommonAnnotations.runbook_url }}'

- name: frontend-chat
  slack_configs:
  - channel: '#frontend'
    send_resolved: true
    title: '{{ .CommonLabels.alertname }} ({{ .Alerts | len }})'
    actions:
    - type: button
      text: Runbook
      url: '{{ .CommonAnnotations.runbook_url }}'

- name: frontend-pager
  labels:
    team: frontend
  opsgenie_configs:
  - api_key_file: /etc/tocsin/secrets/opsgenie_key
    api_url: https://api.atlassian.com/jsm/ops/integration/  # Jira Service Management
    priority: P1
    responders:
    - name: frontend
      type: team
