"""Tests the pages that try out a configuration, at desktop and phone width."""

import functools

from ui_lib import *

WIDTHS = pytest.mark.parametrize("phone", [False, True], ids=["desktop", "phone"])


@functools.cache
def fixture():
    sink = Sink(respond=lambda n, path, body: 401 if path == "/chat" else 200)
    server = Replica(sink, extra=["--web.enable-remote-write-receiver"])
    browser = Browser()
    server.wait_ready()
    if b'id="app"' not in call(server.port, "GET", "/")[2]:
        skip_missing("npm or esbuild, which build the web UI")
    return sink, server, browser


def fill(browser, label, value):
    browser.driver.execute_script(
        """arguments[0].value = arguments[1];
        for (const type of ['input', 'change']) arguments[0].dispatchEvent(new Event(type))""",
        browser.find("label", label).find_element(By.CSS_SELECTOR, "textarea, select, input"),
        value,
    )


def check_page(browser, name):
    browser.shot(name)
    assert browser.violations() == []
    assert browser.driver.execute_script(
        "return document.documentElement.scrollWidth <= document.documentElement.clientWidth"
    )


@WIDTHS
def test_receiver_is_previewed_and_then_notified(phone):
    sink, server, browser = fixture()
    name = f"Trial{phone}"
    received = lambda: [b for b in sink.bodies() if name in str(b)]
    browser.phone(phone)
    browser.load(server.port, "#/routes")
    browser.press("a", "Test a receiver")
    fill(browser, "Receiver", "chat")
    fill(browser, "Labels", "no pair")
    browser.press("button", "Preview")
    browser.see("Labels, line 1")

    fill(browser, "Labels", f"alertname={name}\nnote={HOSTILE}")
    browser.press("button", "Preview")
    browser.see("Preview, not sent", f'"alertname": "{name}"', "POST <secret>")
    assert received() == []

    browser.driver.execute_script("window.confirm = () => true")
    browser.press("button", "Send test")
    browser.see("Failed", "HTTP 401")
    assert len(received()) == 1 and browser.driver.title != "owned"
    check_page(browser, f"receiver test {phone}")
