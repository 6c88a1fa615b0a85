"""Tests in a real browser that pages put the worst first, say what they leave out, and agree with
each other. Each test runs at the size of a desktop and of a phone, against one server. The expected
texts describe what the test has set up."""

import json
import pathlib
import time
from urllib.parse import quote, urlencode

import pytest
from harness.base import (
    Sink,
    alert,
    get_json,
    post_alerts,
    post_silence,
    scratch,
    silence,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer
from harness.tsdb_lib import write
from harness.ui_lib import Keys, SharedServer, browser_of

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
global: {resolve_timeout: 1h, scrape_interval: 1s, evaluation_interval: 1s}
route:
  receiver: pager
  group_by: [alertname]
  group_wait: 0s
  group_interval: 1s
  routes:
  - {matchers: [alertname=Escalates], escalation: [{after: 1s, receiver: lead}]}
  - {matchers: [to=typo], receiver: typo}
  - {matchers: [to=desktop], receiver: desktop}
  - {matchers: [to=phone], receiver: phone}
receivers:
- {name: pager, webhook_configs: [{url: "%(sink)s"}]}
- {name: lead, webhook_configs: [{url: "%(sink)slead"}]}
- {name: desktop, webhook_configs: [{url: "%(sink)sdesktop"}]}
- {name: phone, webhook_configs: [{url: "%(sink)sphone"}]}
- {name: typo, discord_configs: [{webhook_url: "%(sink)s", title: '{{ template "absent" . }}'}]}
scrape_configs:
- job_name: db
  static_configs: [{targets: ["127.0.0.1:1"], labels: {host: db-10}},
                   {targets: ["127.0.0.1:2"], labels: {host: db-1}}]
  relabel_configs: [{source_labels: [host], regex: db-1, action: drop}]
- {job_name: stops, static_configs: [{targets: ["127.0.0.1:%(target)d"]}]}
rule_files: [rules.yml]
"""
GROUPS = {
    "many": [
        *({"alert": f"Calm{i}", "expr": "vector(0) > 1"} for i in range(130)),
        {"alert": "Broken", "expr": "up * on () group_left up"},
    ],
    "few": [
        {"alert": "DiskFullSoon", "expr": "vector(0) > 1"},
        {"alert": "DiskFull", "expr": "vector(0) > 2"},
        {"alert": "Backlog", "expr": '{"queue.or.topic", "service.name"="cart"} > 2 * 50'},
        {"alert": "Hot", "expr": "heat > 1"},
    ],
}


class Target(HttpHandler):
    is_up = True

    def do_GET(self):
        self.respond(200 if Target.is_up else 503, b"heat 2\n", **{"Content-Type": "text/plain"})


@pytest.fixture(scope="module")
def broken():
    """The paths at which the sink fails."""
    return {"/desktop", "/phone"}


@pytest.fixture(scope="module")
def sink(broken):
    return Sink(respond=lambda n, path, body: 401 if path in broken else 200)


@pytest.fixture(scope="module")
def port(sink):
    directory = scratch()
    groups = [{"name": name, "rules": rules} for name, rules in GROUPS.items()]
    groups[0]["interval"] = "5s"
    pathlib.Path(directory, "rules.yml").write_text(json.dumps({"groups": groups}))
    flags = ["--web.enable-admin-api", "--web.enable-remote-write-receiver", "--alerts.builtin=on"]
    config = CONFIG % {"sink": sink.url, "target": HttpServer(Target).port}
    flags.append(f"--storage.tsdb.path={directory}/tsdb")
    port = SharedServer(config, directory, extra=flags).port

    def series(name, age_s, **labels):
        return {"__name__": name, **labels}, [(int((time.time() - age_s) * 1000), 1)]

    written = [
        series("ended", 1200, job="batch"),
        series("queue.or.topic", 30, **{"service.name": "cart"}),
        series("jvm.memory.used", 30, **{"a:b": "c"}),
        series("http.server.duration", 30),
        series("nan", 30),
    ]
    assert write(port, written) == 204
    return port


@pytest.fixture(scope="module")
def shared_browser(port):
    return browser_of(port, "ann")


@pytest.fixture(params=["desktop", "phone"])
def size(request):
    return request.param


@pytest.fixture
def browser(shared_browser, size, request):
    shared_browser.resize(*((360, 740, "dark") if size == "phone" else (1280, 800)))
    yield shared_browser
    shared_browser.shot(request.node.name.removeprefix("test_"))
    script = "return document.documentElement.scrollWidth <= innerWidth"
    assert shared_browser.driver.execute_script(script)


def explain(port, name, size):
    return get_json(port, f"/api/v2/tocsin/why?filter=alertname%3D{name}&filter=size%3D{size}")


def query_link(*panels, **parameters):
    expressions = {f"g{i}.expr": expr for i, expr in enumerate(panels)}
    more = {"g0." + name: value for name, value in parameters.items()}
    return "query?" + urlencode(expressions | more, quote_via=quote)


def editor_texts(browser, css=".cm-content"):
    script = """return [...document.querySelectorAll('.editor')]
        .map((e) => e.shadowRoot?.querySelector(arguments[0])?.textContent ?? '')"""
    return browser.driver.execute_script(script, css)


def respond(browser, part, body):
    """Answers the page's further requests whose URLs contain `part`."""
    script = """const realFetch = fetch, [part, body] = arguments;
        fetch = async (url, options) =>
            url.includes(part) ? Response.json(body) : realFetch(url, options)"""
    browser.driver.execute_script(script, part, body)


# ---- The worst comes first ----


def test_why_starts_with_the_count_and_the_silenced_alert(port, browser, size):
    post_silence(port, silence({"alertname": "Six", "instance": "host5"}))
    post_alerts(port, *(alert("Six", {"instance": f"host{i}", "size": size}) for i in range(1, 7)))
    wait_for("the notification", lambda: "was notified" in explain(port, "Six", size)[2]["summary"])

    browser.load(port, f"#/why?filter=alertname%3DSix,size%3D{size}")
    browser.see_in_view("p.warn", "6 alerts match, and 3 are shown")
    assert browser.texts("article h2")[0] == "Six on host5"


def test_rules_lists_the_failing_and_the_named_rule_first(port, browser):
    rules = lambda: get_json(port, "/api/v1/rules?rule_name[]=Broken")["data"]["groups"][0]["rules"]
    wait_for("the failure", lambda: rules()[0]["health"] == "err", deadline=30)
    for search, first in (
        ("", "Broken"),
        ("DiskFull", "DiskFull"),
        ('service.name="cart"', "Backlog"),
    ):
        browser.load(port, "rules?search=" + quote(search))
        browser.find(".row .name")
        assert browser.texts(".row .name b")[0] == first


def test_indicator_names_the_worst_replica(port, browser):
    """The ranks are those that cluster.scn expects of the server."""
    replicas = [
        {"name": "a", "up": True, "problems": ["has a different configuration"], "problemRank": 10},
        {"name": "b", "up": False, "problems": ["has left the cluster"], "problemRank": 0},
    ]
    browser.load(port, "#/help")
    browser.find("main h1")
    respond(browser, "/cluster", {"consistent": False, "replicas": replicas})
    browser.see("b has left the cluster, 1 more")


# ---- What is left out says so ----


def test_targets_and_discovery_say_what_a_search_misses(port, browser):
    browser.load(port, "targets?search=db-1")
    browser.see("db-10", "also matches 1 target that relabeling dropped", deadline=30)
    browser.click("a", "See why")
    browser.find(".row", "dropped db 127.0.0.1:2")
    browser.type("input[type=search]", "nothing")
    browser.see("No target matches")


def test_history_keeps_all_annotations_and_names_the_escalation(port, browser, size):
    annotations = {"summary": "Slow", "impact": "Checkout", "owner": "shop", "value": "7"}
    annotations["trace_url"] = "https://traces.example/" + "x" * 5000
    post_alerts(port, alert("Escalates", {"size": size}, annotations))
    summary = lambda: explain(port, "Escalates", size)[0]["summary"]
    wait_for("the step", lambda: "(escalation step 1) was notified" in summary(), deadline=30)
    post_alerts(port, alert("Escalates", {"size": size}, ends=time.time()))
    wait_for("the end", lambda: "The alert resolved" in summary())

    selection = f"?filter=alertname%3DEscalates,size%3D{size}"
    browser.load(port, "#/why" + selection)
    browser.find("article > p", "lead (webhook) (escalation) was notified")
    browser.load(port, "#/history" + selection)
    browser.press("summary.incident-row", "Escalates")
    browser.see("impact: Checkout", "owner: shop", "value: 7", "too large for the history: 1")


def test_backtest_shows_its_error_in_view(port, browser):
    browser.load(port, "#/backtest")
    browser.fill("Rule file", "groups: [{name: g, rules: [{alert: A, expr: 'up >'}]}]")
    browser.press("button", "Run backtest")
    browser.see_in_view("[role=alert]", "parse error")
    browser.press("button", "Reset rules")


# ---- Pages agree ----


def test_missing_template_has_one_verdict_and_shows_the_substitute(port, browser, size):
    browser.load(port, "#/receivers?receiver=typo")
    browser.see("An alert gets this substitute", "absent", "TestNotification")
    browser.driver.execute_script("confirm = () => true")
    browser.press("button", "Send test")
    browser.see("The test of Discord failed: the message has a template error")
    assert "The test was sent" not in browser.text()
    browser.shot("substitute " + size)
    browser.load(port, "status")
    browser.find("li", "typo (Discord), test failed")


def test_banner_says_that_a_tested_receiver_works_again(port, broken, browser, size):
    post_alerts(port, alert("Lost", {"to": size}))
    history = f"/api/v2/tocsin/history?failed=true&receiver={size}"
    wait_for("the failure", lambda: get_json(port, history)["total"])
    post_alerts(port, alert("Lost", {"to": size}, ends=time.time()))
    alerts = lambda: json.dumps(get_json(port, "/api/v2/alerts?filter=receiver%3D" + size))
    wait_for("the built-in alert", lambda: f"{size} are failing" in alerts(), deadline=30)

    broken.remove("/" + size)
    browser.load(port, "#/receivers?receiver=" + size)
    browser.driver.execute_script("confirm = () => true")
    browser.press("button:enabled", "Send test")
    browser.see("The test was sent")
    wait_for("the new summary", lambda: f"{size} were failing" in alerts())
    browser.load(port, "status")
    browser.find(".banner p", f"{size} were failing (webhook[0]: status code 401), but the last")


def test_rule_of_a_held_alert_is_firing(port, browser):
    if Target.is_up:
        wait_for("the alert", lambda: get_json(port, "/api/v2/alerts?filter=alertname%3DHot"), 30)
        Target.is_up = False
    rules = "/api/v1/rules?rule_name[]=Hot&empty_selectors=true"
    wait_for("the hold", lambda: "heldUntil" in json.dumps(get_json(port, rules)))
    browser.load(port, "rules?search=Hot")
    browser.see("The alert is held")
    browser.find(".row .health.firing")


# ---- Queries ----


def test_tree_counts_quoted_names_and_duration_expressions(port, browser):
    for expr, node in (
        ('{"jvm.memory.used","a:b"="c"}', '{__name__="jvm.memory.used", "a:b"="c"}'),
        ('{"nan"}', '{__name__="nan"}'),
        (
            'count_over_time({"nan"}[10m*2] offset -(1s+1))',
            '{__name__="nan"}[10m * 2] offset -(1s + 1)',
        ),
        ('max_over_time({"nan"}[max_of(5m,(1m)):10s/2])', "[max_of(5m, (1m)):10s / 2] subquery,"),
    ):
        browser.load(port, query_link(expr, show_tree=1))
        browser.find(".tree li", node + " 1 series")
        assert browser.texts(".trouble") == []

    browser.load(port, query_link("rate(up", show_tree=1))
    browser.see("parse error")
    wait_for("the tree's response", lambda: not browser.texts(".bars"))
    assert browser.text().count("parse error") == 1


def test_graph_of_a_rule_splits_off_its_threshold(port, browser):
    """The series stays below the threshold, so only the split expression has anything to draw."""
    browser.load(port, "rules?search=Backlog")
    browser.press(".row .name", "Backlog")
    browser.find(".chart canvas")


def test_table_link_uses_its_own_time(port, browser):
    times = {"end_input": "2001-01-01 00:00:00", "moment_input": "2002-01-01 00:00:00"}
    browser.load(port, query_link("year()", tab="table", **times))
    browser.find(".result", "2002")


def test_tsdb_link_finds_series_that_have_ended(port, browser):
    browser.load(port, "tsdb-status")
    browser.press(".bar-table a", "ended")
    browser.find(".result", "batch")


def test_completion_handles_names_that_need_quotes(port, browser):
    for typed, offered, expected in (
        ('{"http.ser', "http.server.duration", '{"http.server.duration"}'),
        ('up{"service.n', "service.name", 'up{"service.name"}'),
        ("sum(na", "nan", 'sum({"nan"})'),
    ):
        browser.load(port, "query")
        browser.click(".editor:not([hidden])")
        browser.keys(typed)
        wait_for(offered, lambda: offered in editor_texts(browser, ".cm-tooltip-autocomplete")[0])
        time.sleep(0.3)  # The editor ignores a key that follows a new list at once.
        browser.keys(Keys.TAB)
        assert editor_texts(browser) == [expected]
        browser.keys(Keys.END, Keys.BACKSPACE * len(expected))


def test_undo_after_removing_a_panel_leaves_the_next_one(port, browser):
    browser.load(port, query_link("1", "2"))
    wait_for("the editors", lambda: editor_texts(browser) == ["1", "2"])
    browser.press("button", "Remove")
    wait_for("the removal", lambda: editor_texts(browser) == ["2"])
    browser.click(".editor")
    browser.driver.switch_to.active_element.send_keys(Keys.CONTROL, "z")
    assert editor_texts(browser) == ["2"]


# ---- History ----


def test_history_filters_brief_incidents_and_checks_its_period(port, browser):
    """The server's record is replaced, because an incident of 110 seconds would take that long."""
    times = {"beganAt": "2026-01-01T00:00:00Z", "endedAt": "2026-01-01T00:01:50Z"}
    incident = {"name": "Blip", "fingerprint": "1", "labels": {}, "deliveries": [], **times}
    browser.load(port, "#/history")
    browser.find("[aria-label=Outcome]")
    respond(browser, "outcome=brief", {"incidents": [incident], "total": 1})
    browser.click("[aria-label=Outcome] button", "Brief")
    browser.find(".incident-row", "(1m50s)")

    for page in ("history", "noise"):
        browser.load(port, f"#/{page}?from=2100-01-01T00:00:00Z")
        browser.see("From must be before To.")
        assert browser.texts("main .trouble, main .empty") == ["From must be before To."]
