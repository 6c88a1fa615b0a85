# Sends an SMS with the title and the link through Twilio. Set the account SID in both places, and
# the two numbers. Add a webhook for each further recipient. The file has the auth token.
# With `ack_link: true`, a page has the alert's name and that link, in 160 characters.
# https://www.twilio.com/docs/messaging/api/message-resource
route: {receiver: twilio, group_by: [alertname]}
receivers:
- name: twilio
  webhook_configs:
  - url: https://api.twilio.com/2010-04-01/Accounts/AC00000000000000000000000000000000/Messages.json
    mute_action: ignore
    http_config:
      basic_auth:
        username: AC00000000000000000000000000000000
        password_file: /etc/tocsin/twilio-token
    content_type: application/x-www-form-urlencoded
    body: |-
      From={{ urlquery "+15550100" -}}
      &To={{ urlquery "+15550101" -}}
      &Body=
      {{- if .SignedAckURL }}
        {{- $room := sub 159 (len .SignedAckURL) }}
        {{- printf "%.*s\n%s" $room .Actionable.Name .SignedAckURL | urlquery }}
      {{- else }}{{ printf "%s\n%s" .Actionable.Title .GroupURL | urlquery }}{{ end }}
