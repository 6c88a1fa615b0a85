"""check-config --lint and --rollback, and the server's warnings. The expected results follow from
docs/guides/check-config.md and from what the real amtool accepts."""

from pathlib import Path

import pytest

from cluster_lib import *

CONFIG = """\
route: {receiver: pager}
receivers:
- name: pager
  pagerduty_configs: [{routing_key: k, client_url: '%s'}]
"""
WARNING = "Alertmanager peers cannot use this configuration"


def write_config(text):
    path = Path(scratch()) / "alertmanager.yml"
    path.write_text(text)
    return str(path)


def test_finding_fails_only_the_lint():
    path = write_config(CONFIG % "{{ .AckUrl }}")
    place = f"{path}:4: receivers[0].pagerduty_configs[0].client_url: "

    code, out, _ = run([TOCSINCTL, "check-config", "--lint", path])
    assert code == 1 and place in out and "remedy: " in out
    assert run([TOCSINCTL, "check-config", path])[0] == 0
    code, _, errors = run([TOCSIN, f"--config.file={path}", "--config.check"], cwd=scratch())
    assert code == 0 and f"warning: {place}" in errors


@pytest.mark.parametrize(
    "addition", ["", "  fallback:", "heartbeats: []", "rule_files: []", "time_intervals: []"]
)
def test_rollback_agrees_with_amtool_on_keys(addition):
    require_program("amtool")
    path = write_config(CONFIG % "" + addition)
    expected = run(["amtool", "check-config", path])[0]
    assert run([TOCSINCTL, "check-config", "--lint", path])[0] == 0
    assert run([TOCSINCTL, "check-config", "--rollback", path])[0] == expected


@pytest.mark.parametrize(
    "text", ["{{ .AckURL }}", '{{ template "tocsin.groupURL" . }}', "{{ .ExternalURL }}"]
)
def test_rollback_agrees_with_amtool_on_templates(text):
    require_program("amtool")
    path = write_config(CONFIG % text)
    render = ["amtool", "template", "render", "--template.glob=none", f"--template.text={text}"]
    assert run([TOCSINCTL, "check-config", "--rollback", path])[0] == run(render)[0]


def test_server_warns_only_with_alertmanager_peers():
    require_program(AM)
    cluster = Cluster("tocsin", "tocsin", config=CONFIG % "{{ .AckURL }}")
    server = cluster.nodes[0]
    assert WARNING not in server.output()

    Node(cluster, 2, "am").begin()
    wait_for("the warning", lambda: WARNING in server.output(), 40)

    Path(server.config_path).write_text(CONFIG % "" + "heartbeats: []")
    assert call(server.port, "POST", "/-/reload")[0] == 200
    wait_for("the warning after a reload", lambda: "field=heartbeats" in server.output(), 40)
