# Derives a shadow from the StatefulSet of an Alertmanager cluster, whether a chart, the Prometheus
# Operator or a person wrote it. docs/guides/migrate-kubernetes.md has the steps.
#
#   kubectl get statefulset NAME -o json | jq --arg image IMAGE -f shadow.jq | kubectl apply -f -
#
# The result is a StatefulSet and a Service named tocsin-shadow. Its pod has the flags, configuration,
# secrets and reloader of production. It has none of production's labels, so production's services
# never select it, and none of its volume claims.

# Without one of these flags, the pod would send real notifications. A single Alertmanager lists no
# peer, so the shadow then follows the headless service.
def shadow_flags($service):
  [.args[] | select(startswith("--cluster.peer=")) | sub("cluster"; "shadow")]
  | if . == [] then ["--shadow.peer=\($service):9094"] else . end;

def shadow_container($service):
  if .command != null or .args == null then
    error("the container must have args and no command, or the flags may not reach tocsin")
  else
    .image = $image | .args += shadow_flags($service) + ["--config.auto-reload"]
  end;

def require_container:
  if any(.containers[]; .name == "alertmanager") then .
  else error("the StatefulSet has no container named alertmanager")
  end;

def without_stored_data($claims):
  .volumes = [.volumes[]? | if .persistentVolumeClaim then {name, emptyDir: {}} else . end]
    + [$claims[]? | {name: .metadata.name, emptyDir: {}}];

.spec as $production
| {"app.kubernetes.io/name": "tocsin-shadow"} as $labels
| {name: "tocsin-shadow", namespace: .metadata.namespace, labels: $labels} as $metadata
| ($production.template.spec
  | require_container
  | (.containers[] | select(.name == "alertmanager")) |= shadow_container($production.serviceName)
  | without_stored_data($production.volumeClaimTemplates)
  | del(.affinity.podAntiAffinity, .topologySpreadConstraints, .hostNetwork, .containers[].ports[]?.hostPort)
  ) as $pod
| {
    apiVersion: "v1",
    kind: "List",
    items: [
      {
        apiVersion: "apps/v1",
        kind: "StatefulSet",
        metadata: $metadata,
        spec: {
          replicas: 1,
          serviceName: $metadata.name,
          selector: {matchLabels: $labels},
          template: {metadata: {labels: $labels}, spec: $pod}
        }
      },
      {
        apiVersion: "v1",
        kind: "Service",
        metadata: $metadata,
        spec: {selector: $labels, ports: [{name: "http", port: 9093}]}
      }
    ]
  }
