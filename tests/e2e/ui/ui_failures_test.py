"""Fails each request of each page in turn in a real browser, at the size of a desktop and of a
phone. The page must show the server's error, and recover when the user retries."""

import pathlib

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
from harness.oncall_lib import rotation
from harness.ui_lib import Keys, SharedServer, acknowledge, browser_of

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
global: {resolve_timeout: 1h, scrape_interval: 1s, evaluation_interval: 1s}
route: {receiver: team, group_by: [alertname], group_wait: 0s}
receivers:
- {name: team, rotation: %s}
- {name: ann, webhook_configs: [{url: "%s"}]}
- {name: bob}
heartbeats: [{name: backup, timeout: 25h}]
scrape_configs: [{job_name: gone, static_configs: [{targets: ["127.0.0.1:1"]}]}]
rule_files: [rules.yml]
"""
RULES = "groups: [{name: demo, rules: [{alert: TargetDown, expr: up == 0}]}]"
ERROR = "the test has failed this request"

# Names a request by its path and the names of its parameters, records the names, and fails the
# requests that sessionStorage.fail names. window.idleSince is 0 while any is in progress.
INTERCEPT = """const realFetch = fetch;
let running = 0;
window.requests = new Set();
window.idleSince = 0;
window.fetch = async (address, options) => {
  const url = new URL(address);
  const name = url.pathname + "?" + [...new Set(url.searchParams.keys())].join();
  requests.add(name);
  if (name === sessionStorage.fail) return new Response('"%s"', {status: 503});
  running++;
  idleSince = 0;
  try {
    return await realFetch(address, options);
  } finally {
    if (--running === 0) idleSince = performance.now();
  }
};"""

# The address of each page, and the button that opens its details or its dialog.
PAGES = [
    ("#/alerts", None),
    ("#/alerts?filter=alertname%3DTargetDown", None),
    ("#/alerts?receiver=team&view=labels", None),
    ("#/alert/{firing}", (".incident button", "Silence")),
    ("#/alert/{silenced}", None),
    ("notification?alerts={firing}", None),
    ("#/silences", None),
    ("#/silences/{silence}", None),
    ("#/silences/{silence}/edit", None),
    ("#/silences/{ack}", None),
    ("#/silences/new?filter=job%3Dgone", None),
    ("#/oncall", None),
    ("#/why?filter=alertname%3DTargetDown", None),
    ("#/history", ("summary.incident-row", "TargetDown")),
    ("#/noise", None),
    ("#/routes", None),
    ("#/receivers", None),
    ("#/backtest", None),
    ("query?g0.expr=up&g0.tab=graph&g0.show_tree=1&g0.show_exemplars=1", None),
    ("query", ("button", "Metrics")),
    ("rules", (".row .name", "TargetDown")),
    ("targets?search=gone", None),
    ("service-discovery", ("summary", "gone")),
    ("alertmanager-discovery", None),
    ("tsdb-status", None),
    ("#/queries", None),
    ("status", None),
    ("config", None),
    ("flags", None),
]


@pytest.fixture(scope="module")
def port():
    directory = scratch()
    pathlib.Path(directory, "rules.yml").write_text(RULES)
    flags = ["--web.enable-admin-api", f"--storage.tsdb.path={directory}/tsdb"]
    config = CONFIG % (rotation(["ann", "bob"]), Sink().url)
    return SharedServer(config, directory, extra=flags).port


@pytest.fixture(scope="module")
def ids(port):
    def fingerprint(name):
        alerts = lambda: get_json(port, "/api/v2/alerts?filter=alertname%3D" + name)
        return wait_for(name, alerts, deadline=60)[0]["fingerprint"]

    post_alerts(port, alert("Quiet"), alert("Taken"))
    return {
        "silence": post_silence(port, silence({"alertname": "Quiet"})),
        "ack": acknowledge(port, "filter=alertname%3DTaken", "ann"),
        "silenced": fingerprint("Quiet"),
        "firing": fingerprint("TargetDown"),
    }


@pytest.fixture(scope="module")
def browser(port):
    browser = browser_of(port, "ann")
    source = {"source": INTERCEPT % ERROR}
    browser.driver.execute_cdp_cmd("Page.addScriptToEvaluateOnNewDocument", source)
    return browser


def fail(browser, request):
    browser.driver.execute_script("sessionStorage.fail = arguments[0]", request)


def settled_requests(browser):
    script = """return idleSince && performance.now() - idleSince > 300 &&
        !document.querySelector('.bars') && [...requests]"""
    return set(wait_for("the page's requests", lambda: browser.driver.execute_script(script)))


def see_error(browser):
    """An error within the page may need scrolling, like the content that it replaces. Each attempt
    scrolls, because a graph above it may still appear."""
    script = """const [text] = arguments;
        const error = [...document.querySelectorAll('body *')].findLast(
            (e) => e.checkVisibility() && e.innerText?.includes(text))?.closest('p, div');
        if (!error) return false;
        error.scrollIntoView({block: 'center'});
        const box = error.getBoundingClientRect(), x = box.left + box.width / 2;
        return box.left >= 0 && box.right <= innerWidth &&
            [box.top + 4, box.bottom - 4].every((y) => error.contains(document.elementFromPoint(x, y)))"""
    for is_phone in (True, False):
        browser.phone(is_phone)
        wait_for("the error in view", lambda: browser.driver.execute_script(script, ERROR))


@pytest.fixture(scope="module")
def frame_requests(port, browser):
    """The requests of the header and the banner, which every page makes."""
    browser.load(port, "#/help")
    return settled_requests(browser)


@pytest.mark.parametrize(("address", "button"), PAGES, ids=[page[0] for page in PAGES])
def test_each_failed_request_is_shown(port, ids, browser, frame_requests, address, button):
    address = address.format(**ids)
    fail(browser, "")
    browser.load(port, address)
    initial = settled_requests(browser)
    if button:
        browser.press(*button)
        wait_for("a further request", lambda: settled_requests(browser) > initial)
    requests = settled_requests(browser) - frame_requests
    assert requests or address == "query"
    assert not browser.texts(".load-failure")

    for request in sorted(requests):
        print("failing", request)
        fail(browser, request)
        browser.load(port, address)
        if request not in initial:
            browser.press(*button)
        see_error(browser)


def test_failed_requests_of_the_frame_are_shown(port, browser, frame_requests):
    """The readiness is requested only to find out whether the server is still starting."""
    for request in sorted(frame_requests - {"/-/ready?"}):
        fail(browser, request)
        browser.load(port, "#/help")
        if "/cluster?" in request:
            browser.see("Server unreachable")
        else:
            see_error(browser)


@pytest.mark.parametrize("is_phone", [False, True])
def test_notice_names_the_request_and_can_be_retried_or_dismissed(port, ids, browser, is_phone):
    browser.phone(is_phone)
    fail(browser, "/api/v2/receivers?")
    browser.load(port, "#/history")
    browser.see_in_view(".load-failure p", f"The request for receivers failed: {ERROR}")
    browser.shot(f"failed request {'phone' if is_phone else 'desktop'}")
    assert browser.violations() == []
    fail(browser, "")
    browser.click(".load-failure button", "Retry")
    browser.find("select", "team")
    wait_for("the end of the notice", lambda: not browser.texts(".load-failure"))

    fail(browser, "/api/v2/tocsin/routes?")
    browser.load(port, "#/alert/" + ids["firing"])
    browser.press(".incident button", "Silence")
    browser.see_in_view("dialog .load-failure p", ERROR)
    browser.shot(f"failed request in a dialog {'phone' if is_phone else 'desktop'}")
    browser.click(".load-failure button", "✕")
    wait_for("the end of the notice", lambda: not browser.texts(".load-failure"))


def test_failed_completion_is_shown(port, browser):
    fail(browser, "/api/v1/label/__name__/values?limit,match[]")
    browser.load(port, "query")
    browser.click(".editor:not([hidden])")
    browser.keys("scr")
    see_error(browser)
    fail(browser, "")
    browser.keys(Keys.BACKSPACE * 3, "up")
    wait_for("the end of the error", lambda: ERROR not in browser.text())
