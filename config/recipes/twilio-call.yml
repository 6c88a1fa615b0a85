# Calls a phone through Twilio, and speaks the title three times. Set the account SID in both
# places, and the two numbers. The file has the auth token. A call does not acknowledge anything.
# Keep `html`, which makes the title plain text in TwiML, and the keys that limit calls to pages.
# https://www.twilio.com/docs/voice/make-calls
route: {receiver: twilio-call, group_by: [alertname]}
receivers:
- name: twilio-call
  webhook_configs:
  - url: https://api.twilio.com/2010-04-01/Accounts/AC00000000000000000000000000000000/Calls.json
    send_resolved: false
    skip_announcements: true
    http_config:
      basic_auth:
        username: AC00000000000000000000000000000000
        password_file: /etc/tocsin/twilio-token
    content_type: application/x-www-form-urlencoded
    body: |-
      {{- $title := .Actionable.Title | reReplaceAll "[\\x{FFFE}\\x{FFFF}]" "" | html -}}
      From={{ urlquery "+15550100" -}}
      &To={{ urlquery "+15550101" -}}
      &Twiml={{ printf "<Response><Say loop=\"3\">%s</Say></Response>" $title | urlquery }}
