"""Tests backtests. The first test compares one with the notifications of a live run. The others replay
samples that were written into the past, and their expected values are calculated in the comments.
"""

import collections
import datetime
import functools
import json
import os
import re
import signal
import time
import urllib.parse
from pathlib import Path

from harness.base import TOCSINCTL, Process, Server, Sink, call, get_json, run, scratch, wait_for
from harness.tsdb_lib import write

ROUTING = """
route:
  receiver: chat
  group_by: [alertname]
  group_wait: %s
  group_interval: %s
  routes: [{receiver: pager, matchers: [severity=critical, site=eu]}]
inhibit_rules: [{source_matchers: [severity=critical], target_matchers: [alertname=Minor]}]
receivers:
- {name: chat, webhook_configs: [{url: "%s"}]}
- {name: pager, webhook_configs: [{url: "%s"}]}
"""
RULES = """
groups:
- name: load
  rules:
  - {alert: High, expr: load > 5, for: %s, labels: {severity: critical}}
  - {alert: Minor, expr: load > 1}
"""


class BacktestServer(Server):
    shared = True

    def __init__(self, interval, group_wait, group_interval, pending):
        self.sink, directory = Sink(), scratch()
        with open(os.path.join(directory, "rules.yml"), "w", encoding="utf-8") as f:
            f.write(RULES % pending)
        config = ROUTING % (group_wait, group_interval, self.sink.url, self.sink.url)
        config += f"global: {{evaluation_interval: {interval}, external_labels: {{site: eu}}}}\n"
        flags = [f"--storage.tsdb.path={directory}/tsdb", "--web.enable-remote-write-receiver"]
        super().__init__(config + "rule_files: [rules.yml]\n", storage=directory, extra=flags)


def start(server, **form):
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    body = urllib.parse.urlencode(form).encode()
    status, _, text = call(server.port, "POST", "/api/v1/backtests", body, headers)
    return status, json.loads(text)


def status_of(server, run_id):
    return get_json(server.port, "/api/v1/backtests/" + run_id)["data"]


def wait_for_end(server, run_id):
    wait_for("the end", lambda: status_of(server, run_id)["state"] != "running", deadline=60)
    return status_of(server, run_id)


def backtest(server, **form):
    status, response = start(server, **form)
    assert status == 200, response
    return wait_for_end(server, response["data"]["id"])


def counts(rows):
    """Returns {name: (current count, proposed count)}, with None for a side that lacks the row."""
    sides = ("current", "proposed")
    return {r["name"]: tuple(r.get(side, {}).get("count") for side in sides) for r in rows}


def tick_of(server):
    """Returns the current time if the rules have been evaluated, and otherwise False."""
    text = get_json(server.port, "/api/v1/rules")["data"]["groups"][0]["lastEvaluation"]
    return not text.startswith("0001") and time.time()


def test_backtest_predicts_the_notifications_of_a_live_run():
    """Groups are flushed halfway between evaluations, so that a busy machine has a second to spare."""
    interval = 2
    server = BacktestServer("2s", "1s", "2s", "4s")
    begin = int(wait_for("an evaluation", lambda: tick_of(server), deadline=30)) + 2

    # The samples are written in advance, so that the time of their arrival cannot matter.
    steps = {"a": [(0, 2), (4, 9), (14, 0)], "b": [(0, 0), (8, 9), (16, 0)]}
    series = [
        ({"__name__": "load", "host": host}, [((begin + t) * 1000, v) for t, v in samples])
        for host, samples in steps.items()
    ]
    assert write(server.port, series) == 204
    ended = lambda: {b["receiver"] for b in server.sink.bodies() if b["status"] == "resolved"}
    wait_for("the resolution", lambda: "pager" in ended() and time.time() > begin + 21, deadline=60)

    live = []
    for at, _, _, body in server.sink.calls:
        message = json.loads(body)
        states = collections.Counter(a["status"] for a in message["alerts"])
        live.append((message["receiver"], at, states["firing"], states["resolved"]))
    report = backtest(server, start=begin - 4, rules=RULES % "4s")["report"]
    assert len(live) >= 5 and len(server.sink.calls) == len(live)

    for side in ("current", "proposed"):
        seconds = lambda n: datetime.datetime.fromisoformat(n["time"]).timestamp()
        listed = [n for n in report["notifications"] if n["side"] == side]
        predicted = sorted((n["receiver"], seconds(n), n["firing"], n["resolved"]) for n in listed)
        assert [(n[0], n[2:]) for n in predicted] == [(n[0], n[2:]) for n in sorted(live)]
        assert all(abs(p[1] - n[1]) <= interval for p, n in zip(predicted, sorted(live)))
    assert server.stop() == 0


@functools.cache
def stored():
    """Returns a server and a range of 50 minutes. `load` is 9 in minutes 5 to 7 and 20 to 34."""
    server = BacktestServer("1m", "30s", "5m", "0s")
    begin = int(time.time()) - 55 * 60
    high = lambda m: 5 <= m < 8 or 20 <= m < 35
    samples = [((begin + 60 * m) * 1000, 9 if high(m) else 0) for m in range(50)]
    assert write(server.port, [({"__name__": "load", "host": "a"}, samples)]) == 204
    return server, {"start": begin, "end": begin + 50 * 60}


def test_longer_for_removes_the_short_episode_and_nothing_is_sent_or_stored():
    """The stored load is high for 3 minutes and later for 15. The proposal adds `for: 5m` to High,
    which goes to the pager, and leaves Minor unchanged. Counts are (current, proposed)."""
    server, period = stored()
    report = backtest(server, rules=RULES % "5m", **period)["report"]

    # Each episode gives one firing and one resolved notification.
    assert counts(report["alerts"]) == {"High": (2, 1), "Minor": (2, 2)}
    assert counts(report["receivers"])["pager"] == (4, 2)

    # The timeline has 60 buckets of 50 s. High now fires from about minute 25 to minute 35.
    timeline = report["alerts"][0]["proposed"]["timeline"]
    assert timeline[:30] == [0] * 30
    assert timeline[32:42] == [1] * 10
    assert timeline[44:] == [0] * 16

    assert server.sink.calls == []
    assert get_json(server.port, "/api/v2/alerts") == []
    assert get_json(server.port, "/api/v1/label/__name__/values")["data"] == ["load"]


def test_proposed_routing_is_applied_to_the_loaded_rules_without_reading_files():
    """The proposal replaces the receiver pager with `all`, and names files that would fail to load.
    The stored data has two episodes of high load. Counts are (current, proposed)."""
    server, period = stored()
    config = """
route: {receiver: all, group_by: [alertname]}
templates: [/etc/*]
receivers: [{name: all, webhook_configs: [{url_file: /absent, send_resolved: false}]}]
"""
    report = backtest(server, config=config, **period)["report"]
    assert counts(report["receivers"])["pager"] == (4, None)
    assert counts(report["receivers"])["all"] == (None, 4)  # Two alerts fire twice.


def test_proposed_escalation_is_notified_only_for_the_long_episode():
    """The stored episodes last 3 and 15 minutes, so only one reaches the step after 10."""
    server, period = stored()
    config = """
route: {receiver: first, escalation: [{after: 10m, receiver: second}]}
receivers:
- {name: first}
- {name: second, webhook_configs: [{url: "http://a", send_resolved: false}]}
"""
    report = backtest(server, config=config, **period)["report"]
    assert counts(report["receivers"])["second"] == (None, 1)


def test_proposed_recording_rule_replaces_the_stored_series():
    """The stored `load` exceeds 5 twice, which fires the current rules High and Minor. The proposal
    records it as 0, so only Raised fires. Counts are (current, proposed)."""
    server, period = stored()
    rules = """
groups:
- name: other
  rules:
  - {record: load, expr: vector(0)}
  - {record: raised, expr: load + 7}
  - {alert: Raised, expr: raised == 7}
  - {alert: Stored, expr: load > 5}
"""
    report = backtest(server, rules=rules, all_rules="true", **period)["report"]
    assert counts(report["alerts"]) == {
        "Raised": (None, 1),
        "Stored": (None, 0),
        "High": (2, 0),
        "Minor": (2, 0),
    }


def test_recording_rule_reads_its_own_result_and_that_of_a_later_rule():
    server, period = stored()
    rules = """
groups:
- name: other
  rules:
  - {record: previous, expr: steps}
  - {record: copy, expr: previous}
  - {record: steps, expr: (steps + 1) or vector(0)}
  - {record: own, expr: (own + 1) or vector(0)}
  - {alert: Odd, expr: own % 2 == 1}
  - {alert: Behind, expr: steps - copy == 1 and steps % 2 == 1}
"""
    # The counters take the values from 0 to 49 or 50, of which 25 are odd.
    report = backtest(server, rules=rules, **period)["report"]
    assert counts(report["alerts"]) == {"Odd": (None, 25), "Behind": (None, 25)}
    assert "ALERTS" not in str(report["warnings"])


def test_rule_that_reads_alerts_gets_a_warning():
    server, period = stored()
    rules = "groups: [{name: g, rules: [{alert: Many, expr: count(ALERTS) > 1}]}]"
    report = backtest(server, rules=rules, **period)["report"]
    assert "rule Many can read ALERTS" in str(report["warnings"])


def test_misspelled_metric_is_marked_in_the_report_and_by_the_command():
    """`load` is missing at the start of the range, which is no reason to mark it."""
    server, period = stored()
    rules = (RULES % "0s").replace("load > 5", "laod > 5") + "  - {record: r, expr: sum(lod)}"
    report = backtest(server, rules=rules, start=period["start"] - 7200)["report"]
    marks = {
        row["name"]: [row[side].get("emptySelectors") for side in ("current", "proposed")]
        for row in report["alerts"]
    }
    assert marks == {"High": [None, ["laod"]], "Minor": [None, None]}
    assert [text for text in report["warnings"] if "no series" in text] == [
        "The proposed rule r selects no series in this range with: lod",
        "The proposed rule High selects no series in this range with: laod",
    ]

    ctl = [TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", "backtest"]
    code, out, err = run([*ctl, "-", "--since=2h"], stdin=rules)
    assert code == 0 and "High selects no series" in err, err
    assert re.search(r"proposed +0 .*\n +no series: laod *$", out, re.M), out


def test_selector_with_series_only_at_the_start_is_not_marked():
    """`load` is stored for 50 minutes, so looking 45 minutes ahead finds it only early on."""
    server, period = stored()
    rules = "groups: [{name: g, rules: [{alert: A, expr: load offset -45m}]}]"
    report = backtest(server, rules=rules, **period)["report"]
    assert counts(report["alerts"]) == {"A": (None, 1)}
    assert "emptySelectors" not in report["alerts"][0]["proposed"]


def test_query_error_affects_only_its_own_evaluations():
    """The join has duplicate series while load > 5, which holds for 18 of the stored minutes. At
    one evaluation a minute, 18 fail. The alert stays firing through them, so it counts once."""
    server, period = stored()
    twice = '(load > 5 or label_replace(load > 5, "copy", "1", "", ""))'
    rules = f"groups: [{{name: g, rules: [{{alert: A, expr: 'load or load * on(host) {twice}'}}]}}]"
    report = backtest(server, rules=rules, **period)["report"]
    assert "18 evaluations of the proposed rule A failed" in str(report["warnings"])
    assert counts(report["alerts"]) == {"A": (None, 1)}


def test_invalid_input_and_limits_are_reported():
    server, period = stored()

    # These requests are rejected at once.
    for form, text in (
        ({}, "start"),
        ({"start": time.time() + 100}, "start"),
        ({"start": 1}, "90 days"),
        ({**period, "rules": "#" * (2**20 + 1)}, "rules"),
    ):
        status, response = start(server, **form)
        assert status == 400 and text in response["error"], response

    # These backtests start and then fail.
    for form, text in (
        ({"rules": "groups: [{name: g, rules: [{alert: A, expr: '1 +'}]}]"}, "rules: line 1:"),
        ({"rules": "groups: [{name: g, rules: [{record: a, expr: b}]}]"}, "no alerting rule"),
        (
            {
                "rules": "groups: [{name: g, interval: 1ms, rules: [%s]}]"
                % ("{alert: A, expr: a}," * 5)
            },
            "limit",
        ),
        ({"config": "route: {receiver: absent}"}, "config: "),
        (
            {"config": ROUTING % ("1s", "1s", "http://a", "http://a") + "scrape_config_files: [a]"},
            "not allowed",
        ),
    ):
        ended = backtest(server, **period, **form)
        assert ended["state"] == "failed" and text in ended["error"], ended
    assert call(server.port, "GET", "/api/v1/backtests/unknown").status == 404


SLOW = "groups: [{name: g, interval: 1s, rules: [{alert: A, expr: 'count_over_time(vector(1)[1h:1s] @ end())'}]}]"


def test_running_backtest_reports_progress_excludes_others_and_is_cancelled():
    server, period = stored()
    run_id = start(server, rules=SLOW, start=time.time() - 80 * 86400)[1]["data"]["id"]
    wait_for("progress", lambda: 0 < status_of(server, run_id)["progress"] < 1)
    assert start(server, **period)[0] == 409
    assert get_json(server.port, "/api/v1/query?query=1")["status"] == "success"

    assert call(server.port, "DELETE", "/api/v1/backtests/" + run_id).status == 200
    assert wait_for_end(server, run_id)["state"] == "cancelled"


def test_command_prints_the_comparison_and_cancels_on_a_signal():
    """The proposed `for: 5m` removes one of two stored episodes, and so two of four pages. The
    command warns because the range of 2h begins before the stored samples."""
    server, _ = stored()
    ctl = [TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", "backtest"]
    code, out, err = run([*ctl, "-", "--since=2h", "-o", "extended"], stdin=RULES % "5m")
    assert code == 0 and "before the oldest" in err, err
    assert re.search(r"^pager +current +4 .*\n +proposed +2 ", out, re.M), out
    assert '{alertname="High"}' in out

    # Interrupt a slow backtest as soon as /proc shows that the command handles SIGINT.
    path = os.path.join(scratch(), "slow.yml")
    with open(path, "w", encoding="utf-8") as f:
        f.write(SLOW)
    command = Process([*ctl, path, "--since=80d"], name="tocsinctl")
    catches_sigint = lambda text: int(re.search(r"SigCgt:\s*(\w+)", text)[1], 16) & 2
    wait_for(
        "the handler", lambda: catches_sigint(Path(f"/proc/{command.p.pid}/status").read_text())
    )

    command.signal(signal.SIGINT)
    assert command.p.wait(30) == 1 and "cancelled" in command.output()


def test_loaded_recording_rules_without_results_are_replayed_for_both_sides():
    """The rules are newer than the samples, in which `load` is 4 and later 9. `doubled` reads a rule
    of a later group. `kept` has stored results that differ from what its rule would record."""
    rules = """
groups:
- name: alerts
  rules:
  - {record: doubled, expr: copied * %d}
  - {alert: Doubled, expr: doubled > 10}
  - {alert: Kept, expr: kept == 1}
"""
    inputs = """- name: inputs
  rules: [{record: copied, expr: load}, {record: kept, expr: vector(0)}, {record: unread, expr: load}]
"""
    directory = scratch()
    Path(directory, "rules.yml").write_text(rules % 2 + inputs)
    flags = [f"--storage.tsdb.path={directory}/tsdb", "--web.enable-remote-write-receiver"]
    server = Server("rule_files: [rules.yml]", storage=directory, extra=flags)
    begin = int(time.time()) - 55 * 60
    series = lambda name, value: (
        {"__name__": name},
        [((begin + 60 * m) * 1000, value(m)) for m in range(50)],
    )
    load = lambda m: {1: 4, 3: 9}.get(m // 10, 0)
    assert write(server.port, [series("load", load), series("kept", lambda m: 1)]) == 204

    for factor, proposed in ((2, 1), (3, 2)):
        report = backtest(server, rules=rules % factor, start=begin, end=begin + 3000)["report"]
        assert counts(report["alerts"]) == {"Doubled": (1, proposed), "Kept": (1, 1)}
        assert any("replayed for both sides: 2, such as doubled" in w for w in report["warnings"])
