"""Runs every command in README.md and the manual.

The pages assume installed programs and a running deployment. The scripts in manual/ provide those,
run every `sh` block and check its result; manual/lib.sh explains how. Each script runs in an empty
directory and in its own network namespace, so that the documented ports are free.
`console` blocks contain commands that a test cannot run; NOT_RUN lists each of them with a reason.

Other tests check that links resolve and that every documented flag, metric and path exists.
reference_test.py checks the generated pages.
"""

import glob
import os
import pathlib
import re
import shutil
import subprocess

import pytest

from harness.docs_lib import FENCE, blocks, find_block, text_of
from harness.base import (
    BIN,
    ROOT,
    TOCSIN,
    TOCSINCTL,
    Server,
    alert,
    call,
    free_port,
    post_alerts,
    require_kustomize,
    require_program,
    run,
    scratch,
    wait_for,
)

pytestmark = [pytest.mark.extended, pytest.mark.slow]

NOT_RUN = {
    "./dev run": "installs and builds; what it shows then is run by test_demo_sends_each_notification_once",
    "./dev test": "runs this test",
    "./dev test --all": "runs this test",
    "./dev bench production --prometheus=PATH --combined": "takes ten minutes",
    "./dev bench alerting --alertmanager=PATH": "takes eleven minutes",
    "./dev bench storm --alertmanager=PATH --pod --alerts=25000": "takes ten minutes",
    "./dev chaos --timers default --seeds SEEDS --jobs 16 --alertmanager=PATH --prometheus=PATH": "takes 70 minutes; upstream_comparison_test runs a few seeds",
    "./dev bench wide --alertmanager=PATH --prometheus=PATH --rounds 2 --min-ms 50 --seed SEED": "takes a quarter of an hour",
    "./dev release": "builds everything twice more; release_test packs the build at hand",
    "tar -xzf tocsin-0.1.0-linux-amd64.tar.gz": "release_test unpacks one and starts it through such a link",
    "ln -s tocsin-0.1.0-linux-amd64/bin/tocsin alertmanager": "as above",
    "./alertmanager --config.file=alertmanager.yml --cluster.listen-address=": "as above",
    "apt install ./tocsin_0.1.0_amd64.deb": "would change the machine; install_test does it in a fresh Debian",
    "docker build -f deploy/Dockerfile -t tocsin:0.1.0 .": "takes minutes; image_test does it with podman",
    "docker build -f deploy/Dockerfile --target prometheus -t tocsin:0.1.0-prometheus .": "as above",
    "docker build -f deploy/Dockerfile --target debug -t tocsin:0.1.0-debug .": "as above",
    "docker compose -f deploy/compose/compose.yaml up": "image_test does it with podman",
    "dnf install ./tocsin-0.1.0-1.x86_64.rpm": "needs another distribution; the package is tested with rpm",
    "systemctl enable --now tocsin": "would change the machine; systemd_test does it in systems that it boots",
    "journalctl -u tocsin -p warning": "as above",
}
MANUAL = os.path.join(ROOT, "tests", "e2e", "docs", "manual")
SCRIPTS = sorted(set(os.listdir(MANUAL)) - {"lib.sh"})
BLOCK_REFERENCE = re.compile(r"\b(run|start|block) '([^']+)'")
# Gossip with the default flags needs a private address to advertise.
NETWORK = (
    "ip link set lo up && ip link add eth0 type veth peer name eth1 && "
    "ip address add 10.0.0.1/24 dev eth0 && ip link set eth0 up && ip link set eth1 up"
)
# Use "unchanged" because / is not a mount point in a chroot, so changing its propagation fails.
ISOLATED = [
    "unshare",
    "-n",
    "-p",
    "-f",
    "--kill-child",
    "--mount-proc",
    "--propagation",
    "unchanged",
]


def pages():
    found = [os.path.join(ROOT, "README.md")]
    for directory, _, files in os.walk(os.path.join(ROOT, "docs")):
        found += sorted(os.path.join(directory, f) for f in files if f.endswith(".md"))
    return found


def flags_marked(attribute, path):
    """Returns the names of the flags in a source file whose table entry sets the attribute."""
    entries = re.findall(r'^    F\(\w+,\s+\S+,\s+"([\w.-]+)",(.*?)\),$', text_of(path), re.M | re.S)
    return [name for name, rest in entries if f".{attribute} = true" in rest]


def page_of(script):
    return os.path.join(ROOT, re.match(r"# Page: (\S+)", script)[1])


def extract_blocks(script, directory):
    """Writes the blocks that a script uses to files, and returns the script with their paths."""
    directory.mkdir()

    def extract(reference):
        path = directory / str(reference.start())
        path.write_text(find_block(page_of(script), reference[2]), encoding="utf-8")
        return f"{reference[1]} {path}"

    return BLOCK_REFERENCE.sub(extract, script)


@pytest.mark.parametrize("name", SCRIPTS)
def test_commands_in_documentation_page_succeed(name):
    """Runs a script of manual/ in its own network namespace. The script refers to the code blocks
    of one page, runs them and checks their results."""
    if run(ISOLATED + ["sh", "-c", NETWORK]).returncode != 0:
        pytest.skip("network namespaces need root")
    script = text_of(os.path.join(MANUAL, name))
    for program in " ".join(re.findall(r"^# Needs: (.*)", script, re.M)).split():
        if program == "kubectl":
            require_kustomize()
        else:
            require_program(program)

    home = pathlib.Path(scratch())
    script = extract_blocks(script, home / "blocks")
    commands = f'{NETWORK}\nsource "{MANUAL}/lib.sh"\n{script}\nkill $(jobs -p) || true'
    env = {
        "HOME": str(home),
        "PATH": BIN + os.pathsep + os.environ["PATH"],
        "LC_ALL": "C.UTF-8",
        "REPOSITORY": ROOT,
    }
    with open(home / "output", "wb") as output:
        try:
            status = subprocess.run(
                ISOLATED + ["bash", "-xc", commands],
                cwd=scratch(),
                env=env,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                timeout=150,
            ).returncode
        except subprocess.TimeoutExpired:
            status = "no end within 150 s"
    assert status == 0, (home / "output").read_text(errors="replace")[-3000:]


def test_every_block_of_commands_is_used_by_a_script():
    unused = {(page, body) for page in pages() for body in blocks(page, "sh")}
    for name in SCRIPTS:
        script = text_of(os.path.join(MANUAL, name))
        page = page_of(script)
        unused -= {(page, find_block(page, text)) for _, text in BLOCK_REFERENCE.findall(script)}

    # These blocks need a booted system.
    page = os.path.join(ROOT, "docs", "guides", "migrate-systemd.md")
    booted = text_of(os.path.join(ROOT, "tests", "e2e", "deploy", "systemd_test.py"))
    unused -= {(page, find_block(page, text)) for text in re.findall(r'\.follow\("(.+?)"', booted)}
    booted = text_of(os.path.join(ROOT, "tests", "e2e", "deploy", "first_cluster_test.py"))
    for name, text in re.findall(r'\bcommands\("(.+?)", "(.+?)"\)', booted):
        page = os.path.join(ROOT, "docs", name)
        unused.discard((page, find_block(page, text)))
    assert not unused


def test_failed_snapshot_request_changes_no_file(tmp_path):
    """The recipe runs without `set -e`, as in a reader's shell. A stub replaces a failing curl."""
    page = os.path.join(ROOT, "docs", "guides", "backup.md")
    (recipe,) = [block for block in blocks(page, "sh") if "tsdb/snapshot" in block]
    older = tmp_path / "data" / "snapshots" / "older"
    older.mkdir(parents=True)
    (tmp_path / "samples.tar").write_text("good")

    assert run(["bash", "-c", "curl() { return 22; }\n" + recipe], cwd=tmp_path).returncode != 0
    assert older.exists()
    assert (tmp_path / "samples.tar").read_text() == "good"


def test_untested_documented_commands_are_listed_with_a_reason():
    for path in pages():
        for body in blocks(path, "console"):
            lines = body.splitlines()
            if body.startswith("$ "):  # In a transcript, output follows each command.
                lines = [line[2:] for line in lines if line.startswith("$ ")]
            for line in lines:
                assert not line.strip() or line.strip() in NOT_RUN, (
                    f"{path}: {line!r} is neither run nor listed"
                )
        for kind, _ in FENCE.findall(text_of(path)):
            assert kind in (
                "sh",
                "console",
                "yaml",
                "json",
                "text",
                "c",
                "promql",
                "mermaid",
                "diff",
            ), f"{path}: a block marked {kind!r}"


def test_ignored_settings_are_documented_as_differences():
    """Each flag that the source marks as inactive, and each key that the reference marks as not
    active, must be listed in the compatibility documentation."""
    page = text_of(os.path.join(ROOT, "docs", "compatibility", "server.md"))
    inactive = page[page.index("## Settings without effect") : page.index("## Unavailable")]
    patterns = [
        re.escape(name).replace(r"\*", ".*")
        for name in re.findall(r"`(?:--)?([\w.*-]+)`", inactive)
    ]
    names = flags_marked("inactive", os.path.join(ROOT, "src", "server", "runtime", "flags.c"))
    differences = text_of(os.path.join(ROOT, "docs", "compatibility", "thanos.md"))
    for path in glob.glob(os.path.join(ROOT, "src", "thanos", "*_role.c")):
        role = os.path.basename(path).removesuffix("_role.c")
        help_text = run([TOCSIN, role, "--help-long"]).stdout
        listed = differences + help_text.partition("\nAccepted for compatibility")[2]
        for name in flags_marked("inactive", path):
            assert re.search(rf"--(\[no-\])?{re.escape(name)}[=`\s]", listed), (
                f"{path}: {name} has no effect and is not listed"
            )

    keys = re.findall(
        r"^- `(\w+)` .*\*not active\*$",
        text_of(os.path.join(ROOT, "docs", "reference", "configuration.md")),
        re.M,
    )
    assert len(names) > 10 and len(keys) > 5

    unlisted = [n for n in names + keys if not any(re.fullmatch(p, n) for p in patterns)]
    assert not unlisted, f"neither active nor listed: {unlisted}"


def test_ignored_settings_warn_with_line_number():
    """Each section takes one line. Only tracing and runtime.gogc have no effect and cause a
    warning, as do http2 in the web configuration and --web.page-title."""
    directory = scratch()
    sections = {
        "tracing": "{endpoint: localhost:1}",
        "scrape_configs": "[]",
        "rule_files": "[]",
        "alerting": "{}",
        "remote_write": "[]",
        "remote_read": "[]",
        "otlp": "{}",
        "runtime": "{gogc: 50}",
    }
    path = os.path.join(directory, "all.yml")
    with open(path, "w", encoding="utf-8") as f:
        f.write(
            "".join(f"{k}: {v}\n" for k, v in sections.items())
            + "route: {receiver: r}\nreceivers: [{name: r}]\n"
        )
    with open(os.path.join(directory, "web.yml"), "w", encoding="utf-8") as f:
        f.write("http_server_config:\n  http2: true\n")
    code, out, log = run(
        [
            TOCSIN,
            "--config.check",
            "--config.file=" + path,
            f"--web.config.file={directory}/web.yml",
            "--enable-feature=event-recorder",
            "--web.page-title=x",
        ]
    )
    assert code == 0 and "Prometheus component: yes" in out, out + log

    _, out, output = run([TOCSINCTL, "check-config", path])
    assert "SUCCESS" in out
    for line, name in enumerate(sections, 1):
        times = name in ("tracing", "runtime")
        loads = 2 if name == "tracing" else times  # Both components load this section.
        key = "gogc" if name == "runtime" else name
        assert log.count(f"line {line}: {key}: accepted, but ") == loads, name + "\n" + log
        assert output.count(f"line {line}: {key}: accepted, but ") == times, name + "\n" + output
    assert "file=" in log and "line=2" in log and "HTTP/2 is not served" in log, log
    assert log.count("flag=web.page-title\n") == 1 and "Event recorder enabled" in log, log

    # An unsupported listen address cannot be ignored, so it is an error.
    code, _, err = run(
        [
            TOCSIN,
            "--config.file=" + path,
            f"--storage.path={directory}/d",
            "--cluster.listen-address=",
            "--web.listen-address=vsock://:1",
        ]
    )
    assert code == 1 and "vsock" in err and "not available" in err, err


def root_pages():
    return [
        os.path.join(ROOT, f"{name}.md")
        for name in ("ARCHITECTURE", "CONTRIBUTING", "CHANGELOG", "SECURITY", "tests/README")
    ]


def test_api_documentation_lists_served_and_missing_paths():
    """Each path in api.md must be served, and none that server.md lists as unavailable."""

    def named(text):
        """Expands a cell such as `/a/b`, `/c`. A later entry replaces the last component of the
        first one.
        """
        for cell in text:
            base = ""
            for path in re.findall(r"`(?:[A-Z, …]+ )?(/[\w/{}.-]+)`", cell):
                base = base if not re.match(r"/(api|-|metrics|federate|debug)", path) else ""
                yield base + path
                base = base or (path.rpartition("/")[0] if path.startswith("/api/v1/") else "")

    both = Server(
        "route: {receiver: r}\nreceivers: [{name: r}]\nstorage: {tsdb: {out_of_order_time_window: 1m}}\n",
        extra=[
            f"--storage.tsdb.path={scratch()}/d",
            "--web.enable-admin-api",
            "--web.enable-remote-write-receiver",
            "--web.enable-otlp-receiver",
            f"--ruler.path={scratch()}",
        ],
    )

    def status(path):
        """Returns whether the server has a handler for the path with any method."""
        path = re.sub(r"\{id\}", "11111111-2222-4333-8444-555555555555", path).replace(
            "{name}", "job"
        )
        responses = {call(both.port, method, path)[::2] for method in ("GET", "POST", "DELETE")}
        return any(
            code not in (404, 405) or (code == 404 and b"page not found" not in body)
            for code, body in responses
        )

    rows = re.findall(
        r"^\| (`[A-Z].*?) \|", text_of(os.path.join(ROOT, "docs", "reference", "api.md")), re.M
    )
    there = [p for p in named(rows) if p != "/-/quit"]
    assert len(there) > 25 and "/api/v1/status/tsdb/blocks" in there, there

    missing = [p for p in there if not status(p)]
    assert not missing, f"said to be there: {missing}"
    rows = re.findall(
        r"^\| (`/(?:api/v1|debug).*?) \|",
        text_of(os.path.join(ROOT, "docs", "compatibility", "server.md")),
        re.M,
    )
    absent = list(named(rows))
    assert absent and not any(status(p) for p in absent), [p for p in absent if status(p)]


def test_documented_metrics_are_exposed():
    rules = os.path.join(scratch(), "rules.yml")
    with open(rules, "w") as file:
        file.write("groups: [{name: g, rules: [{alert: Down, expr: up == 0}]}]")
    server = Server(
        f"rule_files: [{rules}]\n"
        "route: {receiver: r, group_wait: 0s}\nremote_write: [{url: 'http://127.0.0.1:1'}]\n"
        "receivers: [{name: r, webhook_configs: [{url: 'http://127.0.0.1:1'}]}]\n"
        "global: {external_labels: {server: a}}\nheartbeats: [{name: cron, timeout: 1h}]\n",
        cluster=f"127.0.0.1:{free_port()}",
        extra=[
            "--cluster.settle-timeout=0s",
            "--query.replica-label=server",
            f"--grpc-address=127.0.0.1:{free_port()}",
            f"--storage.tsdb.path={scratch()}/d",
            f"--objstore.config={{type: FILESYSTEM, config: {{directory: {scratch()}}}}}",
        ],
    )
    with_named_peer = Server(
        "global: {external_labels: {server: a}}\n",
        extra=[
            "--query.replica-label=server",
            f"--grpc-address=127.0.0.1:{free_port()}",
            f"--storage.tsdb.path={scratch()}",
            "--storage.tsdb.peer=127.0.0.1:1",
        ],
    )
    # A receiver has series from its first flush on.
    post_alerts(server.port, alert("Down"))
    wait_for("a flush", lambda: b"tocsin_incidents" in call(server.port, "GET", "/metrics").body)
    text = "".join(call(s.port, "GET", "/metrics").body.decode() for s in (server, with_named_peer))
    exposed = set(re.findall(r"^# TYPE (\w+)", text, re.M))
    named = {
        m
        for path in pages()
        if not path.endswith("reference/metrics.md")  # It also covers the other components.
        for m in re.findall(r"`((?:alertmanager|tocsin)_\w+)(?:\{.*?\})?`", text_of(path))
    }
    assert len(named) > 10 and named <= exposed, named - exposed


def test_documented_layout_matches_the_source_tree():
    """ARCHITECTURE.md must list each directory of src/, and the server's README each thread."""
    page = text_of(os.path.join(ROOT, "ARCHITECTURE.md"))
    directories = {entry.name for entry in os.scandir(os.path.join(ROOT, "src")) if entry.is_dir()}
    assert set(re.findall(r"^\| \[`(\w+)`\]\(src/", page, re.M)) == directories

    sources = [
        os.path.join(directory, f)
        for directory, _, files in os.walk(os.path.join(ROOT, "src"))
        for f in files
        if f.endswith(".c")
    ]
    code = "".join(text_of(path) for path in sources)
    threads = set(re.findall(r'thread_start(?:_deep)?\([^;]*?"([a-z-]+)"', code))
    page = text_of(os.path.join(ROOT, "src", "server", "README.md"))
    table = page[page.index("## Threads") :]
    missing = [thread for thread in threads if not re.search(rf"\b{thread}\b", table)]
    assert len(threads) >= 6 and not missing, missing


def test_documented_file_paths_exist():
    for path in pages() + root_pages():
        for name in re.findall(
            r"`((?:src|tests|tools|docs|deploy|config|bench)/[\w./*<>\[\]-]+)`", text_of(path)
        ):
            pattern = re.sub(r"<\w+>|\[ch\]", "*", name)
            assert glob.glob(os.path.join(ROOT, pattern)) or name == "src/x/x.h", f"{path}: {name}"


def test_links_between_documentation_pages_resolve():
    for path in pages() + root_pages():
        for target in re.findall(r"\]\(([^)#\s]+)", text_of(path)):
            if not re.match(r"\w+:", target):
                assert os.path.exists(os.path.join(os.path.dirname(path), target)), (
                    f"{path}: {target}"
                )


def test_documented_flags_exist():
    known = set()
    roles = re.findall(r"^  tocsin ([a-z]+) ", run([TOCSIN, "--help-long"]).stdout, re.M)
    assert "compact" in roles

    for program in [[TOCSIN], [TOCSINCTL]] + [[TOCSIN, role] for role in roles]:
        code, text, _ = run(program + ["--help-long"], env={"HOME": "/nonexistent"})
        assert code == 0
        known |= {
            name.replace("[no-]", "") for name in re.findall(r"--((?:\[no-\])?[a-z][\w.-]*)", text)
        }
    # These older names are accepted but hidden.
    for path in glob.glob(os.path.join(ROOT, "src", "thanos", "*_role.c")):
        known |= set(flags_marked("hidden", path))
    assert "config.file" in known
    assert "alertmanager.url" in known
    assert len(known) > 80

    for path in pages():
        for line in text_of(path).splitlines():
            if "tocsin" not in line:
                continue
            for name in re.findall(r"(?<![\w-])--((?!no-)[a-z]+\.[a-z._-]+[a-z])", line):
                assert name in known, f"{path}: --{name}"


def test_demo_sends_each_notification_once():
    code, out, err = run(
        ["python3", os.path.join(ROOT, "tools", "demo.py"), "--bin", BIN], timeout=120
    )
    assert code == 0, out + err
    assert (
        "Success: the webhook received exactly one firing and one resolved notification." in out
    ), out + err


def test_tocsin_and_tocsinctl_have_a_man_page():
    for program in (TOCSIN, TOCSINCTL):
        name = os.path.basename(program)
        code, page, errors = run([program, "--help-man"], env={"HOME": "/nonexistent"})
        assert code == 0 and page.startswith(f".TH {name} 1"), errors
        for section in ("NAME", "SYNOPSIS", "DESCRIPTION", "OPTIONS", "EXIT STATUS", "FILES"):
            assert f".SH {section}\n" in page, section
        if shutil.which("groff"):
            code, shown, errors = run(
                ["groff", "-man", "-Tutf8", "-ww", "-rLL=200n", "-"], stdin=page
            )
            assert code == 0 and errors == "", errors
            assert "OPTIONS" in re.sub(".\b", "", shown)  # Bold text is overstruck.
