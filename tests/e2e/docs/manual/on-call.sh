# Page: docs/guides/on-call.md
# Needs: ntfy

export NTFY_AUTH_FILE=$PWD/users.db NTFY_AUTH_DEFAULT_ACCESS=deny-all NTFY_PASSWORD=example
ntfy serve --listen-http=127.0.0.1:2586 &
eventually curl -sf localhost:2586/v1/health
run 'ntfy token add'
ntfy token list tocsin 2>&1 | grep -o 'tk_[a-z0-9]*' >ntfy-token
echo example >twilio-token
echo http://127.0.0.1:5001/ >receiver
head -c 32 /dev/urandom | base64 >link-key
cp "$REPOSITORY/config/on-call.tmpl" .

replace '/etc/tocsin/secrets/' ''
replace 'https://ntfy.example.org' 'http://127.0.0.1:2586'
replace 'https://api.twilio.com' 'http://127.0.0.1:5001'
tocsinctl listen 127.0.0.1:5001 >notifications &
block 'receiver: oncall' >alertmanager.yml
tocsinctl check --strict alertmanager.yml
prints 'secondary: third is on duty' tocsinctl config routes test --config.file=alertmanager.yml --time=2027-01-18T08:00:00Z a=b
serve --web.enable-admin-api --alerts.ack-link-key-file=link-key

run 'receiver test first'
expect '^secondary .*Europe/Berlin'
prints 'To=%2B15550103&Twiml=%3CResponse%3E%3CSay.*FIRING' tocsinctl receiver test third-call

run 'oncall page'
eventually prints 'to second.*DiskFull on db1: The disk.*https://ack.example.com/ack' \
    curl -sf -u second:example 'localhost:2586/second/json?poll=1'

run 'oncall override'
prints 'third  *Mon 2030-08-05 09:00  *Mon 2030-08-19 09:00' tocsinctl oncall
eventually grep -q OverrideCreated notifications
