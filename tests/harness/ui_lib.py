"""A browser driver and the servers for the web UI tests: two combined-mode replicas, one working
and one failing receiver, and a target that is down. They are started once, and each test uses its
own labels. Screenshots are saved in build/ui-shots for manual review.
"""

import atexit
import http.client
import json
import os
import re
import time

import pytest

from harness.base import (
    ROOT,
    Server,
    call,
    free_port,
    get_json,
    preload_library,
    require_program,
    scratch,
    skip_missing,
    wait_for,
)
from harness.http_lib import HttpHandler, HttpServer

webdriver = pytest.importorskip(
    "selenium.webdriver", reason="optional program is missing: selenium"
)
from selenium.common import exceptions  # noqa: E402
from selenium.webdriver.common.by import By  # noqa: E402
from selenium.webdriver.common.keys import Keys  # noqa: E402
from selenium.webdriver.support.expected_conditions import alert_is_present  # noqa: E402

SHOTS = os.path.join(ROOT, "build", "ui-shots")
AXE = os.path.join(ROOT, "build", "ui", "node_modules", "axe-core", "axe.min.js")
WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"]
SCROLL_TO_CENTER = "arguments[0].scrollIntoView({block: 'center'})"
HOSTILE = '<img src=x onerror=document.title="owned"> "quotes" \\ + ü'
CONFIG = """
global: {resolve_timeout: 1h, scrape_interval: 1s, evaluation_interval: 1s}
route:
  receiver: pager
  group_by: [alertname, cluster]
  group_wait: 0s
  group_interval: 2s
  routes:
  - {receiver: oncall, matchers: ['alertname="DiskFull"']}
  - {receiver: chat, matchers: ['severity="warning"']}
  - {receiver: nobody, matchers: ['alertname="Nowhere"']}
  - {receiver: pager, matchers: ['alertname="Night"'], active_time_intervals: [never]}
  - {receiver: "db+(eu)", matchers: ['team="db"']}
receivers:
- {name: "db+(eu)", webhook_configs: [{url: "%(sink)s", payload: {receiver: db, name: '{{ .GroupLabels.alertname }}', link: '{{ template "tocsin.groupURL" . }}'}}]}
- {name: pager, webhook_configs: [{url: "%(sink)s"}]}
- {name: oncall, webhook_configs: [{url: "%(sink)s"}]}
- {name: chat, webhook_configs: [{url: "%(sink)schat"}]}
- {name: nobody}
inhibit_rules: [{source_matchers: ['alertname="Source"'], target_matchers: ['alertname="Target"']}]
time_intervals: [{name: never, time_intervals: [{years: ['1999']}]}]
scrape_configs:
- {job_name: self, static_configs: [{targets: ["127.0.0.1:%(port)d"]}]}
- {job_name: gone, static_configs: [{targets: ["127.0.0.1:1", "127.0.0.2:1", "127.0.0.3:1"]}]}
- {job_name: spare, static_configs: [{targets: ["127.0.0.1:2"]}], relabel_configs: [{target_label: role, replacement: spare}, {source_labels: [role], regex: spare, action: drop}]}
rule_files: [rules.yml]
"""
RULES = """
groups:
- name: demo
  rules:
  - {alert: TargetDown, expr: up == 0, labels: {severity: critical}, annotations: {summary: "{{ $labels.job }} does not answer"}}
  - {record: "job:up:sum", expr: sum by (job) (up)}
"""


class UiServer(Server):
    """A combined server with CONFIG and RULES. It joins `peer` and scrapes it, or else itself."""

    shared = True

    def __init__(self, sink, peer=None, extra=()):
        directory = scratch()
        self.port = free_port()
        self.gossip = free_port()
        with open(os.path.join(directory, "rules.yml"), "w", encoding="utf-8") as f:
            f.write(RULES)
        config = CONFIG % {"sink": sink.url, "port": peer.port if peer else self.port}
        flags = [
            f"--storage.tsdb.path={directory}/tsdb",
            "--cluster.settle-timeout=1s",
            "--cluster.peer-timeout=1s",
            "--cluster.peer-name=" + ("node-b" if peer else "node-a"),
            f"--web.external-url=http://127.0.0.1:{self.port}/",
            *([f"--cluster.peer=127.0.0.1:{peer.gossip}"] if peer else []),
            *extra,
        ]
        super().__init__(
            config,
            directory,
            self.port,
            cluster=f"127.0.0.1:{self.gossip}",
            extra=flags,
            wait=False,
        )


class SharedServer(Server):
    """A server that the tests of one module share. They are skipped if it lacks the web UI."""

    shared = True

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        page = call(self.port, "GET", "/")
        if page.status != 401 and b'id="app"' not in page.body:
            skip_missing("esbuild, which builds the web UI")


def acknowledge(port, query, author, **fields):
    """Acknowledges the alerts that the query selects, and returns the ID."""
    alerts = get_json(port, "/api/v2/alerts?" + query)
    body = {"fingerprints": [a["fingerprint"] for a in alerts], "createdBy": author, **fields}
    response = call(port, "POST", "/api/v2/tocsin/acks", body)
    assert response.status == 200, response.body
    return json.loads(response.body)["id"]


def acknowledgers(port, name):
    acks = get_json(port, "/api/v2/tocsin/groups?filter=alertname%3D" + name)["acks"]
    return sorted(ack["createdBy"] for ack in acks.values())


def browser_of(port, author):
    """Returns a browser that knows the user's name and shows times in UTC."""
    browser = Browser()
    browser.load(port, "#/help")
    script = "localStorage.defaultCreator = arguments[0]; localStorage.zone = 'UTC'"
    browser.driver.execute_script(script, author)
    return browser


class LoginProxy:
    """A proxy that serves the web UI below /am/ as an authenticated user, and forbids expiring
    silences.
    """

    def __init__(self, port, user):
        class Handler(HttpHandler):
            protocol_version = "HTTP/1.1"

            def forward(self):
                if self.command == "DELETE":
                    return self.respond(403, b"Ask the team that owns it.")
                target = http.client.HTTPConnection("127.0.0.1", port, timeout=20)
                headers = {
                    k: v
                    for k, v in self.headers.items()
                    if k.lower() not in ("host", "x-user", "connection")
                }
                target.request(
                    self.command,
                    self.path.removeprefix("/am"),
                    self.read_body(),
                    {**headers, "X-User": user},
                )
                response = target.getresponse()
                forwarded = {
                    k: v
                    for k, v in response.getheaders()
                    if k.lower() not in ("transfer-encoding", "content-length", "connection")
                }
                return self.respond(response.status, response.read(), **forwarded)

            do_GET = do_POST = do_DELETE = forward

        self.port = HttpServer(Handler).port


class Browser:
    def __init__(self, *arguments):
        options = webdriver.ChromeOptions()
        options.binary_location = require_program("chromium")
        for a in (
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--disable-extensions",
            "--disable-sync",
            "--disable-background-networking",
            "--disable-component-update",
            "--no-first-run",
            f"--user-data-dir={scratch()}",
            *arguments,
        ):
            options.add_argument(a)
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        service = webdriver.chrome.service.Service(
            require_program("chromedriver"),
            env={**os.environ, "LD_PRELOAD": preload_library("no_network_changes")},
        )
        self.driver = webdriver.Chrome(service=service, options=options)
        atexit.register(self.driver.quit)
        self.driver.execute_cdp_cmd("Performance.enable", {"timeDomain": "threadTicks"})
        self.phone(False)
        os.makedirs(SHOTS, exist_ok=True)

    def phone(self, small):
        """Emulates a 360-pixel phone with the dark theme, or a laptop with the light theme."""
        self.resize(*((360, 740, "dark") if small else (1300, 850)))

    def resize(self, width, height, theme="light"):
        self.driver.execute_cdp_cmd(
            "Emulation.setDeviceMetricsOverride",
            {
                "width": width,
                "height": height,
                "deviceScaleFactor": 1,
                "mobile": width < 500,
            },
        )
        self.driver.execute_cdp_cmd(
            "Emulation.setEmulatedMedia",
            {"features": [{"name": "prefers-color-scheme", "value": theme}]},
        )

    def open(self, port, address):
        self.driver.get(f"http://127.0.0.1:{port}/{address}")

    def load(self, port, address):
        """Like open(), but discards the previous page even if only the fragment differs."""
        self.driver.get("about:blank")
        self.open(port, address)

    def press(self, css, text):
        """Like click(), for an element that may still move while the page loads."""
        self.driver.execute_script("arguments[0].click()", self.find(css, text))

    def press_in_card(self, text, button):
        """Presses a button of the alert group whose card has the text."""
        self.driver.execute_script(
            "[...arguments[0].querySelectorAll('button')].find((b) => b.textContent === arguments[1]).click()",
            self.find(".groups > .row", text),
            button,
        )

    def click_in_place(self, element, count, pause=0.15):
        """Clicks repeatedly at the element's current position, whatever is there by then. The
        browser takes the clicks as a double or triple click."""
        script = """arguments[0].scrollIntoView({block: 'nearest'});
            const box = arguments[0].getBoundingClientRect();
            return {x: box.left + box.width / 2, y: box.top + box.height / 2}"""
        mouse = self.driver.execute_script(script, element)
        send = lambda **event: self.driver.execute_cdp_cmd(
            "Input.dispatchMouseEvent", mouse | event
        )
        send(type="mouseMoved")
        for number in range(1, count + 1):
            send(type="mousePressed", button="left", clickCount=number)
            send(type="mouseReleased", button="left", clickCount=number)
            time.sleep(pause)

    def type(self, css, *keys):
        """Replaces the text of a field by typing."""
        self.find(css).send_keys(Keys.CONTROL + "a" + Keys.NULL + Keys.BACKSPACE, *keys)

    def keys(self, *keys):
        webdriver.ActionChains(self.driver, 0).send_keys(*keys).perform()

    def copy(self, button):
        """Presses a button, and returns what it copies to the clipboard."""
        self.driver.execute_script("navigator.clipboard.writeText = (t) => (window.copied = t)")
        self.press("button", button)
        return self.driver.execute_script("return window.copied")

    def fill(self, label, value):
        self.driver.execute_script(
            """arguments[0].value = arguments[1];
            for (const type of ['input', 'change']) arguments[0].dispatchEvent(new Event(type))""",
            self.find("label", label).find_element(By.CSS_SELECTOR, "textarea, select, input"),
            value,
        )

    def text(self):
        return self.driver.execute_script("return document.body.innerText")

    def texts(self, css):
        """Returns the text of each element that matches, with its white space collapsed."""
        script = "return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText)"
        return [" ".join(text.split()) for text in self.driver.execute_script(script, css)]

    def see(self, *texts, deadline=20):
        def all_there():
            text = self.text()
            return all(t in text for t in texts)

        try:
            wait_for(f"{texts}", all_there, deadline=deadline, every=0.05)
        except AssertionError as e:
            self.shot("failed")
            raise AssertionError(
                f"{e} on {self.driver.current_url}: {self.text()[:1000]!r}"
            ) from None

    def find(self, css, text=""):
        visible = lambda: self.driver.execute_script(
            """return [...document.querySelectorAll(arguments[0])]
            .filter((e) => e.checkVisibility() && (e.innerText ?? '').includes(arguments[1]))""",
            css,
            text,
        )
        return wait_for(
            f"{css} with {text!r} on {self.driver.current_url}", visible, deadline=20, every=0.05
        )[0]

    def click(self, css, text=""):
        """Clicks an element. If it is behind a fixed bar, the page is scrolled as a user would."""

        def attempt():
            element = self.find(css, text)
            try:
                element.click()
                return True
            except exceptions.ElementClickInterceptedException:
                self.driver.execute_script(SCROLL_TO_CENTER, element)
            except exceptions.StaleElementReferenceException:
                pass  # A refresh has replaced the element.
            return False

        wait_for(f"a click on {css} with {text!r}", attempt, deadline=20, every=0.05)

    def assert_on_first_screen(self, css, text):
        """Checks that an element can be seen without scrolling, and that no bar covers it."""
        script = """const box = arguments[0].getBoundingClientRect();
            const top = document.elementFromPoint(box.left + box.width / 2, box.bottom - 2);
            return scrollY === 0 && box.right <= innerWidth && arguments[0].contains(top)"""
        assert self.driver.execute_script(script, self.find(css, text)), text

    def see_in_view(self, css, text):
        """Waits until all of an element is in the window, and nothing covers it."""
        script = """const [css, text] = arguments;
            return [...document.querySelectorAll(css)].some((e) => {
                const box = e.getBoundingClientRect(), x = box.left + box.width / 2;
                return e.innerText.includes(text) && box.left >= 0 && box.right <= innerWidth &&
                    [box.top + 4, box.bottom - 4].every((y) => e.contains(document.elementFromPoint(x, y)));
            })"""
        wait_for(
            f"{css} with {text!r} in view",
            lambda: self.driver.execute_script(script, css, text),
            deadline=20,
            every=0.05,
        )

    def shots(self, name):
        """Takes screenshots at a phone's size and at 1280 pixels, where it stays."""
        self.phone(True)
        self.shot(name + " phone")
        self.resize(1280, 800)
        self.shot(name + " 1280")

    def shot(self, name):
        self.driver.save_screenshot(
            os.path.join(SHOTS, re.sub(r"[^a-z0-9]+", "-", name.lower()).strip("-") + ".png")
        )

    def agree(self, accept=True):
        """Responds to the page's confirmation dialog and returns its text."""
        prompt = wait_for(
            "a question", lambda: alert_is_present()(self.driver), deadline=20, every=0.05
        )
        text = prompt.text
        (prompt.accept if accept else prompt.dismiss)()
        return text

    def lose_next_response(self):
        """The next request that changes something reaches the server, but gets no response."""
        self.driver.execute_script(
            """const real = fetch;
            window.fetch = async (url, options) => {
                const response = await real(url, options);
                if (!options.method) return response;
                window.fetch = real;
                throw new TypeError("connection lost");
            };"""
        )

    def refresh(self):
        """Triggers a refresh, as when the tab becomes visible again."""
        self.driver.execute_script("document.dispatchEvent(new Event('visibilitychange'))")

    def after(self, script, text):
        """Runs the script, and waits until the text is painted. Unlike see() it does not poll, which would count as the page's work."""
        self.driver.execute_async_script(
            """const [text, done] = arguments, main = document.querySelector('main');
            new MutationObserver((_, self) => {
                if (main.textContent.includes(text)) self.disconnect(), requestAnimationFrame(() => setTimeout(done));
            }).observe(main, {subtree: true, childList: true, characterData: true});
            setTimeout(() => { %s })"""
            % script,
            text,
        )

    def metrics(self):
        return {
            m["name"]: m["value"]
            for m in self.driver.execute_cdp_cmd("Performance.getMetrics", {})["metrics"]
        }

    def heap(self):
        """Returns the live bytes of the script heap and the document."""
        self.driver.execute_cdp_cmd("HeapProfiler.collectGarbage", {})
        usage = self.driver.execute_cdp_cmd("Runtime.getHeapUsage", {})
        return usage["usedSize"] + usage.get("embedderHeapUsedSize", 0)

    def errors(self):
        return [e["message"] for e in self.driver.get_log("browser") if e["level"] == "SEVERE"]

    def requested(self):
        """Returns the URLs that were requested since the last call."""
        messages = (json.loads(e["message"])["message"] for e in self.driver.get_log("performance"))
        return [
            m["params"]["request"]["url"]
            for m in messages
            if m["method"] == "Network.requestWillBeSent"
        ]

    def violations(self):
        """Returns the WCAG A and AA violations that axe-core finds, one line each."""
        with open(AXE, encoding="utf-8") as f:
            if not self.driver.execute_script("return !!window.axe"):
                self.driver.execute_script(f.read())
        found = self.driver.execute_async_script(
            "const done = arguments[1]; axe.run({runOnly: arguments[0], resultTypes: ['violations']}).then((r) => done(r.violations.flatMap((v) => "
            "v.nodes.map((n) => `${v.id}: ${n.html.slice(0, 160)} ${n.any.concat(n.all).map((c) => c.message).join('; ').slice(0, 200)}`))))",
            WCAG,
        )
        return found
