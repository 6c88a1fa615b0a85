# The manual as a web site. Build it with `./dev docs`. Every page in docs/ must appear in `nav`.
site_name: tocsin
site_dir: build/site

theme:
  name: material
  custom_dir: build/manual/theme
  font: false
  features: [content.code.copy, navigation.footer, navigation.indexes, search.highlight]
  palette:
  - {media: "(prefers-color-scheme: light)", scheme: default}
  - {media: "(prefers-color-scheme: dark)", scheme: slate}
extra_javascript: [mermaid.js]

plugins:
- meta  # Applies a .meta.yml file to all pages below its directory.
- search:
    # By default, punctuation is part of a word, so "SSO" would not find "(SSO)".
    separator: '[\s\-,:()\[\]]+'

markdown_extensions:
- toc: {permalink: true}
- pymdownx.highlight
- pymdownx.superfences:
    custom_fences:
    - {name: mermaid, class: mermaid, format: !!python/name:pymdownx.superfences.fence_code_format ""}

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

nav:
- README.md
- Decide:
  - concepts/high-availability.md
  - concepts/guarantees.md
  - install/architectures.md
  - reference/performance.md
- Install and migrate:
  - install/README.md
  - guides/migrate-from-alertmanager.md
  - guides/migrate-systemd.md
  - guides/migrate-kubernetes.md
  - guides/migrate-from-prometheus.md
  - tutorials/first-alert.md
  - tutorials/slack.md
  - tutorials/pagerduty-email.md
  - tutorials/three-hosts.md
  - install/helm.md
  - install/operator.md
- Work with alerts:
  - guides/web-ui.md
  - guides/clients.md
  - guides/silences.md
  - guides/extensions-file.md
  - guides/escalation.md
  - guides/on-call.md
  - guides/messages.md
  - guides/webhooks.md
  - guides/noise.md
- Operate:
  - guides/check-config.md
  - guides/operate.md
  - guides/monitor.md
  - guides/secure.md
  - guides/backup.md
  - guides/capacity.md
  - guides/troubleshooting.md
  - guides/runbooks.md
- Collect metrics:
  - guides/combined-mode.md
  - guides/starter-rules.md
  - guides/long-term-storage.md
  - guides/scale-out.md
- Reference:
  - reference/glossary.md
  - reference/configuration.md
  - reference/web-configuration.md
  - reference/flags.md
  - reference/tocsinctl.md
  - reference/api.md
  - reference/roles.md
  - reference/metrics.md
  - reference/limits.md
  - concepts/admission.md
  - concepts/security.md
- Compatibility:
  - compatibility/README.md
  - compatibility/alertmanager.md
  - compatibility/prometheus.md
  - compatibility/thanos.md
  - compatibility/server.md
  - compatibility/protocols.md
- For developers:
  - developers/README.md
  - developers/routes.md
  - Internals:
    - developers/internals/alert-status.md
    - developers/internals/missing-data.md
    - developers/internals/sample-copy.md
    - developers/internals/outcomes.md
    - developers/internals/shadow.md
    - developers/internals/extensions.md
    - developers/internals/replication.md
    - developers/internals/isolation.md
    - developers/internals/locks.md
    - developers/internals/admission.md
    - developers/internals/connections.md
    - developers/internals/queries.md
    - developers/internals/testing.md
    - developers/internals/simulation.md
  - File and wire formats:
    - developers/formats/README.md
    - developers/formats/snapshots.md
    - developers/formats/journal.md
    - developers/formats/alerts.md
    - developers/formats/history.md
    - developers/formats/crashes.md
    - developers/formats/shadow-report.md
    - developers/formats/gossip.md
    - developers/formats/sender-order.md
    - developers/formats/tsdb.md
    - developers/formats/remote-write.md
    - developers/formats/bucket.md
    - developers/formats/backup.md
- credits.md
