"""Rolls out mistakes in the configuration while a node exporter reports an incident every 20 seconds.

Each upgrade must fail, and the commands of "Recover from a failed upgrade" in docs/install/helm.md
must restore the replicas. The receiver must get every incident, and no resolution before its end.
"""

import json
import os
import shutil

import pytest

from release_lib import DEADLINE_S, WEBHOOK, CommandError, wait_for

INCIDENT_INTERVAL_S = 20
INCIDENT_LENGTH_S = 100

# A valid upgrade reaches the second pod within this time.
UPGRADE_TIMEOUT_S = 100

# The label `end` identifies an incident, and is the Unix time at which it ends. The first one lasts
# for the whole test.
REPORT_INCIDENTS = f"""
mkdir /tmp/textfile
/tmp/exporter --collector.disable-defaults --collector.textfile \\
    --collector.textfile.directory=/tmp/textfile &
echo 9999999999 >/tmp/incidents
while :; do
    now=$(date +%s)
    [ -e /tmp/stop ] || echo $((now + {INCIDENT_LENGTH_S})) >>/tmp/incidents
    awk -v now=$now '$1 > now {{ print "incident{{end=\\"" $1 "\\"}} 1" }}' /tmp/incidents >/tmp/next
    mv /tmp/next /tmp/textfile/incidents.prom
    sleep {INCIDENT_INTERVAL_S}
done
"""


def values(scrape_timeout="10s", expression="incident == 1", receiver="webhook", action="{{ . }}"):
    """Returns the chart's values, which are valid with the default arguments."""
    job = {
        "job_name": "node",
        "scrape_timeout": scrape_timeout,
        "static_configs": [{"targets": ["exporter:9100"]}],
    }
    route = {"receiver": receiver, "group_by": ["..."], "group_wait": "5s", "group_interval": "30s"}
    rules = {"groups": [{"name": "test", "rules": [{"alert": "Incident", "expr": expression}]}]}
    return {
        "config": {
            "route": route,
            "receivers": [WEBHOOK],
            "templates": ["*.tmpl"],
            "scrape_configs": [job],
        },
        "files": {
            "rules-test.yml": json.dumps(rules),
            "team.tmpl": '{{ define "team" }}' + action + "{{ end }}",
        },
        "server": {"discovery": False},
    }


# Each entry has the values, and a text that the hook's log must contain.
MISTAKES = {
    "job": (values(scrape_timeout="1m"), "timeout"),
    "rule": (values(expression="sum(incident"), "rules-test.yml"),
    "receiver": (values(receiver="wehbook"), "wehbook"),
    "template": (values(action="{{ if }}"), "team.tmpl"),
}


@pytest.fixture
def exporter():
    program = shutil.which("prometheus-node-exporter") or shutil.which("node_exporter")
    return os.path.realpath(program or pytest.skip("needs the node exporter"))


def pod_ids(release):
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in release.servers()}


def ready_pods(release):
    return [
        pod["metadata"]["name"]
        for pod in release.servers()
        if any(container["ready"] for container in pod["status"].get("containerStatuses", []))
    ]


def fail_with_hook(release, mistake, named):
    def state():
        return pod_ids(release), release.get("configmap/tocsin")["data"]

    before = state()
    with pytest.raises(CommandError, match="pre-upgrade hooks failed"):
        release.upgrade(mistake, "--wait")
    assert named in release.kubectl("logs", "job/tocsin-check")
    assert state() == before


def fail_without_hook(release, mistake):
    before = pod_ids(release)
    options = ["--set=upgradeCheck.enabled=false", "--wait", f"--timeout={UPGRADE_TIMEOUT_S}s"]
    with pytest.raises(CommandError, match="UPGRADE FAILED"):
        release.upgrade(mistake, *options)
    assert [name for name, uid in pod_ids(release).items() if uid != before[name]] == ["tocsin-2"]
    assert ready_pods(release) == ["tocsin-0", "tocsin-1"]


def roll_back(release):
    release.helm("rollback", "tocsin", "1")
    release.kubectl("rollout", "status", "statefulset/tocsin", f"--timeout={DEADLINE_S}s")
    assert len(ready_pods(release)) == 3

    # The state of a rule is a replica's own, whereas its samples could be copies.
    for host in release.hosts():
        wait_for(
            f"the rule fires on {host}",
            lambda: "Incident" in json.dumps(release.request(host + ":9093", "/api/v1/alerts")),
        )


@pytest.mark.parametrize("kind", MISTAKES)
def test_mistake_fails_the_upgrade_and_loses_no_incident(exporter, release, kind):
    mistake, named = MISTAKES[kind]
    if kind == "job":
        release.expected_crashes = ["scrape timeout greater", 'metrics process .* code 1"']
    release.kubectl("cp", exporter, "shop:/tmp/exporter")
    release.kubectl("expose", "pod/shop", "--name=exporter", "--port=9100")
    release.deploy(values())
    release.shell(f"({REPORT_INCIDENTS}) </dev/null >/dev/null 2>&1 &", pod="shop")
    wait_for("the first notification", lambda: release.notified("Incident"))

    fail_with_hook(release, mistake, named)
    fail_without_hook(release, mistake)
    roll_back(release)

    # A node upgrade may delete another pod meanwhile, which then gets the mistake too.
    fail_without_hook(release, mistake)
    release.kubectl("delete", "pod", "tocsin-0")
    wait_for("a new pod", lambda: release.get("pod/tocsin-0")["status"]["phase"] == "Running")
    with pytest.raises(CommandError, match="timed out"):
        release.kubectl("wait", "--for=condition=Ready", "pod/tocsin-0", "--timeout=60s")
    assert ready_pods(release) == ["tocsin-1"]
    roll_back(release)

    incidents = set(release.shell("touch /tmp/stop; cat /tmp/incidents", pod="shop").split())
    assert len(incidents) > 2 * UPGRADE_TIMEOUT_S / INCIDENT_INTERVAL_S
    wait_for(
        "a notification for each incident",
        lambda: incidents <= {labels["end"] for labels in release.notified("Incident")},
    )
    resolutions = [
        (received_at, int(alert["labels"]["end"]))
        for received_at, notification in release.notifications()
        for alert in notification["alerts"]
        if alert["status"] == "resolved" and alert["labels"]["alertname"] == "Incident"
    ]
    assert resolutions
    assert [(received_at, end) for received_at, end in resolutions if received_at < end] == []
    print(f"{len(incidents)} incidents had {len(release.notified('Incident'))} notifications.")
