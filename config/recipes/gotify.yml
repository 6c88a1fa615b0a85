# Sends push notifications through Gotify. Set the server's URL. The file has an application's token.
# https://gotify.net/docs/pushmsg
route: {receiver: gotify, group_by: [alertname]}
receivers:
- name: gotify
  webhook_configs:
  - url: https://gotify.example.org/message
    mute_action: ignore
    http_config:
      http_headers:
        X-Gotify-Key: {files: [/etc/tocsin/gotify-token]}
    body: |
      {{- $text := .Actionable.Text }}
      {{- range .Actionable.Links }}{{ if lt (len .URL) 2000 }}
        {{- $text = printf "%s\n%s: %s" $text .Label .URL }}
      {{- end }}{{ end -}}
      {
        "title": {{ toJson .Actionable.Title }},
        "message": {{ toJson $text }},
        "priority": {{ if and (eq .Status "firing") (not .IsAnnouncement) }}8{{ else }}2{{ end }},
        "extras": {"client::notification": {"click": {"url": {{ toJson .GroupURL }}}}}
      }
