"""`tocsinctl check`, its aliases, --config.check and the server's warnings. The expected results
follow from docs/guides/check-config.md and from what the real amtool accepts."""

import base64
import json
import re
import textwrap
from pathlib import Path

import pytest

from harness.cluster_lib import AM, Cluster, Node
from harness.base import (
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Server,
    call,
    require_program,
    run,
    scratch,
    wait_for,
)

CONFIG = """\
route: {receiver: pager}
receivers:
- name: pager
  pagerduty_configs: [{routing_key: k, client_url: '%s'}]
"""
WARNING = "Alertmanager peers cannot use this configuration"


def write_config(text):
    path = Path(scratch()) / "alertmanager.yml"
    path.write_text(text)
    return str(path)


def check(directory, files, *argv):
    """Writes the files and runs the check. Returns its exit code and "place name" for each finding."""
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)
    code, out, errors = run([TOCSINCTL, "-o", "json", "check", *argv], cwd=directory)
    assert out, errors
    findings = json.loads(out)["findings"]
    assert all(f["remedy"] or f["name"] in ("invalid-file", "not-checked") for f in findings)
    return code, [f"{f['file']}:{f['line']} {f['name']}" for f in findings]


RULES = "groups:\n- name: g\n  rules:\n  - {alert: A, expr: '%s'}\n"


@pytest.mark.parametrize(
    "template, expression, place",
    [
        ("{{ .AckUrl }}", "up", "tocsin.yml:4 failing-template"),
        ("", "up ==", "rules.yml:4 invalid-rule"),
    ],
)
def test_client_and_server_fail_with_the_same_finding(tmp_path, template, expression, place):
    """`check` and --config.check report the same mistake in a template or a rule. The command
    check-config, which imitates amtool, fails for it only with --lint."""
    files = {
        "tocsin.yml": CONFIG % template + "rule_files: [rules.yml]",
        "rules.yml": RULES % expression,
    }
    assert check(tmp_path, files, "tocsin.yml", "./rules.yml") == (1, [place])

    finding = run([TOCSINCTL, "check", "tocsin.yml"], cwd=tmp_path)[1].split("\n\n")[1]
    code, _, errors = run([TOCSIN, "--config.file=tocsin.yml", "--config.check"], cwd=tmp_path)
    assert code == 1 and finding in errors and "template.Data" not in errors
    assert run([TOCSINCTL, "check-config", "tocsin.yml"], cwd=tmp_path)[0] == 0
    assert run([TOCSINCTL, "check-config", "--lint", "tocsin.yml"], cwd=tmp_path)[0] == 1


FOR_PROMETHEUS_2 = """\
global:
  external_labels: {price: US$cents}
rule_files: [rules.yml]
scrape_configs:
- job_name: shop
  metric_relabel_configs:
  - {action: drop, source_labels: [__name__, le], regex: 'checkout_bucket;(0.5|2)'}
  - {action: drop, source_labels: [code], regex: '200'}
  - {source_labels: [le], target_label: le, regex: '([0-9]+)[.]0'}
  - {action: drop, source_labels: [le], regex: '5'}
remote_write:
- url: http://127.0.0.1:1/
  write_relabel_configs:
  - {action: keep, source_labels: [quantile], regex: '|1'}
"""


def test_files_for_prometheus_2_get_warnings_with_replacements(tmp_path):
    """The rule at line 10 is correct, because the one before it restores the old spelling."""
    files = {"p.yml": FOR_PROMETHEUS_2, "rules.yml": RULES % 'a{le="1"}'}
    code, findings = check(tmp_path, files, "p.yml")
    assert code == 0 and sorted(findings) == [
        "p.yml:14 needs-prometheus-2",
        "p.yml:2 questionable-setting",
        "p.yml:7 needs-prometheus-2",
        "rules.yml:4 needs-prometheus-2",
    ]

    output = run([TOCSINCTL, "check", "p.yml"], cwd=tmp_path)[1]
    assert "write $$" in output
    files["p.yml"] = files["p.yml"].replace("$", "$$")
    olds = "'checkout_bucket;(0.5|2)'", "'|1'"
    for old, new in zip(olds, re.findall(r"; write ('.*')", output), strict=True):
        files["p.yml"] = files["p.yml"].replace(old, new)
    files["rules.yml"] = RULES % ("a{%s}" % re.search(r'; write (le=~".*")', output)[1])
    assert check(tmp_path, files, "--strict", "p.yml") == (0, [])


def test_server_logs_and_loads_rules_for_prometheus_2(tmp_path):
    rules = tmp_path / "rules.yml"
    rules.write_text(RULES % 'a{le="1"}')
    server = Server(
        FOR_PROMETHEUS_2.replace("rules.yml", str(rules)),
        extra=[f"--storage.tsdb.path={scratch()}"],
    )
    wait_for("the rule", lambda: b'"name":"A"' in call(server.port, "GET", "/api/v1/rules").body)
    lines = server.output().splitlines()
    assert any(f"file={rules} line=4" in line and "1|1[.]0" in line for line in lines), lines
    assert any("line=7" in line and "2[.]0" in line for line in lines), lines


def test_warning_fails_only_a_strict_check_and_can_be_ignored(tmp_path):
    files = {"a.yml": CONFIG % "" + "- name: spare\n"}
    unused = ["a.yml:5 unused-receiver"]
    assert check(tmp_path, files, "a.yml") == (0, unused)
    assert check(tmp_path, files, "--strict", "a.yml") == (1, unused)
    assert check(tmp_path, files, "--strict", "--ignore=unused-receiver", "a.yml") == (0, [])
    assert run([TOCSINCTL, "check-config", "--lint", "a.yml"], cwd=tmp_path)[0] == 1
    assert run([TOCSIN, "--config.file=a.yml", "--config.check"], cwd=tmp_path)[0] == 0

    code, _, errors = run([TOCSINCTL, "check", "--ignore=unused-reciever", "a.yml"], cwd=tmp_path)
    assert code == 1 and 'Did you mean "unused-receiver"?' in errors


def test_path_of_a_container_is_one_warning_until_it_is_mapped(tmp_path):
    """The configurations refer to files in /container/t, whose faulty copies are in local/."""
    calls = '{{ template "a" . }}{{ template "b" . }}'
    files = {
        "a.yml": CONFIG % calls + "templates: [/container/t/*.tmpl]\n",
        "local/x.tmpl": '{{ define "a" }}{{ .Typo }}{{ end }}{{ define "b" }}{{ end }}',
        "p.yml": "rule_files: [/container/t/r.yml]",
        "local/r.yml": RULES % "up ==",
    }
    assert check(tmp_path, files, "a.yml") == (0, ["a.yml:5 missing-files"])

    # A mapping must match whole path components, so this one has no effect.
    assert check(tmp_path, files, "--path-map=/contain=local", "p.yml") == (
        1,
        ["p.yml:1 missing-rule-file"],
    )

    # The more specific mapping applies, and the mistakes in the files are found.
    maps = ["--path-map=/container=none", "--path-map=/container/t/=local"]
    assert check(tmp_path, files, *maps, "a.yml", "p.yml") == (
        1,
        ["a.yml:4 failing-template", "local/r.yml:4 invalid-rule"],
    )


# For each kind of file: its text with a placeholder, a valid value, an invalid value, and the line
# and name of the finding that the invalid value causes.
KINDS = {
    "configuration": (
        "scrape_configs:\n- {job_name: a, static_configs: [{targets: [a]}],\n"
        "   relabel_configs: [{target_label: __address__, replacement: '%s'}]}",
        "a:1",
        "a/b",
        "2 invalid-target",
    ),
    "extensions": (
        "receivers:\n- {name: %s, message_style: actionable}",
        "pager",
        "nobody",
        "2 invalid-file",
    ),
    "rules": (RULES, "up", "up ==", "4 invalid-rule"),
    "templates": (
        '{{ define "a" }}\n{{ %s }}{{ end }}',
        ".Status",
        "nosuchfunction",
        "2 invalid-template",
    ),
    "web": ("http_server_config:\n  %s: {}", "headers", "haeders", "2 invalid-file"),
    "access": ("audit_log: true\n%s: {}", "silence_policy", "silence_polcy", "2 invalid-file"),
    "silences": (
        "silences:\n- {name: a, matchers: [a=b], comment: c, ends_at: %s}",
        "2040-01-01T00:00:00Z",
        "soon",
        "2 invalid-file",
    ),
    "routing-tests": (
        "tests:\n- alerts: [{labels: {}, expected_receivers: [%s]}]",
        "pager",
        "chat",
        "2 failing-test",
    ),
    "rule-tests": (
        "tests:\n- promql_expr_test: [{expr: '1', exp_samples: [{value: %s}]}]",
        "1",
        "2",
        "2 failing-test",
    ),
}


@pytest.mark.parametrize("kind", KINDS)
def test_each_kind_of_file_is_recognized_and_checked(tmp_path, kind):
    text, valid, invalid, finding = KINDS[kind]
    assert check(tmp_path, {"a.yml": CONFIG % "", "f": text % valid}, "a.yml", "f") == (0, [])
    report = json.loads(run([TOCSINCTL, "check", "f", "-o", "json"], cwd=tmp_path)[1])
    assert report["files"] == [{"path": "f", "kind": kind}]
    needs_configuration = kind in ("extensions", "routing-tests")
    assert [f["name"] for f in report["findings"]] == ["not-checked"] * needs_configuration
    assert check(tmp_path, {"f": text % invalid}, "a.yml", "f") == (1, ["f:" + finding])


def test_routing_tests_apply_to_the_configuration_in_their_directory(tmp_path):
    """The test expects the receiver pager, which only prod/a.yml has. It runs against lab/a.yml,
    and fails, only when that is the sole configuration."""
    files = {
        "prod/a.yml": CONFIG % "",
        "prod/tests.yml": KINDS["routing-tests"][0] % "pager",
        "lab/a.yml": "route: {receiver: none}\nreceivers: [{name: none}]",
    }
    assert check(tmp_path, files, *files) == (0, ["lab/a.yml:2 notifies-nobody"])
    assert check(tmp_path, files, "lab/a.yml", "prod/tests.yml")[0] == 1


def test_unreadable_file_is_an_error_and_the_others_are_still_checked(tmp_path):
    files = {"torn.yml": "route: [", "r.yml": RULES % "up" + "  - {alert: A, expr: down}"}
    assert check(tmp_path, files, "r.yml", "torn.yml", "absent.yml") == (
        1,
        ["absent.yml:0 invalid-file", "torn.yml:2 invalid-file", "r.yml:5 duplicate-rule"],
    )


@pytest.mark.parametrize("start", ["scrape_configs: []", "http_server_config: {}", "silences: []"])
def test_each_of_many_errors_has_its_file_line_and_key(tmp_path, start):
    name, lines = "copy: 2.yml", range(2, 62)
    (tmp_path / name).write_text(start + "".join(f"\nwrong_{line}: 1" for line in lines))
    report = json.loads(run([TOCSINCTL, "-o", "json", "check", name], cwd=tmp_path)[1])
    places = [(f["file"], f["line"], f["message"]) for f in report["findings"]]
    assert places == [(name, line, f"wrong_{line}: unknown key") for line in lines]


def manifest(kind, **members):
    """Returns a resource on one line."""
    return json.dumps({"apiVersion": "v1", "kind": kind, "metadata": {"name": "n"}, **members})


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def test_directory_counts_what_it_skips_and_fails_if_that_is_everything(tmp_path):
    skipped = {
        "rules/chart/Chart.yaml": "apiVersion: v2\nname: c",
        "rules/chart/templates/a.yaml": "a: {{ if }}: [",
        "rules/promtail.yml": "server: {}\nclients: []\nscrape_configs: []",
        "rules/README.md": "[",
        "rules/values.schema.json": '{"$schema": "s", "serverFiles": {"properties": {"a": {}}}}',
        "rules/users.yml": "groups: [admin]",
        "rules/gateway.yml": "route: {main: {enabled: true}}",
        "rules/helm_test.yml": "tests: [{it: renders}]",
        "rules/page.tmpl": '{{ define "page" }}{{ markdown .Body }}{{ end }}',
        "rules/service.yaml": manifest("Service"),
        "rules/sops.yaml": manifest("Secret", data={"a.yml": "ENC[x]"}, sops={}),
    }
    ignored = {"rules/.git/a.yml": "["}
    assert check(tmp_path, skipped | ignored, "rules/") == (1, [":0 nothing-checked"])
    out = run([TOCSINCTL, "check", "."], cwd=tmp_path)[1]
    assert f"Skipped {len(skipped)} unrelated files" in out and "service.yaml" not in out
    assert "No Alertmanager configuration was checked" in out

    # One valid file is enough to pass, and a symlink loop does no harm.
    (tmp_path / "rules/loop").symlink_to(".")
    assert check(tmp_path, {"rules/a/r.yml": RULES % "up"}, "--strict", "rules/") == (0, [])
    broken = {"rules/a/r.yml": RULES % "up ==", "rules/torn.yml": "route: ["}
    expected = ["rules/a/r.yml:4 invalid-rule", "rules/torn.yml:2 invalid-file"]
    assert check(tmp_path, broken, "rules/") == (1, expected)


def test_every_document_is_checked_at_its_own_lines(tmp_path):
    """Each document and each separator takes one line, so the last three are at 5, 7 and 9."""

    def resource(expression):
        rules = [{"alert": "A", "expr": expression}]
        group = {"name": "g", "partial_response_strategy": "warn", "rules": rules}
        return manifest("PrometheusRule", spec={"groups": [group]})

    listed = manifest("List", items=[json.loads(resource("(("))])
    documents = ["# Empty", resource("up"), "a: b: c", resource("up =="), listed]
    expected = ["m:5 invalid-file", "m:7 invalid-rule", "m:9 invalid-rule"]
    assert check(tmp_path, {"m": "\n---\n".join(documents)}, "m") == (1, expected)

    # In a plain rule file, a second document is checked and also reported as ignored.
    plain = {"r": RULES % "up" + "---\n" + RULES % "up =="}
    assert check(tmp_path, plain, "r") == (1, ["r:9 invalid-rule", "r:5 ignored-setting"])


@pytest.mark.parametrize(
    "kind, member, encode",
    [("Secret", "data", encoded), ("Secret", "stringData", str), ("ConfigMap", "data", str)],
)
def test_embedded_configuration_finds_embedded_files(tmp_path, kind, member, encode):
    """A configuration in one manifest calls a template in another. A finding's place has the form
    manifest:line[key]:line."""
    config = CONFIG % '{{ template "t" . }}' + "templates: [/t/*.tmpl]\nrule_files: [/r/empty]"
    values = {"a.yml": encode(config), "empty": encode("{}"), "password": encode("[")}
    for field, expected in (("Status", []), ("Typo", ["s.yaml:1[a.yml]:4 failing-template"])):
        template = '{{ define "t" }}{{ .' + field + " }}{{ end }}"
        files = {
            "s.yaml": manifest(kind, **{member: values}),
            "t.yaml": manifest("ConfigMap", data={"alert.tmpl": template}),
        }
        assert check(tmp_path, files, ".") == (len(expected), expected)

    torn = {"s.yaml": manifest(kind, **{member: {"a.yml": encode("route: a: b")}})}
    expected = ["s.yaml:1[a.yml]:1 invalid-file", "t.yaml:1[alert.tmpl]:0 not-checked"]
    assert check(tmp_path, torn, ".") == (1, expected)


CALLER = CONFIG % '{{ template "t" . }}'
TEMPLATE = '{{ define "t" }}{{ .%s }}{{ end }}'


@pytest.mark.parametrize("pattern", ["/srv/am/chat/*.tmpl", "/srv/*.tmpl", "/srv/am/*/t.tmpl"])
def test_container_path_finds_the_nearest_files(tmp_path, pattern):
    files = {}
    for site, field in (("lab", "Typo"), ("prod", "Status")):
        files[f"{site}/a.yml"] = CALLER + f"templates: ['{pattern}']"
        files[f"{site}/chat/t.tmpl"] = TEMPLATE % field
    assert check(tmp_path, files, ".") == (1, ["lab/a.yml:4 failing-template"])
    assert check(tmp_path, files, "--strict", "--exclude=lab/", ".") == (0, [])


def test_file_in_a_referenced_directory_is_never_skipped(tmp_path):
    files = {
        "p.yml": "rule_files: [/srv/rules/*.yml, /srv/elsewhere.yml]",
        "rules/notes.yml": "owner: ann",
        "compose.yml": "services: {}",
    }
    assert check(tmp_path, files, ".") == (
        1,
        ["rules/notes.yml:1 invalid-rule", "p.yml:1 missing-files"],
    )


RECEIVERS = "receivers: [{name: r}]\n"
BROKEN = [
    ("route:\nreceiver: r\ngroup_by: [a]\ngroup_wait: 1s\n" + RECEIVERS, 2),
    ("rout: {receiver: r}\nrecievers: [{name: r}]", 1),
    ("global: {}\nscrape_configs:\njob_name: a\nscheme: http\nstatic_configs: []", 3),
    ((RULES % "up").replace("groups", "group"), 1),
    (RULES % "up" + "severity: page", 5),
    ("route:\n  receiver: r\n  " + RECEIVERS, 3),
    ("globl: {}\nscrape_configs: []", 1),
    ("groups:\n- name: g\n  rules:\n  - alert: A\n    expr: up\n    for: {{ $value }} m", 6),
    (RULES % "up{} || down", 4),
    (RECEIVERS + "route:\n  group_by: [a]\n  receiver: nobody", 4),
    (RECEIVERS + "route:\n  receiver: r\n  group_interval: 0s", 4),
    (
        RECEIVERS
        + "route:\n  receiver: r\n  routes:\n  - receiver: r\n    mute_time_intervals: [x]",
        6,
    ),
    ("scrape_configs:\n- job_name: a\n  scrape_interval: 1s\n  scrape_timeout: 2s", 4),
    (
        "groups:\n- name: g\n  rules:\n  - alert: A\n    expr: up\n    labels:\n      x: y\n      z: '{{'",
        8,
    ),
]


def test_broken_file_is_found_and_has_the_line_of_its_key(tmp_path):
    files = {f"{i}/f.yml": text for i, (text, _) in enumerate(BROKEN)}
    places = {f.split()[0] for f in check(tmp_path, files, ".")[1] if " invalid-" in f}
    assert {f"{i}/f.yml:{line}" for i, (_, line) in enumerate(BROKEN)} - places == set()


@pytest.mark.parametrize(
    "text",
    [
        "- alert: A\n  expr: up",
        "alert: A\nexpr: up",
        "name: g\nrules: [{alert: A, expr: up}]",
        "enabled: true\n" + RULES % "up",
        "route: {receiver: r}",
        "receivers: [{name: r, webhook_configs: [{url: 'http://a'}]}]",
        "route: /contact\nreceivers: [ann@example.com]",
        "server: {}\nscrape_configs: []",
    ],
)
def test_wrong_shape_fails_only_if_named_or_referred_to(tmp_path, text):
    files = {"parts/f.yml": text, "r.yml": RULES % "up"}
    assert check(tmp_path, files, ".") == (0, ["parts/f.yml:0 not-checked"])
    assert check(tmp_path, {}, ".", "parts/f.yml")[0] == 1
    code, findings = check(tmp_path, {"p.yml": "rule_files: [/srv/parts/*.yml]"}, ".")
    assert code == 1 and all(f.endswith("invalid-rule") for f in findings)


def test_wrong_shape_fails_under_a_usual_name(tmp_path):
    values = "serverFiles: {%s: {http_server_config: {}}}"
    files = {"v.yml": values % "web.yml", "r.yml": RULES % "up"}
    assert check(tmp_path, files, ".") == (0, ["v.yml:0 not-checked"])
    assert check(tmp_path, {"v.yml": values % "alerting_rules.yml"}, ".")[0] == 1
    assert check(tmp_path, files | {"alertmanager.yml": "route: {receiver: r}"}, ".")[0] == 1


def test_unsupported_file_is_named_and_fails_a_strict_check(tmp_path):
    unchecked = {
        "a.yml.j2": CONFIG % "",
        "ansible.yml": "alertmanager_route: {receiver: r}",
        "chart/templates/r.yaml": RULES % "up",
        "config.yaml": manifest("AlertmanagerConfig"),
        "envsubst.yml": RULES % "load > ${LIMIT}",
        "fleet.yml": CONFIG % "" + "  webhook_configs: [{url: 'http://${ .Site }/'}]",
        "flux.yaml": manifest(
            "HelmRelease",
            spec={
                "valuesFrom": [{"targetPath": "config.route.receiver"}],
                "values": {"config": {"route": {"receiver": ""}}},
            },
        ),
        "jinja.yml": "{% if paging %}\n" + CONFIG % "" + "{% endif %}",
        "loki.yml": RULES % 'rate({app="a"} |= "error" [1m])',
        "orphan.tmpl": TEMPLATE % "CommonLabels",
        "rules.yml.tmpl": RULES % "{{ $expression }}",
        "sops.yaml": manifest("Secret", data={"alertmanager.yaml": "ENC[x]"}, sops={}),
    }
    code, findings = check(tmp_path, unchecked | {"chart/Chart.yaml": "name: c"}, ".")
    assert code == 0
    assert [re.sub(r":\d+", "", f) for f in findings] == [
        f"{name} not-checked" for name in unchecked
    ]
    assert check(tmp_path, {}, "--strict", ".")[0] == 1


def test_variable_in_a_directory_hides_no_other_mistake(tmp_path):
    text = CONFIG % "{{ .Typo }}" + "  webhook_configs: [{url: '${URL}'}]"
    assert check(tmp_path, {"a.yml": text}, ".") == (
        1,
        ["a.yml:4 failing-template", "a.yml:5 unexpanded-variable"],
    )


def nested(path, text):
    for key in reversed(path.split("/")):
        text = f"{key}:\n" + textwrap.indent(text, "  ")
    return text


@pytest.mark.parametrize("is_release", [False, True])
def test_mistakes_in_chart_values_have_their_lines(tmp_path, is_release):
    def values(field, expression):
        template = f"t.tmpl: '{TEMPLATE % field}'\n"
        text = nested("alertmanager", nested("config", CALLER) + nested("templateFiles", template))
        text += nested("config", "enabled: true\n" + CONFIG % ("{{ ." + field + " }}"))
        text += nested("additionalPrometheusRulesMap/own", RULES % expression)
        text += nested("serverFiles/alerting_rules.yml", RULES % expression)
        if is_release:
            text = "apiVersion: v2\nkind: HelmRelease\n" + nested("spec/values", text)
        return text

    assert check(tmp_path, {"v.yaml": values("Status", "up")}, "--strict", ".") == (0, [])
    text = values("Typo", "up ==")
    lines = [n for n, line in enumerate(text.split("\n"), 1) if re.search("client_url|expr", line)]
    for path in (".", "v.yaml"):
        code, findings = check(tmp_path, {"v.yaml": text}, path)
        assert code == 1 and [f.split()[0] for f in findings] == [f"v.yaml:{n}" for n in lines]


def test_values_that_rely_on_chart_defaults_are_no_error(tmp_path):
    files = {
        "overlay.yaml": nested("alertmanager/config", "route: {routes: [{receiver: pager}]}"),
        "stack.yaml": nested("kube-prometheus-stack/alertmanager/config", CONFIG % ""),
    }
    code, findings = check(tmp_path, files, ".")
    assert code == 0 and {"overlay.yaml:3 not-checked", "stack.yaml:4 not-checked"} <= set(findings)


def test_added_functions_pass_but_block_a_rollback(tmp_path):
    """Alertmanager fails to load a template file even if nothing calls the definition."""
    files = {
        "a.yml": CONFIG % '{{ index (splitList ":" .CommonLabels.instance) 1 | div 9 }}'
        + "templates: [t]",
        "t": '{{ define "unused" }}\n{{ add 1 2 }}{{ end }}',
    }
    assert check(tmp_path, files, "a.yml") == (0, [])
    assert check(tmp_path, files, "--rollback", "a.yml") == (
        1,
        ["a.yml:4 blocks-rollback", "t:2 blocks-rollback"],
    )


def test_rule_template_is_reported_only_if_no_data_can_render_it(tmp_path):
    failing = [".CommonLabels.job", "gt $value 1", "$value | toUpper", 'template "absent"']
    working = [
        "gt $value 1.0",
        "$labels.size | humanize",
        "slice $labels.commit 0 8",
        "$value.Count",
        '(index (query "up") 1).Labels.job',
        'query "up" | sortByLabel "job" | first | value | humanize',
    ]
    text = "groups:\n- name: g\n  rules:\n"
    for i, action in enumerate(failing + working):
        rule = {"alert": f"A{i}", "expr": "up", "annotations": {"a": "{{ " + action + " }}"}}
        text += f"  - {json.dumps(rule)}\n"
    expected = [f"r:{4 + i} failing-rule-template" for i in range(len(failing))]
    assert check(tmp_path, {"r": text}, "r") == (0, expected)


@pytest.mark.parametrize("first_line", ["http_server_config: {}\n", "basic_auth_users: {}\n"])
def test_rollback_covers_the_web_configuration(tmp_path, first_line):
    """allowed_origins exists only in tocsin. It prevents a rollback if it is in web.yml, which
    upstream reads too, but not if it is in a separate access file."""
    origins = "allowed_origins: [https://karma.example]"
    files = {"web.yml": first_line, "access.yml": origins}
    assert check(tmp_path, files, "--rollback", *files) == (0, [])
    files = {"web.yml": first_line + origins}
    assert check(tmp_path, files, "web.yml") == (0, [])
    assert check(tmp_path, files, "--rollback", "web.yml") == (1, ["web.yml:2 blocks-rollback"])


def test_manual_lists_every_finding():
    source = (Path(ROOT) / "src/config/finding.c").read_text()
    page = (Path(ROOT) / "docs/guides/check-config.md").read_text()
    names = re.findall(r'\] = "([a-z-]+)"', source)
    assert names and names == re.findall(r"^\| `([a-z]+-[a-z-]+)` \|", page, re.M)


@pytest.mark.parametrize(
    "addition", ["", "  fallback:", "heartbeats: []", "rule_files: []", "time_intervals: []"]
)
def test_rollback_agrees_with_amtool_on_keys(addition):
    require_program("amtool")
    path = write_config(CONFIG % "" + addition)
    expected = run(["amtool", "check-config", path])[0]
    assert run([TOCSINCTL, "check", path])[0] == 0
    assert run([TOCSINCTL, "check", "--rollback", path])[0] == expected
    assert run([TOCSINCTL, "check-config", "--rollback", path])[0] == expected


@pytest.mark.parametrize(
    "text", ["{{ .AckURL }}", '{{ template "tocsin.groupURL" . }}', "{{ .ExternalURL }}"]
)
def test_rollback_agrees_with_amtool_on_templates(text):
    require_program("amtool")
    path = write_config(CONFIG % text)
    render = ["amtool", "template", "render", "--template.glob=none", f"--template.text={text}"]
    assert run([TOCSINCTL, "check-config", "--rollback", path])[0] == run(render)[0]


def test_server_warns_only_with_alertmanager_peers():
    """The template field AckURL and the section heartbeats exist only in tocsin."""
    require_program(AM)
    cluster = Cluster("tocsin", "tocsin", config=CONFIG % "{{ .AckURL }}")
    server = cluster.nodes[0]
    assert WARNING not in server.output()

    Node(cluster, 2, "am").begin()
    wait_for("the warning", lambda: WARNING in server.output(), 40)

    Path(server.config_path).write_text(CONFIG % "" + "heartbeats: []")
    assert call(server.port, "POST", "/-/reload")[0] == 200
    wait_for("the warning after a reload", lambda: "field=heartbeats" in server.output(), 40)
