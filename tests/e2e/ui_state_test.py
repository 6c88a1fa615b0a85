"""Tests that the web UI shows the true state of alerts, queries and the server, and that this state
can be found among the example alerts, grouped by namespace. Every test runs at desktop and at phone
width, and checks its view with axe-core. The expected values follow from example_cluster.py and from the
configuration below.
"""

import urllib.parse

from http_lib import ScrapeTarget
from tsdb_lib import write
import pytest
from ui_lib import *
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

pytestmark = [pytest.mark.busy, pytest.mark.slow]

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
    return call(server.port, "POST", "/-/reload")[0]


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
    if b'id="app"' not in call(servers[0].port, "GET", "/")[2]:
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
def browser():
    return Browser()


@pytest.fixture(params=["desktop", "phone"])
def b(browser, request):
    browser.phone(request.param == "phone")
    return browser


@pytest.fixture
def port(replicas):
    return replicas[0].port


def assert_usable(b):
    assert not b.violations()
    assert b.driver.execute_script(
        "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    )


def show_options(b):
    """Unfolds the options of the alert list."""
    b.driver.execute_script("document.querySelector('.search-bar > button').click()")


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
def test_cards_show_what_is_affected_and_the_description_without_a_click(browser, port, screen):
    b = browser
    b.resize(*screen)
    b.load(port, "#/alerts")
    b.see("40 firing", *(text for rule in example.RULES for text in (rule.name, rule.summary)))
    alerts = {"#/alert/" + a["fingerprint"]: a for a in get_json(port, "/api/v2/alerts")}
    lines = b.driver.execute_script(WHOLE_VALUES)
    assert len(lines) == sum(min(3, len(rule.series)) for rule in example.RULES)
    for link, shown in lines:
        affected = example.affected_values(alerts[link]["labels"])
        assert shown[: len(affected)] == affected
        assert shown[-1] == alerts[link]["annotations"]["description"]
    assert "kube-prometheus-stack" not in b.text()
    assert b.texts(".entry .severity")[:3] == ["▲ critical"] * 3
    assert_usable(b)

    b.press(".first button", "+3 more")
    wait_for("the whole group", lambda: len(b.texts(".members tbody tr")) == 18, 20)
    b.press(".first a", "/var/log")
    b.find("h1", "NodeFilesystemAlmostOutOfSpace on 10.0.5.17:9100 /var/log")


def test_groups_are_sorted_as_chosen(b, port):
    def namespaces():
        return ["".join(re.findall(r"namespace=(\S+)", text)) for text in b.texts(".row > .head")]

    b.load(port, "#/alerts")
    b.see("40 firing")
    assert namespaces()[:5] == ["database", "monitoring", "checkout", "", "streaming"]
    show_options(b)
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
        Select(b.find(".option:has([value=oldest]) select")).select_by_value(order)
        wait_for(order, lambda first=first: namespaces()[: len(first)] == first, 20, 0.05)
        assert f"sort={order}" in b.driver.current_url


def test_hidden_label_is_remembered_and_still_used_in_a_silence(b, port):
    b.load(port, "#/alerts?filter=alertname%3DKubePersistentVolumeFillingUp")
    b.see("node=ip-10", "job=kubelet")
    show_options(b)
    b.click("button", "Hide labels")
    for name in ("node", "job"):
        b.click(".menu label", name)
    assert_usable(b)

    b.driver.refresh()
    b.see("persistentvolumeclaim=pgdata")
    assert "node=" not in b.text() and "job=" not in b.text()
    b.press(".members button", "Silence")
    b.see("node = ip-10", "job = kubelet")

    b.load(port, "#/alerts")
    b.see("pod=checkout-")
    assert not [line for line in b.texts(".first li") if "node=" in line]
    b.driver.execute_script("localStorage.clear()")


def test_silence_preview_lists_the_largest_names_and_offers_the_rest(b, port):
    expected = [
        "KubePodCrashLooping × 6",
        "CPUThrottlingHigh × 5",
        "KubePodNotReady × 3",
        "KubeDeploymentReplicasMismatch × 2",
        "CheckoutErrorRateHigh × 1",
        "KubeHpaMaxedOut × 1",
    ]
    b.load(port, "#/silences/new?filter=namespace%3Dcheckout")
    b.see("Mutes now: 18 alerts", "and 1 more", "No matcher limits the alert name")
    assert b.texts(".preview .label") == expected[:5]
    assert_usable(b)
    b.click(".preview button")
    b.see(expected[-1])
    assert b.texts(".preview .label") == expected


def test_edited_silence_counts_its_own_alerts_as_muted(b, port):
    edited = post_silence(port, silence({"namespace": "checkout"}))
    other = post_silence(port, silence({"namespace": "checkout", "severity": "warning"}))
    try:
        b.load(port, f"#/silences/{edited}/edit")
        b.see("Mutes now: 6 alerts + 12 already silenced")
        assert b.texts(".preview .label") == ["CPUThrottlingHigh × 5", "CheckoutErrorRateHigh × 1"]
    finally:
        for id in (edited, other):
            call(port, "DELETE", f"/api/v2/silence/{id}")


def test_running_query_hides_the_old_result_and_can_be_canceled(b, port):
    b.load(port, "query?g0.expr=" + quote("vector(100 + 11)"))
    b.see("111", "1 series")
    b.driver.execute_script(HOLD_QUERIES)
    b.click(".editor:not([hidden])")
    webdriver.ActionChains(b.driver).send_keys(Keys.END + " * 2" + Keys.ENTER).perform()
    b.see("Running the query")
    assert "111" not in b.text() and "1 series" not in b.text()
    assert_usable(b)

    b.click("button", "Cancel")
    b.see("The query was canceled.")
    b.driver.execute_script("release()")
    b.click("button", "Run")
    b.see("222", "1 series")


def test_explanation_shows_an_error_at_the_node_that_causes_it(b, port):
    b.load(port, "query?g0.tab=explain&g0.expr=" + quote("sum(depth / on (x) depth)"))
    b.see("2 series", "found duplicate series")
    wait_for("all counts", lambda: "counting" not in b.text(), 20, 0.05)
    assert b.text().count("found duplicate series") == 1
    assert b.text().index("/ on (x)") < b.text().index("found duplicate series")
    assert_usable(b)


def test_graph_tooltip_describes_the_nearest_sample(b, port):
    b.load(port, "query?g0.tab=graph&g0.range_input=30m&g0.expr=depth")
    plot = b.find(".u-over")
    b.driver.execute_script("arguments[0].scrollIntoView({block: 'center'})", plot)
    for offset, value, queue in ((-40, "900", "video"), (40, "0.3", "mail")):
        webdriver.ActionChains(b.driver, 0).move_to_element_with_offset(plot, 0, offset).perform()
        box = b.find("[role=tooltip]", f"queue={queue}").rect
        assert b.texts("[role=tooltip] b") == [value, "depth"]
        assert 0 <= box["x"] <= b.driver.execute_script("return innerWidth") - box["width"]
    assert "0.30000" not in b.text()
    assert_usable(b)


def test_metrics_explorer_builds_and_runs_a_selector(b, port):
    b.load(port, "query")
    b.find(".editor:not([hidden])")
    b.click(".expression button", "Metrics")
    b.find(".metric", "first")
    b.find("dialog input").send_keys("EPT")
    wait_for("the search", lambda: b.texts(".metric .cell") == ["depth"], 20, 0.05)
    assert_usable(b)

    b.click(".metric .cell")
    b.click("dialog button", "video")
    b.see('depth{queue="video"}', "The metric has 2 series.")
    assert_usable(b)
    b.click("dialog button", "Insert")
    b.see("900", "1 series")


def test_rules_are_listed_by_group_with_problems_first(b, port):
    b.load(port, "rules")
    b.see("found duplicate series", "every 2s, took", "every 1s, took", "40 inactive")
    assert b.texts(".rule-group h2") == ["broken", "healthy"]
    assert b.texts(".row .name b") == ["first", "ambiguous"]
    assert_usable(b)
    b.press("h2 button", "healthy")
    b.see("Calm39")
    b.load(port, "rules?search=calm39")
    b.see("Calm39")


def test_rule_without_series_is_marked_and_can_be_filtered(b, port):
    b.load(port, "rules")
    b.click(".tools button", "without series")
    wait_for("the filter", lambda: b.texts(".row .name b") == ["Calm0"], 20, 0.05)
    b.see("No series: dpeth", "1 without series")
    assert_usable(b)


def test_rule_names_the_target_of_an_alert_without_data(b):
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
        wait_for("the alert", lambda: get_json(server.port, "/api/v2/alerts"), 60, 0.1)
        target.status = 503
        b.load(server.port, "rules")
        b.see("No data since", f"the scrape of {target.address} (job node) failed", "held until")
        assert_usable(b)
        server.stop()


def test_banner_names_the_replicas_whose_reload_failed(b, replicas):
    assert [reload(server, ROUTE + METRICS + "typo: 1") for server in replicas] == [500, 500]
    b.load(replicas[0].port, "targets")
    b.see("The last configuration reload failed on node-a, node-b.")
    assert "in sync" not in b.text()
    assert_usable(b)

    assert reload(replicas[0], ROUTE + METRICS) == 200
    b.refresh()
    b.see("The last configuration reload failed on node-b.")
    assert reload(replicas[1], ROUTE + METRICS) == 200
    wait_for("no banner", lambda: b.refresh() or b.texts(".banner") == [""], 30)


@pytest.fixture(scope="module", params=[ROUTE, METRICS], ids=["alertmanager", "prometheus"])
def one_component(request):
    server = start_server(request.param)
    server.wait_ready(60)
    assert reload(server, request.param + "typo: 1") == 500
    yield server
    server.kill()


def test_banner_reports_a_failed_reload_with_one_component(b, one_component):
    b.load(one_component.port, "flags")
    b.see("The last configuration reload failed.")


@pytest.fixture(scope="module")
def with_invalid_rules():
    server = start_server(ROUTE + METRICS, rules="groups: 7")
    server.wait_ready(60)
    wait_for("the built-in alert", lambda: get_json(server.port, "/api/v2/alerts"), 60)
    yield server
    server.kill()


def test_banner_shows_a_built_in_alert_until_it_is_silenced(b, with_invalid_rules):
    port = with_invalid_rules.port
    b.load(port, "query")
    b.find(".banner", "TocsinConfigInvalid A component could not load its configuration")
    assert_usable(b)

    id = post_silence(port, silence({"alertname": "TocsinConfigInvalid"}))
    b.load(port, "#/alerts?filter=alertname%3DTocsinConfigInvalid")
    b.see("Not shown: 1 silenced")
    assert "TocsinConfigInvalid" not in b.texts(".banner")[0]
    call(port, "DELETE", f"/api/v2/silence/{id}")


@pytest.mark.parametrize(
    "rules, count",
    [("", 0), (RULE_GROUPS.replace("vector(1)", "vector(2)"), 42)],
    ids=["emptied", "edited"],
)
def test_replica_with_different_rules_is_reported(browser, replicas, rules, count):
    def status():
        return get_json(replicas[0].port, "/api/v2/tocsin/cluster")

    wait_for("equal replicas", lambda: status()["consistent"], 30)
    write_file(replicas[1].directory, "rules.yml", rules)
    assert reload(replicas[1], ROUTE + METRICS) == 200
    wait_for("the difference", lambda: not status()["consistent"], 30)
    assert [(r["rules"], r["problems"]) for r in status()["replicas"]] == [
        (42, []),
        (count, ["has different rules"]),
    ]
    browser.phone(not rules)
    browser.load(replicas[0].port, "status")
    browser.see("node-b has different rules")

    write_file(replicas[1].directory, "rules.yml", RULE_GROUPS)
    assert reload(replicas[1], ROUTE + METRICS) == 200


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


def test_filtered_incidents_have_one_card_and_are_handled_together(b):
    server = Server(TWO_ROUTES % {"url": Sink().url})
    b.load(server.port, "#/alerts")
    b.see("No alerts are firing", "no record that any sender has reported")
    post_alerts(server.port, alert("Over", starts=time.time() - 60, ends=time.time()))
    b.refresh()
    b.see("A sender last reported")

    post_alerts(
        server.port,
        alert("Watchdog", {"cluster": "eu", "severity": "none"}),
        *[
            alert("Down", {"cluster": "eu", "service": f"s{i}", "zone": zone})
            for i, zone in enumerate("aaab")
        ],
    )
    b.load(server.port, "#/alerts?filter=zone%3Da")
    wait_for("the results", lambda: b.refresh() or "✓ oncall (PagerDuty), " in b.text(), 30, 0.2)
    cards = b.texts(".groups > .row")
    assert len(cards) == 3 and all("PagerDuty" in card and "Slack, " in card for card in cards)
    assert_usable(b)

    b.press(".bulk button", "Ack all")
    b.see("Acknowledge 3 alerts", "Down × 3")
    b.find("dialog [name=author]").send_keys("ann" + Keys.ENTER)
    b.see("3 acknowledged")
    b.load(server.port, "#/alerts?view=grid")
    b.find(".tiles")
    tiles = b.texts(".tiles > .row")
    assert "service=s3" in tiles[0] and "Watchdog" in tiles[-1] and "cluster=" not in str(tiles)

    b.load(server.port, "#/alerts?view=labels&filter=zone%3Da")
    b.press(".bulk button", "Silence all")
    b.see("Mutes now: 3 alerts")
    b.press("dialog button.primary", "Silence")
    b.see("Not shown: 3 silenced")
    b.driver.execute_script("localStorage.clear()")
