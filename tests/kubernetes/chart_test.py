"""Tests the Helm chart on a real Kubernetes cluster. Run it with ./dev test --kubernetes.

The cluster needs a default storage class. Expected values come from docs/install/helm.md.
"""

import collections
import hashlib
import json
import pathlib
import re
import time
import urllib.parse

import pytest

from release_lib import HERE, WEBHOOK, CommandError, create_silence, wait_for

# Each alert of the stream is a group of its own, and the flood is not delivered.
FAST_ROUTE = {
    "receivers": [WEBHOOK, {"name": "discard"}],
    "route": {
        "receiver": "webhook",
        "group_by": ["alertname", "id"],
        "group_wait": "5s",
        "routes": [{"matchers": ['alertname="Flood"'], "receiver": "discard"}],
    },
}


def wait_for_duplicates(release):
    """Waits until the last replica would have sent its copy. Each waits 15 s longer than the previous one."""
    time.sleep(15 * len(release.hosts()))


def restarts(release):
    return [pod["status"]["containerStatuses"][0]["restartCount"] for pod in release.servers()]


def wait_for_silence(release, silence_id):
    for host in release.hosts():
        wait_for(
            f"the silence on {host}",
            lambda host=host: release.request(host + ":9093", "/api/v2/silence/" + silence_id),
        )


def test_first_values_of_the_manual_notify_a_url_from_a_secret(release, tmp_path):
    page = pathlib.Path(HERE, "../../docs/install/helm.md").read_text("utf-8")
    (tmp_path / "values.yaml").write_text(re.search(r"```yaml\n(.*?)```", page, re.S)[1])
    values = f"--values={tmp_path}/values.yaml"
    release.upgrade({}, values)

    # The absent secret must not stop the hook, which runs for an upgrade.
    release.upgrade({}, values)

    url = WEBHOOK["webhook_configs"][0]["url"]
    release.kubectl("create", "secret", "generic", "webhook", f"--from-literal=url={url}")
    wait_for("the notification", lambda: release.notified("Welcome"))
    release.helm("test", "tocsin")
    wait_for_duplicates(release)
    assert len(release.notified("Welcome")) == 1


def test_default_installation_scrapes_everything_and_notifies_once(release):
    release.deploy({"config": {"receivers": [WEBHOOK]}})
    release.helm("test", "tocsin")

    # Annotated pods in other namespaces of the cluster are not this test's concern.
    up = f'up{{namespace=~"|{release.namespace}"}}'
    jobs = {"apiserver", "kubelet", "cadvisor", "pods", "services", "tocsin"}
    assert len(release.hosts()) == 3

    for address in (host + ":9093" for host in release.hosts()):
        wait_for(
            f"every default target is up on {address}",
            lambda a=address: (
                {s["job"] for s in release.query(a, f"min by (job) ({up}) == 1")} == jobs
            ),
        )
        groups = release.request(address, "/api/v1/rules")["data"]["groups"]
        assert not [
            rule["name"] for group in groups for rule in group["rules"] if rule["health"] == "err"
        ]

    # The default rules find their metrics. Only some storage drivers report the use of volumes.
    for expression in (
        'apiserver_request_total{job="apiserver"}',
        'container_start_time_seconds{job="cadvisor", container="shop"}',
        'container_memory_working_set_bytes{container="tocsin"} / container_spec_memory_limit_bytes',
        'container_memory_working_set_bytes{id="/"} and on (node) machine_memory_bytes',
    ):
        wait_for(expression, lambda e=expression: release.query("tocsin:9093", f"count({e})"))

    def failing():
        alerts = release.notified("ScrapeFailing")
        return [(a["job"], a["pod"]) for a in alerts if a.get("namespace") == release.namespace]

    # Removing the sample application's metrics file makes its scrape fail.
    release.shell("rm /tmp/pod.txt", pod="shop")
    wait_for("the notification", failing)
    wait_for_duplicates(release)
    assert failing() == [("pods", "shop")]
    assert restarts(release) == [0, 0, 0]


def test_rollout_rollback_and_pod_deletion_notify_each_alert_once(release):
    """A background script posts alerts with unique IDs and lists the accepted ones in
    /tmp/accepted. Meanwhile, an upgrade and a rollback replace every pod, and one pod is
    deleted."""
    release.deploy({"config": FAST_ROUTE})
    release.helm("test", "tocsin")
    silence_id = create_silence(release, "tocsin:9093")
    release.shell(f"/srv/cgi-bin/stream {' '.join(release.hosts())} </dev/null >/dev/null 2>&1 &")

    def pod_ids():
        return {pod["metadata"]["uid"] for pod in release.servers()}

    def accepted():
        return set(release.shell("cat /tmp/accepted").split())

    def notified():
        return collections.Counter(alert["id"] for alert in release.notified("Stream"))

    before = pod_ids()
    release.deploy({"config": {**FAST_ROUTE, "global": {"scrape_interval": "45s"}}})
    assert not before & pod_ids()

    before = pod_ids()
    release.helm("rollback", "tocsin", "1")
    release.wait_for_rollout()
    assert not before & pod_ids()

    release.kubectl("delete", "pod", "tocsin-0")
    release.wait_for_rollout()

    expected = accepted()
    wait_for("a notification for each alert", lambda: expected <= set(notified()))
    wait_for_duplicates(release)
    assert len(expected) > 20
    repeated = {key for key, count in notified().items() if count > 1}
    arrivals = [
        (time.strftime("%T", time.gmtime(arrived_at)), body["groupLabels"], body["externalURL"])
        for arrived_at, body in release.notifications()
        if body["groupLabels"].get("id") in repeated
    ]
    assert not repeated, arrivals
    print(f"{len(expected)} alerts were notified once each.")

    # Replicas that start together may notify before they find each other, so duplicates are permitted.
    release.kubectl("delete", "pod", "tocsin-0", "tocsin-1", "tocsin-2")
    release.wait_for_rollout()
    expected = accepted()
    wait_for("alerts are accepted again", lambda: accepted() - expected)
    release.shell("touch /tmp/stop; until [ -e /tmp/stopped ]; do sleep 1; done")
    wait_for("a notification for each alert", lambda: accepted() <= set(notified()))
    wait_for_silence(release, silence_id)


def test_upgrade_and_new_volumes_keep_pending_alerts_and_history(release):
    """An upgrade restarts every pod. Then each volume is deleted when the previous pod is ready."""
    rules = [
        {"alert": "Slow", "expr": 'count(up{pod="shop"})', "for": "1h"},
        {"record": "steady_total", "expr": "vector(time())"},
    ]
    values = {
        "config": FAST_ROUTE,
        "files": {"rules-test.yml": json.dumps({"groups": [{"name": "test", "rules": rules}]})},
    }
    release.deploy(values)

    def results(expression):
        path = "/api/v1/query?" + urllib.parse.urlencode({"query": expression})
        return [release.request(host + ":9093", path)["data"]["result"] for host in release.hosts()]

    def numbers(expression):
        wait_for(expression, lambda: all(results(expression)))
        return {float(result[0]["value"][1]) for result in results(expression)}

    def pending_since():
        state, now = 'ALERTS_FOR_STATE{alertname="Slow"}', max(numbers("vector(time())"))
        return numbers(f"{state} and timestamp({state}) > {now}")

    since = pending_since()
    release.deploy({**values, "config": {**FAST_ROUTE, "global": {"resolve_timeout": "6m"}}})
    assert pending_since() <= since

    for name in ("tocsin-0", "tocsin-1", "tocsin-2"):
        volume = release.get("pvc", f"data-{name}")["spec"]["volumeName"]
        release.kubectl("delete", "pvc", f"data-{name}", "--wait=false")
        release.kubectl("delete", "pod", name)
        wait_for(
            "a new volume",
            lambda: release.get("pvc", f"data-{name}")["spec"].get("volumeName", volume) != volume,
        )
        release.kubectl("wait", "--for=condition=Ready", "pod", name, "--timeout=300s")

    assert pending_since() <= since
    run_s = int(min(numbers("vector(time())")) - max(since)) - 120
    assert min(numbers(f'min(count_over_time(up{{pod="shop"}}[{run_s}s]))')) >= run_s // 30
    assert min(numbers(f"min_over_time(rate(steady_total[2m])[{run_s}s:5s])")) > 0.98
    assert not release.notified("TocsinSampleCopyFailing")


def test_enabling_scraping_works_or_changes_nothing(release):
    """An upgrade from alerting only to the default shape would resize the 1Gi volumes. It must fail
    without changing any object, and succeed if the size is kept."""
    values = {"replicas": 1, "config": FAST_ROUTE}
    release.deploy(values, shape="alerts")
    silence_id = create_silence(release, "tocsin:9093")

    def versions():
        objects = release.get("configmaps,secrets,statefulsets")["items"]
        return {(o["kind"], o["metadata"]["name"]): o.get("data") or o.get("spec") for o in objects}

    before = versions()
    with pytest.raises(CommandError, match="storage.size.*volumes of 1Gi"):
        release.deploy(values)
    assert versions() == before

    release.deploy({**values, "storage": {"size": "1Gi"}})
    release.helm("test", "tocsin")
    assert release.shell("ls /data/samples/wal", pod="tocsin-0")
    wait_for_silence(release, silence_id)

    # This is the documented way to change the size.
    release.kubectl("delete", "statefulset", "tocsin", "--cascade=orphan")
    release.deploy(values)
    release.helm("test", "tocsin")
    wait_for_silence(release, silence_id)


def test_rollback_of_a_volume_size_works_as_announced(release):
    """The claims are not expanded, because not every storage class allows it."""
    small = {"replicas": 1, "storage": {"size": "1Gi"}}
    large = {"replicas": 1, "storage": {"size": "2Gi"}}
    release.deploy(small)
    silence_id = create_silence(release, "tocsin:9093")

    def notes():
        return release.run("helm", "get", "notes", "tocsin")

    def roll_back():
        release.helm("rollback", "tocsin", "1")
        release.wait_for_rollout()
        arguments = release.servers()[0]["spec"]["containers"][0]["args"]

        # The retention size of the first revision is 80% of its 1Gi volume.
        assert "--storage.tsdb.retention.size=819Mi" in arguments
        wait_for_silence(release, silence_id)

    release.deploy({**small, "server": {"retentionSize": "1600Mi"}})
    assert "helm rollback" not in notes()
    roll_back()

    with pytest.raises(CommandError, match="helm rollback to an earlier revision will fail"):
        release.deploy(large)
    release.kubectl("delete", "statefulset", "tocsin", "--cascade=orphan")
    release.deploy(large)
    assert "statefulset tocsin --cascade=orphan" in notes()

    # An operator who overlooked both warnings can still recover.
    with pytest.raises(CommandError, match="StatefulSet"):
        release.helm("rollback", "tocsin", "1")
    release.kubectl("delete", "statefulset", "tocsin", "--cascade=orphan")
    roll_back()


def test_invalid_web_configuration_changes_nothing_and_roles_can_be_removed(release):
    def with_role(role):
        token = {"name": "grafana", "sha256": "0" * 64, "roles": [role]}
        return {"replicas": 1, "webConfig": {"access_control": {"tokens": [token]}}}

    release.deploy(with_role("read"), shape="alerts")
    before = release.get("secret/tocsin-web-roles")["data"]

    # "silences" is not a valid role, so the chart's check must stop the upgrade.
    with pytest.raises(CommandError, match="tocsin-check"):
        release.deploy(with_role("silences"), shape="alerts")
    assert release.get("secret/tocsin-web-roles")["data"] == before

    # The second replica must get the silence from the first.
    release.deploy({"replicas": 1}, shape="alerts")
    silence_id = create_silence(release, "tocsin:9093")
    release.deploy({"replicas": 2}, shape="alerts")
    wait_for_silence(release, silence_id)


def test_alert_flood_beyond_the_memory_limit_kills_no_replica(release):
    release.deploy(
        {"config": FAST_ROUTE, "resources": {"limits": {"memory": "48Mi"}}}, shape="alerts"
    )
    release.helm("test", "tocsin")
    release.shell("/srv/cgi-bin/flood " + " ".join(release.hosts()))
    assert restarts(release) == [0, 0, 0]

    def alerts_by_state(host):
        text = release.shell(f"wget -q -O - http://{host}:9093/metrics")
        found = re.findall(r'^alertmanager_alerts{state="(\w+)"} (.+)$', text, re.M)
        return {state: float(value) for state, value in found}

    # As in Alertmanager, an alert is unprocessed until its group is flushed. The flood can end
    # before the first flush, and alerts that miss that flush wait for the group interval.
    for host in release.hosts():
        wait_for(f"a flush on {host}", lambda: alerts_by_state(host).get("active"))
        assert 1000 < sum(alerts_by_state(host).values()) < 51200
    assert restarts(release) == [0, 0, 0]

    # The replicas must also be able to restore what they stored.
    release.kubectl("delete", "pod", "tocsin-0", "tocsin-1", "tocsin-2")
    release.wait_for_rollout()
    release.helm("test", "tocsin")
    release.request("tocsin:9093", "/api/v2/alerts", [{"labels": {"alertname": "AfterFlood"}}])
    wait_for("the notification", lambda: release.notified("AfterFlood"))
    assert restarts(release) == [0, 0, 0]


def test_shards_with_roles_scrape_each_target_once_and_notify_a_global_rule_once(release):
    token = "test-" + release.namespace
    digest = hashlib.sha256(token.encode()).hexdigest()
    access_control = {
        "tokens": [{"name": "test", "sha256": digest, "roles": ["read"]}],
        "grpc": {"trusted_addresses": ["0.0.0.0/0", "::/0"]},
    }
    # Only a query across both shards finds all four replicas.
    rules = (
        """groups: [{name: g, rules: [{alert: Global, expr: 'count(up{job="tocsin"}) == 4'}]}]"""
    )
    release.deploy(
        {
            "shards": 2,
            "replicas": 2,
            "config": FAST_ROUTE,
            "webConfig": {"access_control": access_control},
            # The pods do not share this directory, but the test ends before a block is uploaded.
            "bucket": {"config": {"type": "FILESYSTEM", "config": {"directory": "/data/bucket"}}},
            "ruler": {"files": {"global.yml": rules}},
        }
    )
    release.helm("test", "tocsin")

    for address in ("tocsin:9093", "tocsin-query:10902"):
        with pytest.raises(CommandError, match="401"):
            release.query(address, "up")
    release.token = token

    def targets():
        """Returns the healthy targets once all jobs, servers and other components are among
        them."""
        found = release.query("tocsin-query:10902", f'up{{namespace=~"|{release.namespace}"}} == 1')
        jobs = collections.Counter(series["job"] for series in found)
        return len(jobs) == 7 and (jobs["tocsin"], jobs["tocsin-components"]) == (4, 6) and found

    found = wait_for("every job in the querier", targets)
    assert len({(series["job"], series["instance"]) for series in found}) == len(found)
    assert {series["shard"] for series in found} == {"0", "1"}

    wait_for("the notification", lambda: release.notified("Global"))
    wait_for_duplicates(release)
    assert len(release.notified("Global")) == 1
