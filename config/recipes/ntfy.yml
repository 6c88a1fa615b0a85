# Sends push notifications through ntfy. Set the server's URL, without the topic, and the topic.
# With `ack_link: true`, the first button acknowledges from the notification itself.
# A tap on the notification opens the incident in the web UI.
# Keep the limits: ntfy rejects a request with more than three buttons or more than 8 KiB.
# A text that is too long loses the end of its first line, with the comments, and then its own.
# https://docs.ntfy.sh/publish/#publish-as-json
route: {receiver: ntfy, group_by: [alertname]}
receivers:
- name: ntfy
  webhook_configs:
  - url: https://ntfy.example.org/
    mute_action: ignore
    http_config:
      authorization: {credentials_file: /etc/tocsin/ntfy-token}
    body: |
      {{- $text := .Actionable.Text }}
      {{- if and .Actionable.Reason (gt (len (toJson $text)) 2700) }}
        {{- $text = reReplaceAll "^(.{200}).+" "${1}…" $text }}
      {{- end }}
      {{- range list 2000 850 445 }}{{ if gt (len (toJson $text)) 2700 }}
        {{- $text = printf "%.*s…" . $text }}
      {{- end }}{{ end }}
      {{- $click := .Actionable.GroupURL }}
      {{- if gt (len $click) 200 }}{{ $click = reReplaceAll "&alerts=.*" "" $click }}{{ end -}}
      {
        "topic": "alerts",
        "title": {{ toJson .Actionable.Title }},
        "message": {{ toJson $text }},
        {{- if lt (len (toJson $click)) 250 }}
        "click": {{ toJson $click }},
        {{- end }}
        "priority": {{ if and (eq .Status "firing") (not .IsAnnouncement) }}5{{ else }}2{{ end }},
        "actions": [
          {{- $comma := "" }}
          {{- range $index, $link := .Actionable.Links }}
          {{- if and (lt $index 3) (lt (len (toJson .URL)) 1200) }}{{ $comma }}{{ $comma = "," }}
          {{ if eq .URL $.SignedAckURL }}{"action": "http", "method": "POST", "clear": true,
          {{- else }}{"action": "view",{{ end }} "label": {{ toJson .Label }}, "url": {{ toJson .URL }}}
          {{- end }}{{ end }}
        ]
      }
