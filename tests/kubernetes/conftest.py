"""Connects the tests to the one cluster that the command line names.

Neither KUBECONFIG nor ~/.kube/config is ever read. Each test works in a namespace of its own,
which is deleted afterwards together with the cluster role of its release.
"""

import os
import signal

import pytest

pytest.register_assert_rewrite("release_lib")
from release_lib import Release  # noqa: E402

# Treat SIGTERM like Ctrl-C, so that the namespace is removed.
signal.signal(signal.SIGTERM, signal.default_int_handler)


def pytest_addoption(parser):
    parser.addoption("--kubeconfig", help="the kubeconfig whose current context the tests use")
    parser.addoption("--image", help="a tocsin image that the cluster can pull, as NAME:TAG")
    parser.addoption("--stack-chart", help="the chart kube-prometheus-stack, as helm takes it")
    parser.addoption("--cortex", help="a statically linked Cortex program that the nodes can run")


def pytest_configure(config):
    if not os.path.isfile(config.getoption("kubeconfig") or ""):
        raise pytest.UsageError("--kubeconfig must name a file")
    if ":" not in (config.getoption("image") or "").rpartition("/")[2]:
        raise pytest.UsageError("--image must have the form NAME:TAG")


@pytest.fixture
def release(request):
    """Provides an empty namespace with a webhook receiver and a sample application."""
    release = Release(request.config.getoption("kubeconfig"), request.config.getoption("image"))
    release.create_namespace()
    try:
        release.start_support_pods()
        yield release
        release.check_for_crashes()
    finally:
        release.remove()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item, call):
    report = (yield).get_result()
    if report.failed and call.when == "call" and "release" in item.funcargs:
        report.sections.append(("Pods and their logs", item.funcargs["release"].describe()))
