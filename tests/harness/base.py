"""Helpers for the end-to-end tests: child processes that cannot outlive a test, free loopback ports,
a webhook receiver that records its requests, and polling with a deadline.

Environment variables:
  TOCSIN_BIN    The build directory whose programs are tested. The default is build/dev.
  TOCSIN_LONG   If set, tests that have a size use the large one.
  TOCSIN_KEEP   If set, temporary directories are kept for inspection.
"""

import atexit
import contextlib
import ctypes
import datetime
import fcntl
import functools
import http.client
import json
import mmap
import os
import re
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import termios
import threading
import time
import typing

import pytest
from crash_lib import find_crashes, without_expected
from harness.http_lib import HttpHandler, HttpServer

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_processes, _directories = [], []
_unchecked_runs = []  # The programs whose output may still show a crash.
_crashes = []  # The reports from run() and run_on_terminal() in the current test.
_libc = ctypes.CDLL(None, use_errno=True)

BIN = os.path.abspath(os.environ.get("TOCSIN_BIN") or os.path.join(ROOT, "build", "dev"))
LONG_RUN = bool(os.environ.get("TOCSIN_LONG"))
TOCSIN = os.path.join(BIN, "tocsin")
TOCSINCTL = os.path.join(BIN, "tocsinctl")
SHUTDOWN_DEADLINE_S = 90  # Remote write alone may flush for a minute.

# The recorded cases. tests/README.md explains the optional, larger set.
CASES = os.path.abspath(
    os.environ.get("TOCSIN_CASES") or os.path.join(ROOT, "tests", "conformance", "data")
)

# ./dev unpacks Debian's Alertmanager, Prometheus and node exporter here. They take precedence over PATH.
PEERS = os.path.join(ROOT, "build", "peers")
os.environ["PATH"] = os.pathsep.join(
    [
        os.path.join(PEERS, "bin"),
        os.environ["PATH"],
        os.path.join(PEERS, "root/usr/sbin"),
        "/usr/sbin",
        "/sbin",
    ]
)
for _name in ("ntfy", "haproxy"):
    os.environ["PATH"] += os.pathsep + os.path.join(ROOT, "build", _name, "bin")

# The scripts that tests start, such as the chaos test and staging, import this package too.
os.environ["PYTHONPATH"] = os.pathsep.join([f"{ROOT}/tests", f"{ROOT}/tools"])

# The AWS settings of the machine would change the endpoints and CAs that the servers use.
for _name in [name for name in os.environ if name.startswith("AWS_")]:
    del os.environ[_name]

PEER_PROGRAMS = (
    "prometheus",
    "promtool",
    "prometheus-alertmanager",
    "amtool",
    "prometheus-node-exporter",
)
UPSTREAM_NAMES = {
    "prometheus-alertmanager": "alertmanager",
    "prometheus-node-exporter": "node_exporter",
}


def skip_missing(program):
    """Skips the test because an optional program is not installed. CI accepts no other kind of skip."""
    pytest.skip(f"optional program is missing: {program}")


def require_program(name):
    """Returns the path of an optional program, or skips the test if it is not installed."""
    return shutil.which(name) or shutil.which(UPSTREAM_NAMES.get(name, name)) or skip_missing(name)


def require_kustomize():
    """Skips the test unless kubectl includes kustomize 5 or later, which the overlays need."""
    version = run(
        [require_program("kubectl"), "version", "--client"], env={"HOME": scratch()}
    ).stdout
    if "Kustomize Version: v" not in version or "Kustomize Version: v4." in version:
        skip_missing("kubectl 1.27 or later")


def command_line(argv):
    """Converts the arguments to strings, and replaces the name of a peer program by its path."""
    program, *arguments = map(str, argv)
    return [require_program(program) if program in PEER_PROGRAMS else program, *arguments]


def integer_setting(name, default):
    """Returns the value of the environment variable TOCSIN_<name>, or the default."""
    return int(os.environ.get("TOCSIN_" + name) or default)


def scratch():
    """Returns a new temporary directory, which is removed when the test run ends."""
    directory = tempfile.mkdtemp(prefix="tocsin-e2e-")
    _directories.append(directory)
    return directory


@functools.cache
def preload_library(name):
    """Compiles preload/<name>.c, and returns the path of the library for LD_PRELOAD."""
    library = f"{scratch()}/{name}.so"
    source = f"{ROOT}/tests/harness/preload/{name}.c"
    subprocess.run(["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", library, source], check=True)
    return library


_port_reservations = []


def free_port():
    """Returns a port that is free for TCP and UDP. It is below the range from which Linux assigns
    ports, and an abstract socket reserves it against other test processes until this one exits.
    """
    while True:
        port = 12000 + secrets.randbelow(14000)  # tls_lib.py uses the ports above.
        reservation = socket.socket(socket.AF_UNIX)
        with socket.socket() as tcp, socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            try:
                reservation.bind(f"\0tocsin-test-port-{port}")
                tcp.bind(("", port))
                udp.bind(("", port))
            except OSError:
                reservation.close()
                continue
        _port_reservations.append(reservation)
        return port


def _die_with_parent():
    """Has the kernel kill the calling process when its parent dies (1 is PR_SET_PDEATHSIG)."""
    _libc.prctl(1, signal.SIGKILL)


def child_processes(pid, name=None):
    """Returns the IDs of the children of a process, or of those with this name."""
    found = []
    with open(f"/proc/{pid}/task/{pid}/children", encoding="ascii") as children:
        for child in children.read().split():
            with contextlib.suppress(OSError), open(f"/proc/{child}/comm", encoding="ascii") as f:
                if name in (None, f.read().strip()):
                    found.append(int(child))
    return found


def _is_writing_log(pid):
    """Returns whether tocsin's log thread is awake in the process or one of its children, which
    means that it has queued lines.
    """
    with contextlib.suppress(OSError):
        for task in os.listdir(f"/proc/{pid}/task"):
            with open(f"/proc/{pid}/task/{task}/stat", "rb") as f:
                if re.match(rb"\d+ \(log\) [RD]", f.read()):
                    return True
        return any(_is_writing_log(child) for child in child_processes(pid))
    return False


class _Run:
    """One start of a Process, and how much of its log has been searched for crashes."""

    def __init__(self, process):
        self.name, self.child, self.log = process.name, process.p, process.log
        self.checked_bytes = 0

    def new_output(self):
        with open(self.log, "rb") as file:
            file.seek(self.checked_bytes)
            output = file.read()
        self.checked_bytes += len(output)
        return output.decode("utf-8", "replace")


class Process:
    """A child process whose output goes to a file. It is always stopped when the test ends, or after
    the last test if it is shared.
    """

    shared = False

    def __init__(self, argv, name="process", env=None, cwd=None, pass_fds=(), preexec=None):
        self.argv, self.name = command_line(argv), name

        def before():
            _die_with_parent()
            if preexec:
                preexec()

        environment = child_environment(argv, env)
        self._options = dict(env=environment, cwd=cwd, pass_fds=pass_fds, preexec_fn=before)
        self._spawn()

    def _spawn(self):
        self.log = os.path.join(scratch(), self.name + ".log")
        with open(self.log, "wb") as out:
            self.p = subprocess.Popen(
                self.argv,
                stdout=out,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
                **self._options,
            )
        self.track()

    def share(self):
        """Keeps the process for the later tests of the module, and returns it. Call this from a
        fixture with that scope, for tests that pass in any order and whatever the others leave.
        """
        self.shared = True
        return self

    def track(self):
        """Has the harness stop the process `p`, and search the file `log` for crashes."""
        self.pid = self.p.pid
        _processes.append(self)
        _unchecked_runs.append(_Run(self))

    def restart(self):
        """Starts a process that has ended again, with the same arguments and empty output."""
        self._spawn()

    def alive(self):
        return self.p.poll() is None

    def output(self):
        """Returns the output so far, including the lines that tocsin has only queued."""
        deadline = time.monotonic() + 2
        while _is_writing_log(self.pid) and time.monotonic() < deadline:
            time.sleep(0.005)
        with open(self.log, "rb") as f:
            text = f.read().decode("utf-8", "replace")
        # LeakSanitizer tests ptrace in a fork, which the sandbox forbids. Its check still runs.
        return re.sub(r"==\d+==WARNING: TestPTrace\(\) failed to fork.*\n", "", text)

    def signal(self, number):
        """After SIGSTOP, waits until all threads have stopped. They can respond until then."""
        self.p.send_signal(number)
        if number == signal.SIGSTOP:
            os.waitid(os.P_PID, self.p.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def kill(self):
        if self.alive():
            self.p.kill()
        self.p.wait(20)

    def stop(self, timeout=20):
        """Sends SIGTERM. Returns the exit code, or None if the process had to be killed."""
        if self.alive():
            self.p.terminate()
        try:
            return self.p.wait(timeout)
        except subprocess.TimeoutExpired:
            self.p.kill()
            self.p.wait(10)
            return None


def _clean():
    for process in _processes:
        if process.alive():
            process.p.kill()
            try:
                process.p.wait(5)
            except subprocess.TimeoutExpired:
                pass
    if not os.environ.get("TOCSIN_KEEP"):
        for directory in _directories:
            shutil.rmtree(directory, ignore_errors=True)


atexit.register(_clean)


class HttpResult(typing.NamedTuple):
    status: int
    headers: dict  # The names are in lowercase.
    body: bytes


def call(port, method, path, body=None, headers=None, timeout=20, host="127.0.0.1"):
    """Sends an HTTP request and returns an HttpResult. A dict or list is sent as JSON."""
    connection = http.client.HTTPConnection(host, port, timeout=timeout)
    try:
        sent = dict(headers or {})
        if isinstance(body, (dict, list)):
            body = json.dumps(body)
            sent.setdefault("Content-Type", "application/json")
        connection.request(
            method, path, body=body.encode() if isinstance(body, str) else body, headers=sent
        )
        response = connection.getresponse()
        received = {name.lower(): value for name, value in response.getheaders()}
        return HttpResult(response.status, received, response.read())
    finally:
        connection.close()


def get_json(port, path, timeout=20):
    status, _, body = call(port, "GET", path, timeout=timeout)
    if status != 200:
        raise AssertionError(f"GET {path}: {status} {body[:200]!r}")
    return json.loads(body)


def wait_for(what, condition, deadline=15.0, every=0.02):
    """Polls condition() and returns its first true value. Fails with the given description when the
    deadline passes.

    `every` is the shortest pause between polls. The pause grows to 200 ms with the time that has
    passed, because a long wait would otherwise keep 7% of a core busy.
    """
    began = time.monotonic()
    problem = None
    while (waited := time.monotonic() - began) < deadline:
        try:
            value = condition()
            if value:
                return value
            problem = None
        except (OSError, http.client.HTTPException, AssertionError, ValueError, KeyError) as e:
            problem = e
        # The pauses shrink again before the deadline, so that a late success still counts.
        time.sleep(max(every, min(waited / 8, (deadline - waited) / 2, 0.2)))
    raise AssertionError(
        f"not within {deadline:g} s: {what}" + (f" ({problem})" if problem else "")
    )


class Server(Process):
    """A tocsin server, or Debian's prometheus-alertmanager if `binary` selects it."""

    def __init__(
        self,
        config,
        storage=None,
        port=None,
        cluster="",
        extra=(),
        binary=None,
        name="tocsin",
        env=None,
        wait=True,
        preexec=None,
        pass_fds=(),
        web_host="127.0.0.1",
    ):
        self.directory = storage or scratch()
        self.config_path = os.path.join(self.directory, "config.yml")
        with open(self.config_path, "w", encoding="utf-8") as f:
            f.write(config)
        self.web_host, self.port = web_host, port or free_port()
        self.storage = os.path.join(self.directory, "data")
        argv = [
            binary or TOCSIN,
            f"--config.file={self.config_path}",
            f"--storage.path={self.storage}",
            f"--web.listen-address={web_host}:{self.port}",
            *([] if cluster is None else [f"--cluster.listen-address={cluster}"]),
            *extra,
        ]
        super().__init__(argv, name=name, env=env, preexec=preexec, pass_fds=pass_fds)
        if wait:
            self.wait_ready()

    def wait_ready(self, deadline=20):
        def ready():
            if not self.alive():
                raise SystemExit(f"{self.name} ended: {self.output()[-2000:]}")
            return call(self.port, "GET", "/-/ready", timeout=2, host=self.web_host).status == 200

        wait_for(f"{self.name} ready", ready, deadline=deadline)


class Sink:
    """A webhook receiver. respond(n, path, body) returns the status of call n (default 200)."""

    def __init__(self, respond=None, delay=0.0, host="127.0.0.1"):
        self.calls, self.lock = [], threading.Lock()
        sink = self

        class Handler(HttpHandler):
            protocol_version = "HTTP/1.1"

            def do_POST(self):
                body = self.read_body()
                with sink.lock:
                    n = len(sink.calls)
                    sink.calls.append((time.time(), self.path, dict(self.headers), body))
                if delay:
                    time.sleep(delay)  # The receiver is slow.
                status = respond(n, self.path, body) if respond else 200
                self.respond(status)

        self.server = HttpServer(Handler, host)
        self.port = self.server.port
        self.url = self.server.url + "/"

    def bodies(self):
        with self.lock:
            return [json.loads(body) for _, _, _, body in self.calls]

    def resolution_delay(self, alertname, deadline=60):
        """Waits for an alert's resolution, and returns how many seconds after its end that came."""

        def delays():
            with self.lock:
                return [
                    at - datetime.datetime.fromisoformat(a["endsAt"]).timestamp()
                    for at, _, _, body in self.calls
                    for a in json.loads(body)["alerts"]
                    if (a["labels"]["alertname"], a["status"]) == (alertname, "resolved")
                ]

        return wait_for("the resolution of " + alertname, delays, deadline=deadline, every=0.1)[0]

    def close(self):
        self.server.shutdown()


def samples(port):
    """Returns /metrics as {'name{labels}': value}."""
    out = {}
    for line in call(port, "GET", "/metrics").body.decode().splitlines():
        if line and not line.startswith("#"):
            name, _, value = line.rpartition(" ")
            out[name] = float(value)
    return out


def alert(name, labels=None, annotations=None, starts=None, ends=None):
    """Returns an alert for POST /api/v2/alerts. `starts` and `ends` are Unix times in seconds."""
    a = {"labels": {"alertname": name, **(labels or {})}, "annotations": annotations or {}}
    if starts is not None:
        a["startsAt"] = rfc3339(starts)
    if ends is not None:
        a["endsAt"] = rfc3339(ends)
    return a


def post_alerts(port, *alerts):
    status, _, body = call(port, "POST", "/api/v2/alerts", list(alerts))
    assert status == 200, (status, body[:300])


def silence(matchers, comment="c", starts=None, ends=None, author="e2e"):
    """Returns the request body for a silence. `matchers` is {name: value}, all equality matchers."""
    now = time.time()
    return {
        "matchers": [
            {"name": n, "value": v, "isRegex": False, "isEqual": True} for n, v in matchers.items()
        ],
        "startsAt": rfc3339(now if starts is None else starts),
        "endsAt": rfc3339(now + 3600 if ends is None else ends),
        "createdBy": author,
        "comment": comment,
    }


def post_silence(port, body):
    status, _, response = call(port, "POST", "/api/v2/silences", body)
    assert status == 200, (status, response[:300])
    return json.loads(response)["silenceID"]


def seconds(text):
    """Reverses rfc3339()."""
    return datetime.datetime.fromisoformat(text).timestamp()


def rfc3339(t):
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(t)) + ".%03dZ" % int((t % 1) * 1000)


class CommandResult(typing.NamedTuple):
    returncode: int
    stdout: str
    stderr: str


def child_environment(argv, extra):
    """Hides the settings of the tests from the server, which would report them as unknown."""
    inherited = dict(os.environ)
    if TOCSIN in argv:
        inherited = {k: v for k, v in inherited.items() if not k.startswith("TOCSIN_")}
    return inherited | (extra or {})


def run(argv, stdin=None, timeout=60, env=None, cwd=None):
    """Runs a program to its end and returns a CommandResult. `env` extends the environment."""
    full = child_environment(argv, env)
    done = subprocess.run(
        command_line(argv),
        input=stdin.encode() if isinstance(stdin, str) else stdin,
        stdin=subprocess.DEVNULL if stdin is None else None,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        timeout=timeout,
        env=full,
        cwd=cwd,
    )
    result = CommandResult(
        done.returncode,
        done.stdout.decode("utf-8", "replace"),
        done.stderr.decode("utf-8", "replace"),
    )
    _crashes.extend(find_crashes(result.stderr, result.returncode))
    return result


def run_on_terminal(argv, columns, env=None, cwd=None):
    """Runs a program with its output and errors on a terminal. Returns its exit code and the text."""
    master, slave = os.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    streams = {"stdin": subprocess.DEVNULL, "stdout": slave, "stderr": slave}
    with subprocess.Popen(argv, env=child_environment(argv, env), cwd=cwd, **streams) as program:
        os.close(slave)
        text = b""
        with contextlib.suppress(OSError):  # A terminal reports a closed peer with OSError.
            while piece := os.read(master, 65536):
                text += piece
        code = program.wait(60)
    os.close(master)
    _crashes.extend(find_crashes(text.decode(), code))
    return code, text.decode().replace("\r\n", "\n")


def recent_output():
    """Returns the last lines that the three most recently started processes wrote."""
    return "".join(f"--- {p.name} ({p.argv[0]})\n{p.output()[-1500:]}\n" for p in _processes[-3:])


@functools.cache
def _reports_at_exit():
    """Returns whether the build checks for leaks or writes coverage counters when it exits."""
    with open(TOCSIN, "rb") as file, mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as program:
        return program.find(b"__asan_init") >= 0 or "TOCSIN_COVERAGE" in os.environ


def stop_processes(include_shared=False):
    """Ends the processes of the test that just ended. The servers of an instrumented build shut down
    gracefully, while the programs that they talk to still run. All others are killed.
    """
    running = [
        process
        for process in dict.fromkeys(_processes)
        if process.alive() and (include_shared or not process.shared)
    ]
    graceful = [process for process in running if TOCSIN in process.argv and _reports_at_exit()]
    for process in graceful:
        process.signal(signal.SIGCONT)
        process.signal(signal.SIGTERM)
    for process in graceful:
        try:
            process.p.wait(SHUTDOWN_DEADLINE_S)
        except subprocess.TimeoutExpired:
            _crashes.append(f"{process.name} did not shut down\n{process.output()[-1500:]}")
    for process in running:
        if process.alive():
            process.output()  # A kill would lose the lines that are still queued.
            process.kill()


def check_for_crashes(expected=()):
    """Fails if any program has crashed since the last call, unless one of the regular expressions in
    `expected` matches the first line of the report.
    """
    reports = _crashes.copy()
    _crashes.clear()
    for started in _unchecked_runs.copy():
        returncode = started.child.poll()
        found = find_crashes(started.new_output(), returncode)
        reports += [f"{started.name}: {report}" for report in found]
        if returncode is not None:
            _unchecked_runs.remove(started)

    if reports := without_expected(reports, expected):
        pytest.fail("\n\n".join(reports[:3]), pytrace=False)
