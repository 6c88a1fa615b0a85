"""Tests the acknowledgement link, the escalation state and the heartbeats in a real browser, at
desktop and phone width."""

import time

import pytest

from harness import Server, Sink, alert, call, post_alerts, samples, skip_missing, wait_for
from ui_lib import HOSTILE, Browser

pytestmark = pytest.mark.extended

ESCALATING = """
route:
  receiver: pager
  group_by: [team]
  group_wait: 0s
  escalation: [{after: 1h, receiver: manager}]
receivers:
- name: pager
  webhook_configs: [{url: "%s", payload: {link: "{{ .AckURL }}", team: "{{ .GroupLabels.team }}"}}]
  fallback: {receiver: manager, after: 2m}
- name: manager
heartbeats: [{name: backup, timeout: 1h}, {name: lost, timeout: 1s}]
"""


def test_ui_acknowledgement_link_and_heartbeats():
    """The link in a notification opens its incident, and only pressing Ack acknowledges it and
    stops the escalation. The status page shows the heartbeat "backup" as ok, and "lost", which is
    never sent, as missed."""
    sink = Sink()
    server = Server(ESCALATING % sink.url)
    if b'id="app"' not in call(server.port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")
    browser = Browser()
    acknowledged = lambda: samples(server.port)["tocsin_alerts_acknowledged"]

    def check_layout(name):
        assert browser.violations() == []
        assert browser.driver.execute_script(
            "return document.documentElement.scrollWidth <= innerWidth"
        )
        browser.shot(name)

    for earlier, size in enumerate(("desktop", "phone")):
        browser.phone(size == "phone")
        team = {"team": f"{size} & {HOSTILE}"}
        post_alerts(server.port, alert("DiskFull", team, {"summary": "The disk is full."}))
        [link] = wait_for(
            "the link", lambda s=size: [n["link"] for n in sink.bodies() if s in str(n["team"])]
        )

        browser.load(server.port, link[link.index("notification") :])
        browser.see("1 firing", "DiskFull", "Step 1 to manager in", "pager by webhook at")
        check_layout(f"ack link {size}")
        assert acknowledged() == earlier

        # Without a login, the page asks for a name only the first time.
        if not earlier:
            browser.find("[name=author]").send_keys("ann")
        browser.press("button", "Ack")
        browser.see("Acknowledged by ann", "Stopped")
        assert acknowledged() == earlier + 1

        assert call(server.port, "POST", "/api/v2/tocsin/heartbeats/backup").status == 200
        wait_for(
            "a missed heartbeat",
            lambda: samples(server.port)['tocsin_heartbeat_missed{heartbeat="lost"}'],
        )
        browser.load(server.port, "status")
        assert "ok" in browser.find(".heartbeats tr", "backup").text
        assert "missed" in browser.find(".heartbeats tr", "never").text
        check_layout(f"heartbeats {size}")
    assert browser.errors() == []


@pytest.mark.parametrize("first_resolves", [False, True], ids=["spreading", "moving"])
def test_ui_link_covers_the_alerts_that_joined_after_its_message(first_resolves):
    """The link is sent for node a. Nodes b and c then join its group, and a may resolve. The page
    must offer to acknowledge all that fire now, on a phone's first screen."""
    sink = Sink()
    server = Server(ESCALATING.replace("[team]", "[alertname]").split("heartbeats")[0] % sink.url)
    if b'id="app"' not in call(server.port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")
    browser = Browser()
    browser.driver.execute_cdp_cmd(
        "Emulation.setDeviceMetricsOverride",
        {"width": 390, "height": 664, "deviceScaleFactor": 1, "mobile": True},
    )

    def node(name, **times):
        return alert("NodeDown", {"instance": name}, {"summary": f"Node {name} is down"}, **times)

    post_alerts(server.port, node("a"))
    link = wait_for("the link", sink.bodies)[0]["link"]
    post_alerts(server.port, node("b"), node("c"), alert("OtherGroup"))
    if first_resolves:
        post_alerts(server.port, node("a", ends=time.time()))
    firing = 2 if first_resolves else 3

    browser.load(server.port, link[link.index("notification") :])
    for css, text in (
        (".incident b", f"{firing} firing"),
        (".incident h1", "NodeDown on b" if first_resolves else "NodeDown on a"),
        (".incident p", "2 more alerts of this group are firing"),
        (".incident button.primary", f"Ack {firing} alerts"),
    ):
        browser.assert_on_first_screen(css, text)
    assert "OtherGroup" not in browser.text()
    assert "Stopped" not in browser.text()
    assert browser.violations() == []
    browser.shot(f"joined {firing}")

    browser.find("[name=author]").send_keys("ann\n")
    browser.see(f"{firing} acknowledged", "Stopped")

    # An alert that joins after the acknowledgement is not covered by it.
    post_alerts(server.port, node("d"))
    browser.refresh()
    browser.see("1 firing", "Node d is down")
    assert "Stopped" not in browser.text()

    browser.press(".incident button", "Silence")
    browser.press("dialog button.primary", "Silence")
    browser.assert_on_first_screen(".taken-by", "Silenced by ann until")
    assert not browser.texts(".incident button.primary")
    browser.shot(f"silenced {firing}")
