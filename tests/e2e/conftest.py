"""Connects the harness to pytest: cleanup after each test, and process output in failure reports."""

import signal

import pytest

pytest.register_assert_rewrite("harness")
import harness  # noqa: E402

# Treat SIGTERM like Ctrl-C, so that namespaces, mounts and temporary files are removed.
signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(autouse=True)
def stop_processes():
    yield
    harness.stop_test_processes()


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport():
    report = (yield).get_result()
    if report.failed:
        report.sections.append(("Output of the most recent processes", harness.recent_output()))
