"""Tests the report page of a shadow in a real browser, at desktop and phone width."""

import pytest

from harness.base import (
    TOCSINCTL,
    Server,
    alert,
    call,
    free_port,
    post_alerts,
    run,
    skip_missing,
    wait_for,
)
from harness.ui_lib import HOSTILE, Browser

pytestmark = pytest.mark.extended

BROKEN_TEMPLATE = """
route: {receiver: pager, group_by: [team], group_wait: 0s}
receivers:
- name: pager
  pagerduty_configs: [{url: "http://127.0.0.1:1", routing_key: k, description: '{{ template "absent" }}'}]
"""


def test_ui_shadow_report_lists_errors_and_gaps():
    """The shadow uses an undefined template and cannot reach its peer. The page must show both
    problems, with the same headline as tocsinctl, and link to the explanation of the alert."""
    flags = [f"--shadow.peer=127.0.0.1:{free_port()}", "--shadow.poll-interval=500ms"]
    server = Server(BROKEN_TEMPLATE, extra=flags)
    if b'id="app"' not in call(server.port, "GET", "/").body:
        skip_missing("esbuild, which builds the web UI")
    post_alerts(server.port, alert("DiskFull", {"team": HOSTILE}))
    report = lambda: call(server.port, "GET", "/api/v2/tocsin/shadow").body
    wait_for("the error and the gap", lambda: b"absent" in report() and b"unreachable" in report())

    out = run([TOCSINCTL, f"--url=http://127.0.0.1:{server.port}", "shadow", "report"]).stdout
    headline = out.splitlines()[0]
    assert headline.startswith("Production is unreachable") and "differs" in headline

    browser = Browser()
    for size in ("desktop", "phone"):
        browser.phone(size == "phone")
        browser.load(server.port, "#/shadow")
        browser.see(
            "This server is a shadow", "Rendering errors: 1", "absent", "connection refused"
        )
        assert browser.texts(".shadow-different h2") == [headline]
        assert browser.violations() == []
        assert browser.driver.execute_script(
            "return document.documentElement.scrollWidth <= innerWidth"
        )
        browser.shot(f"shadow-{size}")
        browser.press(".shadow-panel a", "Why")
        assert "&time=" in browser.driver.current_url
        browser.see("DiskFull", "absent", "its own notifications were not sent")
    assert browser.errors() == []
