"""Tests in a real browser that the pages show the server's evidence about replicas, receivers and
muting. The expected texts describe what each test has done."""

import json
import pathlib
import time

import pytest
from harness.access_lib import ACCESS, bearer, client
from harness.base import (
    BIN,
    Server,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    post_silence,
    run,
    scratch,
    silence,
    skip_missing,
    wait_for,
)
from harness.ui_lib import Browser, LoginProxy

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
route: {receiver: pager, group_by: [alertname], group_wait: 0s}
receivers: [{name: pager, webhook_configs: [{url: "%s"}]}]
"""


def start(sink, name, gossip, *peers):
    flags = [f"--cluster.peer-name={name}", "--cluster.settle-timeout=0s", "--web.enable-admin-api"]
    flags += [f"--cluster.peer={peer}" for peer in peers]
    server = Server(CONFIG % sink.url, cluster=gossip, extra=flags)
    if b'id="app"' not in call(server.port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")
    return server


def test_status_shows_replicas_that_left_and_a_tested_receiver():
    """Only node-b is a configured peer of node-a."""
    sink, browser = Sink(), Browser()
    a, b, c = (f"127.0.0.1:{free_port()}" for _ in range(3))
    here = start(sink, "node-a", a, b)
    configured, other = start(sink, "node-b", b, a), start(sink, "node-c", c, a)
    browser.load(here.port, "#/status")
    browser.see("node-c", "Replicas with a problem: 1 of 3", "does not name the member", c)

    other.stop()
    browser.see("2 replicas in sync", "node-c", "has left the cluster")

    configured.stop()
    test = {"receiver": "pager", "labels": {"alertname": "Test"}, "send": True}
    assert call(here.port, "POST", "/api/v2/tocsin/receivers/test", test).status == 200
    browser.refresh()
    browser.see("Replicas with a problem: 1 of 3", "node-b has left the cluster", "test sent")
    assert "since this replica started" not in browser.text()


def test_routes_explain_the_muting_of_a_new_alert_although_it_once_fired():
    sink, browser = Sink(), Browser()
    server = start(sink, "node-a", "")
    post_alerts(server.port, alert("Past", {"host": "a"}))
    wait_for("the notification", sink.bodies)
    post_alerts(server.port, alert("Past", {"host": "a"}, ends=time.time()))
    post_silence(server.port, silence({"alertname": "Past"}, "disk swap"))

    browser.load(server.port, "#/routes?filter=alertname%3DPast")
    browser.press("a", "Would they be muted?")

    browser.see("would be muted by", "disk swap")
    assert "resolved" not in browser.text()


def test_replicas_without_a_gossip_secret_are_not_called_in_sync():
    """The two replicas require authentication, and their configurations differ."""
    sink, browser = Sink(), Browser()
    access = pathlib.Path(scratch(), "access.yml")
    access.write_text(json.dumps(ACCESS))
    a, b = (f"127.0.0.1:{free_port()}" for _ in range(2))
    flags = [f"--web.access-file={access}", "--cluster.settle-timeout=0s"]
    here = Server(CONFIG % sink.url, cluster=a, extra=flags)
    Server(CONFIG % (sink.url + "/other"), cluster=b, extra=[*flags, f"--cluster.peer={a}"])
    admin = client(here, bearer("admin"))
    wait_for("the peer", lambda: len(admin("GET", "/tocsin/cluster")["replicas"]) == 2)
    port = LoginProxy(here.port, "dba").port

    browser.load(port, "#/status")
    browser.see("2 replicas, 1 not compared", "gossip has no secret", "--cluster.secret-key-file")
    assert browser.texts(".pill") == ["2 replicas, 1 not compared"]
    assert "in sync" not in browser.text() and "Alertmanager peer" not in browser.text()
    browser.load(port, "#/noise")
    browser.see("members that send no status are not counted", "No notifications are recorded")

    code, out, _ = run(
        [BIN + "/tocsinctl", "cluster", "check", "--wait=30s", f"--url=http://127.0.0.1:{port}"]
    )
    assert code == 0
    assert "2 replicas are up, 1 not compared" in out and "gossip has no secret" in out


def test_card_has_only_the_deliveries_of_its_alerts():
    """db1 is notified and escalated, db2 is always inhibited, and db10 awaits the next flush."""
    sink, browser = Sink(), Browser()
    hook = {"webhook_configs": [{"url": sink.url}]}
    route = {"receiver": "pager", "group_by": ["alertname"], "group_wait": "1s"}
    config = {
        "route": route | {"escalation": [{"after": "1s", "receiver": "second"}]},
        "receivers": [{"name": name, **hook} for name in ("pager", "second")],
        "inhibit_rules": [
            {
                "source_matchers": ["alertname=Up"],
                "target_matchers": ["alertname=Db"],
                "equal": ["rack"],
            }
        ],
    }
    server = Server(json.dumps(config))
    db = lambda instance, rack="0": alert("Db", {"instance": instance, "rack": rack})
    post_alerts(server.port, alert("Up", {"rack": "1"}), db("db1"), db("db2", "1"))

    def results(query):
        groups = get_json(server.port, "/api/v2/tocsin/groups?filter=alertname%3DDb&" + query)
        return {
            group["labels"].get("instance", ""): sorted(
                (d["integration"].split("/")[0], d["result"], "partial" in d)
                for d in group["deliveries"]
            )
            for group in groups["groups"]
        }

    both = [("pager", "sent", False), ("second", "sent", False)]
    wait_for("the escalation", lambda: results("inhibited=false") == {"": both})
    post_alerts(server.port, db("db10"), alert("Up", {"rack": "2"}), db("db3", "2"))
    nobody = [("pager", "none", False)]
    assert results("by=instance") == {"db1": both, "db2": nobody, "db3": nobody, "db10": nobody}
    assert results("filter=instance%3Ddb10") == results("active=false") == {"": nobody}

    browser.load(server.port, "#/alerts?filter=instance%3Ddb10")
    browser.see("not notified yet")
    assert "Escalated" not in browser.text()
    browser.load(server.port, "#/alerts?filter=alertname%3DDb")
    browser.see("only some of these alerts")
    browser.press("a", "Link to this group")
    browser.see("Finished for the earlier alerts")

    browser.load(server.port, "#/alerts?filter=alertname%3DUp,rack%3D2")
    browser.press("a", "inhibits 1 alert")
    browser.see("db3", "1 inhibited")
    assert "db2" not in browser.text()

    # db3, db10 and the second Up wait for the next flush.
    browser.load(server.port, "#/noise")
    wait_for("the count", lambda: "Waiting 3 firing" in str(browser.texts(".noise-totals li")))
    browser.press("a", "Waiting")
    browser.see("3 incidents")
    browser.click("summary", "Db")
    browser.see("Incidents of this alert")
    browser.driver.refresh()
    browser.see("Incidents of this alert")
