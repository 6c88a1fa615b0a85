"""Deploys the manifests of docs/install/architectures.md, and kills a replica in each architecture.

Expected values come from that page. The tests change the receiver, the bucket and the timers.
"""

import json
import pathlib
import shutil
import subprocess
import time

import pytest

from release_lib import HERE, create_silence, wait_for

ROOT = pathlib.Path(HERE, "..", "..")
ALERTING_REPLICAS = [f"tocsin-{i}.tocsin-mesh:9093" for i in range(3)]
PEER_TIMEOUT_S = 3
POD = "/spec/template/spec"
ALERTING_CONFIG = """
route: {receiver: webhook, group_by: ["..."], group_wait: 1s, group_interval: 5s}
receivers: [{name: webhook, webhook_configs: [{url: "http://client:8080/cgi-bin/notify"}]}]
"""


class Manifests:
    """A copy of deploy/kubernetes, with an overlay for the namespace of a Release."""

    def __init__(self, release, directory):
        self.release = release
        self.directory = directory
        self.patches = []
        shutil.copytree(ROOT / "deploy" / "kubernetes", directory)
        subprocess.run([directory / "generate-keys"], check=True)

        (directory / "base/tocsin.yml").write_text(ALERTING_CONFIG)
        self.add("tocsin", "containers/0/args/-", f"--cluster.peer-timeout={PEER_TIMEOUT_S}s")
        for name in ("pair", "remote-write"):
            self.edit(f"architectures/{name}/prometheus.yml", "15s", "2s")
        self.edit("architectures/pair/rules.yml", "for: 3m", "for: 4s")
        self.edit(
            "architectures/pair/rules.yml", "  rules:", "  rules:\n  - {alert: Always, expr: '1'}"
        )

        # kill() depends on these. The first process of a PID namespace would ignore its signal.
        self.add(".*", "shareProcessNamespace", True)
        self.add(".*", "terminationGracePeriodSeconds", 1)

    def edit(self, name, old, new):
        file = self.directory / name
        assert old in file.read_text()
        file.write_text(file.read_text().replace(old, new))

    def add(self, workloads, path, value):
        """Adds a value to the pod specification of the workloads whose name matches a regex."""
        patch = json.dumps([{"op": "add", "path": f"{POD}/{path}", "value": value}])
        self.patches.append({"target": {"group": "apps", "name": workloads}, "patch": patch})

    def apply(self, architecture):
        """Deploys a directory, and waits until its pods are ready and the cluster has formed."""
        release = self.release
        name, _, tag = release.image.rpartition(":")
        overlay = {
            "namespace": release.namespace,
            "resources": [architecture],
            "images": [{"name": "tocsin", "newName": name, "newTag": tag}],
            "patches": self.patches,
        }
        (self.directory / "kustomization.yaml").write_text(json.dumps(overlay))
        release.kubectl("apply", f"--kustomize={self.directory}")
        release.wait_for_rollout()

        def phases(address):
            cluster = release.request(address, "/api/v2/tocsin/cluster")
            return [replica.get("phase") for replica in cluster["replicas"]]

        for address in ALERTING_REPLICAS:
            wait_for("the alerting cluster", lambda: phases(address) == ["active"] * 3)


@pytest.fixture
def manifests(release, tmp_path):
    return Manifests(release, tmp_path / "kubernetes")


@pytest.fixture
def cortex(request):
    return request.config.getoption("cortex") or pytest.skip("needs --cortex")


def kill(release, *pods):
    """Ends the processes of the pods without a shutdown. A pod stays down until it is deleted."""
    for pod in pods:
        release.shell("kill -STOP -1", pod=pod)
        release.kubectl("set", "image", "pod/" + pod, "*=localhost/missing")

    def is_down(pod):
        containers = release.get("pod/" + pod)["status"]["containerStatuses"]
        return not any("running" in container["state"] for container in containers)

    wait_for("the end of the containers", lambda: all(map(is_down, pods)))


def wait_for_series(release, address, expression, **parameters):
    return wait_for(expression, lambda: release.query(address, expression, **parameters))


def wait_for_new_samples(release, address):
    """Waits for a sample that is scraped after this call, and returns its labels."""
    now = int(release.shell("date +%s")) + 1
    return wait_for_series(release, address, f'timestamp(up{{instance="tocsin-1"}}) > {now}')


def assert_notified_once(release, alertname):
    wait_for("the notification of " + alertname, lambda: release.notified(alertname))
    time.sleep(PEER_TIMEOUT_S * len(ALERTING_REPLICAS))  # The last replica would have sent a copy.
    assert len(release.notified(alertname)) == 1


@pytest.mark.parametrize("volume", ["writable", "root-owned"])
def test_alerting_cluster_notifies_and_keeps_silences_after_a_kill(release, manifests, volume):
    """Without fsGroup, the volume belongs to root and the server cannot write to it. It must report
    that and still work. Mode 292 (0444) keeps the mounted secret readable without the group."""
    if volume == "root-owned":
        manifests.edit("base/statefulset.yaml", "        fsGroup: 65534\n", "")
        manifests.edit("base/statefulset.yaml", "defaultMode: 288", "defaultMode: 292")
    manifests.apply("base")
    if volume == "root-owned":
        if release.shell("touch /data/probe && echo writable; true", pod="tocsin-0"):
            pytest.skip("the storage class creates volumes that every user can write")
        wait_for("the built-in alert", lambda: release.notified("TocsinStorageNotWritable"))
        assert "not writable" in release.kubectl("logs", "tocsin-0")

    silence = "/api/v2/silence/" + create_silence(release, ALERTING_REPLICAS[0])
    for address in ALERTING_REPLICAS:
        wait_for("the replicated silence", lambda: release.request(address, silence))

    kill(release, "tocsin-0")
    alerts = [{"labels": {"alertname": name}} for name in ("Silenced", "AfterKill")]
    for address in ALERTING_REPLICAS[1:]:
        release.request(address, "/api/v2/alerts", alerts)
    assert_notified_once(release, "AfterKill")

    release.kubectl("delete", "pod", "tocsin-0")
    read_silence = f"wget -q -O - http://127.0.0.1:9093{silence}"
    wait_for("the silence on the new pod", lambda: release.shell(read_silence, pod="tocsin-0"))
    assert not release.notified("Silenced")


def test_pair_serves_queries_and_alerts_after_a_kill(release, manifests):
    """The two metrics servers each scrape five targets: themselves and the three alerting replicas.
    The fixture adds the rule Always, which always fires."""
    manifests.apply("architectures/pair")
    for address in (f"prometheus-{i}.prometheus-replicas:9090" for i in range(2)):
        wait_for_series(release, address, "sum(up) == 5 and count(ALERTS) == 1")
        wait_for_series(release, address, "count(prometheus_notifications_sent_total > 0) == 6")

    # Replicas that start together may notify before they find each other, so this counts alerts.
    alerts = release.request("tocsin:9093", "/api/v2/alerts?filter=alertname=Always")
    assert [alert["labels"] for alert in alerts] == [{"alertname": "Always", "cluster": "main"}]

    # The service has bound the client to the server that is killed.
    config = release.request("prometheus:9090", "/api/v1/status/config")["data"]["yaml"]
    release.shell("rm -f /tmp/notification-*")
    kill(release, "prometheus-0" if "prometheus-0" in config else "prometheus-1")
    wait_for_new_samples(release, "prometheus:9090")
    assert_notified_once(release, "MetricsRedundancyLost")


@pytest.mark.parametrize("architecture", ["pair", "remote-write"])
def test_pair_keeps_its_samples_when_both_disks_are_replaced(release, manifests, architecture):
    manifests.apply("architectures/" + architecture)
    wait_for_new_samples(release, "prometheus-1.prometheus-replicas:9090")
    before = release.shell("date +%s.999").strip()

    for pod in ("prometheus-0", "prometheus-1"):
        release.kubectl("delete", "persistentvolumeclaim", "data-" + pod, "--wait=false")
        release.kubectl("delete", "pod", pod)
        wait_for_series(release, pod + ".prometheus-replicas:9090", "up", time=before)


def use_volume_as_bucket(release, manifests):
    """Mounts one volume in all users of the bucket, which therefore run on the same node."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "objects"}}
    release.kubectl("create", "--filename=-", stdin=json.dumps({**claim, "spec": spec}))
    config = manifests.directory / "architectures/thanos/objstore.yml"
    config.write_text("{type: FILESYSTEM, config: {directory: /objects/bucket}}")

    users = "prometheus|thanos-store|thanos-compact"
    node = release.get("pod/client")["spec"]["nodeName"]
    volume = {"name": "objects", "persistentVolumeClaim": {"claimName": "objects"}}
    mount = {"name": "objects", "mountPath": "/objects"}
    manifests.add(users, "nodeSelector", {"kubernetes.io/hostname": node})
    manifests.add(users, "volumes/-", volume)
    manifests.add("prometheus", "containers/1/volumeMounts/-", mount)
    manifests.add("thanos-store|thanos-compact", "containers/0/volumeMounts/-", mount)


def test_thanos_roles_serve_recent_and_uploaded_samples_after_a_kill(release, manifests):
    querier = "thanos-query:10902"
    use_volume_as_bucket(release, manifests)
    manifests.add("thanos-store", "containers/0/args/-", "--sync-block-duration=3s")
    manifests.apply("architectures/thanos")

    # Only the server that will be killed has this block, so it must be read from the bucket.
    release.shell(
        f"printf 'archived 1 {int(time.time()) - 6 * 3600}\\n# EOF\\n' >/data/input && "
        "promtool tsdb create-blocks-from openmetrics /data/input /data",
        pod="prometheus-0",
    )
    wait_for_series(release, querier, "sum(up) == 12")
    wait_for_series(release, querier, "count(count by (replica) (up)) == 2", dedup="false")
    assert wait_for_series(release, querier, "count by (replica) (up)") == [{}]

    wait_for_series(release, querier, "sum(thanos_bucket_store_blocks_loaded) == 2")
    wait_for_series(release, querier, "thanos_compact_iterations_total > 0")

    queriers = release.get("pods", "--selector=app.kubernetes.io/name=thanos-query")["items"]
    kill(release, "prometheus-0", "thanos-store-0", queriers[0]["metadata"]["name"])
    assert len(wait_for_new_samples(release, querier)) == 1
    wait_for_series(release, querier, "last_over_time(archived[1d]) == 1")


def start_cortex(release, program):
    """Runs a statically linked Cortex in the pod `shop`, behind the service `cortex`."""
    release.kubectl("cp", str(pathlib.Path(program).resolve()), "shop:/tmp/cortex-server")
    release.kubectl("cp", str(ROOT / "config/scale-out/cortex.yml"), "shop:/tmp/cortex.yml")
    release.kubectl("expose", "pod/shop", "--name=cortex", "--port=9009")
    flags = [
        "-config.file=cortex.yml",
        "-server.http-listen-address=0.0.0.0",
        "-auth.enabled=false",
        "-distributor.ha-tracker.update-timeout=2s",
        "-distributor.ha-tracker.update-timeout-jitter-max=0s",
        "-distributor.ha-tracker.failover-timeout=15s",
    ]
    release.shell(
        f"cd /tmp; mkdir -p cortex/rules; ./cortex-server {' '.join(flags)} >/proc/1/fd/1 2>&1 &",
        pod="shop",
    )


def test_cortex_continues_each_series_after_its_writer_is_killed(cortex, release, manifests):
    """Two replicas write to Cortex, which accepts only the elected one. After that one is killed,
    new samples must arrive with the same labels."""
    querier = "cortex:9009/prometheus"
    start_cortex(release, cortex)
    manifests.apply("architectures/remote-write")
    expected = [{"cluster": "main", "instance": "tocsin-1", "job": "tocsin"}]
    assert wait_for_new_samples(release, querier) == expected

    tracker = release.shell(
        "wget -q -O - --header 'Accept: application/json' http://cortex:9009/distributor/ha_tracker"
    )
    (elected,) = json.loads(tracker)["elected"]
    kill(release, elected["replica"])
    assert wait_for_new_samples(release, querier) == expected

    alerts = wait_for("the notification", lambda: release.notified("Always"))
    assert alerts[0] == {"alertname": "Always", "cluster": "main"}
