"""Follows the tutorial "Run three hosts" on five booted systems, with the package, Debian's exporters
and the timers that `tocsinctl init` writes. It goes on with the guides for the following months. It
takes about 20 minutes for each system, nearly all of it waiting.
"""

import concurrent.futures
import contextlib
import json
import os
import re
import shutil
import time

import pytest
import yaml

from harness.base import ROOT, Sink, require_program, wait_for
from harness.booted_lib import BootedSystem
from harness.deploy_lib import package
from harness.docs_lib import find_block
from harness.net_lib import Network
from harness.systems_lib import fresh

pytestmark = [pytest.mark.release, pytest.mark.long]

NET = "10.213.24"
NAMES = ("a", "b", "c", "web1", "workstation")
EXPORTERS = ("prometheus-node-exporter", "prometheus-blackbox-exporter")
PAGE_DEADLINE_S = 300  # This is also the grace, after which a hidden alert is resolved.


def commands(page, text):
    """Returns the block of the manual that contains the text."""
    return find_block(os.path.join(ROOT, "docs", page), text)


class Host(BootedSystem):
    def __init__(self, image, net, name):
        super().__init__(image.copy().root, net, NAMES.index(name))
        self.name, self.typed = name + ".example.com", 0
        self.power = contextlib.ExitStack()
        shutil.copy(package(), self.root + "/root/tocsin_0.1.0_amd64.deb")

    def boot(self):
        self.power.enter_context(self.running())

    def shell(self, script):
        return self.must("bash", "-ec", "cd\n" + script)

    def follow(self, block):
        self.typed += len(block.replace("\\\n", "").splitlines())
        return self.shell(block)

    def query(self, expression):
        """Asks this replica's server, with the token with which the replicas scrape each other."""
        output = self.must(
            "sh",
            "-ec",
            'curl -sSf --cacert /etc/tocsin/secrets/ca.crt --data-urlencode "query=$2" '
            '-H "Authorization: Bearer $(cat /etc/tocsin/secrets/scrape-token)" '
            '"https://$1:9090/api/v1/query"',
            "sh",
            self.name,
            expression,
        )
        return json.loads(output)["data"]["result"]


def prepare_image(name):
    """Returns a system with DNS names, SSH access, and the packages in apt's cache. The booted
    systems cannot reach a mirror."""
    image = fresh(name, "systemd", "dbus", "procps", "tzdata", "openssh-server", "sudo").copy()
    image.update()
    image.install("curl")
    image.install("--download-only", "nginx", *EXPORTERS)
    image.write("/etc/apt/apt.conf.d/99yes", 'APT::Get::Assume-Yes "true";\n')
    image.write("/etc/dpkg/dpkg.cfg.d/fast", "force-unsafe-io\n")
    hosts = [f"{NET}.{10 + i} {host}.example.com\n" for i, host in enumerate(NAMES)]
    hosts += [f"{NET}.{10 + i} alerts.example.com\n" for i in range(3)]
    image.write("/etc/hosts", "127.0.0.1 localhost\n" + "".join(hosts))
    image.write("/etc/host.conf", "multi on\n")

    # The workstation logs in to c as a user who needs sudo.
    image.must("useradd", "--create-home", "ann")
    image.write("/etc/sudoers.d/ann", "ann ALL=NOPASSWD: ALL\n")
    image.write("/root/.ssh/config", "StrictHostKeyChecking no\nHost c.example.com\nUser ann\n")
    image.must("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "/root/.ssh/id_ed25519")
    for home in ("/root", "/home/ann"):
        image.must("install", "-Dm644", "/root/.ssh/id_ed25519.pub", home + "/.ssh/authorized_keys")
    return image


class Pager(Sink):
    def messages(self):
        """Returns (status, alertname, host) for each notification, except that of the test."""
        return [
            (body["status"], labels["alertname"], labels.get("instance", "").partition(".")[0])
            for body in self.bodies()[1:]
            for labels in [body["groupLabels"]]
        ]

    def expect(self, *messages, deadline=PAGE_DEADLINE_S):
        start = time.monotonic()
        try:
            wait_for("", lambda: set(messages) <= set(self.messages()), deadline, every=1)
        except AssertionError:
            raise AssertionError(f"expected {messages}, got {self.messages()}") from None
        print(f"{time.monotonic() - start:.0f} s: {messages}")


def in_parallel(function, items):
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(function, items))


def follow_tutorial(replicas, web, workstation, pager):
    install = commands("tutorials/three-hosts.md", "prometheus-blackbox-exporter")
    in_parallel(lambda replica: replica.follow(install), replicas)
    web.follow(commands("tutorials/three-hosts.md", "recommends prometheus-node-exporter"))
    workstation.follow(commands("tutorials/three-hosts.md", "sudo apt install"))

    start = time.monotonic()
    init = commands("tutorials/three-hosts.md", "tocsinctl init")
    init = init.replace("https://hooks.example.com/", pager.url).replace(
        "https://web", "http://web"
    )
    output = workstation.follow(init)
    members = output.rpartition("Cluster Status")[2]
    assert all(replica.name in members for replica in replicas), output
    workstation.follow(commands("tutorials/three-hosts.md", "receiver test"))
    print(f"{time.monotonic() - start:.0f} s from init to the test page")

    assert len(pager.bodies()) == 1
    assert workstation.typed <= 5 and all(replica.typed <= 2 for replica in replicas)
    for replica in replicas:
        wait_for("all targets", lambda: len(replica.query("up == 1")) == 8, deadline=60, every=2)
        assert not replica.shell('grep -rlF -e "$(cat /etc/tocsin/secrets/receiver)" /home || true')
        assert replica.shell("find /etc/tocsin /root /home -name ca.key -o -name password") == ""
        assert web.run("curl", "-s", f"http://{replica.name}:9115/")[0] == 7  # It is refused.


def add_clients(workstation):
    """Merges the access file of the security guide into that of the cluster."""
    created = workstation.shell(commands("guides/secure.md", "token create"))
    example = commands("guides/secure.md", "scope: {team: db}")
    for short, digest in zip(("5f1c9e...", "08d7b2..."), re.findall(r"[0-9a-f]{64}", created)):
        example = example.replace(short, digest)
    added = yaml.safe_load(example)["access_control"]

    path = "/root/monitoring/config/access.yml"
    access = yaml.safe_load(workstation.must("cat", path))
    access["access_control"]["tokens"] += added["tokens"]
    workstation.write(path, yaml.safe_dump(access))
    workstation.shell("monitoring/deploy")

    token = re.search(r"^tocsin_\S+", created, re.M)[0]
    workstation.write(
        "/root/grafana.yml",
        f"tls_config: {{ca_file: monitoring/secrets/ca.crt}}\nauthorization: {{credentials: {token}}}\n",
    )
    grafana = "tocsinctl --http.config.file=grafana.yml silence"
    workstation.shell("tocsinctl silence add 'instance=~db1.*' --duration=90d --comment=Planned")
    assert "Planned" in workstation.shell(grafana + " list")
    assert "403" in workstation.shell(f"! {grafana} add a=b --comment=Denied")


def renew_certificate(replicas, workstation):
    def served(replica):
        connect = f"openssl s_client -connect {replica.name}:9090 </dev/null 2>/dev/null"
        return workstation.shell(connect + " | openssl x509"), replica.show("tocsin", "MainPID")

    old, pids = zip(*map(served, replicas))
    workstation.shell(commands("guides/secure.md", "cert renew"))
    new = workstation.shell("openssl x509 -in monitoring/secrets/server.crt")
    assert new not in old
    assert [served(replica) for replica in replicas] == [(new, pid) for pid in pids]


def upgrade_with_invalid_rules(replica, workstation):
    invalid = "groups: [{name: g, rules: [{alert: A, expr: 'up =='}]}]\n"
    workstation.write("/root/monitoring/config/rules/invalid.yml", invalid)
    assert "invalid.yml:1" in workstation.shell("! monitoring/deploy")
    workstation.shell("rm monitoring/config/rules/invalid.yml")
    assert "invalid" not in workstation.shell("ssh a.example.com ls /etc/tocsin/rules")

    pid = replica.show("tocsin", "MainPID")
    upgrade = "timeout 150 dpkg -i tocsin_0.1.0_amd64.deb"
    replica.write("/etc/tocsin/rules/invalid.yml", invalid)
    assert replica.run("systemctl", "reload", "tocsin")[0] != 0
    assert "still runs the old version" in replica.shell(upgrade)
    assert replica.show("tocsin", "MainPID") == pid

    assert "rules/invalid.yml" in workstation.shell("! monitoring/deploy " + replica.name)
    workstation.shell("monitoring/deploy --force " + replica.name)  # It removes the file.
    replica.shell(upgrade)
    assert replica.show("tocsin", "MainPID") != pid
    assert replica.show("tocsin", "ActiveState") == "active"


def add_administrator(workstation):
    """The second copy has the old password. It must catch up before it can deploy."""
    workstation.shell("mkdir second; cp -a monitoring/{config,secrets,deploy,install} second")
    workstation.shell(commands("guides/secure.md", "user add"))
    assert "secrets/web.yml" in workstation.shell("! second/deploy")
    workstation.shell("cp -a monitoring/{config,secrets} second; second/deploy")
    workstation.shell("tocsinctl user add second bob --role=admin --save; second/deploy")
    workstation.shell("tocsinctl --http.config.file=second/admin/client.yml reload")
    workstation.shell("cp -a second/{config,secrets} monitoring; monitoring/deploy")

    workstation.shell("rm -r monitoring/admin; tocsinctl check monitoring/config/")
    workstation.shell(commands("guides/secure.md", "admin --save"))
    workstation.shell("tocsinctl reload")


def reject_mistakes(replica, workstation):
    def deploy_with(file, edit):
        workstation.shell(f"sed -i.old '{edit}' monitoring/config/{file}")
        output = workstation.shell("! monitoring/deploy")
        workstation.shell(f"mv monitoring/config/{file}.old monitoring/config/{file}")
        return output

    installed = "cat /etc/default/tocsin /etc/tocsin/tocsin.yml"
    before = replica.shell(installed), replica.show("tocsin", "MainPID")
    assert "1month" in deploy_with("flags", "$a TOCSIN_HISTORY_RETENTION=1month")
    assert "reciever" in deploy_with("tocsin.yml", "s|secrets/receiver|secrets/reciever|")
    assert (replica.shell(installed), replica.show("tocsin", "MainPID")) == before

    extensions = "monitoring/config/extensions.yml"
    workstation.write("/root/" + extensions, "heartbeats: [{name: nightly, timeout: 25h}]\n")
    assert "unloaded-file" in workstation.shell("monitoring/deploy")
    workstation.shell(f"rm {extensions}; monitoring/deploy")
    replica.shell("test ! -L /etc/tocsin/extensions.yml")

    planned = (
        "tocsinctl -v silence add instance=web1 --start=2099-01-01 --duration=1h --comment=Typo"
    )
    assert "no target" in workstation.shell(planned)


def add_team(replica, web, workstation, pager):
    """Gives the web server and its site to a second team, whose pager alone gets its death."""
    db = Sink(host=NET + ".1")
    path = "/root/monitoring/config/"
    jobs = yaml.safe_load(workstation.must("cat", path + "jobs.yml"))
    node, website = (job["static_configs"] for job in jobs["scrape_configs"][:2])
    node[0]["targets"].remove(web.name + ":9100")
    node.append({"targets": [web.name + ":9100"], "labels": {"team": "db"}})
    website[0]["labels"] = {"team": "db"}
    workstation.write(path + "jobs.yml", yaml.safe_dump(jobs))
    config = yaml.safe_load(workstation.must("cat", path + "tocsin.yml"))
    config["route"]["routes"].insert(0, {"matchers": ['team="db"'], "receiver": "db"})
    config["receivers"].append({"name": "db", "webhook_configs": [{"url": db.url}]})
    workstation.write(path + "tocsin.yml", yaml.safe_dump(config))
    workstation.shell("monitoring/deploy")

    old = f'up{{instance="{web.name}", team=""}}'
    wait_for("the end of the old series", lambda: not replica.query(old), deadline=120, every=2)
    before = pager.messages()
    web.power.close()
    wait_for("the page for the team", db.bodies, PAGE_DEADLINE_S, every=1)
    assert [body["groupLabels"]["alertname"] for body in db.bodies()] == ["HostDown"]
    assert pager.messages() == before


def retire_replica(replica, workstation):
    """The replica is unreachable first, and then returns after its removal from the peers."""
    replica.power.close()
    assert "Not reached: " + replica.name in workstation.shell("! monitoring/deploy")
    replica.boot()
    workstation.shell(f"sed -i 's/{replica.name}:9094,//' monitoring/config/flags")
    output = workstation.shell("! monitoring/deploy")
    assert "disable --now" in output and "FAILED" in output, output


@pytest.mark.parametrize("name", ["debian_12", "debian_13"])
def test_tutorial_gives_a_cluster_that_pages_once_for_each_fault(name):
    require_program("systemd-nspawn")
    image = prepare_image(name)
    with contextlib.closing(Network(NET, len(NAMES))) as net, contextlib.ExitStack() as stack:
        hosts = a, b, c, web, workstation = [Host(image, net, host) for host in NAMES]
        replicas, pager = (a, b, c), Pager(host=NET + ".1")
        for host in hosts:
            stack.enter_context(host.power)
            host.boot()
        web.install("nginx")
        for host in (b, web):
            host.shell("mount -t tmpfs -o size=1M none /srv")
        follow_tutorial(replicas, web, workstation, pager)

        web.must("systemctl", "stop", "nginx")
        for host in (b, web):
            host.shell("fallocate -l 1M /srv/large")
        faults = [("WebsiteDown", "web1"), ("DiskFull", "b"), ("DiskFull", "web1")]
        pager.expect(*[("firing", *fault) for fault in faults])
        web.must("systemctl", "start", "nginx")
        b.shell("rm /srv/large")
        pager.expect(("resolved", "WebsiteDown", "web1"), ("resolved", "DiskFull", "b"))

        # One host has a website and a full disk, and the other the replica that notifies first.
        faults += [("HostDown", "web1"), ("HostDown", "a")]
        stopped_at = time.time()
        web.power.close()
        a.power.close()
        pager.expect(("firing", "HostDown", "web1"), ("firing", "HostDown", "a"))
        assert ("resolved", "DiskFull", "web1") not in pager.messages()
        a.boot()

        add_clients(workstation)
        assert a.query(f'up{{job="tocsin", instance="{a.name}"}} @ {stopped_at + 60:.0f} == 0'), (
            "only a copy can tell a replica that it was down"
        )
        workstation.shell(commands("guides/backup.md", "backup --tsdb"))
        renew_certificate(replicas, workstation)

        pager.expect(("resolved", "DiskFull", "web1"), ("resolved", "HostDown", "a"))
        web.boot()
        upgrade_with_invalid_rules(c, workstation)
        pager.expect(("resolved", "HostDown", "web1"))
        assert all(replica.query("tocsin_sample_copy_failing == 1") == [] for replica in replicas)
        without_series = (
            'tocsin_rule_group_rules_without_series{rule_group!~".*;(websites|certificates)"} == 0'
        )
        assert len(b.query(without_series)) == 2 * len(replicas)

        # The invalid rule file is reported if it stays for longer than group_wait.
        expected = [(status, *fault) for fault in faults for status in ("firing", "resolved")]
        got = [message for message in pager.messages() if message[1] != "TocsinConfigInvalid"]
        assert sorted(got) == sorted(expected)

        add_administrator(workstation)
        reject_mistakes(a, workstation)
        add_team(a, web, workstation, pager)
        retire_replica(b, workstation)

        c.shell(commands("install/README.md", "apt purge"))
        left = c.shell("find /etc /usr /var/lib -xdev -iname '*tocsin*'; getent group")
        assert "tocsin" not in left, left
