"""Checks the reference pages, the OpenAPI description, the runbooks and the Grafana dashboard.

The expected values come from the programs: their help output, their route table, and a cluster of
two replicas in combined mode. The cluster scrapes itself and has notified, silenced and
acknowledged alerts, so that responses and dashboard queries are not empty.
"""

import itertools
import json
import math
import re
import urllib.parse
from pathlib import Path

from harness.base import (
    BIN,
    ROOT,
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

import gen_reference

API = "/api/v2/tocsin"
CONFIG = """
global: {{scrape_interval: 1s, evaluation_interval: 1s}}
scrape_configs:
- job_name: tocsin
  static_configs: [{{targets: ["127.0.0.1:{ports[0]}", "127.0.0.1:{ports[1]}"]}}]
rule_files: [{root}/deploy/mixin/alerts.yml]
time_intervals: [{{name: sunday, time_intervals: [{{weekdays: [sunday]}}]}}]
route:
  receiver: hook
  group_by: [team]
  group_wait: 0s
  group_interval: 1s
  repeat_interval: 1s
  routes: [{{matchers: [team=db]}}]
receivers:
- {{name: hook, webhook_configs: [{{url: "{hook}"}}]}}
- {{name: oncall, rotation: {{start: 2027-01-11, every: 1w, receivers: [hook]}}}}
heartbeats: [{{name: cron, timeout: 1h}}]
"""


def text_of(path):
    return Path(ROOT, path).read_text(encoding="utf-8")


def start_cluster():
    """Starts two replicas and returns the port of the first, once it has notified a group."""
    sink = Sink()
    ports, gossip = [free_port(), free_port()], [f"127.0.0.1:{free_port()}" for _ in range(2)]
    for port, address in zip(ports, gossip):
        Server(
            CONFIG.format(ports=ports, root=ROOT, hook=sink.url),
            port=port,
            cluster=address,
            extra=[
                f"--storage.tsdb.path={scratch()}",
                f"--cluster.peer={gossip[0]}",
                "--cluster.settle-timeout=0s",
                "--memory.limit=8GB",
                "--web.enable-admin-api",
            ],
        )

    post_silence(ports[0], silence({"alertname": "Silenced"}))
    post_alerts(
        ports[0],
        alert("DiskFull", {"team": "db", "severity": "critical"}, {"summary": "No space"}),
        alert("SlowQueries", {"team": "db"}),
        alert("Silenced", {"team": "web"}),
    )
    wait_for("a notification", sink.bodies, 60)
    return ports[0]


def test_generated_reference_pages_are_current():
    stale = [
        path.name
        for path, text in gen_reference.pages(BIN).items()
        if path.read_text(encoding="utf-8") != text
    ]
    assert not stale, f"{stale} in docs/ are stale; run {gen_reference.COMMAND}"


def test_metrics_reference_has_every_metric_of_the_source():
    sources = "".join(path.read_text(encoding="utf-8") for path in Path(ROOT, "src").rglob("*.c"))
    names = set(re.findall(r'"(tocsin_\w+)",', sources))
    assert len(names) > 50 and names == set(gen_reference.declared_metrics())


def test_metrics_reference_agrees_with_a_running_server():
    server = Server(
        "route: {receiver: r}\nreceivers: [{name: r}]\nremote_write: [{url: 'http://127.0.0.1:1'}]\n",
        cluster=f"127.0.0.1:{free_port()}",
        extra=["--cluster.settle-timeout=0s", f"--storage.tsdb.path={scratch()}"],
    )
    exposition = call(server.port, "GET", "/metrics")[2].decode()
    exposed = re.findall(r"^# HELP (tocsin_\w+) (.*)\n# TYPE \1 (\w+)$", exposition, re.M)
    declared = gen_reference.declared_metrics()
    assert len(exposed) > 40
    for name, help_text, kind in exposed:
        assert (declared[name].type, declared[name].help) == (kind, help_text), name


def test_every_alert_has_a_runbook():
    alerts = re.findall(r"- alert: (\w+)", text_of("deploy/mixin/alerts.yml"))
    runbooks = re.findall(r"^## (\w+)$", text_of("docs/guides/runbooks.md"), re.M)
    builtin = re.findall(r'"(Tocsin\w+)"', text_of("src/alert/builtin.c"))
    assert alerts and builtin and {*alerts, *builtin} <= set(runbooks)


def test_every_dashboard_query_returns_data():
    dashboard = json.loads(text_of("deploy/mixin/dashboard.json"))
    queries = [
        target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", [])
    ]
    for variable in dashboard["templating"]["list"]:
        if variable["type"] == "query":
            selector, label = re.fullmatch(
                r"label_values\((.*), (\w+)\)", variable["query"]
            ).groups()
            queries.append(f"count by ({label}) ({selector})")
    assert len(queries) > 20
    port, numbers = start_cluster(), itertools.count()

    def has_data(query):
        # The rates of incidents need new ones after the first scrape.
        post_alerts(port, alert(f"Incident{next(numbers)}", {"team": "jobs"}))
        for name, value in (("$job", "tocsin"), ("$instance", ".*"), ("$__rate_interval", "1m")):
            query = query.replace(name, value)
        result = get_json(port, "/api/v1/query?query=" + urllib.parse.quote(query))["data"][
            "result"
        ]
        return any(math.isfinite(float(series["value"][1])) for series in result)

    for query in queries:
        wait_for(f"data for {query}", lambda: has_data(query), 60, every=0.2)


# ---- OpenAPI ----

JSON_TYPES = {
    "array": list,
    "boolean": bool,
    "integer": int,
    "null": type(None),
    "number": (int, float),
    "object": dict,
    "string": str,
}


def load_openapi():
    try:
        import yaml
    except ImportError:
        skip_missing("PyYAML")
    return yaml.safe_load(text_of("docs/reference/openapi.yaml"))


def resolve(spec, node):
    """Follows a reference of the form #/components/KIND/NAME."""
    if "$ref" not in node:
        return node
    kind, name = node["$ref"].split("/")[2:]
    return spec["components"][kind][name]


def check_value(spec, schema, value, where):
    """Asserts that a value has the schema's types, and no member that the schema omits."""
    schema = resolve(spec, schema)
    if "oneOf" in schema:
        mismatches = []
        for alternative in schema["oneOf"]:
            try:
                check_value(spec, alternative, value, where)
            except AssertionError as mismatch:
                mismatches.append(mismatch)
        matches = len(schema["oneOf"]) - len(mismatches)
        assert matches == 1, f"{where} matches {matches} alternatives: {mismatches}"
        return

    types = schema["type"] if isinstance(schema["type"], list) else [schema["type"]]
    assert any(isinstance(value, JSON_TYPES[name]) for name in types), f"{where}: {value!r}"
    assert value in schema.get("enum", [value]), f"{where}: {value!r}"

    if isinstance(value, list):
        for item in value:
            check_value(spec, schema["items"], item, where + "[]")
    elif isinstance(value, dict):
        assert set(schema.get("required", [])) <= set(value), where
        for name, member in value.items():
            described = schema.get("properties", {}).get(name, schema.get("additionalProperties"))
            assert described, f"{where}.{name} is not in docs/reference/openapi.yaml"
            if described is not True:
                check_value(spec, described, member, f"{where}.{name}")


def test_openapi_lists_the_routes_of_the_server():
    routes = set(
        re.findall(r'\{ "([A-Z]+)", "/tocsin(/[^"]+)" \}', text_of("src/api/alertmanager/v2.c"))
    )
    routes = {(method, re.sub(r":(\w+)", r"{\1}", path)) for method, path in routes}
    paths = load_openapi()["paths"]
    assert routes == {(method.upper(), path) for path in paths for method in paths[path]}

    page = text_of("docs/reference/api.md")
    assert routes == set(re.findall(rf"^\| `([A-Z]+) {API}(/\S+)`", page, re.M))


def test_responses_match_the_openapi_schemas():
    """Calls the extension endpoints of a running cluster. request() checks each response against
    the schema that openapi.yaml gives for its status."""
    spec = load_openapi()
    port = start_cluster()
    shadow = Server(
        "route: {receiver: r}\nreceivers: [{name: r}]\n", extra=["--shadow.peer=127.0.0.1:1"]
    )
    assert call(port, "GET", f"{API}/shadow")[0] == 404

    def request(method, path, query="", body=None, status=200):
        target = shadow.port if path == "/shadow" else port
        code, _, text = call(target, method.upper(), f"{API}{path}?{query}", body)
        assert code == status, f"{path}: {text}"
        response = resolve(spec, spec["paths"][path][method]["responses"][str(status)])
        value = json.loads(text)
        check_value(spec, response["content"]["application/json"]["schema"], value, path)
        return value

    group = request("get", "/groups", "filter=team=db")["groups"][0]
    fingerprint = group["examples"][0]["fingerprint"]
    request("post", "/acks", body={"fingerprints": [fingerprint], "createdBy": "ann"})
    request("post", "/acks", body={"fingerprints": ["0" * 16], "createdBy": "ann"}, status=409)
    override = {"receiver": "oncall", "member": "hook", "createdBy": "ann"}
    request("post", "/oncall/overrides", body=override)
    receiver = get_json(port, "/api/v2/receivers")[0]["name"]
    request("post", "/receivers/test", body={"receiver": receiver, "send": True})
    request("post", "/silences/check", body=silence({"team": "db"}, ends=1), status=400)
    request("post", "/silences/check", body={"matchers": "not a list"}, status=400)
    request("post", "/silences/check", body={"comment": "no matchers"}, status=422)

    # Each endpoint gets all of its described parameters that have an example here.
    examples = {"filter": "team=db", "group": group["id"], "ids": group["id"], "buckets": "10"}
    for path, operations in spec["paths"].items():
        if "get" not in operations or "content" not in operations["get"]["responses"]["200"]:
            continue
        parameters = [resolve(spec, p) for p in operations["get"].get("parameters", [])]
        query = {p["name"]: examples[p["name"]] for p in parameters if p["name"] in examples}
        if path == "/oncall/preview":
            query = override
        assert request("get", path, urllib.parse.urlencode(query)), path
        request("get", path, status=400 if any(p.get("required") for p in parameters) else 200)
