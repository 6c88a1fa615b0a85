"""Runs the activities of the staging test, each on its own thread.

An actor is a function of the deployment and a random generator. The generator depends only on the
seed and the actor's name, so adding an actor does not change the choices of the others.
"""

import threading
import traceback

ACTORS = []


def actor(every, mode=None, needs_metrics=False):
    """Registers a function to be called repeatedly, with a mean pause of `every` seconds. With
    `mode`, it runs only in that mode. With `needs_metrics`, it runs only if the replicas scrape.
    """

    def register(function):
        ACTORS.append((function, every, mode, needs_metrics))
        return function

    return register


def repeat(deployment, function, every):
    """Calls an actor about every `every` seconds until the end. An exception fails the run."""
    rng = deployment.random(function.__name__)
    while not deployment.ending.wait(rng.uniform(0.5, 1.5) * every):
        try:
            function(deployment, rng)
        except Exception:
            deployment.judge.fail("harness", function.__name__, traceback.format_exc())


def start(deployment):
    """Starts the actors and returns their threads, which end after deployment.ending is set."""
    threads = [
        threading.Thread(target=repeat, args=(deployment, function, every), daemon=True)
        for function, every, mode, needs_metrics in ACTORS
        if mode in (None, deployment.mode) and (deployment.has_metrics or not needs_metrics)
    ]
    for thread in threads:
        thread.start()
    return threads
