# Page: docs/guides/on-call.md

replace 'https://hooks.example.com' 'http://127.0.0.1:5001'
tocsinctl listen 127.0.0.1:5001 >notifications &
{
    block 'receiver: oncall'
    echo '- name: team'
    echo "  webhook_configs: [{url: 'http://127.0.0.1:5001/'}]"
    block 'announce:'
} >alertmanager.yml
tocsinctl check alertmanager.yml
prints 'secondary: third is on duty' tocsinctl config routes test --config.file=alertmanager.yml --time=2027-01-18T08:00:00Z a=b
serve --web.enable-admin-api

run 'receiver test first'
expect '^secondary .*Europe/Berlin'
run 'oncall override'
prints 'third  *Mon 2030-08-05 09:00  *Mon 2030-08-19 09:00' tocsinctl oncall
eventually grep -q OverrideCreated notifications
run 'oncall page'
eventually grep -q 'Page from' notifications

{
    echo 'route: {receiver: first}'
    block 'ack_link_url'
} >links.yml
tocsinctl check links.yml
