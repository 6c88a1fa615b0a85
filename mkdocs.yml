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
- Tutorials:
  - tutorials/first-alert.md
- Installation:
  - install/README.md
  - install/debian.md
  - install/binary.md
  - install/compose.md
  - install/helm.md
  - install/kustomize.md
  - install/kube-prometheus-stack.md
- Guides:
  - guides/operate.md
  - guides/combined-mode.md
  - guides/tocsinctl.md
  - guides/acknowledge.md
  - guides/migrate-from-alertmanager.md
  - guides/remote-write.md
  - guides/long-term-storage.md
- Concepts:
  - concepts/overload.md
  - concepts/security.md
- Reference:
  - reference/configuration.md
  - reference/api.md
  - reference/failure-modes.md
  - reference/performance.md
- Compatibility:
  - compatibility/README.md
- File and wire formats:
  - formats/README.md
  - formats/snapshots.md
  - formats/journal.md
  - formats/alerts.md
  - formats/history.md
  - formats/gossip.md
  - formats/leases.md
  - formats/tsdb.md
  - formats/remote-write.md
  - formats/bucket.md
- Internals:
  - internals/gossip.md
  - internals/testing.md
- credits.md
