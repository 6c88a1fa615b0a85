# Page: docs/guides/migrate-kubernetes.md
# Needs: prometheus-alertmanager jq

STATEFULSET=alertmanager SERVICE=127.0.0.1
replace localhost 127.0.0.4
cp -r "$REPOSITORY/deploy" .
cat >statefulset.json <<'END'
{"metadata": {"namespace": "monitoring"},
 "spec": {
   "serviceName": "headless",
   "volumeClaimTemplates": [{"metadata": {"name": "data"}}],
   "template": {
     "metadata": {"labels": {"app": "production"}},
     "spec": {
       "volumes": [{"name": "other", "persistentVolumeClaim": {"claimName": "production"}}],
       "containers": [{"name": "alertmanager", "image": "production", "args": [
         "--config.file=alertmanager.yml", "--web.listen-address=127.0.0.4:9093",
         "--cluster.listen-address=0.0.0.0:9094", "--cluster.peer=127.0.0.1:9094"]}]}}}}
END

kubectl() {
    case $1 in
    get) cat statefulset.json ;;
    apply) cat >shadow.json ;;
    exec)
        while [ "$1" != -- ]; do shift; done
        "${@:2}"
        ;;
    esac
}

# The shadow has neither the labels, the image nor the volume claims of production.
run 'shadow.jq'
fails grep production shadow.json
jq -e '.items[0].spec.template.spec.volumes | map(select(.emptyDir).name) == ["other", "data"]' shadow.json

start_production
jq -r '.items[0].spec.template.spec.containers[0].args[]' shadow.json | xargs tocsin &
wait_for_shadow 127.0.0.4:9093
run 'for server in $SERVICE'
eventually run 'localhost:9093 shadow report'
expect 'Both notified the only comparable incident' 'pager  *1  *0  *0'

# No container may result in a pod that sends real notifications.
derive_with() {
    jq ".spec.template.spec.containers[0] += $1" statefulset.json | jq --arg image tocsin -f deploy/kubernetes/shadow.jq
}
prints --shadow.peer=headless:9094 derive_with '{args: []}'
fails derive_with '{name: "other"}'
fails derive_with '{command: ["sh", "-c"]}'
