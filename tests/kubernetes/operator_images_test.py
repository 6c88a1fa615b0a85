"""Follows docs/install/operator.md from Prometheus and Alertmanager to tocsin and back.

The operator and the original programs are the real ones, in the images that the chart names. The
cluster also needs the image of --image with the suffix -prometheus. No pod has a persistent volume.
"""

import json
import pathlib
import re
import subprocess
import time
import urllib.parse

import pytest

from release_lib import HERE, WEBHOOK, create_silence, wait_for

ROOT = pathlib.Path(HERE, "..", "..")
SHARDS = [
    [f"prometheus-tocsin-prometheus{shard}-{i}" for i in range(2)] for shard in ("", "-shard-1")
]
SERVERS = SHARDS[0] + SHARDS[1]
ALERTMANAGERS = [f"alertmanager-tocsin-alertmanager-{i}" for i in range(3)]
INTERVAL_S = 5
PEER_TIMEOUT_S = 15
TARGETS = "abcdef"
UNUSED_PARTS = ("grafana", "kubeStateMetrics", "nodeExporter", "kubernetesServiceMonitors")
RESOURCES = {"requests": {"cpu": "100m"}}
PRODUCTION = {
    **{part: {"enabled": False} for part in UNUSED_PARTS},
    "fullnameOverride": "tocsin",
    "defaultRules": {"create": False},
    "prometheusOperator": {
        "admissionWebhooks": {"enabled": False},
        "tls": {"enabled": False},
        "kubeletService": {"enabled": False},
        "namespaces": {"releaseNamespace": True},
        "resources": RESOURCES,
    },
    "prometheus": {
        "prometheusSpec": {
            "replicas": 2,
            "shards": 2,
            "scrapeInterval": f"{INTERVAL_S}s",
            "evaluationInterval": f"{INTERVAL_S}s",
            "resources": RESOURCES,
        }
    },
    "alertmanager": {
        "alertmanagerSpec": {"replicas": 3, "resources": RESOURCES},
        "config": {
            "route": {"receiver": "webhook", "group_by": ["..."], "group_wait": "1s", "routes": []},
            "receivers": [WEBHOOK],
        },
    },
}


@pytest.fixture
def chart(request):
    return request.config.getoption("stack_chart") or pytest.skip("needs --stack-chart")


def server(pod):
    return pod + ".prometheus-operated:9090"


def create_certificate(release, directory):
    page = (ROOT / "docs/install/operator.md").read_text()
    command = re.search(r"^openssl req(.*\\\n)*.*", page, re.M)[0]
    subprocess.run(command, shell=True, cwd=directory, check=True, capture_output=True)
    files = [f"--cert={directory}/tls.crt", f"--key={directory}/tls.key"]
    release.kubectl("create", "secret", "tls", "tocsin-copy", *files)


def write_values(release, file):
    """Copies the values file, and enters the image under test."""
    name, _, tag = release.image.rpartition(":")
    registry, _, repository = name.rpartition("/")
    text = (ROOT / "deploy/kube-prometheus-stack/images.yaml").read_text()
    text = text.replace("registry.example.com", registry or "docker.io/library")
    file.write_text(re.sub(r'tocsin, tag: "[\d.]+', f'{repository}, tag: "{tag}', text))


def deploy(release, chart, tocsin_values=None):
    """Installs or upgrades the chart, and waits until all pods run the intended program."""
    options = ["--install", "--reset-values", "--values=-"]
    if tocsin_values:
        options.append(f"--values={tocsin_values}")
    release.helm("upgrade", "tocsin", chart, *options, stdin=json.dumps(PRODUCTION))

    def is_reconciled():
        sets = release.get("statefulsets")["items"]
        images = [each["spec"]["template"]["spec"]["containers"][0]["image"] for each in sets]
        return [release.image in image for image in images] == [bool(tocsin_values)] * 3

    wait_for("the operator", is_reconciled)
    release.wait_for_rollout()


def monitor_shop(release, revision):
    """Applies a ServiceMonitor and a PrometheusRule, which only together fire the alert `revision`.

    The targets have one address, so their names decide the shard."""

    def endpoint(target):
        labels = {"instance": target, "__tmp_hash": target, "revision": revision}
        relabelings = [{"targetLabel": k, "replacement": v} for k, v in labels.items()]
        return {"path": "/service.txt", "relabelings": relabelings}

    expression = f'shop_orders_total{{instance="a", revision="{revision}"}}'
    rules = [{"alert": name, "expr": expression} for name in (revision, "Silenced")]
    specs = {
        "ServiceMonitor": {
            "selector": {"matchLabels": {"app": "shop"}},
            "endpoints": [endpoint(target) for target in TARGETS],
        },
        "PrometheusRule": {"groups": [{"name": "shop", "rules": rules}]},
    }
    metadata = {"name": "shop", "labels": {"release": "tocsin"}}
    for kind, spec in specs.items():
        header = {"apiVersion": "monitoring.coreos.com/v1", "kind": kind, "metadata": metadata}
        release.kubectl("apply", "--filename=-", stdin=json.dumps({**header, "spec": spec}))

    wait_for("the notification of " + revision, lambda: release.notified(revision))


def history(release, pod):
    """Returns the sorted times of the shop's samples, by target."""
    path = "/api/v1/query?" + urllib.parse.urlencode({"query": "shop_orders_total[1h]"})
    response = wait_for("a query of " + pod, lambda: release.request(server(pod), path))
    times = {}
    for series in response["data"]["result"]:
        times.setdefault(series["metric"]["instance"], []).extend(t for t, _ in series["values"])
    return {target: sorted(values) for target, values in times.items()}


def replace_in_turn(release):
    """Deletes one pod of each StatefulSet at a time, as soon as the previous ones are ready."""
    for ordinal in "012":
        pods = [pod for pod in SERVERS + ALERTMANAGERS if pod.endswith(ordinal)]
        release.kubectl("delete", "pod", *pods)
        wait_for(
            "the new pods", lambda: release.kubectl("wait", "--for=condition=Ready", "pod", *pods)
        )


def check_silence(release, silence_id):
    for pod in ALERTMANAGERS:
        address = pod + ".alertmanager-operated:9093"
        silence = wait_for(pod, lambda: release.request(address, "/api/v2/silence/" + silence_id))
        assert silence["status"]["state"] == "active"


def test_switch_keeps_samples_and_silences_and_rolls_back(chart, release, tmp_path):
    release.kubectl("label", "service/shop", "app=shop")
    deploy(release, chart)
    silence_id = create_silence(release, "tocsin-alertmanager:9093")
    check_silence(release, silence_id)
    monitor_shop(release, "Original")

    create_certificate(release, tmp_path)
    write_values(release, tmp_path / "images.yaml")
    deploy(release, chart, tmp_path / "images.yaml")
    check_silence(release, silence_id)
    monitor_shop(release, "Edited")

    # The second replica is replaced last, so all of these samples must be copied twice.
    before = [history(release, shard[1]) for shard in SHARDS]
    assert all(before) and sorted([*before[0], *before[1]]) == list(TARGETS)
    replace_in_turn(release)
    check_silence(release, silence_id)
    for shard, expected in zip(SHARDS, before):
        for pod in shard:
            found = history(release, pod)
            assert found.keys() == expected.keys(), pod
            for target, times in expected.items():
                assert found[target][: len(times)] == times, pod
                later = found[target][len(times) - 1 :]
                assert max(b - a for a, b in zip(later, later[1:])) < 3 * INTERVAL_S, pod

            metrics = release.shell(f"wget -q -O - http://{server(pod)}/metrics")
            assert "\ntocsin_sample_copy_failing 0\n" in metrics
            assert "TocsinSampleCopyFailing" in str(release.request(server(pod), "/api/v1/rules"))

    deploy(release, chart)
    check_silence(release, silence_id)
    monitor_shop(release, "RolledBack")

    time.sleep(PEER_TIMEOUT_S * len(ALERTMANAGERS))  # The last replica would have sent a copy.
    expected = {"Original": 1, "Edited": 1, "RolledBack": 1, "Silenced": 0}
    assert {name: len(release.notified(name)) for name in expected} == expected
