"""Tests how the release checks are run and remembered. The checks are shell commands that record
that they ran, in a small repository. The expected results come from `./dev release-checks --help`.
"""

import fcntl
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from harness.base import ROOT, run, wait_for

# The arguments are the fields of each check, as JSON, and then the selection.
DRIVER = """
import json, pathlib, sys
from check_runner import Check, run_checks
checks = [Check(**fields) for fields in json.loads(sys.argv[1])]
names = [word for word in sys.argv[2:] if word != "--again"]
sys.exit(run_checks(checks, pathlib.Path("build/checks"), names, again="--again" in sys.argv))
"""
ENV = {"PYTHONPATH": ROOT + "/tools"}


def check(name, script=":", **fields):
    return {"name": name, "command": ["sh", "-c", f"echo {name} >>build/ran; {script}"], **fields}


class Repository:
    def __init__(self, path):
        self.path = path
        (path / "build").mkdir()
        self.git("init")
        self.first = self.commit({".gitignore": "build\n__pycache__\n", "main.c": "1"})

    def git(self, *arguments):
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        code, out, err = run(["git", *identity, *arguments], cwd=self.path)
        assert code == 0, err
        return out.strip()

    def commit(self, files):
        for name, text in files.items():
            (self.path / name).parent.mkdir(parents=True, exist_ok=True)
            (self.path / name).write_text(text)
        self.git("add", "--all")
        self.git("commit", "--message=change")
        return self.git("rev-parse", "HEAD")[:9]

    def command(self, checks, *selection):
        return [sys.executable, "-c", DRIVER, json.dumps(checks), *selection]

    def run(self, checks, *selection):
        """Returns the exit status and the checks that ran."""
        ran = self.path / "build/ran"
        ran.write_text("")
        command = self.command(checks, *selection)
        code, self.output, self.errors = run(command, cwd=self.path, env=ENV)
        return code, ran.read_text().split()

    def row(self, name):
        return " ".join(re.search(rf"^{name}  +(.*)", self.output, re.M)[1].split())

    def is_unlocked(self):
        with open(self.path / "build/checks/lock") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True


@pytest.fixture
def repository(tmp_path):
    return Repository(tmp_path)


def test_checks_run_once_and_in_their_order(repository):
    checks = [check("c"), check("a"), check("b")]
    assert repository.run(checks, "b", "c") == (0, ["c", "b"])
    assert repository.row("a") == "not run still to do"
    assert repository.run(checks) == (0, ["a"])
    assert repository.row("c") == f"passed {repository.first} c.1.log"


@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM])
def test_interrupted_run_resumes_at_the_unfinished_check(repository, number):
    waits = "touch build/waiting; until [ -e build/go ]; do sleep 0.05; done"
    checks = [check("a"), check("b", waits), check("c")]
    command = repository.command(checks)
    with subprocess.Popen(command, cwd=repository.path, env=os.environ | ENV) as runner:
        try:
            wait_for("the second check", (repository.path / "build/waiting").exists)
            runner.send_signal(number)
            runner.wait(30)
            if number == signal.SIGKILL:  # The check is still running.
                assert repository.run(checks) == (2, [])
            else:
                assert runner.returncode == 130
                wait_for("the check to be stopped", repository.is_unlocked)
        finally:
            (repository.path / "build/go").touch()

    wait_for("the check to end", repository.is_unlocked)
    assert repository.run(checks) == (0, ["b", "c"])


def test_results_survive_only_changes_of_the_manual(repository):
    checks = [check("a"), check("b")]
    repository.run(checks)
    repository.commit({"README.md": "new", "docs/guide.md": "new", "docs/images/a.png": "new"})
    assert repository.run(checks) == (0, [])
    assert repository.row("a") == f"passed {repository.first} a.1.log"

    fix = repository.commit({"main.c": "2"})
    assert repository.run(checks, "a") == (0, ["a"])
    assert repository.row("a") == f"passed {fix} a.2.log"
    assert repository.row("b") == f"not run passed on {repository.first}, with other source"


def test_failure_stands_and_is_counted_after_a_pass(repository):
    checks = [check("a", "test -e build/go"), check("b", needs="a"), check("c")]
    assert repository.run(checks) == (1, ["a", "c"])
    assert repository.row("a") == f"failed {repository.first} a.1.log exit status 1"
    assert repository.row("b") == "not run needs a pass of a"

    (repository.path / "build/go").touch()
    assert repository.run(checks) == (1, [])
    assert repository.run(checks, "--again", "a", "b") == (0, ["a", "b"])
    assert repository.row("a") == f"passed {repository.first} a.2.log earlier failures: 1"


def test_check_with_an_obstacle_is_not_run_until_it_can_be(repository):
    assert repository.run([check("a", obstacle="needs root"), check("b")]) == (3, ["b"])
    assert repository.row("a") == "not run needs root"
    assert repository.run([check("a"), check("b")]) == (0, ["a"])


@pytest.mark.parametrize(
    "ending, allows_skips, code, row",
    [
        ("echo 1 passed", False, 3, "not run skipped t: no podman"),
        ("echo 0 passed; exit 1", False, 3, "not run skipped t: no podman"),
        ("echo 1 skipped", True, 3, "not run skipped t: no podman"),
        ("echo 1 passed", True, 0, "passed .* the log names skipped tests"),
        ("echo 1 passed; exit 1", True, 1, "failed .*"),
        ("echo FAILED u; exit 1", False, 1, "failed .*"),
    ],
)
def test_skipped_tests_are_never_a_plain_pass(repository, ending, allows_skips, code, row):
    checks = [check("a", f"echo SKIPPED t: no podman; {ending}", allows_skips=allows_skips)]
    assert repository.run(checks) == (code, ["a"])
    assert re.fullmatch(row, repository.row("a"))


@pytest.mark.parametrize("name", ["main.c", "untracked.c"])
def test_dirty_tree_is_refused(repository, name):
    (repository.path / name).write_text("2")
    assert repository.run([check("a")]) == (2, [])
    assert name in repository.errors


def test_change_during_a_check_leaves_no_result(repository):
    assert repository.run([check("a", "echo 2 >main.c"), check("b")]) == (2, ["a"])
    repository.git("checkout", "main.c")
    assert repository.run([check("a"), check("b")]) == (0, ["a", "b"])


def test_real_list_fuzzes_changed_code_and_names_a_missing_peer(repository):
    for name in "check_runner.py", "release_checks.py":
        (repository.path / "tools").mkdir(exist_ok=True)
        shutil.copy(Path(ROOT, "tools", name), repository.path / "tools")
    (repository.path / "dev").touch(0o755)
    files = {f"tests/fuzz/{name}_fuzz.c": f'#include "{name}/parse.h"\n' for name in "abc"}
    release = repository.commit(files | {"dev": '#!/bin/sh\necho "$@" >>build/ran\n'})
    changes = {"src/a/lexer.c": "", "src/b/README.md": "", "tests/fuzz/c_fuzz.c": ""}
    repository.commit(changes | {".release-commit": release})

    command = [sys.executable, "tools/release_checks.py", "fuzz", "bench-alerting"]
    code, repository.output, errors = run(command, cwd=repository.path)
    assert code == 3, errors
    assert (repository.path / "build/ran").read_text() == "fuzz 60 ^(a_fuzz|c_fuzz)[.]\n"
    assert repository.row("bench-alerting") == "not run needs --alertmanager=PATH"
