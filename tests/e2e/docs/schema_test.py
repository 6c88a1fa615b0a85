"""Tests the JSON Schemas of docs/schemas with an independent validator. Valid inputs are the examples,
the manual, and the recorded files that Alertmanager or Prometheus accepted. reference_test.py checks
that the schemas are current.
"""

import functools
import json
import re
import textwrap
from pathlib import Path

import pytest
import yaml

from harness.base import CASES, ROOT, skip_missing

YAML_BLOCK = re.compile(r"^ *```yaml\n(?P<text>.*?)^ *```$", re.M | re.S)
HERE_DOCUMENT = re.compile(r"\.ya?ml <<'?(\w+)'?\n(?P<text>.*?)^\1$", re.M | re.S)
SHELL_SUBSTITUTION = re.compile(r"\$\(.*\)$", re.M)

# A top-level key by which an example is recognized, and its schema.
SCHEMA_OF_KEY = {
    "tls_client_config": None,  # The file of --cluster.tls-config has no schema.
    "groups": "rules",
    "allowed_origins": "web",
    **dict.fromkeys(["tls_server_config", "http_server_config"], "web"),
    **dict.fromkeys(["access_control", "basic_auth_users", "silence_policy"], "access"),
    **dict.fromkeys(["route", "receivers", "inhibit_rules", "time_intervals"], "config"),
    **dict.fromkeys(["global", "heartbeats", "scrape_configs", "alerting"], "config"),
    **dict.fromkeys(["remote_write", "remote_read", "runtime"], "config"),
}


class EditorLoader(yaml.CSafeLoader):
    """Reads dates and `=` as strings, as YAML 1.2 does."""


for _tag in ("timestamp", "value"):
    EditorLoader.add_constructor(f"tag:yaml.org,2002:{_tag}", EditorLoader.construct_scalar)


def first_document(text):
    return next(yaml.load_all(text, EditorLoader), None)


@functools.cache
def validator(name):
    try:
        from jsonschema import Draft7Validator
    except ImportError:
        skip_missing("jsonschema")
    schema = json.loads(Path(ROOT, "docs", "schemas", name + ".json").read_bytes())
    Draft7Validator.check_schema(schema)
    return Draft7Validator(schema)


def errors(name, document):
    return [f"{list(e.path)}: {e.message}" for e in validator(name).iter_errors(document)]


def schema_of(document):
    """Returns the name of the schema, or None if the document is another kind of file."""
    if not isinstance(document, dict):
        return None
    keys = {key for receiver in document.get("receivers", []) for key in receiver}
    if "route" not in document and "escalation" in keys and "webhook_configs" not in keys:
        return "extensions"
    return next((name for key, name in SCHEMA_OF_KEY.items() if key in document), None)


def examples():
    """Yields the path and the text of each YAML example."""
    root = Path(ROOT)
    for path in [*root.glob("config/**/*.yml"), *root.glob("deploy/**/*.yml")]:
        yield path, path.read_text(encoding="utf-8")
    for path in [root / "README.md", *root.glob("docs/**/*.md")]:
        page = path.read_text(encoding="utf-8")
        for block in [*YAML_BLOCK.finditer(page), *HERE_DOCUMENT.finditer(page)]:
            yield path, textwrap.dedent(SHELL_SUBSTITUTION.sub("", block["text"]))


def test_schemas_accept_the_examples_and_the_manual():
    used, problems = set(), []
    for path, text in examples():
        document = first_document(text)
        name = schema_of(document)
        if name:
            used.add(name)
            problems += [f"{path}: {error}" for error in errors(name, document)]
    assert not problems, "\n".join(problems)
    assert used == {path.stem for path in Path(ROOT, "docs", "schemas").iterdir()}


@pytest.mark.parametrize(
    "name, program, index",
    [
        ("config", "alertmanager", "configs/cases.jsonl"),
        ("config", "prometheus", "config_cases.jsonl"),
        ("rules", "prometheus", "rules_cases.jsonl"),
    ],
)
def test_schemas_accept_what_upstream_accepted(name, program, index):
    cases = map(json.loads, Path(CASES, program, index).read_bytes().splitlines())
    paths = [Path(CASES, program, case["file"]) for case in cases if case["valid"]]
    assert paths
    for path in paths:
        assert not errors(name, first_document(path.read_bytes())), path


@pytest.mark.parametrize(
    "name, template, valid, invalid",
    [
        ("config", "%s: []", "receivers", "recievers"),
        ("config", "route: {routes: [{routes: [{%s: 1s}]}]}", "group_wait", "group_wiat"),
        ("config", "scrape_configs: [{job_name: a, tls_config: {%s: a}}]", "ca_file", "cafile"),
        ("rules", "groups: [{name: g, rules: [{alert: A, %s: up}]}]", "expr", "exp"),
        ("rules", "groups: [{name: g, %s: warn}]", "partial_response_strategy", "strategy"),
        ("extensions", "scrape_configs: [{job_name: a, %s: 1}]", "series_limit", "serie_limit"),
        ("access", "access_control: {users: [{name: a, %s: [read]}]}", "roles", "role"),
        ("web", "tls_server_config: {%s: a}", "cert_file", "certfile"),
        ("config", "route: {group_wait: %s}", "0", "30"),
        ("config", "route: {group_wait: %s}", "1h5m", "5min"),
        ("config", "route: {routes: [{continue: %s}]}", "y", "maybe"),
        ("config", "route: {routes: [{match: %s}]}", "{code: 500}", "[code=500]"),
        ("config", "route: {routes: [{matchers: %s}]}", "[code=500]", "{code: 500}"),
        ("config", "receivers: [%s]", "{name: a}", "{}"),
        ("config", "tracing: {endpoint: a, headers: {a: %s}}", "text", "[text]"),
        ("web", "tls_server_config: {min_version: %s}", "TLS13", "TLS14"),
    ],
)
def test_schemas_reject_a_mistake(name, template, valid, invalid):
    assert not errors(name, first_document(template % valid))
    assert errors(name, first_document(template % invalid))
