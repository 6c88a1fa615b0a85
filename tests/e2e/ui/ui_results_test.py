"""Tests in a real browser that every action ends in a visible result, and that several people can
act on the same alerts and silences. The server has the default timers, and the user is ann."""

import pathlib
import random
import time

import pytest

from harness.active_queries_lib import SLOW, send
from harness.base import (
    Sink,
    alert,
    call,
    get_json,
    post_alerts,
    post_silence,
    scratch,
    silence,
    wait_for,
)
from harness.ui_lib import SharedServer, acknowledge, acknowledgers, browser_of

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
global: {resolve_timeout: 1h}
route: {receiver: r, group_by: [alertname], routes: [{matchers: [a=b], receiver: hook}]}
receivers: [{name: r}, {name: hook, webhook_configs: [{url: "%s"}]}]
scrape_configs: []
"""

# Answers the page's requests that change something with a status and a text, until window.failure
# is cleared. Status 0 is a lost connection.
FAIL_CHANGES = """window.confirm = () => true;
window.realFetch ??= fetch;
window.failure = arguments[0];
window.fetch = async (url, options) => {
  if (!failure || !options.method) return realFetch(url, options);
  if (!failure[0]) throw new TypeError("connection lost");
  return new Response(JSON.stringify(failure[1]), {status: failure[0]});
};"""
FAILURES = [
    (0, "the server is not responding"),
    (403, "the silence role is required"),
    (409, "the silence has been changed by somebody else"),
    (503, "the server is overloaded, " * 8 + "so try again later"),
]


@pytest.fixture(scope="module")
def server():
    flags = ["--web.enable-admin-api", f"--storage.tsdb.path={pathlib.Path(scratch(), 'tsdb')}"]
    return SharedServer(CONFIG % Sink().url, extra=flags)


@pytest.fixture(scope="module")
def port(server):
    return server.port


@pytest.fixture(scope="module")
def browser(port):
    return browser_of(port, "ann")


def fire(port, name, **labels):
    """Posts an alert, and returns the address of its page."""
    post_alerts(port, alert(name, labels))
    query = "".join(f"&filter={key}%3D{value}" for key, value in labels.items())
    [posted] = get_json(port, f"/api/v2/alerts?filter=alertname%3D{name}{query}")
    return "#/alert/" + posted["fingerprint"]


# ---- Every action with every failure ----


def prepare(action, server, browser):
    """Opens the page of an action, up to the last click. The alerts and silences are named after it."""
    port = server.port
    page = fire(port, action, **{f"label{i}": f"a-long-value-{i}" for i in range(6)})
    selected = f"filter=alertname%3D{action}"
    match action:
        case "ack" | "silence":
            browser.load(port, page)
            browser.press(".incident button", action.title())
        case "ack_all":
            post_alerts(port, *(alert(name, {"all": "yes"}) for name in ("One", "Two")))
            browser.load(port, "#/alerts?filter=all%3Dyes")
            browser.press("button", "Ack all")
        case "ack_notification":
            browser.load(port, "notification?alerts=" + page.removeprefix("#/alert/"))
        case "extend" | "unacknowledge":
            acknowledge(port, selected, "ann", duration="1h")
            browser.load(port, page)
            if action == "extend":
                browser.press("button", "Extend")
        case "unacknowledge_details":
            browser.load(port, "#/silences/" + acknowledge(port, selected, "ann"))
        case "new_silence":
            browser.load(port, "#/silences/new?" + selected)
        case "edit_silence":
            id = post_silence(port, silence({"alertname": action}))
            browser.load(port, f"#/silences/{id}/edit")
        case "add_hour" | "expire" | "extend_selected" | "expire_selected":
            post_silence(port, silence({"alertname": action}))
            browser.load(port, "#/silences?" + selected)
            if action.endswith("selected"):
                browser.press("button", "Select all")
        case "send_test":
            browser.load(port, "#/receivers?receiver=hook")
            browser.see("Preview, not sent")
        case "run_backtest":
            browser.load(port, "#/backtest")
            browser.fill("Rule file", "groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]")
        case "cancel_backtest":
            slow = "count_over_time(vector(1)[1h:1s] @ end())"
            browser.load(port, "#/backtest?period=90d")
            rules = "groups: [{name: g, interval: 1s, rules: [{alert: A, expr: '%s'}]}]" % slow
            browser.fill("Rule file", rules)
            browser.press("button", "Run backtest")
        case "cancel_query":
            browser.load(port, "#/queries")
            send(server)
            browser.find("#active-queries", SLOW)


SUBMIT = "form.silence button.primary:enabled"
ACTIONS = {
    "ack": (SUBMIT, "Acknowledge", "You have acknowledged 1 alert until"),
    "ack_all": (SUBMIT, "Acknowledge", "You have acknowledged 2 alerts until"),
    "ack_notification": (".incident button", "Ack", "You have acknowledged 1 alert until"),
    "extend": (SUBMIT, "Extend", "The acknowledgement now ends at"),
    "unacknowledge": ("button", "Unacknowledge", "removed the acknowledgement of ann"),
    "unacknowledge_details": ("button", "Unacknowledge", "removed the acknowledgement of ann"),
    "silence": (SUBMIT, "Silence", "The silence is saved"),
    "new_silence": (SUBMIT, "Silence", "The silence is saved"),
    "edit_silence": (SUBMIT, "Save", "The silence is saved"),
    "add_hour": (".row button", "+1h", "The silence now ends at"),
    "expire": (".row button", "Expire", "The silence has ended"),
    "extend_selected": ("button", "Extend by 1h", "end one hour later"),
    "expire_selected": ("button", "Expire 1", "The silence has ended"),
    "send_test": ("button:enabled", "Send test", "The test was sent to hook"),
    "run_backtest": ("button", "Run backtest", "The backtest is complete"),
    "cancel_backtest": ("button", "Cancel", "The backtest was cancelled"),
    "cancel_query": ("#active-queries button", "Cancel", "The query is being cancelled"),
}


@pytest.mark.parametrize("action", ACTIONS)
def test_action_shows_each_failure_and_then_its_success(server, browser, action):
    css, button, confirmation = ACTIONS[action]
    browser.phone(True)
    prepare(action, server, browser)
    if css == SUBMIT:
        browser.type("[name=comment]", "ticket 7")

    for failure in FAILURES:
        browser.driver.execute_script(FAIL_CHANGES, failure)
        browser.driver.execute_script("arguments[0].scrollIntoView()", browser.find(css, button))
        browser.press(css, button)
        browser.see_in_view("[role=alert]", failure[1])
        if css == SUBMIT:
            assert browser.find("[name=comment]").get_property("value") == "ticket 7"

    browser.shots("failed " + action)
    browser.see_in_view("[role=alert]", FAILURES[-1][1])
    browser.driver.execute_script("failure = null")
    browser.press(css, button)
    browser.see(confirmation)
    assert browser.texts("[role=alert], dialog") == []
    browser.shots("done " + action)


def test_extend_stays_open_if_the_acknowledgement_has_ended(port, browser):
    page = fire(port, "Ended")
    id = acknowledge(port, "filter=alertname%3DEnded", "ann")
    browser.load(port, page)
    browser.press("button", "Extend")
    browser.find(SUBMIT)
    call(port, "DELETE", "/api/v2/silence/" + id)
    browser.press(SUBMIT, "Extend")
    browser.see_in_view("dialog [role=alert]", "Not saved: the acknowledgement has already ended")
    assert browser.violations() == []

    browser.press("dialog button", "Cancel")
    browser.find(".incident > .actions button", "Ack")


def test_status_names_a_test_that_failed(port, browser):
    browser.load(port, "#/help")
    failed = {"name": "hook/webhook[0]", "at": "2026-01-31T12:00:00Z", "ok": False, "test": True}
    browser.driver.execute_script(
        """const real = fetch, body = arguments[0];
        window.fetch = async (url, options) => url.endsWith("/integrations") ? Response.json(body) : real(url, options);""",
        {"integrations": [failed | {"error": "status 401", "failingGroups": 0}]},
    )
    browser.open(port, "#/status")
    browser.find("li.trouble", "test failed")
    browser.shots("failed test")


def test_withdrawn_loader_is_not_called(port, browser):
    """Effects wait for a frame. If that takes 270 ms, the poll after 400 ms falls between the
    render that ends the polling and its effect."""
    browser.load(port, "#/backtest")
    browser.fill("Rule file", "groups: [{name: g, rules: [{alert: A, expr: vector(1)}]}]")
    browser.driver.execute_script(
        """const real = setTimeout;
        window.requestAnimationFrame = () => 0;
        window.setTimeout = (call, ms) => real(call, ms >= 30 && ms <= 100 ? 270 : ms);
        window.errors = [];
        new MutationObserver(() => errors.push(...[...document.querySelectorAll('[role=alert]')].map((e) => e.innerText)))
            .observe(document.body, {subtree: true, childList: true});"""
    )
    browser.press("button", "Run backtest")
    browser.see("The backtest is complete")
    time.sleep(1)  # The effects that end the polling must have run.
    assert browser.driver.execute_script("return errors") == []


# ---- Several people ----


def test_all_acknowledgements_are_shown_and_only_the_own_is_removed(port, browser):
    page = fire(port, "Twice")
    acknowledge(port, "filter=alertname%3DTwice", "ann", duration="1h", comment="disk")
    acknowledge(port, "filter=alertname%3DTwice", "bob", duration="2h", comment="cable")
    browser.load(port, "#/alerts?filter=alertname%3DTwice")
    browser.find(".acked", "acknowledged by bob, ann")
    browser.find(".members .state", "acknowledged by ann")
    browser.shots("two acknowledgements list")
    browser.load(port, page)
    browser.see("Acknowledged by ann", "disk", "Acknowledged by bob", "cable")
    browser.shots("two acknowledgements")

    browser.press("button", "Unacknowledge mine")
    wait_for("the removal", lambda: "Acknowledged by ann" not in browser.text())
    assert acknowledgers(port, "Twice") == ["bob"]
    browser.press("button", "Unacknowledge")
    assert browser.agree(accept=False) == "This removes the acknowledgement of bob."
    assert acknowledgers(port, "Twice") == ["bob"]


def test_change_by_a_colleague_since_the_refresh_is_asked_about(port, browser):
    page = fire(port, "Taken")
    id = acknowledge(port, "filter=alertname%3DTaken", "ann", duration="4h")
    browser.load(port, page)
    browser.press("button", "Extend")
    browser.press("dialog button", "15m")
    browser.see("This shortens the acknowledgement by 3h4")
    browser.find(SUBMIT, "Shorten")
    browser.shots("shorten")

    call(port, "POST", "/api/v2/tocsin/acks", {"id": id, "createdBy": "bob", "duration": "20h"})
    browser.press("dialog button", "12h")
    browser.press(SUBMIT, "Extend")
    assert browser.agree(accept=False).startswith("bob has meanwhile extended it until")
    browser.press("dialog button", "Cancel")
    browser.press("button", "Unacknowledge")
    assert "of bob" in browser.agree(accept=False)
    assert acknowledgers(port, "Taken") == ["bob"]


def test_kept_comment_has_each_part_once_and_a_limit(port):
    def acknowledge_and_read(names, **fields):
        id = acknowledge(port, f"filter=alertname%3DKept&filter=n%3D~[{names}]", "ann", **fields)
        return get_json(port, "/api/v2/silence/" + id)["comment"]

    post_alerts(port, *(alert("Kept", {"n": name}) for name in "ABC"))
    for name in "ABC":
        acknowledge_and_read(name, comment="on " + name)
    for names in ["AB", "BC", "AC"] * 10:
        comment = acknowledge_and_read(names)
    assert sorted(comment.split("; ")) == ["on A", "on B", "on C"]

    acknowledge_and_read("A", comment="ä" * 900)
    acknowledge_and_read("B", comment="ö" * 900)
    comment = acknowledge_and_read("AB")
    assert len(comment) == 1000 and comment.endswith("…")


# Presses a random button that changes something, and returns its text. Questions get a yes.
PRESS_ANY = """window.confirm = () => true;
const buttons = [...document.querySelectorAll('main .actions button:enabled')].filter((b) => b.checkVisibility({visibilityProperty: true}));
const button = buttons[Math.floor(arguments[0] * buttons.length)];
button?.click();
return button?.innerText ?? '';"""


@pytest.mark.parametrize("seed", [1])
def test_two_browsers_agree_with_the_api_after_random_actions(port, browser, seed):
    """The one who acts has a page that is out of date by the other's last action."""
    rng = random.Random(seed)
    name = f"Random{seed}"
    selected = "filter=alertname%3D" + name
    pages = [fire(port, name, n=str(n)) for n in range(2)]
    pages += [f"#/alerts?{selected}&silenced=true", f"#/silences?{selected}"]
    browsers = [browser, browser_of(port, "bob")]

    def expected(page):
        """Returns a selector, and the sorted texts that it must have."""
        if page.startswith("#/silences"):
            stored = get_json(port, "/api/v2/silences?" + selected)
            authors = [s["createdBy"] for s in stored if s["status"]["state"] == "active"]
            return ".row:not(.gone) .head > .dim", sorted(authors)

        # The records are compared, so that the endpoints behind the pages are tested too.
        alerts = get_json(port, "/api/v2/alerts?" + selected)
        stored = [s for s in get_json(port, "/api/v2/silences") if s["status"]["state"] == "active"]
        acks = lambda a: [
            s["createdBy"]
            for s in stored
            if a["fingerprint"] in s.get("annotations", {}).get("ack_alerts", "")
        ]
        if page.startswith("#/alerts"):
            texts = []
            for a in alerts:
                silenced = ["silenced"] * len(a["status"]["silencedBy"])
                texts += silenced or ["acknowledged by " + author for author in acks(a)]
            return ".members .state a", sorted(texts)
        [a] = (a for a in alerts if page.endswith(a["fingerprint"]))
        return ".taken-by:not(.silenced) a", sorted("Acknowledged by " + who for who in acks(a))

    def act(user):
        button = user.driver.execute_script(PRESS_ANY, rng.random())
        if button in ("Ack", "Extend", "Silence"):
            user.find("dialog :is(button.primary:enabled, .empty), dialog h2", "")
            is_empty = lambda: "is left to" in user.text()
            wait_for("the form", lambda: user.texts(SUBMIT) or is_empty())
            if user.texts(SUBMIT):
                user.press(SUBMIT, "")
            else:
                button = ""
        if button:
            user.find(".action-result p")
        user.driver.execute_script("document.querySelector('dialog')?.close()")
        return button

    for user in browsers:
        user.resize(1280, 800)
        user.errors()
    pressed = set()
    for _ in range(12):
        shown = {user: rng.choice(pages) for user in browsers}
        if rng.random() < 0.6:
            shown = dict.fromkeys(browsers, shown[browser])
        for user, page in shown.items():
            user.load(port, page)
            user.find(".members, .incident, .rows:not(.groups), .empty")
        for user in rng.sample(browsers, 2):
            pressed.add(act(user))

        for user, page in shown.items():
            css, texts = expected(page)
            user.refresh()
            wait_for(f"{texts} on {page}", lambda: sorted(user.texts(css)) == texts, deadline=20)  # noqa: B023

            # The browser logs each refusal, which the page has then shown.
            assert [e for e in user.errors() if "status of 409" not in e] == []
    assert {"Ack", "Silence", "Unacknowledge"} <= {text.split(" ")[0] for text in pressed}
