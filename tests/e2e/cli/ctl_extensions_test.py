"""Tests the tocsinctl features for on-call use: a merged view of several replicas,
acknowledgements, feedback on what a silence mutes, and tables that fit the terminal.
"""

import json
import re
import subprocess
import time
from pathlib import Path

import pytest

from crash_lib import find_crashes
from harness.base import (
    TOCSINCTL,
    Process,
    Server,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    run,
    run_on_terminal,
    scratch,
    silence,
    wait_for,
)

CONFIG = "route: {receiver: all, group_wait: 1h}\nreceivers: [{name: all}]\n"


def pods():
    return [
        alert(
            "PodCrashing",
            {"namespace": "a-namespace-with-a-long-name", "pod": "web-%d" % i},
            {"summary": "it crashes\nagain, " * 20},
        )
        for i in range(3)
    ]


def ctl(servers, *argv):
    return run(
        [
            TOCSINCTL,
            *(f"--alertmanager.url=http://127.0.0.1:{getattr(s, 'port', s)}" for s in servers),
            *argv,
        ]
    )


def on_a_terminal(columns, *argv):
    code, text = run_on_terminal([TOCSINCTL, *argv], columns)
    assert code == 0, text
    return text.split("\n")[:-1]


def test_tocsinctl_terminal_shows_one_distinguishing_line_per_alert():
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    url = f"--alertmanager.url=http://127.0.0.1:{s.port}"
    for columns in (80, 120, 200):
        summary, *lines = on_a_terminal(columns, url, "alert")
        assert summary == "3 alerts"
        assert len(lines) == 4 and all(len(line) <= columns for line in lines), lines
        assert {re.search(r"pod=web-(\d)", line)[1] for line in lines[1:]} == {"0", "1", "2"}, lines

    # The table of silences must fit as well, despite a long comment.
    fingerprint = lines[1].split()[1]
    shown = on_a_terminal(100, url, "silence", "add", f"--alert={fingerprint}", "-c", "long " * 50)
    assert any(line.endswith("mutes 1 alert now") for line in shown), shown
    for width in (80, 100):
        lines = on_a_terminal(width, url, "silence")
        assert (
            len(lines) == 2
            and all(len(line) <= width for line in lines)
            and lines[1].split()[0] in shown
        ), lines


def test_tocsinctl_reports_silence_that_matches_nothing():
    """PodCrashing fires for web-0 to web-2. In a pipe, the feedback appears only with -v."""
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    code, out, err = ctl([s], "-v", "silence", "add", "PodCrashing", "pod=web-9", "-c", "x")
    assert code == 0 and "warning: the silence currently matches no alerts" in err, err
    assert "matches no alerts" in ctl([s], "-v", "silence", "update", "-d", "3h", out.strip())[2]
    for pod in ("web-1", "web-9"):
        assert ctl([s], "silence", "add", "PodCrashing", f"pod={pod}", "-c", "x")[::2] == (0, ""), (
            pod
        )
    assert "mutes 3 alerts now" in ctl([s], "-v", "silence", "add", "PodCrashing", "-c", "x")[2]


def test_planned_silence_is_compared_with_targets_and_past_incidents():
    """Both targets are closed ports with the same labels, which the log must report too."""
    targets = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    job = {
        "job_name": "node",
        "static_configs": [{"targets": targets, "labels": {"instance": "web3"}}],
    }
    s = Server(
        f"{CONFIG}scrape_configs: [{json.dumps(job)}]", extra=[f"--storage.tsdb.path={scratch()}"]
    )
    wait_for(
        "the warning", lambda: re.search("same labels.* scrape_pool=node", Path(s.log).read_text())
    )
    url = f"--url=http://127.0.0.1:{s.port}"
    wait_for("the API", lambda: call(s.port, "GET", "/api/v1/targets/match")[0] == 200)

    def plan(*argv):
        code, _, err = run(
            [TOCSINCTL, url, "silence", "add", "--start=2040-01-01 10:00", "-cx", *argv]
        )
        assert code == 0, err
        return err

    for mistyped in ("instance=web3:9100", "instnace=web3", "Backup"):
        assert "no alert, no target and no past incident" in plan(mistyped)
    assert "no target" in plan("--preview", "instance=web4")
    assert plan("DiskFull", "instance=web3") == ""
    assert "covers 2 targets by instance, and 0 past incidents" in plan("-v", "instance=web3")

    post_alerts(s.port, alert("Backup"))
    post_alerts(s.port, alert("Backup", ends=time.time()))
    wait_for("the incident", lambda: "1 past incident" in plan("-v", "--preview", "Backup"))
    assert plan("Backup") == ""

    heading, first, *_ = on_a_terminal(140, url, "silence", "list")
    assert "Starts At" in heading and "(pending)" in first


def test_tocsinctl_silence_by_fingerprint_mutes_only_that_alert():
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    chosen = get_json(s.port, "/api/v2/alerts")[1]
    assert ctl([s], "silence", "add", "--alert", chosen["fingerprint"], "-c", "x")[0] == 0
    wait_for(
        "one is muted",
        lambda: (
            [a["fingerprint"] for a in get_json(s.port, "/api/v2/alerts?active=false")]
            == [chosen["fingerprint"]]
        ),
    )
    for wrong, why in (
        (["--alert=zz"], "no alert has the fingerprint"),
        (["--alert=" + chosen["fingerprint"], "x=y"], "cannot be combined with matchers"),
    ):
        code, _, err = ctl([s], "silence", "add", *wrong, "-c", "x")
        assert code == 1 and why in err, err


def test_tocsinctl_ack_by_fingerprint_covers_that_alert():
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    fingerprint = get_json(s.port, "/api/v2/alerts")[0]["fingerprint"]
    code, out, err = ctl([s], "alert", "ack", "--alert", fingerprint[:10], "-a", "ann")
    assert code == 0, err
    made = get_json(s.port, "/api/v2/silence/" + out.strip())
    assert made["annotations"]["ack_alerts"] == fingerprint and made["createdBy"] == "ann"


def test_tocsinctl_unack_removes_only_the_acknowledgements_of_its_alerts():
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    first = ctl([s], "alert", "ack", "pod=~web-[01]")[1]
    second = ctl([s], "alert", "ack", "pod=web-2")[1]

    code, out, err = ctl([s], "alert", "unack", "pod=web-1")
    assert (code, out) == (0, first) and "also covered 1 other alert" in err, err
    assert ctl([s], "silence", "list", "-q")[1] == second
    code, _, err = ctl([s], "alert", "unack", "pod=web-1")
    assert code == 1 and "no selected alert is acknowledged" in err, err


def test_tocsinctl_unack_names_the_authors_beside_the_ids():
    s = Server(CONFIG)
    post_alerts(s.port, *pods())
    anns = ctl([s], "alert", "ack", "pod=~web-[01]", "--author=ann")[1]
    bobs = ctl([s], "alert", "ack", "pod=~web-[12]", "--author=bob")[1]

    code, out, err = ctl([s], "alert", "unack", "pod=web-1")
    assert (code, sorted(out.split())) == (0, sorted((anns + bobs).split()))
    assert "acknowledgement by ann\n" in err and "acknowledgement by bob\n" in err, err


def test_tocsinctl_reload_stops_at_the_first_failure():
    """The first server's new configuration is invalid, so the second must not be reloaded."""
    a, b = Server(CONFIG), Server(CONFIG)

    def change(server, text):
        with open(server.config_path, "w", encoding="utf-8") as f:
            f.write(text)

    def receivers():
        return [get_json(s.port, "/api/v2/receivers")[0]["name"] for s in (a, b)]

    change(a, CONFIG.replace("name: all", "name: other"))
    change(b, CONFIG.replace("all", "new"))
    code, _, err = ctl([a, b], "reload")
    assert code == 1 and 'undefined receiver "all"' in err and "tocsinctl check" in err, err
    assert receivers() == ["all", "all"]

    change(a, CONFIG.replace("all", "new"))
    assert ctl([a, b], "reload")[0] == 0 and receivers() == ["new", "new"]


@pytest.fixture(scope="module")
def on_call():
    """Each test of this server uses other alerts, and only one may ping a heartbeat."""
    return Server(ON_CALL).share()


def test_tocsinctl_name_that_matches_nothing_gets_a_suggestion(on_call):
    """Each command runs with a configured name, and again without the name's first letter."""
    for command, name in (
        ("alert top --receiver=%s", "pager"),
        ("alert history --receiver=%s", "pager"),
        ("alert list --receiver=%s", "pager"),
        ("receiver test %s", "pager"),
        ("silence add A -c x --during=%s", "always"),
    ):
        assert ctl([on_call], *(command % name).split())[0] == 0, command
        code, out, err = ctl([on_call], *(command % name[1:]).split())
        assert (code, out) == (1, "") and err.endswith(f'Did you mean "{name}"?\n'), (command, err)
    assert ctl([on_call], "alert", "list", "--receiver=pa.*")[0] == 0


ON_CALL = """
route:
  receiver: pager
  group_by: [team]
  group_wait: 1h
  escalation: [{after: 90s, receiver: chat}]
  routes:
  - {matchers: [team=db], receiver: chat, repeat_interval: 1d, escalation: [], mute_time_intervals: [always]}
  - {matchers: [team=web]}
receivers:
- {name: pager, webhook_configs: [{url: "http://127.0.0.1:1"}], fallback: {receiver: chat, after: 2m}}
- name: chat
- name: spare
time_intervals: [{name: always, time_intervals: [{}]}]
heartbeats: [{name: backup, timeout: 90m}, {name: export, timeout: 1d}]
"""
ON_CALL_TREE = """Routing tree:
.
└── default-route  receiver: pager
    │   group_by: [team]
    │   group_wait: 1h  group_interval: 5m  repeat_interval: 4h
    │   fallback of pager: chat after 2m
    │   escalation step 1: chat after 1m30s
    ├── {team="db"}  receiver: chat
    │       group_wait: 1h  group_interval: 5m  repeat_interval: 1d
    │       mute_time_intervals: [always]
    │       escalation: none
    └── {team="web"}  receiver: pager
            fallback of pager: chat after 2m
            escalation step 1: chat after 1m30s

"""


def table_of(server, *argv):
    code, out, err = ctl([server], *argv)
    assert code == 0, err
    return [re.split(r"  +", line.strip()) for line in out.splitlines()[1:]]


def test_tocsinctl_shows_routes_and_receivers_in_detail(on_call):
    assert ctl([on_call], "config", "routes", "-o", "extended")[1] == ON_CALL_TREE
    shown = on_a_terminal(100, f"--url=http://127.0.0.1:{on_call.port}", "config", "routes")
    assert shown == ON_CALL_TREE.splitlines()
    assert table_of(on_call, "receiver", "list") == [
        ["pager", "webhook", "chat after 2m", "yes"],
        ["chat", "none", "none", "yes"],
        ["spare", "none", "none", "no"],
    ]
    pager = json.loads(ctl([on_call], "receiver", "list", "-o", "json")[1])[0]
    assert pager["fallback"] == {"receiver": "chat", "afterSeconds": 120}


def test_tocsinctl_lists_alert_as_acknowledged(on_call):
    post_alerts(on_call.port, alert("Seen"), alert("Unseen"))
    assert ctl([on_call], "alert", "ack", "Seen", "-a", "ann")[0] == 0
    states = {row[0]: row[-1] for row in table_of(on_call, "alert", "list", "-v")}
    assert states["Seen"].startswith("acknowledged, ends 2") and states["Unseen"] == "active"


def test_heartbeat_pinged_by_get_or_form_is_listed_as_ok(on_call):
    """ON_CALL defines the heartbeats backup (90m) and export. A cross-site ping does not count."""
    url = "/api/v2/tocsin/heartbeats/"
    assert (
        call(on_call.port, "GET", url + "backup", headers={"Sec-Fetch-Site": "cross-site"})[0]
        == 403
    )
    assert table_of(on_call, "heartbeat", "list")[0][:4] == ["backup", "waiting", "1h30m", "-"]

    form = {"Content-Type": "application/x-www-form-urlencoded"}
    assert call(on_call.port, "GET", url + "backup", headers={"Accept": "text/plain"})[0] == 200
    assert call(on_call.port, "POST", url + "export", b"ok", headers=form)[0] == 200
    assert [row[1] for row in table_of(on_call, "heartbeat", "list")] == ["ok", "ok"]


def test_heartbeat_counts_head_but_not_a_resolved_notification():
    s = Server(ON_CALL)
    url = "/api/v2/tocsin/heartbeats/"
    resolved = {"alerts": [{"status": "resolved"}], "status": "resolved"}
    assert call(s.port, "POST", url + "backup", resolved)[0] == 200
    assert call(s.port, "HEAD", url + "export")[0] == 200
    assert [row[1] for row in table_of(s, "heartbeat", "list")] == ["waiting", "ok"]

    assert call(s.port, "POST", url + "backup", {**resolved, "status": "firing"})[0] == 200
    assert table_of(s, "heartbeat", "list")[0][1] == "ok"


def test_tocsinctl_merges_replicas_and_reports_differences():
    a, b = Server(CONFIG), Server(CONFIG)
    three = pods()
    post_alerts(a.port, *three)
    post_alerts(b.port, *three[1:])

    # An alert that b lacks is listed, with a warning.
    code, out, err = ctl([a, b], "alert")
    assert (
        code == 0
        and out == ctl([a], "alert")[1]
        and err.count("differ") == 1
        and f"missing on http://127.0.0.1:{b.port}" in err
    ), (out, err)

    # A silence that only b has is listed, and the differing alert state is reported.
    code, out, _ = ctl([b], "silence", "add", "PodCrashing", "pod=web-2", "-c", "x")
    assert ctl([a, b], "silence", "query", "-q")[1] == out
    wait_for(
        "another state is named",
        lambda: (
            f"active on http://127.0.0.1:{a.port}, suppressed on" in ctl([a, b], "alert", "-as")[2]
        ),
    )

    # An unreachable replica is an error only if no other responds.
    gone = free_port()
    code, out, err = ctl([gone, a], "alert")
    assert (
        code == 0
        and out.count("PodCrashing") == 3
        and f"request to http://127.0.0.1:{gone} failed" in err
    ), err
    assert ctl([gone, a], "silence", "add", "Q", "-c", "x")[0] == 0, (
        "the reachable replica must receive the silence"
    )
    assert ctl([gone, free_port()], "alert")[0] == 1
    code, _, err = ctl([a, a], "alert")
    assert code == 1 and "cannot be repeated" in err, err


def test_tocsinctl_long_pod_names_remain_distinguishable():
    s = Server(CONFIG)
    ends = ("x2k9f", "x8h2q", "zz81b")
    post_alerts(
        s.port,
        *(
            alert(
                "KubeDeploymentReplicasMismatchForTooLong",
                {"namespace": "shop", "pod": "checkout-service-7d9f8b6c5d-" + end},
                {"summary": "Pod is crash looping."},
            )
            for end in ends
        ),
    )
    for columns in (70, 80, 120, 200):
        lines = on_a_terminal(columns, f"--alertmanager.url=http://127.0.0.1:{s.port}", "alert")
        assert all(len(line) <= columns for line in lines) and all(
            end in "".join(lines) for end in ends
        ), lines


def test_tocsinctl_reports_alert_that_notifies_no_receiver():
    s = Server("""
route:
  receiver: down
  group_by: [alertname]
  group_wait: 0s
  routes:
  - {matchers: [alertname=Dropped], receiver: "null"}
  - {matchers: [alertname=Night], mute_time_intervals: [always]}
  - {matchers: [alertname=Soon], group_wait: 1h}
time_intervals: [{name: always, time_intervals: [{}]}]
receivers: [{name: "null"}, {name: down, webhook_configs: [{url: "http://127.0.0.1:1"}]}]
""")
    states = {"Dropped": "no integration", "Night": "muted", "Soon": "active", "Down": "failing"}
    post_alerts(s.port, *map(alert, states))

    def shown():
        lines = on_a_terminal(
            80,
            f"--alertmanager.url=http://127.0.0.1:{s.port}",
            "--alertmanager.url=http://127.0.0.1:1",
            "alert",
        )
        return dict(re.findall(r"^(\w+) +[0-9a-f]{8}  (.+?)  ", "\n".join(lines), re.M))

    wait_for("each has its state", lambda: shown() == states, 60, 0.2)
    assert ctl([s], "alert")[1].count("active") == 4, "piped output must use amtool's states"


def test_tocsinctl_reports_replica_that_never_joined():
    s = Server(
        CONFIG,
        cluster=f"127.0.0.1:{free_port()}",
        extra=["--cluster.peer=127.0.0.1:1", "--cluster.settle-timeout=0s"],
    )
    wait_for(
        "the warning",
        lambda: "unreachable since this replica started" in ctl([s], "cluster")[2],
        60,
        0.2,
    )
    assert ctl([s], "cluster")[0] == 0 and ctl([s], "check", "healthy")[0] == 0


@pytest.fixture(scope="module")
def any_server():
    """A server for the tests that do not depend on what else it stores."""
    return Server(CONFIG).share()


def test_labels_cannot_inject_terminal_escapes_into_tocsinctl(any_server):
    post_alerts(any_server.port, alert("Evil", {"a": "\x1b]0;title\x07\x9b2J"}))
    for verb in (
        "alert",
        "alert -o extended",
        "alert -o json",
        "alert why Evil",
        "alert watch --count=1 -o extended",
    ):
        shown = "".join(
            on_a_terminal(
                200, f"--alertmanager.url=http://127.0.0.1:{any_server.port}", *verb.split()
            )
        )
        assert "title" in shown and not re.search("\x1b]|\x07|\x9b", shown), (verb, shown)


def test_tocsinctl_output_to_full_disk_fails(any_server):
    url = f"--alertmanager.url=http://127.0.0.1:{any_server.port}"
    with open("/dev/full", "r+b") as full:
        done = subprocess.run(
            [TOCSINCTL, url, "silence", "-o", "json"],
            stdout=full,
            stderr=subprocess.PIPE,
            timeout=60,
        )
    assert done.returncode == 1 and b"no space left" in done.stderr, done.stderr
    assert not find_crashes(done.stderr.decode())


def test_tocsinctl_long_operation_shows_progress(any_server):
    """A terminal gets rising percentages, each of which is erased. A pipe gets no progress."""
    url, directory = f"--alertmanager.url=http://127.0.0.1:{any_server.port}", scratch()
    samples = "".join(f"m 1 {t}\n" for t in range(20000)) + "# EOF\n"
    for text, verb, more, what in (
        (
            json.dumps([silence({"a": str(i)}) for i in range(4)]),
            "silence import",
            url,
            "importing silences",
        ),
        (samples, "tsdb create-blocks-from openmetrics", directory + "/blocks", "writing blocks"),
    ):
        with open(directory + "/input", "w", encoding="ascii") as f:
            f.write(text)
        argv = [*verb.split(), directory + "/input", more]
        shown = "".join(on_a_terminal(80, *argv))
        steps = [int(n) for n in re.findall(what + r": (\d+)%\r\x1b\[K", shown)]
        assert len(steps) >= 3 and steps == sorted(steps) and len(steps) == shown.count(what), shown
        assert run([TOCSINCTL, *argv])[::2] == (0, "")


def test_tocsinctl_listen_prints_received_notifications():
    port = free_port()
    listener = Process([TOCSINCTL, "listen", f"127.0.0.1:{port}", "--count=1"])
    wait_for("the listener", lambda: call(port, "GET", "/")[0] == 405, 60)
    s = Server(
        f"route: {{receiver: me, group_wait: 0s}}\nreceivers: [{{name: me, webhook_configs: [{{url: 'http://127.0.0.1:{port}/'}}]}}]\n"
    )
    post_alerts(s.port, alert("Down", {}, {"summary": "it is down"}))
    assert listener.p.wait(60) == 0
    assert re.search(
        r"NOTIFICATION  firing .* to me.*\n +firing .*Down.*  it is down\n", listener.output()
    ), listener.output()


def test_listener_escapes_control_characters_in_a_pipe():
    text = "\x1b[2J\x9b2J\nforged"
    payload = {"receiver": text, "alerts": [{"annotations": {"summary": text}}]}
    body = json.dumps(payload, ensure_ascii=False, indent="\t").replace("\n", "\r\n").encode()
    for output in ("simple", "json"):
        port = free_port()
        listener = Process([TOCSINCTL, "listen", f"127.0.0.1:{port}", "--count=1", "-o", output])
        wait_for("the listener", lambda port=port: call(port, "GET", "/")[0] == 405, 60)
        assert call(port, "POST", "/", body)[0] == 200 and listener.p.wait(60) == 0

        shown = listener.output()
        assert shown.count("forged") == 2 and not re.search("\x1b|\x9b|\r|\nforged", shown), shown
    assert json.loads(shown.splitlines()[-1]) == payload
