"""Tests that the web UI shows the true state of alerts, queries and the server, and that this state
can be found among the example alerts, grouped by namespace. Every test runs at desktop and at phone
width, and checks its view with axe-core. The expected values follow from example_cluster.py and from the
configuration below.
"""

import json
import os
import re
import time
import urllib.parse

import pytest
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from harness.example_lib import example
from harness.base import (
    Server,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    post_alerts,
    post_silence,
    scratch,
    silence,
    skip_missing,
    wait_for,
)
from harness.http_lib import ScrapeTarget
from harness.tsdb_lib import write
from harness.ui_lib import Browser, webdriver

pytestmark = [pytest.mark.extended, pytest.mark.busy, pytest.mark.slow]

quote = urllib.parse.quote
ROUTE = """
global: {resolve_timeout: 1h}
route: {receiver: team, group_by: [namespace]}
receivers: [{name: team}]
"""
METRICS = "rule_files: [rules.yml]\n"
RULE_GROUPS = """
groups:
- name: healthy
  interval: 1s
  rules:
%s
- name: broken
  interval: 2s
  rules:
  - {record: first, expr: vector(1)}
  - {record: ambiguous, expr: 'depth / on (x) depth'}
""" % "\n".join(f"  - {{alert: Calm{i}, expr: {'depth' if i else 'dpeth'} < 0}}" for i in range(40))

# Makes the page's POST requests, which are its queries, wait until release() is called.
HOLD_QUERIES = """
const real = fetch, released = new Promise((resolve) => (window.release = resolve));
window.fetch = async (url, options) => (options.method && (await released), real(url, options));
"""


def write_file(directory, name, text):
    with open(os.path.join(directory, name), "w", encoding="utf-8") as f:
        f.write(text)


def start_server(config, rules=RULE_GROUPS, extra=(), cluster=""):
    """Starts a server that outlives the test. It does not wait for the server to become ready."""

    class SharedServer(Server):
        shared = True

    directory = scratch()
    write_file(directory, "rules.yml", rules)
    flags = ["--web.enable-lifecycle", *extra]
    if METRICS in config:
        flags.append(f"--storage.tsdb.path={directory}/tsdb")
    return SharedServer(config, directory, cluster=cluster, extra=flags, wait=False)


def reload(server, config):
    write_file(server.directory, "config.yml", config)
    return call(server.port, "POST", "/-/reload").status


@pytest.fixture(scope="module")
def replicas():
    gossip = [f"127.0.0.1:{free_port()}" for _ in range(2)]
    flags = [
        f"--cluster.peer={gossip[0]}",
        "--cluster.settle-timeout=1s",
        "--web.enable-remote-write-receiver",
        "--query.lookback-delta=1d",  # The samples below stay current however long the tests take.
    ]
    servers = [
        start_server(
            ROUTE + METRICS, cluster=address, extra=[*flags, f"--cluster.peer-name={name}"]
        )
        for name, address in zip(("node-a", "node-b"), gossip)
    ]
    for server in servers:
        server.wait_ready(60)
    if b'id="app"' not in call(servers[0].port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")

    post_alerts(servers[0].port, *example.alerts())
    now = int(time.time() * 1000)
    samples = lambda value: [(now - 60_000 * ago, value) for ago in range(50, -1, -1)]
    write(
        servers[0].port,
        [
            ({"__name__": "depth", "queue": "mail"}, samples(0.1 + 0.2)),
            ({"__name__": "depth", "queue": "video"}, samples(900.0)),
        ],
    )
    yield servers
    for server in servers:
        server.kill()


@pytest.fixture(scope="module")
def shared_browser():
    return Browser()


@pytest.fixture(params=["desktop", "phone"])
def browser(shared_browser, request):
    shared_browser.phone(request.param == "phone")
    return shared_browser


@pytest.fixture
def port(replicas):
    return replicas[0].port


def assert_usable(browser):
    assert not browser.violations()
    assert browser.driver.execute_script(
        "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    )


def show_options(browser):
    """Unfolds the options of the alert list."""
    browser.driver.execute_script("document.querySelector('.search-bar > button').click()")


# Returns the link of each alert on the cards, and the values in it that are not cut off.
WHOLE_VALUES = """
return [...document.querySelectorAll('.first a')].map((link) => {
  const box = link.getBoundingClientRect();
  const fits = (r) => r.right <= Math.min(box.right + 1, innerWidth) && r.bottom <= box.bottom + 1;
  const whole = [...link.querySelectorAll('b, .clamp')].filter(
    (e) => fits(e.getBoundingClientRect()) && e.scrollHeight <= e.clientHeight + 1);
  return [link.hash, whole.map((e) => e.innerText)];
})"""


@pytest.mark.parametrize("screen", [(390, 844, "dark"), (1440, 900)], ids=["phone", "desktop"])
def test_cards_show_what_is_affected_and_the_description_without_a_click(
    shared_browser, port, screen
):
    """The server has the 40 example alerts. The cards list up to three alerts of each rule, whose
    affected objects and descriptions must not be cut off."""
    browser = shared_browser
    browser.resize(*screen)
    browser.load(port, "#/alerts")
    browser.see(
        "40 firing", *(text for rule in example.RULES for text in (rule.name, rule.summary))
    )
    alerts = {"#/alert/" + a["fingerprint"]: a for a in get_json(port, "/api/v2/alerts")}
    lines = browser.driver.execute_script(WHOLE_VALUES)
    assert len(lines) == sum(min(3, len(rule.series)) for rule in example.RULES)

    for link, shown in lines:
        affected = example.affected_values(alerts[link]["labels"])
        assert shown[: len(affected)] == affected
        assert shown[-1] == alerts[link]["annotations"]["description"]
    assert "kube-prometheus-stack" not in browser.text()
    assert browser.texts(".entry .severity")[:3] == ["▲ critical"] * 3
    assert_usable(browser)

    browser.press(".first button", "+3 more")
    wait_for("the whole group", lambda: len(browser.texts(".members tbody tr")) == 18, deadline=20)
    browser.press(".first a", "/var/log")
    browser.find("h1", "NodeFilesystemAlmostOutOfSpace on 10.0.5.17:9100 /var/log")


def test_groups_are_sorted_as_chosen(browser, port):
    """The 40 example alerts are grouped by namespace; "" is the group without one. Each case is a
    sort order and the namespaces that must come first."""

    def namespaces():
        return [
            "".join(re.findall(r"namespace=(\S+)", text)) for text in browser.texts(".row > .head")
        ]

    browser.load(port, "#/alerts")
    browser.see("40 firing")
    assert namespaces()[:5] == ["database", "monitoring", "checkout", "", "streaming"]

    show_options(browser)
    by_age = [
        "streaming",
        "database",
        "search",
        "kube-system",
        "batch",
        "monitoring",
        "checkout",
        "",
    ]
    for order, first in (
        ("newest", by_age),
        ("oldest", by_age[::-1]),
        ("count", ["checkout"]),
        (
            "name",
            ["", "streaming", "batch", "search"],
        ),  # A group with one alert name sorts by that.
    ):
        Select(browser.find(".option:has([value=oldest]) select")).select_by_value(order)
        wait_for(
            order, lambda first=first: namespaces()[: len(first)] == first, deadline=20, every=0.05
        )
        assert f"sort={order}" in browser.driver.current_url


def test_hidden_label_is_remembered_and_still_used_in_a_silence(browser, port):
    browser.load(port, "#/alerts?filter=alertname%3DKubePersistentVolumeFillingUp")
    browser.see("node=ip-10", "job=kubelet")
    show_options(browser)
    browser.click("button", "Hide labels")
    for name in ("node", "job"):
        browser.click(".menu label", name)
    assert_usable(browser)

    browser.driver.refresh()
    browser.see("persistentvolumeclaim=pgdata")
    assert "node=" not in browser.text() and "job=" not in browser.text()
    browser.press(".members button", "Silence")
    browser.see("node = ip-10", "job = kubelet")

    browser.load(port, "#/alerts")
    browser.see("pod=checkout-")
    assert not [line for line in browser.texts(".first li") if "node=" in line]
    browser.driver.execute_script("localStorage.clear()")


def test_silence_preview_lists_the_largest_names_and_offers_the_rest(browser, port):
    """The example has 18 alerts with six names in the namespace checkout. The preview lists the
    five most frequent names until it is expanded."""
    expected = [
        "KubePodCrashLooping × 6",
        "CPUThrottlingHigh × 5",
        "KubePodNotReady × 3",
        "KubeDeploymentReplicasMismatch × 2",
        "CheckoutErrorRateHigh × 1",
        "KubeHpaMaxedOut × 1",
    ]
    browser.load(port, "#/silences/new?filter=namespace%3Dcheckout")
    browser.see("Mutes now: 18 alerts", "and 1 more", "No matcher limits the alert name")
    assert browser.texts(".preview .label") == expected[:5]
    assert_usable(browser)

    browser.click(".preview button")
    browser.see(expected[-1])
    assert browser.texts(".preview .label") == expected


def test_edited_silence_counts_its_own_alerts_as_muted(browser, port):
    """Of the 18 example alerts in the namespace checkout, another silence mutes the 12 warnings.
    Only those count as already silenced, not the 6 that the edited silence alone mutes."""
    edited = post_silence(port, silence({"namespace": "checkout"}))
    other = post_silence(port, silence({"namespace": "checkout", "severity": "warning"}))
    try:
        browser.load(port, f"#/silences/{edited}/edit")
        browser.see("Mutes now: 6 alerts + 12 already silenced")
        assert browser.texts(".preview .label") == [
            "CPUThrottlingHigh × 5",
            "CheckoutErrorRateHigh × 1",
        ]
    finally:
        for id in (edited, other):
            call(port, "DELETE", f"/api/v2/silence/{id}")


def test_running_query_hides_the_old_result_and_can_be_canceled(browser, port):
    """HOLD_QUERIES delays the page's queries until release(), so the second query stays running."""
    browser.load(port, "query?g0.expr=" + quote("vector(100 + 11)"))
    browser.see("111", "1 series")
    browser.driver.execute_script(HOLD_QUERIES)
    browser.click(".editor:not([hidden])")
    webdriver.ActionChains(browser.driver).send_keys(Keys.END + " * 2" + Keys.ENTER).perform()
    browser.see("Running the query")
    assert "111" not in browser.text()
    assert "1 series" not in browser.text()
    assert_usable(browser)

    browser.click("button", "Cancel")
    browser.see("The query was canceled.")
    browser.driver.execute_script("release()")
    browser.click("button", "Run")
    browser.see("222", "1 series")


def test_explanation_shows_an_error_at_the_node_that_causes_it(browser, port):
    """Neither of the two `depth` series has the label x, so the division fails. The error must
    appear once in the tree, at the division, and not again at sum()."""
    browser.load(port, "query?g0.tab=explain&g0.expr=" + quote("sum(depth / on (x) depth)"))
    browser.see("2 series", "found duplicate series")
    wait_for("all counts", lambda: "counting" not in browser.text(), deadline=20, every=0.05)
    (tree,) = browser.texts(".tree")
    assert tree.count("found duplicate series") == 1
    assert tree.index("/ on (x)") < tree.index("found duplicate series")
    assert_usable(browser)


def test_tree_links_to_the_series_of_a_node(browser, port):
    """Only the `depth` series with the value 900 has a match on the right side."""
    shown = lambda: [name for name in ("mail", "video") if name in str(browser.texts("td"))]
    for link, queues in ((">", ["video"]), ("1 without a match", ["mail"])):
        browser.load(port, "query?g0.show_tree=1&g0.expr=" + quote("-(depth + (depth > 200))"))
        browser.see("-1800", "1 without a match")
        assert_usable(browser)
        browser.shot("query tree")
        browser.click(".tree a", link)
        wait_for("the node's series", lambda: shown() == queues and "-1800" not in browser.text())


def test_graph_tooltip_describes_the_nearest_sample(browser, port):
    """`depth` is 900 for the queue video and 0.1 + 0.2 for mail. The pointer moves above and then
    below the center of the plot. The tooltip must round the value and stay on the screen."""
    browser.load(port, "query?g0.tab=graph&g0.range_input=30m&g0.expr=depth")
    plot = browser.find(".u-over")
    browser.driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", plot)
    for offset, value, queue in ((-40, "900", "video"), (40, "0.3", "mail")):
        webdriver.ActionChains(browser.driver, 0).move_to_element_with_offset(
            plot, 0, offset
        ).perform()
        box = browser.find("[role=tooltip]", f"queue={queue}").rect
        assert browser.texts("[role=tooltip] b") == [value, "depth"]
        assert 0 <= box["x"] <= browser.driver.execute_script("return innerWidth") - box["width"]
    assert "0.30000" not in browser.text()
    assert_usable(browser)


def test_metrics_explorer_builds_and_runs_a_selector(browser, port):
    """The server has the metrics `first` and `depth`; depth{queue="video"} is 900. The search
    matches any part of a name and ignores case."""
    browser.load(port, "query")
    browser.find(".editor:not([hidden])")
    browser.click(".expression button", "Metrics")
    browser.find(".metric", "first")
    browser.find("dialog input").send_keys("EPT")
    wait_for(
        "the search", lambda: browser.texts(".metric .cell") == ["depth"], deadline=20, every=0.05
    )
    assert_usable(browser)

    browser.click(".metric .cell")
    browser.click("dialog button", "video")
    browser.see('depth{queue="video"}', "The metric has 2 series.")
    assert_usable(browser)
    browser.click("dialog button", "Insert")
    browser.see("900", "1 series")


def test_rules_are_listed_by_group_with_problems_first(browser, port):
    """The group "healthy" has 40 inactive alerts, Calm0 to Calm39, and starts collapsed. "broken"
    comes later in the file, but is listed first and expanded because its rule `ambiguous` fails."""
    browser.load(port, "rules")
    browser.see("found duplicate series", "every 2s, took", "every 1s, took", "40 inactive")
    assert browser.texts(".rule-group h2") == ["broken", "healthy"]
    assert browser.texts(".row .name b") == ["ambiguous", "first"]
    assert_usable(browser)
    browser.press("h2 button", "healthy")
    browser.see("Calm39")
    browser.load(port, "rules?search=calm39")
    browser.see("Calm39")


def test_rule_without_series_is_marked_and_can_be_filtered(browser, port):
    """Of the loaded rules, only Calm0 selects a metric that does not exist, the misspelled
    dpeth."""
    browser.load(port, "rules")
    browser.click(".tools button", "without series")
    wait_for(
        "the filter", lambda: browser.texts(".row .name b") == ["Calm0"], deadline=20, every=0.05
    )
    browser.see("No series: dpeth", "1 without series")
    assert_usable(browser)


def test_rule_names_an_alert_without_data(browser):
    rules = "groups: [{name: g, interval: 1s, rules: [{alert: DiskFull, expr: disk_used > 90}]}]"
    flags = ["--rules.alert.missing-data-grace=1h", "--scrape.discovery-reload-interval=1s"]
    with ScrapeTarget(b"disk_used 97\n") as target:
        job = {
            "job_name": "node",
            "scrape_interval": "1s",
            "static_configs": [{"targets": [target.address]}],
        }
        server = start_server(f"{ROUTE}{METRICS}scrape_configs: {json.dumps([job])}", rules, flags)
        server.wait_ready()
        wait_for(
            "the alert", lambda: get_json(server.port, "/api/v2/alerts"), deadline=60, every=0.1
        )
        target.status = 503
        browser.load(server.port, "rules")
        browser.see("has had no data since", target.address, "a scrape failed", "held until")
        assert_usable(browser)
        server.stop()


def test_banner_names_the_replicas_whose_reload_failed(browser, replicas):
    assert [reload(server, ROUTE + METRICS + "typo: 1") for server in replicas] == [500, 500]
    browser.load(replicas[0].port, "targets")
    browser.see("The last configuration reload failed on node-a, node-b.")
    assert "in sync" not in browser.text()
    assert_usable(browser)

    assert reload(replicas[0], ROUTE + METRICS) == 200
    browser.refresh()
    browser.see("The last configuration reload failed on node-b.")
    assert reload(replicas[1], ROUTE + METRICS) == 200
    wait_for(
        "no banner", lambda: browser.refresh() or browser.texts(".banner") == [""], deadline=30
    )


@pytest.fixture(scope="module", params=[ROUTE, METRICS], ids=["alertmanager", "prometheus"])
def one_component(request):
    server = start_server(request.param)
    server.wait_ready(60)
    assert reload(server, request.param + "typo: 1") == 500
    yield server
    server.kill()


def test_banner_reports_a_failed_reload_with_one_component(browser, one_component):
    browser.load(one_component.port, "flags")
    browser.see("The last configuration reload failed.")


@pytest.fixture(scope="module")
def with_invalid_rules():
    server = start_server(ROUTE + METRICS, rules="groups: 7")
    server.wait_ready(60)
    wait_for("the built-in alert", lambda: get_json(server.port, "/api/v2/alerts"), deadline=60)
    yield server
    server.kill()


def test_banner_shows_a_built_in_alert_until_it_is_silenced(browser, with_invalid_rules):
    port = with_invalid_rules.port
    browser.load(port, "query")
    browser.find(".banner", "TocsinConfigInvalid A configuration or a secret file cannot be used")
    assert_usable(browser)

    id = post_silence(port, silence({"alertname": "TocsinConfigInvalid"}))
    browser.load(port, "#/alerts?filter=alertname%3DTocsinConfigInvalid")
    browser.see("Not shown: 1 silenced")
    assert "TocsinConfigInvalid" not in browser.texts(".banner")[0]
    call(port, "DELETE", f"/api/v2/silence/{id}")


@pytest.mark.parametrize(
    "rules, count",
    [("", 0), (RULE_GROUPS.replace("vector(1)", "vector(2)"), 42)],
    ids=["emptied", "edited"],
)
def test_replica_with_different_rules_is_reported(shared_browser, replicas, rules, count):
    """Both replicas have 42 rules. node-b then loads none, or 42 with one changed expression."""

    def status():
        return get_json(replicas[0].port, "/api/v2/tocsin/cluster")

    wait_for("equal replicas", lambda: status()["consistent"], deadline=30)
    write_file(replicas[1].directory, "rules.yml", rules)
    assert reload(replicas[1], ROUTE + METRICS) == 200
    wait_for("the difference", lambda: not status()["consistent"], deadline=30)
    assert [(replica["rules"], replica["problems"]) for replica in status()["replicas"]] == [
        (42, []),
        (count, ["has different rules"]),
    ]

    shared_browser.phone(not rules)
    shared_browser.load(replicas[0].port, "status")
    shared_browser.see("node-b has different rules")

    write_file(replicas[1].directory, "rules.yml", RULE_GROUPS)
    assert reload(replicas[1], ROUTE + METRICS) == 200


def test_status_page_shows_the_error_behind_a_substitute(shared_browser):
    discord = {"webhook_url": Sink().url, "title": "{{ .Missing }}"}
    config = {
        "route": {"receiver": "chat", "group_wait": "0s"},
        "receivers": [{"name": "chat", "discord_configs": [discord]}],
    }
    server = Server(json.dumps(config))
    post_alerts(server.port, alert("Down"))
    path = "/api/v2/tocsin/integrations"
    wait_for("the substitute", lambda: get_json(server.port, path)["integrations"])

    shared_browser.load(server.port, "status")
    shared_browser.see("as a substitute after the error: title: template:")


TWO_ROUTES = """
global: {resolve_timeout: 1h}
route:
  receiver: slack
  group_by: [alertname, cluster, service]
  group_wait: 0s
  routes: [{receiver: oncall, continue: true}, {receiver: slack}]
receivers:
- {name: oncall, pagerduty_configs: [{url: "%(url)s", routing_key: secret}]}
- {name: slack, slack_configs: [{api_url: "%(url)s"}]}
"""


def test_filtered_incidents_have_one_card_and_are_handled_together(browser):
    """Every alert is routed to both PagerDuty and Slack. The three services in zone a must each
    have one card for both receivers, and "Ack all" and "Silence all" must cover only those
    three."""
    server = Server(TWO_ROUTES % {"url": Sink().url})
    browser.load(server.port, "#/alerts")
    browser.see("No alerts are firing", "no record that any sender has reported")
    post_alerts(server.port, alert("Over", starts=time.time() - 60, ends=time.time()))
    browser.refresh()
    browser.see("A sender last reported")

    post_alerts(
        server.port,
        alert("Watchdog", {"cluster": "eu", "severity": "none"}),
        *[
            alert("Down", {"cluster": "eu", "service": f"s{i}", "zone": zone})
            for i, zone in enumerate("aaab")
        ],
    )
    browser.load(server.port, "#/alerts?filter=zone%3Da")
    wait_for(
        "the results",
        lambda: browser.refresh() or "✓ oncall (PagerDuty), " in browser.text(),
        deadline=30,
        every=0.2,
    )

    cards = browser.texts(".groups > .row")
    assert len(cards) == 3
    assert all("PagerDuty" in card and "Slack, " in card for card in cards)
    assert_usable(browser)

    browser.press(".bulk button", "Ack all")
    browser.see("Acknowledge 3 alerts", "Down × 3")
    browser.find("dialog [name=author]").send_keys("ann" + Keys.ENTER)
    browser.see("3 acknowledged")
    browser.load(server.port, "#/alerts?view=grid")
    browser.find(".tiles")
    tiles = browser.texts(".tiles > .row")
    assert "service=s3" in tiles[0]
    assert "Watchdog" in tiles[-1]
    assert "cluster=" not in str(tiles)

    browser.load(server.port, "#/alerts?view=labels&filter=zone%3Da")
    browser.press(".bulk button", "Silence all")
    browser.see("Mutes now: 3 alerts")
    browser.press("dialog button.primary", "Silence")
    browser.see("Not shown: 3 silenced")
    browser.driver.execute_script("localStorage.clear()")
