"""Tests the Debian installation guide on booted systems that have their own systemd, journal,
Alertmanager and Prometheus. Requires systemd-nspawn. With --dist, the package comes from the given
release directory.
"""

import contextlib
import json
import os
import shutil
import time

import pytest

from harness.booted_lib import BootedSystem
from harness.deploy_lib import package
from harness.docs_lib import blocks, find_block, text_of
from harness.base import ROOT, Sink, alert, call, require_program, silence, wait_for
from harness.net_lib import Network
from harness.systems_lib import each_system, fresh

pytestmark = [pytest.mark.release, pytest.mark.long]

NET = "10.213.23"
PAGE = os.path.join(ROOT, "docs", "install", "README.md")
MIGRATION_PAGE = os.path.join(ROOT, "docs", "guides", "migrate-systemd.md")
OLD = "prometheus-alertmanager"
CONFIG = """
route: {{receiver: hook, group_by: [alertname], group_wait: 0s, group_interval: 1s}}
receivers: [{{name: hook, webhook_configs: [{{url: "{url}", http_config: {http}}}]}}]
"""
ESCALATING = """
route: {{receiver: pager, group_by: [alertname], group_wait: 0s, group_interval: 1s}}
receivers:
- {{name: pager, webhook_configs: [{{url: "{url}"}}]}}
- {{name: manager, webhook_configs: [{{url: "{url}"}}]}}
"""
SCRAPES = "global: {scrape_interval: 1s}\nscrape_configs: [{job_name: self, static_configs: [{targets: ['localhost:%d']}]}]\n"


class Machine(BootedSystem):
    def __init__(self, root, net, index):
        super().__init__(root, net, index)
        self.sink = Sink(host=NET + ".1")

    def type(self, line):
        """Runs a shell command after checking that the manual contains it."""
        assert line in text_of(PAGE) + text_of(MIGRATION_PAGE), f"the manual lacks {line}"
        return self.must("sh", "-ec", line)

    def follow(self, text):
        """Runs the block of the migration guide that contains the text, in root's home directory."""
        return self.must("bash", "-ec", "cd\n" + find_block(MIGRATION_PAGE, text))

    def send_request(self, path, body=None, port=9093):
        def responded():
            status, _, response = call(
                port, "POST" if body else "GET", path, body, host=self.address
            )
            assert status == 200, (status, response[:200])
            return response or b"null"

        return json.loads(wait_for(path, responded, deadline=120, every=0.2))

    def runs(self, unit, program):
        wait_for(
            f"{unit} runs {program}",
            lambda: (
                self.must("readlink", f"/proc/{self.show(unit, 'MainPID')}/exe")
                == f"/usr/bin/{program}\n"
            ),
            deadline=60,
            every=0.2,
        )

    def received(self):
        return [body["groupLabels"]["alertname"] for body in self.sink.bodies()]

    def fire(self, *names):
        self.send_request(
            "/api/v2/alerts", [alert(name, ends=time.time() + 3600) for name in names]
        )
        wait_for(
            f"the notifications of {names}",
            lambda: set(names) <= set(self.received()),
            deadline=120,
        )

    def silence(self, comment):
        self.send_request("/api/v2/silences", silence({"a": comment}, comment))

    def silences(self):
        return sorted(s["comment"] for s in self.send_request("/api/v2/silences"))

    def query(self, text, port):
        return self.send_request("/api/v1/query?query=" + text, port=port)["data"]["result"]


@contextlib.contextmanager
def booted_in(net, index, name):
    """Boots a system in a namespace of the network, with the package installed and none of its
    services started."""
    require_program("systemd-nspawn")
    system = fresh(name, "systemd", "procps", "tzdata", "prometheus", OLD).copy()
    system.must("systemctl", "disable", "prometheus", OLD)
    shutil.copy(package(), system.root + "/tocsin.deb")
    with Machine(system.root, net, index).running() as machine:
        machine.install("/tocsin.deb")
        yield machine


@contextlib.contextmanager
def booted(name):
    with contextlib.closing(Network(NET, 1)) as net, booted_in(net, 0, name) as machine:
        yield machine


@each_system
def test_systemd_unit_runs_sandboxed_and_reloads(name):
    with booted(name) as m:
        assert m.show("tocsin", "ActiveState") == "inactive", (
            "installing the package must not start the service"
        )
        m.type("systemctl enable --now tocsin")
        m.silence("kept")
        wait_for(
            "all of the sandbox",
            lambda: "landlock=true seccomp=true" in m.must("journalctl", "-u", "tocsin"),
            deadline=60,
            every=0.2,
        )

        # A failed reload is logged with a journal priority above that of informational lines.
        m.write("/etc/tocsin/tocsin.yml", "route: {receiver: nobody}\n")
        assert m.run("systemctl", "reload", "tocsin")[0] != 0
        wait_for(
            "the error is among the warnings",
            lambda: "nobody" in m.type("journalctl -u tocsin -p warning"),
            deadline=60,
            every=0.2,
        )
        assert "Listening" not in m.type("journalctl -u tocsin -p warning")

        # The service can read a secret of the group tocsin-files, scrape, and notify the watchdog.
        m.write("/FILE", "secret")
        m.type("chgrp tocsin-files FILE; chmod 640 FILE")
        m.write(
            "/etc/tocsin/tocsin.yml",
            CONFIG.format(url=m.sink.url, http="{bearer_token_file: /FILE}") + SCRAPES % 9093,
        )
        m.install("--reinstall", "/tocsin.deb")  # restarts it
        m.fire("first")
        assert m.sink.calls[0][2]["Authorization"] == "Bearer secret"
        wait_for("a scrape", lambda: m.query("up==1", 9093), deadline=60, every=0.2)
        fed = m.show("tocsin", "WatchdogTimestampMonotonic")
        wait_for(
            "a watchdog notification",
            lambda: m.show("tocsin", "WatchdogTimestampMonotonic") != fed,
            deadline=60,
            every=0.5,
        )
        assert m.show("tocsin", "NRestarts") == "0"

        # systemd restarts a killed server, which keeps its silence.
        m.must("kill", "-KILL", m.show("tocsin", "MainPID"))
        wait_for("a restart", lambda: m.show("tocsin", "NRestarts") == "1", deadline=60, every=0.5)
        assert m.silences() == ["kept"]
        m.must("systemctl", "stop", "tocsin")
        assert m.show("tocsin", "Result") == "success"


@each_system
def test_systemd_unit_accepts_old_arguments_and_data_directory(name):
    """With the unit override from the installation guide, tocsin runs on the files of Debian's
    Alertmanager (OLD). After its removal, Alertmanager has the silences created by both."""
    with booted(name) as m:
        m.must("systemctl", "start", OLD)
        m.silence("before")
        m.must("systemctl", "stop", OLD)
        m.write(
            "/etc/default/tocsin",
            'ARGS="--config.file=/etc/prometheus/alertmanager.yml --storage.path=/var/lib/prometheus/alertmanager"\n',
        )
        m.write("/etc/systemd/system/tocsin.service.d/override.conf", blocks(PAGE, "text")[0])
        m.type("systemctl enable --now tocsin")
        m.silence("meanwhile")
        m.must("apt-get", "remove", "-y", "-qq", "tocsin")
        m.must("systemctl", "start", OLD)
        assert m.show("tocsin", "MainPID") == "0"
        assert m.silences() == ["before", "meanwhile"]


@each_system
def test_replacing_the_alertmanager_service_can_be_reverted(name):
    """tocsin takes over the unit of Debian's Alertmanager (OLD) and gives it back. The silences of
    both survive, and Alertmanager does not repeat tocsin's notification of "first"."""
    with booted(name) as m:
        m.must("systemctl", "start", OLD)
        m.silence("before")
        m.type("tocsin-takeover prometheus-alertmanager")  # with the distribution's own file
        m.runs(OLD, "tocsin")
        m.silence("meanwhile")
        m.write("/etc/prometheus/alertmanager.yml", CONFIG.format(url=m.sink.url, http="{}"))
        m.must("systemctl", "reload", OLD)
        wait_for(
            "the reload",
            lambda: m.send_request("/api/v2/receivers")[0]["name"] == "hook",
            deadline=60,
            every=0.2,
        )
        m.fire("first")
        m.write("/etc/prometheus/alertmanager.yml", "route: {receiver: nobody}\n")
        assert m.run("systemctl", "reload", OLD)[0] != 0
        m.write("/etc/prometheus/alertmanager.yml", CONFIG.format(url=m.sink.url, http="{}"))
        m.type("tocsin-takeover --back prometheus-alertmanager")
        m.runs(OLD, OLD)
        m.fire("first", "second")
        m.fire("third")
        assert m.silences() == ["before", "meanwhile"], m.received()
        assert m.received() == [
            "first",
            "second",
            "third",
        ], m.received()

        # If the new program passes the configuration check but fails to start, the old one returns.
        m.write(
            "/usr/local/bin/broken",
            '#!/bin/sh\ncase "$*" in *--config.check) ;; *) exit 1 ;; esac\n',
        )
        m.must("install", "/usr/local/bin/broken", "/usr/bin/tocsin")
        code, output = m.run("tocsin-takeover", OLD)
        assert code == 1 and "the old program was started again" in output, output
        m.runs(OLD, OLD)


@each_system
def test_migration_guide_works_from_takeover_to_rollback(name):
    """Two hosts follow the guide: takeover, gossip key, extensions, and the way back. In between, a
    page escalates. No built-in alert fires, and the rollback check has no finding."""
    with (
        contextlib.closing(Network(NET, 2)) as net,
        booted_in(net, 0, name) as am1,
        booted_in(net, 1, name) as am2,
    ):
        hosts, sink = (am1, am2), am1.sink

        def wait_for_cluster():
            def is_complete(host):
                cluster = host.send_request("/api/v2/status")["cluster"]
                return cluster["status"] == "ready" and len(cluster["peers"]) == len(hosts)

            wait_for("the cluster", lambda: all(map(is_complete, hosts)), deadline=120, every=0.5)

        def restart_all():
            for host in hosts:
                host.follow("runuser")
            wait_for_cluster()

        def notified():
            return [(body["receiver"], body["groupLabels"]["alertname"]) for body in sink.bodies()]

        def page(alertname, *receivers):
            for host in hosts:
                host.send_request("/api/v2/alerts", [alert(alertname, ends=time.time() + 3600)])
            expected = {(receiver, alertname) for receiver in receivers}
            wait_for(f"{expected}", lambda: expected <= set(notified()), deadline=120)

        def alert_names():
            lists = [host.send_request("/api/v2/alerts") for host in hosts]
            return {entry["labels"]["alertname"] for entries in lists for entry in entries}

        for host in hosts:
            host.write("/etc/prometheus/alertmanager.yml", ESCALATING.format(url=sink.url))
            host.write("/etc/hosts", f"{am1.address} am1\n", mode="a")
            peers = f"--cluster.peer={am1.address}:9094 --cluster.peer={am2.address}:9094"
            host.write("/etc/default/" + OLD, f'ARGS="--cluster.listen-address=:9094 {peers}"\n')
            host.must("systemctl", "start", OLD)
        wait_for_cluster()
        am1.silence("before")

        for host in hosts:
            host.follow("tocsin-takeover prometheus-alertmanager")
            host.runs(OLD, "tocsin")
            wait_for_cluster()

        am1.follow("openssl rand")
        shutil.copy(am1.root + "/root/gossip.keys", am2.root + "/root/")
        for host in hosts:
            host.follow("prometheus gossip.keys")

        # The check keeps a key that the service cannot read from stopping it.
        pid = am1.show(OLD, "MainPID")
        am1.must("chgrp", "root", "/etc/prometheus/gossip.keys")
        code, output = am1.run("bash", "-c", find_block(MIGRATION_PAGE, "runuser"))
        assert code != 0 and "gossip.keys" in output and am1.show(OLD, "MainPID") == pid, output
        am1.must("chgrp", "prometheus", "/etc/prometheus/gossip.keys")
        restart_all()
        assert "TOCSIN_CLUSTER_SECRET_KEY_FILE" in am2.must("journalctl", "-u", OLD)
        members = am1.type("tocsinctl --url=http://am1:9093 cluster show")
        assert am1.address in members and am2.address in members, members

        extensions = find_block(MIGRATION_PAGE, "escalation:").replace("30m", "5s")
        for host in hosts:
            host.write("/root/extensions.yml", extensions)
            host.follow("prometheus extensions.yml")
            host.follow("runuser")
            wait_for_cluster()
        assert "escalation" in am1.type("tocsinctl --url=http://am1:9093 config show")
        page("Escalated", "pager", "manager")
        am2.silence("meanwhile")
        assert alert_names() == {"Escalated"}

        for host in hosts:
            host.follow("sed -i")
        restart_all()
        assert alert_names() == {"Escalated"}
        for host in hosts:
            output = host.follow("tocsin-takeover --back")
            assert "warning:" not in output, output
            host.runs(OLD, OLD)
            wait_for_cluster()

        page("Afterwards", "pager")
        assert am1.silences() == am2.silences() == ["before", "meanwhile"]
        assert {alertname for _, alertname in notified()} == {"Escalated", "Afterwards"}


@each_system
def test_prometheus_service_is_replaced_until_package_is_removed(name):
    with booted(name) as m:

        def scraped():
            """Waits for a new sample and returns its time."""
            since = time.time()
            return wait_for(
                "a scrape", lambda: m.query(f"timestamp(up)>{since}", 9090), deadline=120, every=0.3
            )[0]["value"][1]

        def has(moment):
            return m.query(f"timestamp(up)&time={moment}", 9090)[0]["value"][1] == moment

        m.must("tocsin", "--config.check", "--config.file=/etc/prometheus/prometheus.yml")
        m.write("/etc/prometheus/prometheus.yml", SCRAPES % 9090 + "rule_files: [old.yml]\n")
        m.write(
            "/etc/prometheus/old.yml",
            "groups: [{name: g, rules: [{record: r, expr: 'a{le=\"1\"}'}]}]\n",
        )
        m.must("systemctl", "start", "prometheus")
        before = scraped()
        assert "[needs-prometheus-2]" in m.type("tocsin-takeover prometheus")
        m.runs("prometheus", "tocsin")
        in_between = scraped()
        assert has(before)
        m.must("apt-get", "remove", "-y", "-qq", "tocsin")
        m.runs("prometheus", "prometheus")
        assert has(before) and has(in_between)
