"""Tokens, users, scopes and the table of routes, and a server that has access control."""

import base64
import collections
import functools
import hashlib
import json
import os
import re

from harness.base import BIN, TOCSIN, Process, call, free_port, run, scratch, wait_for

QUIET = "route: {receiver: none, group_wait: 1h}\nreceivers: [{name: none}]\n"
METRICS = "scrape_configs: []\n"
ROLES = ("read", "send", "silence", "admin")
DEADLINE = 90
# bcrypt of "secret", cost 4.
SECRET = "$2b$04$wdTr0JedUidnsnE0pDGl/e/Rn/9VBv738dlYNb0PgK3niRbJU8q.C"
ALL_ENDPOINTS = (
    "--web.enable-lifecycle",
    "--web.enable-admin-api",
    "--web.enable-remote-write-receiver",
    "--web.enable-otlp-receiver",
)

Route = collections.namedtuple("Route", "method pattern path role")


@functools.cache
def routes():
    """Returns one Route for each method of each entry of the route tables. No role permits /ack,
    which alerting/ack_link_test.py covers."""
    code, page, _ = run([os.path.join(BIN, "gen_docs"), "routes"])
    assert code == 0
    return [
        Route(method, pattern, re.sub(r"[:*]\w+", "x", pattern), role)
        for methods, pattern, role in re.findall(r"^\| (\S+) \| `(\S+)` \| (\w*) \|", page, re.M)
        for method in methods.split(",")
        if (pattern, role) != ("/ack", "link")
    ]


def bearer(name):
    return {"Authorization": f"Bearer token-of-{name}"}


def basic(user, password="secret"):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def token(name, *roles):
    digest = hashlib.sha256(f"token-of-{name}".encode()).hexdigest()
    return {"name": name, "sha256": digest, "roles": list(roles)}


def with_tokens(control=None, **keys):
    """Returns a web configuration with one token for each role, and the token "none"."""
    tokens = [token(role, role) for role in ROLES] + [token("none")]
    return {"access_control": {"tokens": tokens, **(control or {})}, **keys}


def replace_file(path, content):
    with open(path + ".new", "w", encoding="utf-8") as f:
        f.write(content if isinstance(content, str) else json.dumps(content, indent=1))
    os.rename(path + ".new", path)
    return path


class Service(Process):
    """A server, or a Thanos component if `command` names one, with a web configuration."""

    def __init__(
        self, web, config=QUIET, flags=(), command=None, prefix="", listeners=1, wait=True
    ):
        directory = scratch()
        self.web = replace_file(directory + "/web.yml", web)
        self.ports = [free_port() for _ in range(listeners)]
        self.port, self.prefix = self.ports[0], prefix
        if command:
            argv = [command, f"--http-address=127.0.0.1:{self.port}", f"--http.config={self.web}"]
        else:
            argv = [
                "--config.file=" + replace_file(directory + "/tocsin.yml", config),
                f"--web.config.file={self.web}",
                f"--web.route-prefix={prefix or '/'}",
                f"--storage.path={directory}/data",
                "--cluster.listen-address=",
                *[f"--web.listen-address=127.0.0.1:{port}" for port in self.ports],
            ]
            if config == METRICS:
                argv.append(f"--storage.tsdb.path={directory}/tsdb")
        super().__init__([TOCSIN, *argv, "--log.format=json", *flags], name="tocsin")

        if wait:
            path = "/-/healthy" if command else "/-/ready"
            self.wait_until_served(path)
        if wait and METRICS in config:
            self.wait_until_served("/api/v1/labels")

    def wait_until_served(self, path):
        def served():
            if not self.alive():
                raise SystemExit(self.output())
            return any(self.status("GET", path, h) == 200 for h in (bearer("read"), basic("ann")))

        wait_for(path, served, deadline=DEADLINE)

    def request(self, method, path, headers=None, body=None):
        return call(self.port, method, self.prefix + path, body, headers)

    def status(self, method, path, headers=None, body=None):
        return self.request(method, path, headers, body)[0]

    def get(self, path, headers=None):
        status, _, body = self.request("GET", path, headers or bearer("read"))
        assert status == 200, (path, status, body)
        return json.loads(body)

    def records(self, count):
        """Waits for at least `count` audit records, and returns all of them."""

        def parse():
            lines = [x for x in self.output().splitlines() if '"component":"audit"' in x]
            return len(lines) >= count and [[json.loads(line) for line in lines]]

        return wait_for(f"{count} audit records", parse, deadline=DEADLINE)[0]


DB = {"roles": ["read", "silence"], "scope": {"team": "db"}}
PROXY = {
    "trusted_addresses": ["127.0.0.1"],
    "user_header": "X-User",
    "groups_header": "X-Groups",
    "default_roles": ["read"],
    "users": [{"name": "dba", **DB}],
    "groups": [
        {"name": "db", **DB},
        {"name": "web-test", "roles": ["silence"], "scope": {"team": "web", "env": "test"}},
        {"name": "staff", "roles": ["read"]},
        {"name": "sre", "roles": ["silence"]},
    ],
}
ACCESS = {
    "unauthenticated_probes": True,
    "basic_auth_users": {"ann": SECRET},
    "access_control": {
        "tokens": [token("admin", "admin"), {**token("db"), **DB}],
        "users": [{"name": "ann", **DB}],
        "proxy": PROXY,
    },
}


def client(server, headers):
    def request(method, path, body=None, status=200):
        code, _, text = call(server.port, method, "/api/v2" + path, body, headers)
        assert code == status, (method, path, body, text)
        return json.loads(text) if code == 200 and text else text.decode()

    return request
