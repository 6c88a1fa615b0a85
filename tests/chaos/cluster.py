"""Runs the replicas of one side in the current directory.

A replica is one tocsin server, or one Alertmanager with a Prometheus server that sends to all
Alertmanagers. The ports are fixed, because each side has its own network and PID namespaces.
"""

import contextlib
import email.utils
import http.client
import json
import os
import shutil
import signal
import struct
import subprocess
import threading
import time
from pathlib import Path

from schedule import GROUP_INTERVAL, RESEND, RESOLVE_TIMEOUT

FIXTURE_PORT, ALERTING_PORT, GOSSIP_PORT, PROMETHEUS_PORT = 26000, 26100, 26200, 26300
FIXTURE = f"127.0.0.1:{FIXTURE_PORT}"
SKEWED_CLOCK = Path(__file__).resolve().parent.parent / "e2e/preload/skewed_clock.c"

# Go's time.Now() adds the seconds from 1885 to 1970, which is an immediate operand on amd64.
GO_EPOCH_OFFSET = 2682288000


class SetupError(Exception):
    """The run could not be carried out, so it says nothing about either side."""


def require(condition, what):
    if not condition:
        raise SetupError(f"expected {what}")


def wait_for(condition, seconds):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.2)
    return True


def request(port, path, body=None, timeout=5):
    """Returns the status, the body and the Date header. The status is 0 without a response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)
    try:
        if body is None:
            connection.request("GET", path)
        else:
            connection.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, response.read(), response.getheader("Date")
    except (OSError, http.client.HTTPException):
        return 0, b"", None
    finally:
        connection.close()


def webhook_receiver(name, path):
    return dict(name=name, webhook_configs=[dict(url=f"http://{FIXTURE}{path}")])


def write_rules(name, rules, **settings):
    group = dict(name=name, rules=rules, **settings)
    Path(f"rules-{name}.yml").write_text(json.dumps(dict(groups=[group])))


class Process:
    """One program with its children, like a container."""

    def __init__(self, program, home, port, flags):
        home.mkdir()
        self.home, self.port, self.child = home, port, None
        self.config = home / "config.yml"
        self.argv = [
            program,
            f"--config.file={self.config}",
            f"--web.listen-address=127.0.0.1:{port}",
            *flags,
        ]
        self.env = dict(os.environ, GOMAXPROCS="1", GOGC="400")  # These save CPU time.

    def start(self):
        with open(self.home / "log", "ab") as log:
            self.child = subprocess.Popen(
                self.argv, stdout=log, stderr=log, env=self.env, start_new_session=True
            )

    def signal_all(self, number):
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.child.pid, number)

    def has_exited(self):
        return self.child.poll() is not None

    def is_ready(self):
        return request(self.port, "/-/ready")[0] == 200

    def shift_libc_clock(self, seconds):
        library, offset = self.home / "skewed_clock.so", self.home / "skew"
        subprocess.run(
            ["cc", "-D_GNU_SOURCE", "-shared", "-fPIC", "-o", library, SKEWED_CLOCK], check=True
        )
        offset.write_bytes(struct.pack("q", seconds))
        self.env.update(LD_PRELOAD=str(library), SKEW_FILE=str(offset))

    def shift_go_clock(self, seconds):
        """Go does not read the clock through libc, so this runs a patched copy of the program."""
        original = Path(self.argv[0])
        (self.home / "bin").mkdir()
        program = Path(shutil.copy(original, self.home / "bin"))
        self.argv[0] = str(program)

        # tools/unpack-peers puts a script in front of Debian's Alertmanager.
        if program.read_bytes().startswith(b"#!"):
            unpacked, copy = original.parent / "../root/usr", self.home / "root/usr"
            (copy / "bin").mkdir(parents=True)
            (copy / "share").symlink_to(unpacked / "share")
            program = Path(shutil.copy(unpacked / "bin" / original.name, copy / "bin"))

        old, new = (struct.pack("<I", GO_EPOCH_OFFSET + error) for error in (0, seconds))
        program.write_bytes(program.read_bytes().replace(old, new))


def cluster_flags(program, index, count):
    if count == 1:
        return ["--cluster.listen-address="]

    # As with the defaults, all peer waits are shorter than group_interval.
    flags = [
        f"--cluster.listen-address=127.0.0.1:{GOSSIP_PORT + index}",
        "--cluster.peer-timeout=2s",
    ]
    flags += [f"--cluster.peer=127.0.0.1:{GOSSIP_PORT + peer}" for peer in range(count)]
    usage = subprocess.run([program, "--help"], capture_output=True, text=True)
    if "cluster.peer-name" in usage.stdout + usage.stderr:
        flags.append(f"--cluster.peer-name=replica{index}")
    return flags


class Replica:
    """`programs` has either the key tocsin, or the keys alertmanager and prometheus."""

    def __init__(self, programs, schedule, index):
        home = Path(f"replica{index}").absolute()
        self.schedule, self.volume = schedule, home / "data"
        self.volume.mkdir(parents=True)
        self.lock = threading.Lock()  # Serializes starts, stops, pauses and reloads.
        self.clock_error = schedule.clocks.get(index, 0)

        is_tocsin = "tocsin" in programs
        program = programs["tocsin" if is_tocsin else "alertmanager"]
        flags = [f"--storage.path={self.volume}", *cluster_flags(program, index, schedule.replicas)]
        self.alerting = self.scraping = Process(
            program, home / "alerting", ALERTING_PORT + index, flags
        )
        self.processes = [self.alerting]
        if schedule.combined and not is_tocsin:
            self.scraping = Process(
                programs["prometheus"], home / "prometheus", PROMETHEUS_PORT + index, []
            )
            self.processes.append(self.scraping)
        if schedule.combined:
            self.scraping.argv += [
                f"--storage.tsdb.path={self.volume}/samples",
                f"--rules.alert.resend-delay={RESEND}s",
            ]

        for process in self.processes if self.clock_error else []:
            shift_clock = process.shift_libc_clock if is_tocsin else process.shift_go_clock
            shift_clock(self.clock_error)

    def write_config(self, receivers):
        alerting = {
            "global": dict(resolve_timeout=f"{RESOLVE_TIMEOUT}s"),
            "route": dict(
                receiver="pager",
                group_by=["alertname", "id"],
                group_wait="1s",
                group_interval=f"{GROUP_INTERVAL}s",
            ),
            "inhibit_rules": [
                dict(
                    source_matchers=["role=cause"], target_matchers=["role=effect"], equal=["link"]
                )
            ],
            "receivers": receivers,
        }
        scraping = {
            "global": dict(scrape_interval="2s", evaluation_interval="2s"),
            "rule_files": [os.path.abspath("rules-*.yml")],
            "scrape_configs": [dict(job_name="app", static_configs=[dict(targets=[FIXTURE])])],
        }

        if self.scraping is not self.alerting:
            targets = [f"127.0.0.1:{ALERTING_PORT + i}" for i in range(self.schedule.replicas)]
            scraping["alerting"] = dict(
                alertmanagers=[dict(static_configs=[dict(targets=targets)])]
            )
            if not self.scraping.config.exists():
                self.scraping.config.write_text(json.dumps(scraping))
        elif self.schedule.combined:
            scraping["global"] |= alerting["global"]
            alerting |= scraping
        self.alerting.config.write_text(json.dumps(alerting))

    def is_ready(self):
        """Returns true once the replica has joined its peers and has scraped its target."""
        status, body, date = request(self.alerting.port, "/api/v2/status")
        if status != 200:
            return False
        error = email.utils.parsedate_to_datetime(date).timestamp() - time.time()
        require(abs(error - self.clock_error) < 8, "a shifted clock; try --without=clock")

        cluster, count = json.loads(body)["cluster"], self.schedule.replicas
        if count > 1 and (cluster["status"] != "ready" or len(cluster["peers"]) != count):
            return False
        return (
            not self.schedule.combined
            or b'"value"' in request(self.scraping.port, "/api/v1/query?query=up")[1]
        )

    def start_exited(self):
        """Acts as the service manager. It keeps the lock until a SIGHUP would be handled."""
        with self.lock:
            exited = [p for p in self.processes if p.child is None or p.has_exited()]
            for process in exited:
                process.start()
            wait_for(lambda: all(p.has_exited() or p.is_ready() for p in exited), 10)

    def stop(self, number):
        for process in reversed(self.processes):
            if number == signal.SIGKILL:
                process.signal_all(number)
            else:
                process.child.send_signal(number)
            process.child.wait(60)

    def reload(self, process):
        with self.lock:
            process.child.send_signal(signal.SIGHUP)

    @contextlib.contextmanager
    def paused(self):
        for process in self.processes:
            process.signal_all(signal.SIGSTOP)
        yield
        for process in self.processes:
            process.signal_all(signal.SIGCONT)

    def kill_rule_evaluator(self):
        """Kills Prometheus, or the metrics process of tocsin."""
        if self.scraping is not self.alerting:
            self.scraping.signal_all(signal.SIGKILL)
            return
        for entry in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                is_own = os.getsid(int(entry.name)) == self.scraping.child.pid
                if is_own and "metrics" in (entry / "comm").read_text():
                    os.kill(int(entry.name), signal.SIGKILL)
                    return
