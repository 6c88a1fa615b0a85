"""Tests and reports that name a rotation or its member. The expected values come from
docs/guides/on-call.md and docs/reference/roles.md."""

import json
import pathlib
import re
import time

from harness.access_lib import ACCESS, bearer, client
from harness.base import Server, Sink, alert, get_json, post_alerts, scratch, wait_for
from harness.oncall_lib import add_override, ctl, rotation, team_config


def paths(sink):
    return [path for _, path, _, _ in sink.calls]


def test_receiver_test_reaches_the_member_on_duty():
    sink = Sink()
    own = {"webhook_configs": [{"url": sink.url + "own"}]}
    server = Server(team_config(sink.url, oncall=own), extra=["--web.enable-admin-api"])
    add_override(server, "cem")

    output = ctl(server, "receiver", "test", "oncall", "--send")
    assert "cem is on duty." in output and "cem/webhook[0]: sent" in output
    assert sorted(body["receiver"] for body in sink.bodies()) == ["cem", "oncall"]

    local = f"--config.file={server.config_path}"
    assert "bob is on duty, unless" in ctl(server, "receiver", "test", "secondary", "--send", local)
    assert paths(sink)[2:] == ["/bob"]


def test_silence_role_tests_only_members_and_sees_no_exchange():
    sink = Sink(respond=lambda n, path, body: 401 if path == "/bob" else 200)
    directory = pathlib.Path(scratch())
    (directory / "access.yml").write_text(json.dumps(ACCESS))
    web = {"name": "web", "labels": {"team": "web"}, "rotation": rotation(["dan"])}
    route = {"matchers": ["team=web"], "receiver": "web"}
    server = Server(
        team_config(sink.url, oncall={"labels": {"team": "db"}}, routes=[route], more=[web]),
        extra=[f"--web.access-file={directory}/access.yml"],
    )
    path, db = "/tocsin/receivers/test", client(server, bearer("db"))

    for change in (
        {"receiver": "dan"},
        {"receiver": "oncall"},
        {"labels": {"severity": "critical"}},
        {"annotations": {"summary": "Other"}},
        {"resolved": True},
    ):
        assert "admin role" in db("POST", path, {"receiver": "ann", "send": True, **change}, 403)
    assert not sink.calls

    (sent,) = db("POST", path, {"receiver": "ann", "send": True})["integrations"]
    (failed,) = db("POST", path, {"receiver": "bob", "send": True})["integrations"]
    assert paths(sink) == ["/ann", "/bob"]
    assert (sent["result"], failed["error"]) == ("sent", "unexpected status code 401")
    assert not any(report[key] for report in (sent, failed) for key in ("requests", "fields"))
    (full,) = client(server, bearer("admin"))("POST", path, {"receiver": "ann"})["integrations"]
    assert full["requests"]


def test_reports_count_a_member_only_for_the_rotation_that_paged():
    """ann is on duty for two rotations, and her phone rejects the alert Lost."""
    sink = Sink(respond=lambda n, path, body: 401 if path == "/ann" and b"Lost" in body else 200)
    web = {"name": "web", "rotation": rotation(["ann"])}
    routes = [
        {"matchers": ["alertname=Web"], "receiver": "web"},
        {"matchers": ["alertname=Direct"], "receiver": "ann"},
    ]
    fallback = {"fallback": {"receiver": "secondary", "after": "2m"}}
    server = Server(team_config(sink.url, oncall=fallback, routes=routes, more=[web]))
    names = ["Paged", "Lost", "Web", "Direct"]
    post_alerts(server.port, *map(alert, names))
    wait_for("all pages", lambda: len(sink.calls) >= 5 and "/bob" in paths(sink))
    post_alerts(server.port, *(alert(name, ends=time.time()) for name in names))

    def incidents(receiver, outcome):
        query = f"/api/v2/tocsin/history?receiver={receiver}&outcome={outcome}"
        return [i["labels"]["alertname"] for i in get_json(server.port, query)["incidents"]]

    def notified(receiver):
        report = json.loads(ctl(server, "alert", "top", f"--receiver={receiver}", "-o", "json"))
        return [row["name"] for row in report["alerts"]["rows"] if row["notifications"]]

    def check():
        assert incidents("oncall", "notified") == notified("oncall") == ["Paged"]
        assert incidents("web", "notified") == notified("web") == ["Web"]
        assert incidents("secondary", "notified") == notified("secondary") == ["Lost"]

    wait_for("the missed incident", lambda: incidents("oncall", "missed") == ["Lost"], deadline=60)
    check()

    # Without the stored alerts, the records come from the history alone.
    server.stop()
    for path in pathlib.Path(server.storage).iterdir():
        if path.is_file() and not path.name.startswith("history"):
            path.unlink()
    server.restart()
    server.wait_ready()
    check()


def page_with_rare_flushes():
    """Returns a server that has paged ann, and whose group is not flushed again for an hour."""
    sink = Sink()
    route = {"matchers": ["alertname=Slow"], "receiver": "oncall", "group_interval": "1h"}
    server = Server(team_config(sink.url, routes=[route]))
    post_alerts(server.port, alert("Slow", starts=time.time(), ends=time.time() + 7200))
    wait_for("the page", lambda: "ann/webhook[0] was notified" in why(server))
    return server


def why(server):
    return ctl(server, "alert", "why", "Slow")


def test_why_foresees_a_step_to_a_rotation_before_the_next_flush():
    report = why(page_with_rare_flushes())
    due = re.search(r"step 1 to secondary after 15m; due at (.*)", report)[1]
    assert f"the alert escalates to secondary at {due}." in report


def test_why_says_that_a_new_member_waits_for_the_next_flush():
    server = page_with_rare_flushes()
    add_override(server, "cem")
    report = why(server)
    flush = re.search(r"; next flush at (.*)", report)[1]
    assert f"The group for cem is waiting for its next flush at {flush}." in report
