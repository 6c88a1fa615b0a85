"""Tests in a real browser, on a desktop and on a phone, what ann is shown when bob was faster, and
how the forms for silences and acknowledgements report bad input. The expected values come from
docs/guides/silences.md."""

import json
import pathlib
import time

import pytest

from harness.access_lib import ACCESS, bearer, client
from harness.base import (
    alert,
    call,
    get_json,
    post_alerts,
    post_silence,
    rfc3339,
    scratch,
    seconds,
    silence,
)
from harness.ui_lib import Keys, LoginProxy, SharedServer, acknowledge, acknowledgers, browser_of

pytestmark = [pytest.mark.extended, pytest.mark.busy]

CONFIG = """
global: {resolve_timeout: 1h}
route: {receiver: r, group_by: [alertname]}
receivers: [{name: r}]
"""
SUBMIT = "form.silence button.primary:enabled"
HOUR = 3600


@pytest.fixture(scope="module")
def port():
    return SharedServer(CONFIG).port


@pytest.fixture(scope="module")
def shared_browser(port):
    return browser_of(port, "ann")


@pytest.fixture(params=["desktop", "phone"])
def size(request):
    return request.param


@pytest.fixture
def browser(shared_browser, size):
    shared_browser.phone(size == "phone")
    return shared_browser


@pytest.fixture
def name(request, size):
    """An alert name for this test alone."""
    return f"Case{request.function.__code__.co_firstlineno}{size}"


def running(port, name):
    found = get_json(port, "/api/v2/silences?filter=alertname%3D" + name)
    return [s for s in found if s["status"]["state"] != "expired"]


def narrow(port, name, **labels):
    """Replaces the silence as bob, and returns the new ID."""
    [old] = running(port, name)
    matchers = silence({"alertname": name, **labels})["matchers"]
    return post_silence(port, old | {"matchers": matchers, "createdBy": "bob"})


def test_edit_of_a_replaced_silence_continues_with_its_successor(port, browser, name, size):
    old = post_silence(port, silence({"alertname": name}))
    browser.load(port, f"#/silences/{old}/edit")
    browser.type("[name=comment]", "mine")
    narrow(port, name, rack="1")
    new = narrow(port, name, instance="db1")
    browser.press(SUBMIT, "Save")
    browser.see_in_view(".failure", "the silence has been replaced")
    browser.see('instance="db1"} by bob', "Replaced: you are now editing")
    assert browser.find(".failure a").get_attribute("href").endswith(new)
    browser.shot("replaced silence " + size)
    assert browser.violations() == []

    browser.press(SUBMIT, "Save")
    browser.see("Affected alerts")
    [saved] = running(port, name)
    assert (saved["id"], saved["comment"], len(saved["matchers"])) == (new, "mine", 2)
    browser.load(port, "#/silences/" + old)
    browser.see("Replaced by another silence")


def test_retry_does_not_bring_back_a_new_silence_that_was_narrowed(port, browser, name):
    browser.load(port, "#/silences/new?filter=alertname%3D" + name)
    browser.lose_next_response()
    browser.press(SUBMIT, "Silence")
    browser.see("not responding")
    new = narrow(port, name, instance="db1")
    for _ in range(2):
        browser.press(".failure button", "✕")
        browser.press(SUBMIT, "Silence")
        browser.see_in_view(".failure", "the silence has been replaced")
    assert [s["id"] for s in running(port, name)] == [new]


def test_buttons_of_a_replaced_silence_change_nothing(port, browser, name):
    post_silence(port, silence({"alertname": name}))
    for button, outcome in ("+1h", "Not saved"), ("Expire", "Not expired"):
        browser.load(port, "#/silences?filter=alertname%3D" + name)
        browser.find(".row button", button)
        narrow(port, name, button=button)
        before = running(port, name)
        browser.press(".row button", button)
        browser.see_in_view(".failure", outcome + ": the silence has been replaced")
        assert running(port, name) == before


def test_period_or_end_by_a_colleague_is_not_undone_by_saving_again(port, browser, name):
    id = post_silence(port, silence({"alertname": name}))
    browser.load(port, f"#/silences/{id}/edit")
    browser.press("button", "1w")
    end = int(time.time()) + 600
    post_silence(port, running(port, name)[0] | {"endsAt": rfc3339(end)})
    browser.press(SUBMIT, "Save")
    browser.see("Choose which duration to keep")
    assert browser.texts(SUBMIT) == []
    browser.press("button", "Keep theirs")
    browser.press(SUBMIT, "Save")
    browser.see("Affected alerts")
    assert [seconds(s["endsAt"]) for s in running(port, name)] == [end]

    browser.press("a", "Edit")
    browser.type("[name=comment]", "mine")
    call(port, "DELETE", "/api/v2/silence/" + id)
    browser.keys(Keys.ENTER)
    browser.see("has already expired", "creates it again")
    browser.keys(Keys.ENTER)
    browser.see("has already expired")
    assert running(port, name) == []


def test_card_that_a_colleague_has_handled_names_the_colleague(port, browser, name, size):
    def open_dialog(button, meanwhile):
        browser.load(port, "#/alerts?filter=alertname%3D" + name)
        browser.find(".groups > .row", name)
        meanwhile()
        browser.press_in_card(name, button)

    post_alerts(port, alert(name))
    open_dialog("Ack", lambda: acknowledge(port, "filter=alertname%3D" + name, "cem"))
    browser.see_in_view("dialog .taken-by", "Acknowledged by cem until")

    end = time.time() + 2 * HOUR
    body = silence({"alertname": name}, ends=end) | {"createdBy": "bob"}
    open_dialog("Silence", lambda: post_silence(port, body))
    browser.see_in_view("dialog .taken-by", "Silenced by bob until")
    browser.see(time.strftime("%H:%M", time.gmtime(end)))
    browser.shot("already silenced " + size)

    call(port, "DELETE", "/api/v2/silence/" + running(port, name)[0]["id"])
    open_dialog("Silence", lambda: post_alerts(port, alert(name, ends=time.time())))
    browser.see("These alerts have ended.")


def test_extension_does_not_take_over_from_a_colleague_unseen(port, browser, name, size):
    post_alerts(port, alert(name))
    id = acknowledge(port, "filter=alertname%3D" + name, "ann", duration="1h")
    browser.load(port, "#/silences/" + id)
    browser.press("button", "Extend")
    browser.type("[name=comment]", "disk")
    change = {"id": id, "createdBy": "bob", "duration": "2h", "comment": "cable"}
    call(port, "POST", "/api/v2/tocsin/acks", change)
    browser.press(SUBMIT, "Extend")
    browser.see_in_view("dialog .failure", "has been changed. It is now by bob")
    assert browser.find(".failure a").get_attribute("href").endswith(id)
    assert acknowledgers(port, name) == ["bob"]
    browser.shot("ack conflict " + size)

    browser.press("button", "Keep both")
    browser.press(SUBMIT, "Take over")
    browser.see("The acknowledgement now ends at")
    assert get_json(port, "/api/v2/silence/" + id)["comment"] == "cable; disk"


def test_ack_lasts_30_minutes_in_any_spelling(port, browser, name):
    post_alerts(port, alert(name))
    browser.load(port, "#/alerts?filter=alertname%3D" + name)
    browser.press_in_card(name, "Ack")
    for text, preset in ("1 Hour", "1h"), ("3h 60 minutes", "4h"), ("30 min", "30m"):
        browser.type("[aria-label=Duration]", text)
        browser.find("dialog [aria-pressed=true]", preset)
    browser.press(SUBMIT, "Acknowledge")
    browser.see("You have acknowledged")
    [ack] = get_json(port, "/api/v2/tocsin/groups?filter=alertname%3D" + name)["acks"].values()
    assert seconds(ack["expiresAt"]) - time.time() == pytest.approx(1800, abs=60)


def test_tabs_count_the_silences_that_match_the_search(port, browser, name):
    later = time.time() + HOUR
    post_silence(port, silence({"job": "other"}))
    post_silence(port, silence({"alertname": name}, starts=later, ends=later + HOUR))
    browser.load(port, "#/silences?search=" + name)
    browser.see("active 0", "pending 1", "expired 0")


def test_errors_of_the_silence_form_name_its_fields(port, browser):
    for matcher, problem in ("a%3D~%22(%22", "invalid regular"), ("a%3D%22%22", "at least one"):
        browser.load(port, "#/silences/new?filter=" + matcher)
        browser.press(SUBMIT, "Silence")
        browser.see_in_view(".failure", "Matchers: " + problem)

    browser.type("[aria-label=Duration]", "999999y")
    browser.press(SUBMIT, "Silence")
    browser.see_in_view(".failure", "Duration: enter")


@pytest.fixture(scope="module")
def shared_ack():
    """Returns the port of a user with a scope, and an acknowledgement that covers two teams."""
    access = pathlib.Path(scratch(), "access.yml")
    access.write_text(json.dumps(ACCESS))
    server = SharedServer(CONFIG, extra=[f"--web.access-file={access}"])
    admin = client(server, bearer("admin"))
    admin("POST", "/alerts", [alert("Both", {"team": team}) for team in ("db", "web")])
    fingerprints = [a["fingerprint"] for a in admin("GET", "/alerts")]
    id = admin("POST", "/tocsin/acks", {"fingerprints": fingerprints})["id"]
    return LoginProxy(server.port, "dba").port, id


def test_acknowledgement_beyond_the_scope_says_why_it_has_no_buttons(shared_ack, browser, size):
    port, id = shared_ack
    for page in "#/silences/" + id, "#/notification?receiver=r", "#/alerts":
        browser.load(port, page)
        browser.find(".dim", "it covers alerts outside your scope")
        assert "Unacknowledge" not in browser.text()
        browser.shot(f"ack scope {page[:8]} {size}")
