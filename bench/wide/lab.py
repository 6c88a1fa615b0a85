"""One run of a scenario, for one side at one size.

A scenario is a function that takes a Lab. It writes files, starts a server, and measures named
operations. Both sides run the same function with the same seed, so they get the same inputs.
"""

import dataclasses
import functools
import json
import os
import random
import time
import urllib.parse
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from wide import versions
from wide.digests import Digest
from wide.mock import Mock
from wide.programs import JSON_HEADERS, Failure, Server, run_command, wait_for
from wide.wire import yaml

Action = Callable[[], Any]
# The name of an operation, its path or command line, and its digest if answers are compared.
Operation = tuple[str, str, Digest | None]

REPEAT_S = 0.15  # An operation that changes nothing is repeated for this long.
TOCSIN_API = "/api/v2/tocsin/"
UNFINISHED = "the rest of the scenario"  # The row of an error outside any measured operation.


@dataclasses.dataclass(frozen=True)
class Side:
    is_tocsin: bool
    programs: dict[str, Path]  # By upstream's name. Only tocsin has "tocsinctl".


@dataclasses.dataclass
class Cost:
    cpu_s: float = 0
    wait_s: float = 0
    peak_mib: float = 0
    answer: object = None
    error: str = ""
    needs: versions.Release | None = None  # Set if upstream is too old for the operation.


@dataclasses.dataclass(frozen=True)
class Scenario:
    run: Callable[["Lab"], None]
    size: int  # The usual size.
    unit: str


def in_sequence(*actions: Action) -> Action:
    """Joins actions into one, which returns the output of the last."""
    return lambda: [action() for action in actions][-1]


class Lab:
    def __init__(self, side: Side, size: int, seed: int, mock: Mock, directory: Path) -> None:
        self.side = side
        self.size = size
        self.rng = random.Random(seed)
        self.mock = mock
        self.directory = directory
        self.costs: dict[str, Cost] = {}
        self.server: Server | None = None
        self.command_cost = Cost()  # Of the commands in the operation that is being measured.

    # ---- Old versions of upstream ----

    def has(self, release: versions.Release) -> bool:
        """Returns whether this side has the features of a release of upstream."""
        program = self.side.programs[release.program]
        return self.side.is_tocsin or versions.version_of(program) >= release.version

    def skip_without(self, release: versions.Release, *names: str) -> bool:
        """If this side is older than the release, marks the operations and returns true."""
        if self.has(release):
            return False
        self.costs.update({name: Cost(needs=release) for name in names})
        return True

    # ---- Actions ----

    def write(self, name: str, content: str | dict[str, Any] | list[Any]) -> None:
        """Writes a file. Structured content becomes JSON or YAML, depending on the name."""
        if not isinstance(content, str):
            content = json.dumps(content) if name.endswith(".json") else yaml(content)
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(content)

    def prometheus_flags(self) -> list[str]:
        flags = [
            "--storage.tsdb.path=data",
            "--web.enable-lifecycle",
            "--web.enable-remote-write-receiver",
            "--web.enable-admin-api",
        ]
        if self.has(versions.OTLP_RECEIVER_FLAG):
            flags.append("--web.enable-otlp-receiver")
        if not self.has(versions.STABLE_NATIVE_HISTOGRAMS):
            flags.append("--enable-feature=native-histograms")
        if not self.side.is_tocsin:
            # Prometheus would otherwise wait 5 s before it applies new targets.
            flags.append("--scrape.discovery-reload-interval=200ms")
        return flags

    def start(self, program: str, *more_flags: str) -> None:
        """Starts "alertmanager" or "prometheus" with the file PROGRAM.yml, and waits for it."""
        flags = [f"--config.file={program}.yml", "--web.external-url=http://alerts.example"]
        if program == "alertmanager":
            flags += ["--cluster.listen-address=", "--storage.path=data"]
        else:
            flags += self.prometheus_flags()
        self.server = Server([self.side.programs[program], *flags, *more_flags], self.directory)
        wait_for("readiness", self.server.is_ready)

    def shut_down(self) -> None:
        assert self.server
        self.server.shut_down()
        self.kill()

    def kill(self) -> None:
        if self.server:
            self.server.kill()
        self.server = None

    @property
    def url(self) -> str:
        assert self.server
        return self.server.url

    def request(
        self, path: str, body: bytes | None = None, headers: dict[str, str] = JSON_HEADERS
    ) -> bytes:
        assert self.server
        return self.server.request(path, body, headers)

    def reload(self) -> None:
        self.request("/-/reload", b"")

    def run(self, command: Sequence[str | Path], stdin: str, statuses: Sequence[int]) -> bytes:
        result = run_command(command, self.directory, stdin)
        self.command_cost.cpu_s += result.cpu_s
        self.command_cost.peak_mib = max(self.command_cost.peak_mib, result.peak_mib)
        if result.status not in statuses:
            message = (result.errors or result.output)[-200:]
            raise Failure(f"exit status {result.status}: {message!r}")
        return result.output

    # ---- Measuring ----

    def server_cpu_s(self) -> float:
        return self.server.cpu_s() if self.server else 0

    def measure(
        self,
        name: str,
        action: Action,
        digest: Digest | None = None,
        *,
        repeat: bool = False,
        settle: bool = True,
    ) -> Cost:
        """Records what an action costs, or its Failure.

        The memory is that of the action's command if it runs one, and otherwise the server's.
        With `repeat`, the cost is the mean of several runs. Otherwise `settle` includes the work
        that the server does after it has responded.
        """
        cost = self.costs[name] = Cost()
        self.command_cost = Cost()
        if self.server:
            self.server.reset_peak()

        cpu_before_s = self.server_cpu_s()
        began = time.monotonic()
        runs = 1
        try:
            output = action()
            while repeat and time.monotonic() < began + REPEAT_S:
                action()
                runs += 1
        except Failure as error:
            cost.error = str(error)
        cost.wait_s = (time.monotonic() - began) / runs

        if self.server and settle and not repeat:
            self.server.settle()
        cost.cpu_s = (self.command_cost.cpu_s + self.server_cpu_s() - cpu_before_s) / runs
        cost.peak_mib = self.command_cost.peak_mib
        if self.server and not cost.peak_mib:
            cost.peak_mib = self.server.peak_mib()

        if digest and not cost.error:
            try:
                cost.answer = digest(output)
            except (Failure, ValueError, LookupError, TypeError) as error:
                cost.error = f"cannot read the answer: {error!r}"
        return cost

    def measure_reads(self, operations: Iterable[Operation]) -> None:
        """Measures GET requests. Upstream skips those of tocsin's own API."""
        for name, path, digest in operations:
            if self.side.is_tocsin or not path.startswith(TOCSIN_API):
                get = functools.partial(self.request, urllib.parse.quote(path, safe="/?&="))
                self.measure(name, get, digest, repeat=True)

    def measure_commands(
        self,
        operations: Iterable[Operation],
        *,
        repeat: bool = True,
        stdin: str = os.devnull,
        statuses: Sequence[int] = (0,),
    ) -> None:
        """Measures command lines, which must exit with one of `statuses`.

        tocsinctl stands in for amtool and promtool. Upstream skips a line that names tocsinctl,
        unless it has the form "A || B", which runs A for tocsin and B for upstream.
        """
        for name, line, digest in operations:
            program, *arguments = line.split(" || ")[0 if self.side.is_tocsin else -1].split()
            if program not in self.side.programs:
                continue
            if self.server and program != "promtool":
                arguments.insert(0, f"--alertmanager.url={self.url}")
            command: list[str | Path] = [self.side.programs[program], *arguments]
            run = functools.partial(self.run, command, stdin, statuses)
            self.measure(name, run, digest, repeat=repeat)
