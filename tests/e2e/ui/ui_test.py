"""Tests the web UI in a real browser, against servers that scrape, evaluate rules and notify. It
covers workflows from a notification to a silence, upstream's link formats, hostile text,
accessibility and performance budgets.
"""

import fcntl
import glob
import json
import os
import re
import signal
import time
import urllib.parse

import pytest
from selenium import webdriver
from selenium.webdriver.common.by import By
from selenium.webdriver.common.keys import Keys

from harness.example_lib import silenced_labels, start_example
from harness.base import (
    BIN,
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Server,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    post_silence,
    require_program,
    run,
    scratch,
    silence,
    skip_missing,
    wait_for,
)
from harness.tsdb_lib import write
from harness.ui_lib import HOSTILE, Browser, LoginProxy, UiServer

# The gate runs one test for each section of the navigation. They share the browser and the servers.
pytestmark = [pytest.mark.extended, pytest.mark.busy, pytest.mark.slow]

PAGES = (
    "#/alerts",
    "#/silences",
    "#/silences/new?filter=a%3D%22b%22",
    "#/history",
    "#/noise",
    "#/why?filter=alertname%3D%22DiskFull%22",
    "#/help",
    "#/routes?filter=team%3Ddb",
    "#/alerts?receiver=oncall",
    "query?g0.expr=up&g0.tab=0",
    "query?g0.expr=up&g0.tab=1",
    "targets",
    "rules",
    "status",
    "config",
    "flags",
    "tsdb-status",
    "service-discovery",
)
BY_NAME = "route: {receiver: x, group_by: [alertname, cluster]}\nreceivers: [{name: x}]\n"
quote = urllib.parse.quote
shared_fixture = None  # The shared fixture, which the first test creates.


class Fixture:
    def __init__(self):
        self.sink = Sink(respond=lambda n, path, body: 401 if path == "/chat" else 200)
        self.a = UiServer(
            self.sink,
            extra=[
                "--web.user-header=X-User",
                "--web.trusted-proxies=127.0.0.1/32",
                "--web.enable-remote-write-receiver",
                "--enable-feature=exemplar-storage",
            ],
        )
        self.b = UiServer(self.sink, self.a)
        self.browser = Browser()
        for node in (self.a, self.b):
            node.wait_ready(40)
        self.port = self.a.port
        if b'id="app"' not in call(self.port, "GET", "/").body:
            skip_missing("esbuild, which builds the web UI")
        disks = [
            {
                "alertname": "DiskFull",
                "cluster": "eu1",
                "instance": f"db{i}",
                "severity": "critical",
            }
            for i in range(5)
        ]
        graph = f"http://127.0.0.1:{self.port}/graph?g0.expr=disk_used+%3E+90&g0.tab=1"
        now = int(time.time() * 1000)
        write(
            self.port,
            [
                (
                    {"__name__": "disk_used", "instance": f"db{i}"},
                    [
                        (now - 60_000 * ago, 92.0 + i - ago * (i + 2) / 7)
                        for ago in range(50, -1, -1)
                    ],
                )
                for i in range(5)
            ],
        )
        post_alerts(
            self.port,
            *[
                {
                    "labels": ls,
                    "annotations": {
                        "summary": HOSTILE,
                        "runbook": "https://example.com/x",
                        "bad": "javascript:alert(1)",
                    },
                    "generatorURL": graph,
                }
                for ls in disks
            ],
        )
        post_silence(
            self.port, silence({"alertname": "Quiet"}, comment="being fixed", author="ann")
        )
        post_alerts(
            self.port,
            *[
                alert(name)
                for name in ("ToNotify", "Quiet", "Source", "Target", "Night", "Nowhere")
            ],
        )
        post_alerts(
            self.port,
            {
                "labels": {
                    "alertname": "Slow",
                    "severity": "warning",
                    "cluster": "eu1",
                    "path": 'a"b\\c+d',
                }
            },
        )

    def groups(self, node, name):
        return get_json(node.port, f"/api/v2/tocsin/groups?filter=alertname%3D{name}")


def in_browser(test):
    """Decorates a test so that it gets the shared Fixture and its browser, at desktop size."""

    def run():
        global shared_fixture
        shared_fixture = shared_fixture or Fixture()
        shared_fixture.browser.phone(False)
        for node in (shared_fixture.a, shared_fixture.b):
            assert node.alive(), node.output()[-2000:]
        test(shared_fixture, shared_fixture.browser)

    run.__name__ = test.__name__
    return run


@pytest.mark.gate
@in_browser
def test_ui_notification_link_opens_the_group_for_acknowledgement(fixture, browser):
    """The fixture has five DiskFull alerts, db0 to db4, for the receiver "oncall". Their summary
    contains HTML, which must be shown as text. The acknowledgement must reach the other replica."""
    notified = wait_for(
        "the notification", lambda: [x for x in fixture.sink.bodies() if x["receiver"] == "oncall"]
    )[0]
    assert (
        notified["externalURL"] == f"http://127.0.0.1:{fixture.port}"
        or notified["externalURL"] == f"http://127.0.0.1:{fixture.b.port}"
    ), notified

    # the default template's link
    browser.open(fixture.port, "#/alerts?receiver=" + quote(notified["receiver"]))
    browser.see("DiskFull", "db0", "db4", HOSTILE, "✓ oncall (webhook), ")
    browser.find(".chart canvas")
    browser.shot("1 from the pager")
    browser.press(".row.open > .actions button", "Ack")
    browser.see("Acknowledge 5 alerts")
    browser.find("dialog [name=author]").send_keys("ann" + Keys.ENTER)
    browser.see("acknowledged by ann")
    browser.shot("2 acknowledged")
    wait_for(
        "the other replica to have the acknowledgement",
        lambda: (
            [a["createdBy"] for a in fixture.groups(fixture.b, "DiskFull")["acks"].values()]
            == ["ann"]
        ),
        deadline=20,
    )

    browser.phone(True)
    browser.open(fixture.port, "#/alerts?receiver=oncall")
    browser.see("acknowledged by ann")
    browser.shot("3 acknowledged on a phone")
    browser.press(".row.open > .actions button", "Unacknowledge")
    browser.find(".row.open > .actions button", "Ack")


@pytest.mark.gate
@in_browser
def test_ui_group_silence_is_previewed_edited_and_expired(fixture, browser):
    """Silences the fixture's alert ToNotify from its card, finds the silence on the other replica,
    extends it to a week, and expires it."""
    browser.open(fixture.port, "#/alerts?filter=" + quote('{alertname="ToNotify"}'))
    browser.press(".row > .actions button", "Silence")
    browser.see("Mutes now: 1 alert")
    browser.find("dialog [name=comment]").send_keys("being replaced")
    browser.find("dialog [name=author]").clear()
    browser.find("dialog [name=author]").send_keys("ann")
    browser.shot("silence")
    browser.click("dialog button.primary", "Silence")
    made = wait_for(
        "the silence",
        lambda: [
            s
            for s in get_json(fixture.port, "/api/v2/silences")
            if s["comment"] == "being replaced"
        ],
    )[0]
    peer = f"--alertmanager.url=http://127.0.0.1:{fixture.b.port}"
    query = [TOCSINCTL, peer, "silence", "query", 'alertname="ToNotify"']
    wait_for("the silence on the peer", lambda: made["id"] in run(query)[1])

    browser.open(fixture.port, "#/silences")
    browser.see("being replaced", "ann", 'alertname="ToNotify"')
    browser.shot("silences")
    browser.open(fixture.port, f"#/silences/{made['id']}/edit")
    browser.click("fieldset button", "1w")
    browser.click("button.primary", "Save")
    browser.see("in 6d23h")
    browser.click("button", "Expire")
    assert browser.agree() == "1 alert may notify again."
    browser.see("expired")


@in_browser
def test_ui_group_silence_leaves_other_critical_alerts_paging(fixture, browser):
    """The silence for a group of three example alerts must mute exactly those. Later alerts that
    differ only in their name or namespace must still page."""
    server, sink = start_example(group_interval="1s")
    names = ["KubeAPIErrorBudgetBurn", "KubeControllerManagerDown", "KubeSchedulerDown"]
    pages = lambda text: [n for n in sink.bodies() if n["receiver"] == "on-call" and text in str(n)]
    link = wait_for("the page", lambda: pages(names[0]), deadline=30)[0]["tocsin"]["silenceURL"]
    exact = "alertname =~ " + "|".join(names), "namespace = not set", "No other alert matches"

    # The alerts of this group have no namespace, and share little more than their severity.
    browser.load(server.port, "#/alerts")
    browser.press_in_card(names[0], "Silence")
    browser.see("Mutes now: 3 alerts", *exact)
    assert "No matcher limits" not in browser.text()
    for label in ("alertname", "namespace"):
        browser.press(".matcher", label)
    browser.see("Includes 5 alerts that you did not select", "No matcher limits the alert name")

    browser.load(server.port, link.split("/", 3)[3])
    browser.see(*exact)
    browser.find("dialog [name=author]").send_keys("ann")
    browser.press("dialog button.primary", "Silence")
    browser.see("3 silenced")
    muted = silenced_labels(server)
    assert sorted(labels["alertname"] for labels in muted) == names

    post_alerts(
        server.port,
        {"labels": muted[0] | {"alertname": "KubeAPIDown"}},
        {"labels": muted[0] | {"namespace": "payments"}},
    )
    wait_for("both pages", lambda: pages("KubeAPIDown") and pages("payments"), deadline=30)

    # One silence for A on host 1 and B on host 2 would also mute A on host 2. The hosts look like the
    # ID of a silence, as the uid of a pod does.
    hosts = [f"{n:08}-0000-4000-8000-000000000000" for n in (1, 2)]
    chosen = [alert(name, {"host": host}, {"note": "chosen"}) for name, host in zip("AB", hosts)]
    post_alerts(server.port, *chosen, alert("A", {"host": hosts[1]}))
    browser.load(server.port, "#/alerts?search=chosen")
    browser.press(".row > .actions button", "Silence")
    browser.see("Silence 2 of 2", "No other alert matches")
    browser.shot("two silences")
    browser.press("dialog button.primary", "Silence")
    browser.see("Not shown: 2 silenced")
    assert len(silenced_labels(server)) == 5

    browser.open(server.port, "#/history")
    browser.press("summary", "A on " + hosts[0])
    browser.find(".events li", "started")
    assert hosts[0][:8] not in browser.texts(".events a")


@in_browser
def test_ui_unusual_labels_round_trip_and_invalid_input_blocks(fixture, browser):
    wanted = [("path", 'a"b\\c+d', False), ("größe", "1+1", False), ("host", "web.+[0-9]", True)]
    text = ", ".join(f'"{n}"{"=~" if r else "="}{json.dumps(v)}' for n, v, r in wanted)
    browser.open(
        fixture.port, "#/silences/new?author=ann&comment=strange&filter=" + quote("{" + text + "}")
    )
    browser.click("button.primary", "Silence")
    browser.see("strange", "active")
    made = [s for s in get_json(fixture.port, "/api/v2/silences") if s["comment"] == "strange"][0]
    assert {(m["name"], m["value"], m["isRegex"]) for m in made["matchers"]} == set(wanted), made

    # A second value for a label makes a regex. The fixture has alerts for db1 and db2.
    browser.open(fixture.port, "#/silences/new?filter=instance%3Ddb1")
    browser.find(".add input").send_keys("instance=db2" + Keys.ENTER)
    browser.see('instance=~"db1|db2"', "Mutes now: 2 alerts")

    # A matcher that cannot be parsed prevents the submission.
    browser.load(
        fixture.port,
        "#/silences/new?author=ann&comment=broken&filter=" + quote('{a="b", nonsense}'),
    )
    browser.click("button.primary", "Silence")
    browser.see("nonsense", "not added yet")
    assert not [s for s in get_json(fixture.port, "/api/v2/silences") if s["comment"] == "broken"]


@in_browser
def test_ui_alert_explanation_is_correct_on_both_replicas(fixture, browser):
    """Each case is an alert of the fixture and a part of its explanation: notified, silenced,
    inhibited, outside its time interval, without an integration, and rejected by the receiver
    "chat". The last page links to that route in the configuration."""
    for name, words in (
        ("Source", "pager (webhook) was notified"),
        ("Quiet", "being fixed"),
        ("Target", "by an inhibition rule, because"),
        ("Night", "the time interval never"),
        ("Nowhere", "has no integration"),
        ("Slow", "401"),
    ):
        for port in (fixture.port, fixture.b.port):
            browser.open(port, f"#/why?filter=alertname%3D%22{name}%22")
            browser.see(words)
        browser.shot("why " + name)
    browser.press("a", "in the configuration")
    browser.find(".meant")
    lines = " ".join(e.text for e in browser.driver.find_elements(By.CSS_SELECTOR, ".meant"))
    assert re.findall(r"receiver: (\w+)", lines) == ["chat"] and "warning" in lines, lines
    browser.shot("a route in the configuration")


@in_browser
def test_ui_upstream_link_formats_open_the_right_page(fixture, browser):
    """Each case is a link, including old, badly escaped and invalid ones, and texts that identify
    the expected page. DiskFull, Slow, Quiet and TargetDown are alerts of the fixture."""
    for address, seen in (
        (
            "#/silences/new?filter=" + quote('{alertname="Disk Full", instance=~"db.+"}'),
            ["alertname = Disk Full", "instance =~ db.+"],
        ),
        (
            '#/silences/new?filter=alertname%3D"Disk+Full"%2Cjob%3D"a%2Fb"%2C',
            ["alertname = Disk Full", "job = a/b"],
        ),
        (
            "#/silences/new?filter=%7Bseverity%3D&quot;page&quot;%7D&amp;comment=x+y",
            ["severity = page"],
        ),
        (
            '#/silences/new?filter={instance=~"web.+",env!="prod"}',
            ["instance =~ web.+", "env != prod"],
        ),
        ("#/alerts?receiver=x/#/silences/new?filter=a%3D%22b%22", ["a = b"]),
        ("graph?g0.expr=up&g0.tab=1", ["up", "series"]),
        ("graph?g0.expr=up&g0.range_input=1h&g0.tab=0", ["step 14s", "stacked"]),
        ("classic/targets", ["refused: 3 of pool gone"]),
        ("alerts", ["TargetDown"]),
        ("rules?state=firing", ["TargetDown"]),
        ("?q=alertname=DiskFull&q=@receiver=oncall", ["DiskFull"]),
        ("#/alerts?undelivered=true", ["1 group not delivered", "Slow"]),
        ("#/status", ["replicas in sync", "401"]),
        ("config", ["scrape_configs"]),
        ("ui/silences/new?filter=a%3Dui", ["a = ui"]),
        ("#/constructor", ["DiskFull"]),
        ("#/silences/%", ["This silence does not exist"]),
        (
            "#/silences/new?filter=" + quote(r'{a=~"\d+\.x", b="c&amp;d"}'),
            [r"a =~ \d+\.x", "b = c&amp;d"],
        ),
        (
            "#/history?filter=" + quote('{alertname="DiskFull", instance="db1"}'),
            ["still firing", "notified oncall"],
        ),
        ("#/alerts?filter=alertname%3DQuiet", ["Not shown: 1 silenced"]),
        ("alertmanager-discovery", ["No external Alertmanagers"]),
        ("flags?search=tsdb.path", ["storage.tsdb.path"]),
        ("tsdb-status", ["Series by metric"]),
        ("service-discovery", ["active"]),
    ):
        browser.open(fixture.port, address)
        browser.see(*seen)


def silences_of(fixture, name):
    return [
        s
        for s in get_json(fixture.port, f"/api/v2/silences?filter=alertname%3D{name}")
        if s["status"]["state"] != "expired"
    ]


@in_browser
def test_ui_acknowledges_only_the_alert_group_of_the_link(fixture, browser):
    """Two alerts named Shared have equal group labels but different receivers. The link sent to the
    db team must acknowledge only its alert, so that one stays active."""
    post_alerts(fixture.port, alert("Shared", {"team": "db"}), alert("Shared", {"team": "web"}))
    link = wait_for(
        "the notification",
        lambda: [x["link"] for x in fixture.sink.bodies() if x.get("name") == "Shared"],
        deadline=30,
    )[0].split("/", 3)[3]
    browser.load(fixture.port, link)
    browser.driver.execute_script("localStorage.defaultCreator = 'ann'")
    browser.load(fixture.port, link)
    browser.press(".incident button", "Ack")
    browser.see("acknowledged by ann")
    assert fixture.groups(fixture.a, "Shared")["totals"]["active"] == 1

    browser.press(".member a", "acknowledged by ann")
    browser.see("Acknowledgement", "created for 1 alert")
    post_alerts(fixture.port, alert("Shared", {"team": "db"}, ends=time.time()))
    browser.load(fixture.port, link)
    browser.see("1 resolved", "db+(eu) by webhook at")
    browser.shot("late to the link")

    # Likewise, an alert's page must not acknowledge another that has its labels and one more.
    post_alerts(fixture.port, alert("Mixed"), alert("Mixed", {"cluster": "eu2"}))
    browser.load(
        fixture.port,
        "#/alert/"
        + [
            group
            for group in fixture.groups(fixture.a, "Mixed")["groups"]
            if len(group["labels"]) == 1
        ][0]["examples"][0]["fingerprint"],
    )
    browser.press("button", "Ack")
    browser.press("dialog button:enabled", "Acknowledge")
    browser.see("acknowledged by ann")
    assert fixture.groups(fixture.a, "Mixed")["totals"]["active"] == 1


BY_NAMESPACE = """
global: {resolve_timeout: 1h}
route: {receiver: pager, group_by: [namespace], group_wait: 0s}
receivers: [{name: pager, webhook_configs: [{url: "%s"}]}]
"""


def kubernetes_alert(name, severity, labels):
    """Returns an alert in the namespace "shop" with the labels and annotations of kube-prometheus's
    rules.
    """
    shared = {
        "namespace": "shop",
        "severity": severity,
        "instance": "10.0.0.7:8443",
        "uid": f"uid-{name}-{len(str(labels))}",
    }
    return alert(
        name,
        {**shared, **labels},
        {
            "summary": f"Summary of {name}.",
            "description": f"{name} affects {' '.join(labels.values())}.",
            "runbook_url": f"https://runbooks.example/{name}",
            "dashboard": "https://grafana.example/shop",
        },
    )


def server_with_mixed_group():
    server = Server(BY_NAMESPACE % Sink().url)
    post_alerts(
        server.port,
        kubernetes_alert("VolumeFillingUp", "warning", {"persistentvolumeclaim": "data-0"}),
        *[
            kubernetes_alert("PodCrashLooping", "warning", {"pod": pod})
            for pod in ("cart-1", "cart-2")
        ],
        kubernetes_alert("ErrorBudgetBurn", "critical", {"long": "1h"}),
    )
    post_alerts(server.port, alert("Other", {"namespace": "mail"}))
    return server


@in_browser
def test_ui_group_of_different_alerts_shows_shared_annotations(fixture, browser):
    """The group "shop" has four alerts with three names. Their common dashboard link appears once
    for the group, and each summary and runbook once for its alert name."""
    server = server_with_mixed_group()
    for phone in False, True:
        browser.phone(phone)
        browser.load(server.port, "#/alerts")
        browser.see(
            "VolumeFillingUp",
            "persistentvolumeclaim=data-0",
            "pod=cart-1",
            "pod=cart-2",
            "Options",
        )
        assert browser.texts(".about .cell") == [
            "ErrorBudgetBurn",
            "PodCrashLooping",
            "VolumeFillingUp",
        ]
        assert browser.texts(".names .count") == ["1", "2", "1"]
        assert browser.texts(".row > .summary")[0] == "dashboard↗"
        assert browser.texts(".about .summary") == [
            f"Summary of {name}. runbook↗" for name in browser.texts(".about .cell")
        ]
        browser.shot(f"mixed group phone {phone}")

        browser.press("button.name", "shop")
        browser.see("Summary of ErrorBudgetBurn.", "PodCrashLooping affects cart-2.")
        assert "critical" in browser.texts(".members tbody tr")[0]
        assert "uid" not in browser.text()
        assert browser.driver.execute_script(
            "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
        )
        assert not browser.violations()
        browser.shot(f"mixed group expanded phone {phone}")


@in_browser
def test_ui_acknowledge_dialog_covers_only_the_listed_alerts(fixture, browser):
    """The group "shop" has four alerts. One is acknowledged from its row and the other three from
    the group's dialog. An alert that arrives while the dialog is open must stay unacknowledged."""
    server = server_with_mixed_group()
    browser.load(server.port, "#/alerts?filter=namespace%3Dshop")
    browser.press(".members button", "Ack")
    browser.see("Acknowledge 1 alert", "ErrorBudgetBurn × 1")
    assert not browser.violations()
    browser.find("dialog [name=author]").send_keys("ann")
    browser.find("dialog [name=comment]").send_keys("rolling back" + Keys.ENTER)
    browser.see("1 acknowledged by ann", "acknowledged by ann until", ": rolling back", "3 firing")

    browser.press(".row > .actions button", "Ack")
    browser.see("Acknowledge 3 alerts")
    post_alerts(server.port, kubernetes_alert("Late", "critical", {}))
    browser.press("dialog button:enabled", "Acknowledge")
    browser.see("4 acknowledged by ann", "1 firing")

    browser.open(server.port, "#/silences")
    browser.see("No active silences")


@pytest.mark.gate
@in_browser
def test_ui_history_marks_notifications_with_several_alert_names(fixture, browser):
    """One notification covers 14 alert names, and must be marked in the row of each."""
    sink = Sink()
    config = BY_NAMESPACE.replace("group_wait: 0s", "group_wait: 0s, group_interval: 1s")
    server = Server(config % sink.url)
    post_alerts(server.port, *[kubernetes_alert(f"Name{n}", "warning", {}) for n in range(14)])
    sent = lambda: get_json(server.port, "/api/v2/tocsin/events?kind=notification")["events"]
    assert "14 alerts" in wait_for("the notification", sent, deadline=30)[0]["text"]

    browser.load(server.port, "#/history")
    browser.see("14 incidents")
    assert len(browser.texts("summary:has(.incident-bar i)")) == 14
    browser.press("button", "Muted")
    browser.see("No incidents match")
    browser.press("button", "All")
    browser.see("14 incidents")

    # The keyboard opens a row, and a plain word filters: Name1, and Name10 to Name13.
    webdriver.ActionChains(browser.driver).send_keys("j", webdriver.Keys.ENTER).perform()
    browser.find(".incident-timeline li", "notified")
    browser.find("summary .severity", "warning")
    browser.find("input[type=search]").send_keys("name1")
    browser.see("5 incidents")

    # The field From changes the start of a period that precedes the history.
    browser.load(server.port, "#/history?to=2020-06-15T12:00:00Z")
    browser.find(".period-field input").send_keys(webdriver.Keys.ARROW_DOWN)
    wait_for("the start in the URL", lambda: "from=20" in browser.driver.current_url)
    browser.see("No incidents match", "The history is incomplete before")

    post_alerts(server.port, *[alert("Storm", {"n": str(n)}) for n in range(1100)])
    wait_for("the whole storm", lambda: any(len(m["alerts"]) == 1100 for m in sink.bodies()))
    browser.load(server.port, "#/history")
    browser.see("1,114 incidents", "Showing incidents 1 to 50.")
    browser.press("a", "Older")
    browser.see("Showing incidents 51 to 100.")

    browser.press("a", "Noise report")
    browser.see("The history has no older events", "Notifications per", "1,114")
    browser.press("button", "Firings")
    browser.find(".noise-ranking tbody tr:first-child", "Storm")
    browser.press("a", "Name3")
    browser.see("1 incident")
    browser.press("summary", "Name3 on")
    browser.find(".events li", "was sent for 14 alerts")
    browser.press(".events a", "Why")
    browser.see("was notified at", "next flush")


@in_browser
def test_ui_draws_alert_graph_only_if_this_server_has_the_data(fixture, browser):
    """Both alerts have another server's generator URL. Foreign only links to it. TargetDown matches
    a rule of this server, so its graph is drawn here."""

    def open_alert(name, expression):
        url = "http://other.example:9090/graph?g0.expr=" + quote(expression)
        post_alerts(fixture.port, {**alert(name, {"cluster": "other"}), "generatorURL": url})
        browser.load(
            fixture.port, "#/alerts?filter=" + quote(f'{{alertname="{name}", cluster="other"}}')
        )

    open_alert("Foreign", "up")
    browser.find(".members a[href^='http://other.example:9090/graph?']", "Graph")
    assert not browser.driver.find_elements(By.CSS_SELECTOR, ".chart")

    # The URL may name another replica that evaluates the same rule as this server.
    open_alert("TargetDown", "up == 0")
    browser.find(".members a[href^='query?']", "Graph")
    browser.find(".chart canvas")
    post_alerts(
        fixture.port,
        *[
            alert(name, {"cluster": "other"}, ends=time.time())
            for name in ("Foreign", "TargetDown")
        ],
    )


@in_browser
def test_ui_link_shows_its_alerts_regardless_of_page_state(fixture, browser):
    """The link for "pager" must say that its last notification was for Brief, which has resolved.
    After a group was toggled there, the link for "chat (eu)" must still show its own alerts."""
    sink = Sink()
    server = Server(
        "route: {receiver: pager, group_by: [alertname], group_wait: 0s, routes: [{receiver: chat (eu), matchers: [to=chat]}]}\nreceivers:\n"
        + "".join(
            f"- {{name: {name}, webhook_configs: [{{url: '{sink.url}'}}]}}\n"
            for name in ("pager", "chat (eu)")
        )
    )
    post_alerts(
        server.port,
        alert("Old"),
        *[
            alert(
                "Disk",
                {"to": "chat", "host": h},
                {"summary": h + " is full", "description": "See to it"},
            )
            for h in ("db1", "db2")
        ],
    )
    notified = lambda: get_json(server.port, "/api/v2/tocsin/events?kind=notification")["events"]
    wait_for("two notifications", lambda: len(notified()) >= 2, deadline=20)

    post_alerts(server.port, alert("Brief"))
    wait_for("the last one", lambda: notified()[0]["labels"] == {"alertname": "Brief"}, deadline=20)
    post_alerts(server.port, alert("Brief", ends=time.time()))
    browser.load(server.port, "#/alerts?receiver=pager")
    browser.see("Old", "The last notification was for a group that is not shown", "alertname=Brief")
    browser.press("button.name", "Old")
    browser.open(server.port, "#/alerts?receiver=chat+%28eu%29")
    browser.see("db1 is full", "db2 is full", "See to it")


@in_browser
def test_ui_unnamed_replica_is_shown_by_address(fixture, browser):
    here, there = (f"127.0.0.1:{free_port()}" for _ in range(2))
    flags = [f"--cluster.peer={here}", f"--cluster.peer={there}", "--cluster.settle-timeout=0s"]
    server, other = (Server(BY_NAME, cluster=gossip, extra=flags) for gossip in (here, there))
    browser.load(server.port, "#/status")
    browser.see("2 replicas in sync")
    other.stop()
    browser.load(server.port, "#/alerts")
    browser.find(".pill", there + " has left the cluster")


@pytest.mark.gate
@in_browser
def test_ui_routing_tree_links_to_alerts_with_activity_bars(fixture, browser):
    """team=db is routed to "db+(eu)", and another route has the fixture's five DiskFull alerts. The
    new alert began 5.5 hours ago, so six hours of its activity bar are filled."""
    post_alerts(
        fixture.port,
        alert(
            "Old",
            {"team": "db"},
            {"description": "all of the story"},
            starts=time.time() - 5.5 * 3600,
        ),
    )
    browser.load(fixture.port, "#/routes")
    browser.find("input[type=search]").send_keys("team=db" + Keys.ENTER)
    browser.see("These labels go to db+(eu)", "5 alerts")
    browser.shot("routes")
    browser.press(".taken a", "1 alert")
    for where in (".facts", ".members"):
        browser.find(where + ' [aria-label="fired in 6 of the last 24 hours"]')
    browser.shot("the last day")
    browser.press("a", "Details")
    browser.see("all of the story", "group_interval")
    browser.shot("one alert")


@in_browser
def test_ui_silences_show_muted_alerts_and_expire_in_bulk(fixture, browser):
    """Three silences end in ten minutes, and one of them mutes an alert. Their comment looks like
    an invalid date and must be shown unchanged. Expiring the search results must spare the
    fixture's silence for Quiet."""
    post_alerts(fixture.port, alert("Bulk", {"n": "0"}))
    for n in "012":
        post_silence(
            fixture.port,
            silence(
                {"alertname": "Bulk", "n": n}, comment="until 2026-99-99T1Z", ends=time.time() + 600
            ),
        )
    browser.load(fixture.port, "#/alerts?filter=alertname%3DBulk")
    browser.see("still mutes 1 alert")
    browser.load(fixture.port, "#/why?filter=alertname%3DBulk")
    browser.see("2026-99-99T1Z")
    browser.open(fixture.port, "#/silences?search=bulk")
    browser.see("mutes 1 alert", "mutes nothing now")
    browser.press("button", "Select all 3")
    browser.shot("marked silences")
    browser.press("button", "Expire 3")
    browser.agree()
    browser.see("No active silences")
    assert silences_of(fixture, "Quiet") and not silences_of(fixture, "Bulk")


@in_browser
def test_ui_copied_command_keeps_any_comment(fixture, browser):
    comment = "@ann's $(true) --help"
    query = urllib.parse.urlencode(
        {"filter": "alertname=Copied", "comment": comment}, quote_via=urllib.parse.quote
    )
    browser.load(fixture.port, "#/silences/new?" + query)
    browser.see("Mutes nothing now")
    browser.driver.execute_script(
        "navigator.clipboard.writeText = (text) => (window.copied = text)"
    )
    browser.press("button", "Copy as a command")

    command = browser.driver.execute_script("return window.copied")
    env = {"PATH": os.path.dirname(TOCSIN), "TOCSIN_URL": f"http://127.0.0.1:{fixture.port}"}
    code, _, errors = run(["/bin/sh", "-c", command], env=env)
    assert code == 0, errors
    assert [s["comment"] for s in silences_of(fixture, "Copied")] == [comment]


@in_browser
def test_ui_silence_is_created_once_using_the_server_clock(fixture, browser):
    """The browser's clock is five hours behind. The first submission gets a login page, and the
    second is a double click. The result must be exactly one silence that is active now."""
    browser.load(fixture.port, "#/help")
    browser.see("Shortcuts")
    browser.driver.execute_script(
        "const now = Date.now; Date.now = () => now() - 5 * 3600e3; location.hash = '#/silences/new?author=ann&filter=alertname=Once'"
    )
    browser.see("Mutes nothing now")
    assert browser.find("button", "Copy as a command").get_attribute("type") == "button", (
        "copying would submit the form"
    )

    browser.driver.execute_script(
        "window.real = fetch; window.fetch = (to, how) => how.method ? new Response('<h1>Log in</h1>') : real(to, how)"
    )
    browser.press("button.primary", "Silence")
    browser.see("session has expired", "Log in")
    browser.driver.execute_script(
        "window.fetch = real; arguments[0].click(); arguments[0].click()",
        browser.find("button.primary", "Silence"),
    )
    browser.see("Affected alerts")
    assert [s["status"]["state"] for s in silences_of(fixture, "Once")] == ["active"]
    browser.load(fixture.port, "#/help")


@in_browser
def test_ui_buttons_affect_only_the_displayed_silence_or_alert(fixture, browser):
    """Covers three cases in which a button could affect something other than what the page
    shows."""
    # Extending a silence that has just been expired elsewhere must not recreate it.
    id = post_silence(fixture.port, silence({"alertname": "Stale"}))
    browser.load(fixture.port, f"#/silences/{id}")
    end_then_tap = "const r = new XMLHttpRequest(); r.open('DELETE', arguments[0], false); r.send(); arguments[1].click()"
    browser.driver.execute_script(
        end_then_tap, f"api/v2/silence/{id}", browser.find("button", "+1h")
    )
    browser.see("has already expired")
    assert not silences_of(fixture, "Stale")

    # Two alerts share an acknowledgement. Removing it from one alert's page asks for confirmation,
    # which the test withholds.
    odd = {"i": "\x1b[2J\r\tz"}
    post_alerts(fixture.port, alert("Family", odd), alert("Family", {**odd, "x": "sibling"}))
    assert (
        run(
            [
                TOCSINCTL,
                f"--alertmanager.url=http://127.0.0.1:{fixture.port}",
                "alert",
                "ack",
                "Family",
                "--author=bob",
            ]
        )[0]
        == 0
    )

    browser.load(
        fixture.port,
        "#/alert/"
        + [
            a
            for a in get_json(fixture.port, "/api/v2/alerts?filter=alertname%3DFamily")
            if "x" not in a["labels"]
        ][0]["fingerprint"],
    )
    browser.see("The alert is acknowledged by bob")
    assert "sibling" not in browser.text()

    browser.driver.execute_script("window.confirm = (question) => document.body.append(question)")
    browser.press("button", "Unacknowledge")
    browser.see("also unacknowledges 1 alert")
    assert fixture.groups(fixture.a, "Family")["totals"]["acknowledged"] == 2

    # An open silence form closes when the page changes.
    browser.load(fixture.port, "#/alerts?filter=alertname%3DFamily")
    browser.press(".row > .actions button", "Silence")
    browser.see("Mutes now: 2 alerts")
    browser.open(fixture.port, "#/alerts?receiver=oncall")
    wait_for("the sheet to close", lambda: "Mutes now" not in browser.text(), deadline=20)

    post_alerts(
        fixture.port,
        alert("Family", odd, ends=time.time()),
        alert("Family", {**odd, "x": "sibling"}, ends=time.time()),
    )


@in_browser
def test_ui_huge_labels_keep_buttons_visible_on_a_phone(fixture, browser):
    labels = {"huge": "yes", "text": "\u202e" + "W" * 1000}
    post_alerts(fixture.port, alert("W" * 500, labels, {"summary": "W" * 10_000}))
    browser.phone(True)
    browser.load(fixture.port, "#/alerts?filter=huge%3Dyes")
    browser.see("Details")
    browser.shot("huge labels")
    assert browser.driver.execute_script("return document.documentElement.scrollWidth") <= 360
    assert browser.find(".row.open > .actions button", "Ack").rect["y"] < 640
    post_alerts(fixture.port, alert("W" * 500, labels, ends=time.time()))


@in_browser
def test_ui_query_is_typed_run_and_shared(fixture, browser):
    """Types sum(up{job="gone",instance!=""}) with completion of functions, metrics and label
    values; the editor closes the quote and brackets. The job has three targets. The page's URL must
    then draw a graph on the other replica."""
    browser.open(fixture.port, "query")
    browser.click(".editor:not([hidden])")
    assert (
        browser.driver.execute_script(
            "return document.querySelector('.recent').selectedOptions[0]?.text"
        )
        == "Recent"
    )

    keys = lambda text: webdriver.ActionChains(browser.driver).send_keys(text).perform()
    editor = lambda css: browser.driver.execute_script(
        "return document.querySelector('.editor').shadowRoot.querySelector(arguments[0])?.textContent ?? ''",
        css,
    )
    keys("integ")
    wait_for("a function", lambda: "integral" in editor(".cm-tooltip-autocomplete"), deadline=20)

    keys(Keys.BACKSPACE * 5 + "sum(scrape_dur")
    wait_for(
        "a name to be offered",
        lambda: "scrape_duration_seconds" in editor(".cm-tooltip-autocomplete"),
        deadline=20,
    )

    browser.shot("completion")
    keys(Keys.BACKSPACE * 10 + 'up{job="gone",instance!="')
    wait_for(
        "the values of that job",
        lambda: "127.0.0.2:1" in editor(".cm-tooltip-autocomplete"),
        deadline=20,
    )

    keys(Keys.ENTER)
    browser.see("1 series")
    browser.click("button", "graph")
    browser.find(".chart canvas")
    browser.shot("query")
    browser.click("button", "Tree")
    browser.see("aggregation", 'up{job="gone", instance!=""}', "3 series")
    browser.shot("query explained")
    browser.click("button", "Tree")
    webdriver.ActionChains(browser.driver, 0).click_and_hold(
        browser.find(".u-over")
    ).move_by_offset(100, 0).move_by_offset(200, 0).release().perform()
    wait_for("the drag to zoom", lambda: "end_input" in browser.driver.current_url, deadline=20)

    browser.click("button", "now")
    shared = browser.driver.current_url.split("/", 3)[3]
    assert "g0.expr=sum" in shared

    browser.open(fixture.b.port, shared)
    browser.find(".chart canvas")


@pytest.mark.gate
@in_browser
def test_ui_rule_shows_graph_and_dropped_target_shows_cause(fixture, browser):
    """The fixture's rule TargetDown fires for 127.0.0.2:1. The relabeling of the job "spare" sets
    role=spare and then drops the target."""
    browser.open(fixture.port, "rules")
    browser.click("button.name", "TargetDown")
    browser.find(".chart canvas")
    browser.see("instance=127.0.0.2:1", "Why")
    browser.shot("rule")
    browser.open(fixture.port, "service-discovery")
    browser.click("summary", "dropped")
    browser.see("role=spare", "dropped here")
    browser.shot("dropped")


@in_browser
def test_ui_native_histograms_and_exemplars_are_drawn(fixture, browser):
    """Each histogram is (count, sum, buckets). The table shows the last one, with i = 39."""
    now = int(time.time() * 1000)
    points = [
        (
            now - 600_000 + i * 15_000,
            (60 + 10 * i, 1.5 + i, [10 + i, 20 + 5 * i, 20 + 3 * i, 10 + i]),
        )
        for i in range(40)
    ]
    write(
        fixture.port,
        [({"__name__": "latency", "job": "web"}, points)],
        trace="https://traces.example/7",
    )
    browser.open(fixture.port, "query?g0.expr=latency&g0.tab=1")
    browser.see("count 450", "sum 40.5")
    browser.shot("histogram")
    browser.open(
        fixture.port, "query?g0.expr=latency&g0.tab=0&g0.range_input=15m&g0.show_exemplars=1"
    )
    browser.see("https://traces.example/7")
    browser.find(".chart canvas")
    browser.shot("heat map")


@in_browser
def test_every_ui_graph_link_parameter_is_applied(fixture, browser):
    """Opens a heatmap, a stacked graph and a query tree from one link. The settings must take
    effect, and stay in the URL when a panel is added. In the tree, only one of the fixture's four
    `up` series has job="self"."""
    now = int(time.time() * 1000)
    write(
        fixture.port,
        [
            (
                {"__name__": "wait_bucket", "le": le},
                [(now - 600_000 + i * 15_000, float(n * n * i + 20 * n)) for i in range(40)],
            )
            for n, le in enumerate(("0.1", "0.5", "2", "+Inf"), 1)
        ],
    )
    panels = (
        "expr=wait_bucket tab=0 range_input=12m30s display_mode=heatmap res_type=auto res_density=low step_input=5",
        "expr=wait_bucket*1e8 tab=0 range_input=15m y_axis_min=0 res_type=fixed res_step=30 stacked=1",
        "show_tree=1 expr="
        + quote('up / on (job) group_left max by (job) (max_over_time(up{job="self"}[5m]) * 2)'),
    )
    browser.open(
        fixture.port,
        "query?" + "&".join(f"g{i}.{p}" for i, panel in enumerate(panels) for p in panel.split()),
    )
    browser.see("step 7s", "step 30s", "4 series, 3 without a match")
    browser.find("[aria-pressed=true]", "heatmap")
    browser.find(".chart canvas")
    browser.shot("panels")
    browser.press("button", "Add panel")
    for kept in (
        "g0.range_input=12m30s",
        "g0.res_density=low",
        "g1.y_axis_min=0",
        "g1.display_mode=stacked",
        "g2.show_tree=1",
    ):
        assert kept in browser.driver.current_url, browser.driver.current_url

    browser.driver.execute_script("scrollTo(0, 680)")
    browser.shot("panels below")


@in_browser
def test_ui_defers_new_alert_rows_while_scrolled_down(fixture, browser):
    server = Server(BY_NAME, extra=["--web.route-prefix=/am", "--data.retention=48h"], wait=False)
    post = lambda names: (
        call(server.port, "POST", "/am/api/v2/alerts", [alert(name) for name in names]).status
        == 200
    )
    wait_for("the server", lambda: post(f"Old{i}" for i in range(40)), deadline=20)

    browser.open(server.port, "am")
    browser.see("40 firing")
    unchanged = "return performance.getEntriesByType('resource').some((r) => r.name.includes('groups') && r.responseStatus == 304)"
    wait_for(
        "a 304 response",
        lambda: browser.refresh() or browser.driver.execute_script(unchanged),
        deadline=20,
        every=0.1,
    )

    browser.driver.execute_script("scrollTo(0, 300)")
    post(f"Fresh{i}" for i in range(3))
    browser.refresh()
    browser.see("3 new")
    assert "Fresh" not in browser.text()

    browser.shot("three new")
    browser.click(".updates")
    browser.see("Fresh2")

    # The flags page lists the six flags that were set before those with default values.
    browser.phone(True)
    browser.click("nav a", "Server")
    browser.press("a", "Flags")
    browser.see("6 of", "(default: 120h0m0s)")
    assert browser.text().index("--web.route-prefix") < browser.text().index("--log.level")


@in_browser
def test_ui_startup_shows_progress(fixture, browser):
    directory = scratch()
    os.mkdir(f"{directory}/wal")
    for segment in range(3):
        open(f"{directory}/wal/{segment:08}", "wb").close()
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(f"{directory}/wal/00000001", "wb") as held:
        # Opening the file blocks until the test closes it.
        fcntl.fcntl(held, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        server = Server(
            "global: {scrape_interval: 1m}\n",
            extra=[f"--storage.tsdb.path={directory}"],
            wait=False,
        )
        wait_for(
            "status 503 during startup",
            lambda: call(server.port, "GET", "/-/ready").status == 503,
            deadline=20,
        )
        browser.open(server.port, "flags")
        # The count includes the segment that the server has just created.
        browser.see("Starting", " of 4")
        browser.shot("starting")
    browser.see("--storage.tsdb.path")


@in_browser
def test_ui_uses_login_proxy_user_as_silence_author(fixture, browser):
    """The proxy serves the UI below /am/, adds X-User: grace, and rejects DELETE with its own
    message. That user must replace the author "mallory" from the link or the request body."""
    proxy = LoginProxy(fixture.port, "grace")
    browser.open(
        proxy.port,
        "am/#/silences/new?comment=proxied&author=mallory&filter=" + quote('{alertname="Proxied"}'),
    )
    browser.see("grace")
    browser.click("button.primary", "Silence")
    browser.see("by grace", "proxied")
    browser.click("button", "Expire")
    browser.see("Ask the team that owns it.")
    browser.shot("behind a proxy")
    for page, seen in (
        ("targets", "refused"),
        ("graph?g0.expr=up", "series"),
        ("classic/rules", "TargetDown"),
    ):
        browser.open(proxy.port, "am/" + page)
        browser.see(seen)
    forged = silence({"alertname": "Proxied"}, comment="forged", author="mallory")
    for headers, status, author in (
        ({}, 200, "mallory"),
        ({"X-User": "grace"}, 200, "grace"),
        ({"X-User": "grace", "Sec-Fetch-Site": "cross-site"}, 403, ""),
    ):
        response = call(fixture.port, "POST", "/api/v2/silences", forged, headers)
        assert response[0] == status, response
        if status == 200:
            assert (
                get_json(fixture.port, "/api/v2/silence/" + json.loads(response[2])["silenceID"])[
                    "createdBy"
                ]
                == author
            )


@in_browser
def test_ui_hides_the_controls_that_the_roles_do_not_permit(fixture, browser):
    """Each entry of `pages` is an address, a text that shows that it has loaded, and the controls
    that grace, who has the silence role, must see. A reader must see none of them."""
    web = os.path.join(scratch(), "web.yml")
    with open(web, "w", encoding="utf-8") as f:
        f.write("""
unauthenticated_probes: true
silence_policy: {max_duration: 1d}
access_control:
  proxy:
    trusted_addresses: [127.0.0.1]
    user_header: X-User
    default_roles: [read]
    users: [{name: grace, roles: [silence, send]}]
""")
    server = Server(BY_NAME, extra=[f"--web.config.file={web}"])

    def as_grace(method, path, body=None):
        status, _, response = call(
            server.port, method, "/api/v2/" + path, body, {"X-User": "grace"}
        )
        assert status == 200, response
        return json.loads(response or "null")

    as_grace("POST", "alerts", [alert("Open"), alert("Taken")])
    fingerprints = {a["labels"]["alertname"]: a["fingerprint"] for a in as_grace("GET", "alerts")}
    ack = as_grace("POST", "tocsin/acks", {"fingerprints": [fingerprints["Taken"]]})["id"]
    muted = as_grace("POST", "silences", silence({"job": "j"}, comment="planned"))["silenceID"]

    changes = {"Ack", "Extend", "Unacknowledge", "Silence", "New silence", "Select all 1"}
    changes |= {"+1h", "+1d", "Edit", "Expire", "Save"}
    silence_actions = {"+1h", "+1d", "Edit", "Expire"}
    pages = (
        ("#/alerts?filter=alertname%3DOpen", "Details", {"Ack", "Silence"}),
        (f"#/alert/{fingerprints['Open']}", "Show group", {"Ack", "Silence"}),
        (f"#/alert/{fingerprints['Taken']}", "Show group", {"Extend", "Unacknowledge", "Silence"}),
        ("#/silences", "planned", {"New silence", "Select all 1", *silence_actions}),
        (f"#/silences/{muted}", "planned", silence_actions),
        (f"#/silences/{ack}", "It was created for", {"Extend", "Unacknowledge"}),
    )
    reader = LoginProxy(server.port, "reader")
    grace = LoginProxy(server.port, "grace")
    for address, loaded, controls in pages:
        for proxy, expected in ((grace, controls), (reader, set())):
            browser.load(proxy.port, "am/" + address)
            browser.see(loaded)
            shown = browser.driver.execute_script(
                "return [...document.querySelectorAll('button, a')].map((e) => e.textContent.trim())"
            )
            assert changes & set(shown) == expected, (address, shown)

    for address in ("#/silences/new?filter=a%3Db", f"#/silences/{muted}/edit"):
        browser.load(reader.port, "am/" + address)
        browser.see("requires the silence role")

    # The form shows a rejection by the policy, and can create a silence of the maximum duration.
    browser.load(grace.port, "am/#/silences/new?filter=a%3Db")
    browser.click("button", "3d")
    browser.click("button.primary", "Silence")
    browser.see("the silence policy limits a silence to 1d")
    browser.click("button", "1d")
    browser.click("button.primary", "Silence")
    browser.see("by grace")


@in_browser
def test_ui_pages_are_accessible_responsive_and_self_contained(fixture, browser):
    browser.driver.get("about:blank")
    browser.errors(), browser.requested()
    problems = []
    for small in (False, True):
        browser.phone(small)
        for page in PAGES:
            browser.open(fixture.port, page)
            wait_for(
                f"{page} to be there",
                lambda: browser.driver.execute_script(
                    "return document.querySelector('main')?.innerText.length > 10 && !document.querySelector('[aria-busy]')"
                ),
                deadline=20,
                every=0.05,
            )
            browser.shot(("phone " if small else "page ") + page[:26])
            problems += [f"{page}{' (phone)' if small else ''}: {v}" for v in browser.violations()]
            if not browser.driver.execute_script(
                "return [...document.querySelectorAll('h1')].some((h) => h.getClientRects().length)"
            ):
                problems.append(f"{page} has no h1")
            width = browser.driver.execute_script(
                "return document.documentElement.scrollWidth - document.documentElement.clientWidth"
            )
            problems += [f"{page} is {width} wider than the screen"] if width > 0 else []
    problems += browser.errors()
    problems += [
        f"asked for {u}"
        for u in browser.requested()
        if not u.startswith((f"http://127.0.0.1:{fixture.port}/", "about:", "data:", "blob:"))
    ]
    assert browser.driver.title != "owned"
    assert not problems, f"{len(problems)}:\n" + "\n".join(problems[:40])


@in_browser
def test_ui_dead_replica_is_reported_and_the_page_recovers(fixture, browser):
    browser.open(fixture.port, "#/alerts")
    browser.see("2 replicas in sync", "DiskFull")
    fixture.b.kill()
    browser.see("node-b is unreachable", deadline=40)
    browser.open(fixture.port, "#/status")
    browser.see("is unreachable", "node-b")
    browser.shot("a replica is gone")
    browser.open(fixture.port, "#/alerts")
    browser.see("DiskFull")
    fixture.a.kill()
    browser.refresh()
    browser.see("Retry", "DiskFull")
    browser.shot("the server is gone")
    fixture.b.restart()
    fixture.a.restart()
    fixture.a.wait_ready(40)
    browser.see("DiskFull", "2 replicas in sync", deadline=60)


@in_browser
def test_ui_performance_budgets_are_met(fixture, browser):
    """With 20,000 alerts, checks the compressed download sizes, the number of DOM nodes, and the
    heap before and after 60 refreshes. All exceeded budgets are reported together."""
    server = Server(BY_NAME + "global: {resolve_timeout: 1h}\n")
    over = []

    def budget(what, n, most, unit="bytes"):
        print(f"BUDGET {what}: {round(n, 1):,} of {most:,} {unit}")
        over.extend([what] * (n > most))

    def hosts(first, count, **times):
        return [
            alert(
                f"Alert{i % 60}",
                {"cluster": f"eu{i % 3}", "instance": f"host{i}:9100", "severity": "warning"},
                {"summary": f"host{i} is slow"},
                **times,
            )
            for i in range(first, first + count)
        ]

    for at in range(0, 20_000, 2000):
        post_alerts(server.port, *hosts(at, 2000))

    browser.load(server.port, "#/alerts")
    browser.see("20000 firing")
    browser.shot("20000 alerts")
    packed = lambda path: len(
        call(server.port, "GET", path, headers={"Accept-Encoding": "gzip"}).body
    )
    size = {
        f: packed("/assets/" + f)
        for f in ["index.html", "icon.svg", *os.listdir(os.path.join(BIN, "ui", "bundle"))]
        if not f.endswith(".txt")
    }
    loaded = browser.driver.execute_script(
        "return performance.getEntriesByType('resource').map((r) => r.name.split('/').pop())"
    )
    budget(
        "packed until alerts are drawn",
        sum(size.get(f, 0) for f in {"index.html", *loaded}),
        40_000,
    )
    budget(
        "with charts, without the editor",
        sum(n for f, n in size.items() if "editor" not in f),
        125_000,
    )
    budget("everything", sum(size.values()), 275_000)
    budget(
        "growth of the binary",
        os.path.getsize(
            *glob.glob(f"{BIN}/CMakeFiles/tocsin_api_web.dir/**/embedded.S.o", recursive=True)
        ),
        400_000,
    )
    budget("data for 20,000 alerts", packed("/api/v2/tocsin/groups"), 40_000)
    budget(
        "the document",
        browser.driver.execute_script("return document.getElementsByTagName('*').length"),
        3000,
        "nodes",
    )
    heap = browser.heap()
    budget("heap", heap, 60_000_000)
    for turn in range(
        60
        # Each round, 1% of the alerts end or start. One extra alert starts, to make the refresh
        # visible.
    ):
        post_alerts(
            server.port, *hosts(100 * turn, 100, ends=time.time()), *hosts(20_000 + 101 * turn, 101)
        )
        browser.after(
            "document.dispatchEvent(new Event('visibilitychange'))", f"{20_001 + turn} firing"
        )
    budget("growth of the heap in the refreshes of ten minutes", browser.heap() - heap, 5_000_000)
    assert not over, over


def test_ui_names_alerts_like_the_server():
    """Runs the UI's naming code on the cases of the server's unit test. Each case has three lines:
    the labels, the expected alert text, and the expected ranking of the labels."""
    with open(os.path.join(ROOT, "tests/unit/alert/naming_cases.txt"), encoding="utf-8") as f:
        lines = [line.strip() for line in f if line[0] not in "#\n"]
    cases = [dict(pair.split("=") for pair in line.split()) for line in lines[::3]]
    source = os.path.join(ROOT, "ui", "src", "naming.ts")
    script = run([require_program("esbuild"), source, "--format=iife", "--global-name=naming"])[1]
    script += """for (const labels of %s) {
        const { affected, other, scrape } = naming.rankLabels(labels);
        console.log(naming.alertText(labels));
        console.log([...affected, "|", ...other, "|", ...scrape].join(" "));
    }""" % json.dumps(cases)
    results = run([require_program("node")], stdin=script)[1].splitlines()
    assert results[::2] == lines[1::3] and results[1::2] == lines[2::3]
