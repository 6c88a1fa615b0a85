"""Runs a list of checks in order, and remembers the commit on which each passed or failed.

release_checks.py has the list. A result is appended to results.jsonl when its check ends, so an
interrupted check has none and runs again. A result stands while the working tree differs from its
commit only in the manual. No result or log is ever replaced, so the table can count the failures
that came before a pass.
"""

import contextlib
import dataclasses
import enum
import fcntl
import functools
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import IO

MANUAL = re.compile(r".*\.md|docs/images/.*|mkdocs\.yml")
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Exit(enum.IntEnum):
    PASSED = 0
    FAILED = 1
    REFUSED = 2
    INCOMPLETE = 3
    INTERRUPTED = 130


class Status(enum.StrEnum):
    PASSED = "passed"
    FAILED = "failed"
    NOT_RUN = "not run"


class Refusal(Exception):
    """The state of the repository does not allow a result."""


@dataclasses.dataclass(frozen=True)
class Check:
    name: str
    command: Sequence[str]
    obstacle: str = ""  # Why this machine cannot run the command.
    needs: str = ""  # An earlier check that must have passed, because this one uses its files.
    allows_skips: bool = False  # Whether it passes although some of its tests were skipped.


@dataclasses.dataclass(frozen=True)
class Result:
    check: str
    status: str
    commit: str = ""
    note: str = ""
    log: str = ""


def git(*arguments: str) -> str:
    done = subprocess.run(["git", *arguments], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Refusal(f"git {arguments[0]} failed: {done.stderr.strip()}")
    return done.stdout.strip()


def changed_files(commit: str) -> list[str]:
    """Returns the files in which the working tree differs from the commit, untracked ones too."""
    tracked = git("diff", "--name-only", "--no-renames", "-z", commit, "--")
    untracked = git("ls-files", "--others", "--exclude-standard", "-z")
    return [name for name in (tracked + untracked).split("\0") if name]


def has_same_source(commit: str) -> bool:
    try:
        return all(MANUAL.fullmatch(name) for name in changed_files(commit))
    except Refusal:  # The commit is no longer in the repository.
        return False


def judge(check: Check, exit_status: int, output: str) -> tuple[Status, str]:
    """Returns the status and a note. pytest and test_summary.py mark skips and failures alike."""
    skips = re.findall(r"^SKIPPED (.*)", output, re.M)
    has_failures = re.search(r"^(FAILED|ERROR) ", output, re.M)
    has_passes = re.search(r"\b[1-9]\d* passed\b", output)

    # test_summary.py also exits with 1 if every test was skipped.
    if exit_status != 0 and (has_failures or has_passes or not skips):
        return Status.FAILED, f"exit status {exit_status}"
    if not skips:
        return Status.PASSED, ""
    if check.allows_skips and has_passes:
        return Status.PASSED, "the log names skipped tests"
    return Status.NOT_RUN, f"skipped {skips[0]}"


def execute(command: Sequence[str], log: Path, lock: IO[str]) -> int:
    """Runs a command until it ends, or stops all of its processes at an interruption.

    The command inherits the lock, so no other run starts beside it if this process is killed.
    """
    # An interruption must wait until the ID of the process is known.
    unblock = functools.partial(signal.pthread_sigmask, signal.SIG_UNBLOCK, STOP_SIGNALS)
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    with log.open("x", encoding="utf-8") as output:
        print(f"$ {shlex.join(command)}", file=output, flush=True)
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            pass_fds=[lock.fileno()],
            start_new_session=True,
            preexec_fn=unblock,
        )
    try:
        unblock()
        return process.wait()
    except KeyboardInterrupt:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
        process.wait()
        raise


class Runner:
    """Works on the repository in the current directory, and keeps its files in `directory`."""

    def __init__(self, checks: Sequence[Check], directory: Path) -> None:
        self.checks = checks
        self.directory = directory
        self.file = directory / "results.jsonl"
        lines = self.file.read_text("utf-8").splitlines() if self.file.exists() else []
        self.results = [Result(**json.loads(line)) for line in lines]

    def record(self, result: Result) -> None:
        self.results.append(result)
        new = self.file.with_suffix(".new")
        lines = (json.dumps(dataclasses.asdict(entry)) + "\n" for entry in self.results)
        new.write_text("".join(lines), "utf-8")
        new.replace(self.file)

    def standing(self, name: str) -> list[Result]:
        """Returns the passes and failures of a check that apply to the working tree."""
        return [
            result
            for result in self.results
            if result.check == name
            and result.status != Status.NOT_RUN
            and has_same_source(result.commit)
        ]

    def status_of(self, name: str) -> str:
        results = self.standing(name)
        return results[-1].status if results else Status.NOT_RUN

    def obstacle_of(self, check: Check) -> str:
        if not check.obstacle and check.needs and self.status_of(check.needs) != Status.PASSED:
            return f"needs a pass of {check.needs}"
        return check.obstacle

    def run_check(self, check: Check, lock: IO[str]) -> None:
        commit = git("rev-parse", "HEAD")
        if obstacle := self.obstacle_of(check):
            self.record(Result(check.name, Status.NOT_RUN, commit, obstacle))
            return

        attempt = len(list(self.directory.glob(f"{check.name}.*.log"))) + 1
        log = self.directory / f"{check.name}.{attempt}.log"
        print(f"{time.strftime('%T')} Running {check.name}. The log is {log}.", flush=True)
        exit_status = execute(check.command, log, lock)
        if not has_same_source(commit):
            changed = ", ".join(changed_files(commit)[:10])
            raise Refusal(f"{check.name} has no result, because files changed meanwhile: {changed}")

        status, note = judge(check, exit_status, log.read_text("utf-8", errors="replace"))
        self.record(Result(check.name, status, commit, note, log.name))
        print(f"{time.strftime('%T')} {check.name}: {status}", flush=True)

    def run(self, selected: Sequence[Check], *, again: bool) -> None:
        if dirty := changed_files("HEAD"):
            raise Refusal(f"commit or remove these changes first: {', '.join(dirty[:10])}")

        self.directory.mkdir(parents=True, exist_ok=True)
        with (self.directory / "lock").open("w", encoding="utf-8") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise Refusal(f"another run, or a check of it, still holds {lock.name}") from None
            for check in selected:
                if again or not self.standing(check.name):
                    self.run_check(check, lock)

    def row(self, check: Check) -> tuple[str, ...]:
        if standing := self.standing(check.name):
            *earlier, result = standing
            failures = sum(entry.status == Status.FAILED for entry in earlier)
            notes = [result.note, f"earlier failures: {failures}" if failures else ""]
            note = "; ".join(filter(None, notes))
            return check.name, result.status, result.commit[:9], result.log, note

        own = [result for result in self.results if result.check == check.name]
        notes = [self.obstacle_of(check)]
        if own and own[-1].status == Status.NOT_RUN and own[-1].log:
            notes = [own[-1].note]
        if older := [result for result in own if result.status != Status.NOT_RUN]:
            notes.append(f"{older[-1].status} on {older[-1].commit[:9]}, with other source")
        return check.name, Status.NOT_RUN, "", "", "; ".join(filter(None, notes)) or "still to do"

    def print_table(self) -> None:
        rows = [("Check", "Result", "Commit", "Log", "Note"), *map(self.row, self.checks)]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            print("  ".join(map(str.ljust, row, widths, strict=True)).rstrip())


def run_checks(
    checks: Sequence[Check],
    directory: Path,
    names: Sequence[str],
    *,
    again: bool = False,
    only_table: bool = False,
) -> Exit:
    """Runs the named checks, or all without names, and prints the table of all.

    A check that has passed or failed on this source runs only with `again`. The returned status
    covers the named checks.
    """
    for number in STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:  # As under nohup.
            signal.signal(number, signal.default_int_handler)
    selected = [check for check in checks if not names or check.name in names]
    runner = Runner(checks, directory)
    try:
        if not only_table:
            runner.run(selected, again=again)
    except Refusal as refusal:
        print(f"error: {refusal}", file=sys.stderr)
        return Exit.REFUSED
    except KeyboardInterrupt:
        print("Interrupted. Repeat the command to resume.", file=sys.stderr)
        return Exit.INTERRUPTED

    runner.print_table()
    statuses = {runner.status_of(check.name) for check in selected}
    if Status.FAILED in statuses:
        return Exit.FAILED
    return Exit.INCOMPLETE if Status.NOT_RUN in statuses else Exit.PASSED
