"""Rolls out a Deployment whose old and new pod run on one volume, which works with Alertmanager."""

import pathlib

from release_lib import DEADLINE_S, HERE, create_silence, wait_for


def wait_for_takeover(release):
    """Waits until one pod is left and writes to the volume. Returns its name and its address."""
    release.kubectl("rollout", "status", "deployment/alerting", f"--timeout={DEADLINE_S}s")

    def only_pod():
        pods = release.get("pods", "--selector=app.kubernetes.io/name=tocsin")["items"]
        return len(pods) == 1 and pods[0]

    pod = wait_for("the end of the old pod", only_pod)
    assert pod["status"]["containerStatuses"][0]["restartCount"] == 0
    address = pod["status"]["podIP"] + ":9093"
    scrape = f"timeout 30 wget -q -O - http://{address}/metrics"
    wait_for("the takeover", lambda: "\ntocsin_storage_memory_only 0" in release.shell(scrape))
    return pod["metadata"]["name"], address


def fire(release, address, new_name):
    """Sends a silenced and a new alert, and waits for the page of the new one."""
    alerts = [{"labels": {"alertname": name}} for name in ("Silenced", new_name)]
    release.request(address, "/api/v2/alerts", alerts)
    wait_for("the page", lambda: release.notified(new_name))


def test_deployment_on_one_volume_keeps_its_silences_in_two_rollouts(release):
    manifests = pathlib.Path(HERE, "shared_volume.yaml").read_text()
    release.kubectl("create", "--filename=-", stdin=manifests.replace("IMAGE", release.image))
    _, address = wait_for_takeover(release)
    silences = set()

    for rollout in range(2):
        silences.add(create_silence(release, address))
        fire(release, address, f"Before{rollout}")
        release.check_for_crashes()

        release.kubectl("rollout", "restart", "deployment/alerting")
        pod, address = wait_for_takeover(release)

        assert "Storage path is locked" in release.kubectl("logs", pod), "the pods did not overlap"
        assert {found["id"] for found in release.request(address, "/api/v2/silences")} >= silences

    fire(release, address, "After")
    assert not release.notified("Silenced")
    assert not release.notified("TocsinStorageNotWritable")
