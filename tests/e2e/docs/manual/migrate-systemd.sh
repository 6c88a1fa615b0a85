# Page: docs/guides/migrate-systemd.md
# Needs: prometheus-alertmanager

replace '\bam\([123]\):' '127.0.0.\1:'
replace /etc/prometheus/ ''
replace /var/lib/ ''

# These functions stand in for systemd. systemd_test.py runs the real tocsin-takeover.
systemd-run() {
    while [[ $1 == --* ]]; do shift; done
    "$@" &
    shadow=$!
}
systemctl() {
    kill $shadow
    wait $shadow
}
tocsin-takeover() {
    kill "${members[host]}"
    wait "${members[host]}"
    if [ "$1" = --back ]; then
        start_member prometheus-alertmanager "$host"
    else
        start_member tocsin "$host"
    fi
}

start_production
run 'systemd-run'
wait_for_shadow localhost:9095
run 'for server in am1'
eventually run 'am1:9095 shadow report'
expect 'Both notified the only comparable incident' 'pager  *1  *0  *0'
run 'systemctl stop'

for host in 1 2 3; do
    run 'tocsin-takeover prometheus-alertmanager'
    grep 'Created in Alertmanager' silences.json
    eventually prints '^alertmanager_cluster_members 3' curl -s 127.0.0.$host:9093/metrics
done
run 'am1:9093 cluster show'
expect 127.0.0.{1,2,3}:9094 'Created in Alertmanager'
tocsinctl silence add job=web --comment='Created in tocsin'

for host in 1 2 3; do
    run 'tocsin-takeover --back'
    prints go_goroutines curl -s 127.0.0.$host:9093/metrics
    eventually prints 'Created in tocsin' tocsinctl --url=http://127.0.0.$host:9093 silence list
done
[ "$(grep -c NOTIFICATION notifications)" = 1 ]

run 'receiver test'
expect 'webhook.0.: sent'
