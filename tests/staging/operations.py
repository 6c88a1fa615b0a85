"""What the operator and the platform do to the replicas. Operations run one at a time, so at most
one replica is down for long. They run on the main thread, because the harness ends a process
when the thread that started it ends.
"""

import contextlib
import fcntl
import shutil
import signal
import time
from pathlib import Path

import receivers

OPERATIONS = []


def operation(weight):
    """Registers a function that runs `weight` times in each round."""

    def register(function):
        OPERATIONS.extend([function] * weight)
        return function

    return register


@operation(weight=2)
def reload(deployment, rng):
    deployment.configure(rng)
    for replica in deployment.replicas:
        replica.call("admin", "POST", "/-/reload")


@operation(weight=1)
def reload_invalid_file(deployment, rng):
    """Makes every replica reload a file with invalid YAML, and then a valid configuration."""
    deployment.write(rng.choice(["alertmanager.yml", "rules.yml"]), "unfinished: [")
    for replica in deployment.replicas:
        replica.process.signal(signal.SIGHUP)
    time.sleep(1)
    reload(deployment, rng)


@operation(weight=1)
def edit_extensions(deployment, rng):
    deployment.write("extensions.yml", receivers.extensions(deployment, rng))


@operation(weight=4)
def suspend(deployment, rng):
    """Stops all processes of a replica briefly, as CPU throttling does."""
    with rng.choice(deployment.replicas).suspended():
        time.sleep(rng.uniform(0.2, 2.5))


@operation(weight=6)
def stall_host(deployment, rng):
    """Slows the unreliable services down first, and then stops all replicas until both recover."""
    for service in deployment.unreliable:
        service.state = rng.choice(["overloaded", "overloaded", "hanging"])
    time.sleep(rng.uniform(0.2, 1.5))
    with contextlib.ExitStack() as stack:
        for replica in deployment.replicas:
            stack.enter_context(replica.suspended())
        for service in deployment.unreliable:
            service.state = "flaky"
        time.sleep(rng.uniform(0.5, 2.5))


@operation(weight=1)
def restart(deployment, rng):
    if replica := deployment.choose_restartable(rng):
        replica.stop()
        replica.start()


@operation(weight=1)
def kill(deployment, rng):
    if replica := deployment.choose_restartable(rng):
        replica.kill()
        replica.start()


@operation(weight=1)
def replace(deployment, rng):
    """Restarts a replica with an empty data directory."""
    if replica := deployment.choose_restartable(rng):
        replica.stop()
        for directory in Path(replica.data).iterdir():
            shutil.rmtree(directory)
        replica.start()


@operation(weight=1)
def lose_disk(deployment, rng):
    """Makes the alerting directory of a replica unusable for a few seconds, as if its volume had
    been replaced by one that another server has locked."""
    if replica := deployment.choose_restartable(rng):
        lock = Path(replica.data, "alerts/tocsin.lock")
        lock.unlink()
        with lock.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            for segment in lock.parent.glob("journal.*"):
                segment.unlink(missing_ok=True)
            time.sleep(rng.uniform(1, 3))


def operate(deployment, seconds):
    """Runs rounds of all operations in random order, and restarts the replicas that crashed."""
    rng = deployment.random("operator")
    end = time.monotonic() + seconds
    remaining = []
    while time.monotonic() < end:
        time.sleep(rng.uniform(1, 3))
        for replica in deployment.replicas:
            if not replica.process.alive():
                replica.stop()
                replica.start()
        remaining = remaining or rng.sample(OPERATIONS, len(OPERATIONS))
        function = remaining.pop()
        deployment.judge.count("operations", function.__name__)
        with deployment.incidents.during_operation(function.__name__):
            function(deployment, rng)
