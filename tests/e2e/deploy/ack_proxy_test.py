"""Answers pages as a phone would, with three replicas from `init`, the HAProxy configuration that it
writes, and a real ntfy server. Only addresses, paths and timers differ from docs/guides/on-call.md.
"""

import concurrent.futures
import http.client
import json
import pathlib
import re
import ssl
import threading
import time
import urllib.parse

import pytest
import yaml

from harness.access_lib import basic
from harness.ack_link_lib import altered
from harness.base import (
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Process,
    Sink,
    alert,
    call,
    free_port,
    get_json,
    require_program,
    run,
    wait_for,
)

pytestmark = pytest.mark.extended

HOSTS = ["127.0.0.11", "127.0.0.12", "127.0.0.13"]
CALL_AFTER, SECONDARY_AFTER = 8, 12


def recipe(name, url, directory):
    text = pathlib.Path(ROOT, "config/recipes", name + ".yml").read_text()
    text = re.sub(r"/etc/tocsin/\S+?-token", f"{directory}/secrets/scrape-token", text)
    return yaml.safe_load(re.sub(r"url: https://[^/]+", "url: " + url, text))["receivers"][0]


def request(host, port, context, method, target, body=None, headers=None):
    connection = http.client.HTTPSConnection(host, port, context=context, timeout=30)
    try:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


class Team:
    def __init__(self, directory):
        self.directory, self.sink = directory, Sink()
        self.web_port, self.proxy_port, self.ntfy_port = free_port(), free_port(), free_port()
        flags = ["--shared-name=alerts.example.com", "--ack-name=localhost"]
        flags += ["--replica=" + ",".join(HOSTS), f"--receiver=webhook:{self.sink.url}secondary"]
        result = run([TOCSINCTL, "init", directory, *flags])
        assert result.returncode == 0, result
        self.cluster_ca = ssl.create_default_context(cafile=directory / "secrets/ca.crt")

        self.start_ntfy()
        self.write_config()
        gossip_port = free_port()
        self.replicas = {host: self.start_replica(host, gossip_port) for host in HOSTS}
        self.start_proxy()
        for host in HOSTS:
            wait_for(host, lambda host=host: self.has_joined(host), deadline=60, every=0.2)

    def start_ntfy(self):
        listen = f"--listen-http=127.0.0.1:{self.ntfy_port}"
        limit = "--visitor-request-limit-exempt-hosts=127.0.0.1"
        Process([require_program("ntfy"), "serve", listen, limit], "ntfy")
        wait_for("ntfy", lambda: get_json(self.ntfy_port, "/v1/health"), deadline=30)

    def local_text(self, name):
        text = (self.directory / "config" / name).read_text()
        text = text.replace("/etc/tocsin/secrets", f"{self.directory}/secrets")
        return text.replace("/etc/tocsin", f"{self.directory}/config")

    def write_config(self):
        """Keeps the alerting sections, because the targets of the others do not exist."""
        written = yaml.safe_load(self.local_text("tocsin.yml"))
        assert written["receivers"][0]["ack_link"]
        push = recipe("ntfy", f"http://127.0.0.1:{self.ntfy_port}", self.directory)
        del push["webhook_configs"][0]["http_config"]
        rotation = {"start": "2027-01-04 09:00", "every": "1w", "location": "UTC"}
        steps = [
            {"after": f"{CALL_AFTER}s", "receiver": "twilio-call"},
            {"after": f"{SECONDARY_AFTER}s", "receiver": "team"},
        ]
        timers = {"group_wait": "1s", "group_interval": "1s"}
        config = {
            "global": {"ack_link_url": f"{written['global']['ack_link_url']}:{self.proxy_port}"},
            "route": written["route"] | timers | {"receiver": "oncall", "escalation": steps},
            "receivers": [
                *written["receivers"],
                {"name": "oncall", "rotation": rotation | {"receivers": ["ntfy"]}},
                push | {"ack_link": True},
                recipe("twilio-call", self.sink.url[:-1], self.directory),
            ],
        }
        (self.directory / "config/alerting.json").write_text(json.dumps(config))

    def start_replica(self, host, gossip_port):
        text = self.local_text("flags").replace(":9094", f":{gossip_port}")
        command = [
            TOCSIN,
            f"--config.file={self.directory}/config/alerting.json",
            f"--storage.path={self.directory}/data/{host}",
            f"--web.listen-address={host}:{self.web_port}",
            f"--web.external-url=https://{host}:{self.web_port}",
            f"--cluster.listen-address={host}:{gossip_port}",
            f"--cluster.peer-name={host}",
        ]
        return Process(command, host, env=dict(re.findall(r"(?m)^(TOCSIN_[WC]\w+)=(.*)", text)))

    def start_proxy(self):
        """A self-signed certificate takes the place of one that phones trust."""
        proxy = self.directory / "proxy"
        names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"]
        key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        files = ["-keyout", "fullchain.pem.key", "-out", "fullchain.pem"]
        assert run(["openssl", "req", "-x509", *names, *key, *files], cwd=proxy).returncode == 0
        self.public_ca = ssl.create_default_context(cafile=proxy / "fullchain.pem")

        text = (proxy / "haproxy.cfg").read_text().replace(":9090", f":{self.web_port}")
        text = text.replace("bind :443", f"bind 127.0.0.1:{self.proxy_port}")
        text = text.replace("/etc/letsencrypt/live/localhost", str(proxy))
        text = text.replace("/etc/haproxy/tocsin-ca.crt", f"{self.directory}/secrets/ca.crt")
        (proxy / "local.cfg").write_text(re.sub(r"(?m)^ +(user|group) haproxy$", "", text))
        self.proxy = Process([require_program("haproxy"), "-f", proxy / "local.cfg"], "haproxy")
        wait_for("the proxy", lambda: self.tap("GET", "/")[0] == 404)

    def admin(self):
        return basic("admin", (self.directory / "admin/password").read_text().strip())

    def api(self, host, method, path, body=None):
        headers = self.admin() | {"Content-Type": "application/json"}
        body = body and json.dumps(body)
        status, text = request(host, self.web_port, self.cluster_ca, method, path, body, headers)
        assert status == 200, text
        return text and json.loads(text)

    def has_joined(self, host):
        cluster = self.api(host, "GET", "/api/v2/status")["cluster"]
        return cluster["status"] == "ready" and len(cluster["peers"]) == len(HOSTS)

    def tap(self, method, target, headers=None):
        return request("localhost", self.proxy_port, self.public_ca, method, target, None, headers)

    def page(self, name):
        """Fires an alert. Returns the target of its button, and the replica that sent it."""
        for host, replica in self.replicas.items():
            if replica.alive():
                self.api(host, "POST", "/api/v2/alerts", [alert(name)])

        def pushes():
            lines = call(self.ntfy_port, "GET", "/alerts/json?poll=1").body.splitlines()
            return [push for push in map(json.loads, lines) if name in push["title"]]

        ack, silence = wait_for("the push", pushes, every=0.2)[0]["actions"]
        assert (ack["action"], ack["method"]) == ("http", "POST")
        target = ack["url"].removeprefix(f"https://localhost:{self.proxy_port}")
        return target, urllib.parse.urlsplit(silence["url"]).hostname

    def steps(self, name):
        """Returns the time and the last path segment of each step for an alert."""
        calls = list(self.sink.calls)
        return [(at, path.split("/")[-1]) for at, path, _, body in calls if name.encode() in body]

    def active_acks(self):
        return self.api(HOSTS[-1], "GET", "/api/v2/silences")


def check_other_paths_fail(team, target):
    query = target.removeprefix("/ack")
    paths = ["/", "/metrics", "/-/ready", "/api/v2/alerts", "/ack/", "/ack/..", "/ACK", "/ack;x"]
    paths += ["/ack/../api/v2/alerts", "/ack%2f..%2fmetrics", "/ack/%2e%2e/metrics", "//ack"]
    paths += ["/x/../ack", "/metrics%2f..%2fack", "/./ack", "/%61ck", "/ack%3f", "/ack%00"]
    for path in paths:
        for method in ("GET", "POST"):
            assert team.tap(method, path + query, team.admin())[0] in (400, 404), path
    for method in ("PUT", "DELETE", "OPTIONS"):
        assert team.tap(method, target, team.admin())[0] == 405, method


def test_one_tap_stops_the_steps_on_every_replica(tmp_path):
    team = Team(tmp_path)
    target, _ = team.page("Answered")
    assert team.tap("GET", target)[0] == team.tap("HEAD", target)[0] == 200
    assert team.tap("POST", altered(target))[0] == 403
    check_other_paths_fail(team, target)
    assert not team.active_acks()
    assert "acknowledged by ntfy" in team.tap("POST", target)[1]
    tokens = [target[-32:]]

    # A flood opens a connection for each wrong link, while the next page is sent and answered.
    stop = threading.Event()

    def flood():
        statuses = set()
        while not stop.is_set():
            statuses.add(team.tap("POST", altered(target))[0])
        return statuses

    with concurrent.futures.ThreadPoolExecutor() as pool:
        floods = [pool.submit(flood) for _ in range(4)]
        try:
            flooded, _ = team.page("Flooded")
            assert "<h1>Acknowledged" in team.tap("POST", flooded)[1]
        finally:
            stop.set()
    assert all(future.result() == {403} for future in floods)

    orphaned, sender = team.page("Orphaned")
    team.replicas[sender].kill()
    assert "<h1>Acknowledged" in team.tap("POST", orphaned)[1]
    assert [team.tap("GET", orphaned)[0] for _ in HOSTS] == [200] * len(HOSTS)
    tokens += [flooded[-32:], orphaned[-32:]]

    # The steps of this later alert show that those of the others would have been due.
    fired_at = time.time()
    team.page("Ignored")
    wait_for("both steps", lambda: len(team.steps("Ignored")) >= 2, deadline=40)
    (called_at, first), (escalated_at, second) = team.steps("Ignored")
    assert (first, second) == ("Calls.json", "secondary")
    assert called_at - fired_at >= CALL_AFTER and escalated_at - fired_at >= SECONDARY_AFTER
    assert not [name for name in ("Answered", "Flooded", "Orphaned") if team.steps(name)]

    texts = [process.output() for process in (team.proxy, *team.replicas.values())]
    texts += [path.read_bytes().decode("latin-1") for path in tmp_path.rglob("*") if path.is_file()]
    assert not re.search("|".join(tokens), "\n".join(texts))
