"""Tests the scripts `deploy` and `install` that `tocsinctl init` writes, with real servers.

Each replica is a loopback address and a directory, which a private mount namespace turns into its
/etc. The programs in stubs/ stand in for SSH and systemd. first_cluster_test.py uses the real ones.
"""

import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import socket

import pytest

from crash_lib import find_crashes
from harness.base import TOCSIN, TOCSINCTL, free_port, run, wait_for

pytestmark = pytest.mark.extended

A, B = "127.0.0.1", "127.0.0.2"
STUBS = pathlib.Path(__file__).with_name("stubs")
RULES = "groups: [{name: db, rules: [{alert: Extra, expr: up > 1}]}]\n"


class Fleet:
    def __init__(self, directory):
        self.hosts, self.files = directory / "hosts", directory / "first"
        self.ports = {port: str(free_port()) for port in ("9090", "9094", "9100", "9115", "10901")}
        programs = directory / "bin"
        programs.mkdir()
        for program in (TOCSIN, TOCSINCTL):
            (programs / os.path.basename(program)).symlink_to(os.path.abspath(program))
        self.env = {
            "HOSTS": str(self.hosts),
            "HOME": str(directory),
            "PATH": f"{STUBS}:{programs}:/usr/bin:/bin",
        }

        hook = f"--receiver=webhook:http://127.0.0.1:{free_port()}/"
        self.ctl("init", self.files, f"--replica={A},{B}", hook)
        for name in ("deploy", "install", "config/flags", "config/jobs.yml"):
            self.edit(name, r"(?<=:)(9\d{3}|10901)\b", lambda port: self.ports[port[0]])
        self.edit("config/flags", ".*GRPC_ADDRESS.*\n", "")
        self.edit("install", "start_seconds=600", "start_seconds=90")
        for host in (A, B):
            self.create_host(host)

    def create_host(self, host):
        root = self.hosts / host
        for directory in ("etc/default", "etc/tocsin", "home", "data"):
            (root / directory).mkdir(parents=True)
        shutil.copy("/etc/ld.so.cache", root / "etc")
        (root / "etc/group").write_text("tocsin-files:x:0:\n")
        (root / "etc/tocsin/tocsin.yml").write_text("# The package's file.\n")
        (root / "environment").write_text(
            "TOCSIN_CONFIG_FILE=/etc/tocsin/tocsin.yml TOCSIN_CLUSTER_SETTLE_TIMEOUT=1s "
            f"TOCSIN_STORAGE_PATH={root}/data/alerts "
            f"TOCSIN_WEB_LISTEN_ADDRESS={host}:{self.ports['9090']} "
            f"TOCSIN_CLUSTER_LISTEN_ADDRESS={host}:{self.ports['9094']} "
            f"TOCSIN_GRPC_ADDRESS={host}:{self.ports['10901']}"
        )

    def edit(self, name, pattern, replacement):
        path = self.files / name
        path.write_text(re.sub(pattern, replacement, path.read_text()))

    def ctl(self, *arguments):
        code, out, err = run([TOCSINCTL, *arguments], env=self.env)
        assert code == 0, err
        return out

    def deploy(self, *arguments, files=None, code=0):
        result = run([(files or self.files) / "deploy", *arguments], env=self.env, timeout=240)
        assert result.returncode == code, result.stdout + result.stderr
        assert not list(self.hosts.glob("*/home/.tocsin-deploy"))
        return result.stdout + result.stderr

    def on(self, host, command):
        code, out, err = run([STUBS / "ssh", host, command], env=self.env)
        assert code == 0, err
        return out

    def installed(self, host):
        return self.on(
            host, "cd /etc; find -L default tocsin/* -type f -exec sha256sum {} + | sort"
        )

    def pid(self, host):
        return int((self.hosts / host / "pid").read_text())

    def accepts(self, user, password, host=A):
        client = self.hosts / "client.yml"
        login = {"username": user, "password": password}
        ca = {"ca_file": f"{self.files}/secrets/ca.crt"}
        client.write_text(json.dumps({"tls_config": ca, "basic_auth": login}))
        url = f"--url=https://{host}:{self.ports['9090']}"
        code, _, err = run(
            [TOCSINCTL, url, f"--http.config.file={client}", "silence"], env=self.env
        )
        assert code == 0 or "401" in err, err
        return code == 0


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    if run(["unshare", "--map-root-user", "--mount", "true"]).returncode != 0:
        pytest.skip("no mount namespaces here")
    fleet = Fleet(tmp_path_factory.mktemp("fleet"))
    try:
        assert "2 replicas are up and agree" in fleet.deploy()
        yield fleet
    finally:
        for host in (A, B):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                os.kill(fleet.pid(host), signal.SIGKILL)
    assert not [
        crash for log in fleet.hosts.glob("*/log*") for crash in find_crashes(log.read_text())
    ]


@pytest.fixture
def fleet(started, tmp_path):
    """Each test gets its own copy of the deployed directory, and passes it on if it deploys it."""
    before = started.files
    started.files = shutil.copytree(before, tmp_path / "copy")
    yield started
    if run(["diff", "-r", before / ".deployed", started.files / ".deployed"]).returncode == 0:
        started.files = before


def test_first_deployment_keeps_the_replaced_files_and_no_key_of_the_ca(fleet):
    assert "package" in fleet.on(A, "cat /etc/tocsin/.original/tocsin.yml")
    assert "ca.key" not in fleet.on(A, "find /etc .")
    assert (
        fleet.on(A, "stat -Lc %a /etc/tocsin/secrets/server.key /etc/default/tocsin")
        == "640\n640\n"
    )


@pytest.mark.parametrize(
    "name, pattern, replacement, message",
    [
        ("config/tocsin.yml", "secrets/receiver", "secrets/reciever", "reciever"),
        ("config/flags", r"\Z", "TOCSIN_HISTORY_RETENTION=1month\n", "1month"),
        ("config/blackbox.yml", "modules", "moduls", "blackbox.yml is invalid"),
    ],
)
def test_mistake_is_found_before_anything_changes(fleet, name, pattern, replacement, message):
    before = fleet.installed(A), fleet.pid(A)
    fleet.edit(name, pattern, replacement)
    output = fleet.deploy(code=1)
    assert message in output and "Installing" not in output, output
    assert (fleet.installed(A), fleet.pid(A)) == before


def test_all_replicas_go_back_if_the_last_does_not_start(fleet):
    before = [fleet.installed(host) for host in (A, B)]
    with socket.create_server((B, free_port())) as occupied:
        port = occupied.getsockname()[1]
        (fleet.files / "config/rules/new.yml").write_text(RULES)
        fleet.edit("config/flags", r"\Z", f"ARGS=--web.listen-address=@HOST@:{port}\n")
        output = fleet.deploy(code=1)
    assert "address already in use" in output.lower() and f"Going back on {A}" in output, output
    assert [fleet.installed(host) for host in (A, B)] == before
    password = (fleet.files / "admin/password").read_text().strip()
    assert fleet.accepts("admin", password, A) and fleet.accepts("admin", password, B)


def test_unreachable_replica_is_named_and_deleted_files_go(fleet):
    pids = fleet.pid(A), fleet.pid(B)
    (fleet.files / "config/rules/db").mkdir()
    (fleet.files / "config/rules/db/pg rules.yml").write_text(RULES)
    (fleet.files / "secrets/old").write_text("revoked")
    fleet.edit("config/tocsin.yml", r"rules/\*.yml", "rules/*.yml, rules/db/*.yml")
    (fleet.hosts / A / "down").touch()
    try:
        output = fleet.deploy(code=1)
    finally:
        (fleet.hosts / A / "down").unlink()
    assert f"Not reached: {A}." in output.splitlines()[-1] and "add    secrets/old" in output
    assert "pg rules" in fleet.installed(B) and "pg rules" not in fleet.installed(A)

    def cluster_check():
        client = fleet.files / "admin/client.yml"
        url = f"--url=https://{B}:{fleet.ports['9090']}"
        return run([TOCSINCTL, url, f"--http.config.file={client}", "cluster", "check"]).stdout

    wait_for("the reload", lambda: re.search(r"(?s)FAILED.*rules", cluster_check()), 60, every=0.3)

    shutil.rmtree(fleet.files / "config/rules/db")
    (fleet.files / "secrets/old").unlink()
    output = fleet.deploy()
    assert "remove rules/db/pg rules.yml" in output and "up and agree" in output, output
    assert fleet.on(B, "find /etc -name db -o -name old") == ""
    assert (fleet.pid(A), fleet.pid(B)) == pids


def test_old_copy_does_not_undo_users_and_certificates(fleet, tmp_path):
    pids = fleet.pid(A), fleet.pid(B)
    stale = shutil.copytree(fleet.files, tmp_path / "stale", ignore=shutil.ignore_patterns("admin"))
    revoked = (fleet.files / "admin/password").read_text().strip()
    fleet.ctl("user", "passwd", fleet.files, "admin")
    fleet.ctl(
        "user",
        "add",
        fleet.files,
        "ann",
        "--role=read",
        "--password-file",
        fleet.files / "secrets/scrape-token",
    )
    fleet.ctl("cert", "renew", fleet.files, "--new-ca")
    fleet.deploy()
    assert fleet.accepts("ann", (fleet.files / "secrets/scrape-token").read_text().strip())
    assert fleet.accepts("admin", (fleet.files / "admin/password").read_text().strip())
    assert (fleet.pid(A), fleet.pid(B)) == pids

    # A clone from Git has no record at all.
    assert "  secrets/web.yml\n" in fleet.deploy(files=stale, code=1).partition("did not deploy")[2]
    shutil.move(stale / ".deployed", tmp_path)
    assert "did not deploy" in fleet.deploy(files=stale, code=1)
    assert not fleet.accepts("admin", revoked)

    # With the colleague's changes, it may add its own. It needs no admin/ for the final check.
    shutil.copytree(tmp_path / ".deployed", stale / ".deployed", dirs_exist_ok=True)
    for name in ("config", "secrets"):
        shutil.copytree(fleet.files / name, stale / name, dirs_exist_ok=True)
    (stale / "config/rules/new.yml").write_text(RULES)
    assert "up and agree" in fleet.deploy(files=stale)
    fleet.files = stale


def test_change_by_hand_needs_force_and_a_removed_replica_is_named(fleet):
    fleet.on(A, "sed -i '$a # By hand.' /etc/tocsin/jobs.yml /etc/default/tocsin")
    assert "  flags\n  jobs.yml\n" in fleet.deploy(A, code=1)

    (fleet.files / ".deployed/retired").touch()
    assert "retired is no longer a replica" in fleet.deploy("--force", A)
    assert fleet.on(A, "grep -rl 'By hand' /etc || true") == ""


def test_plain_files_of_an_earlier_version_are_taken_over(fleet):
    """That version installed no links, and its `deploy` kept no record."""
    pid = fleet.pid(B)
    fleet.on(
        B,
        "cd /etc/tocsin; mkdir ../plain; cp -RLp * ../plain; rm -r * .current .files-*; mv ../plain/* .",
    )
    fleet.on(B, "touch /etc/tocsin/tocsin.yml~")
    (fleet.files / ".deployed" / B).unlink()
    assert "No file changes." in fleet.deploy(B)
    assert fleet.on(B, "find /etc/tocsin/* -type f") == "/etc/tocsin/flags.started\n"
    assert fleet.pid(B) == pid


def test_change_of_the_member_on_duty_needs_force(fleet):
    def set_member(name):
        fleet.edit("config/tocsin.yml", r"receivers: \[\w+\]", f"receivers: [{name}]")

    rotation = "{start: 2027-01-11 09:00, every: 1w, receivers: [team]}"
    added = f"- {{name: oncall, rotation: {rotation}}}\n- name: other\n"
    fleet.edit("config/tocsin.yml", r"\Z", added)
    assert "On duty for oncall" in fleet.deploy()

    before = fleet.installed(A)
    set_member("other")
    output = fleet.deploy(code=1)
    assert re.search("current +team\\s+new +other", output) and "--force" in output, output
    assert fleet.installed(A) == before
    assert "On duty for oncall" in fleet.deploy("--force")
    assert fleet.installed(A) != before
