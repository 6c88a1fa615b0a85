"""Tests `tocsinctl init` and the starter rules. deploy/first_cluster_test.py runs the result on booted
systems, with real exporters and unchanged timers.
"""

import json
import re
import shutil
import ssl
import subprocess
import time
import urllib.error
import urllib.request

import pytest
import yaml

from harness.base import ROOT, TOCSIN, TOCSINCTL, Process, Sink, free_port, run, wait_for

HOOK = "--receiver=webhook:https://hooks.example.org/s3cret"


def init(directory, *flags, stdin=None):
    code, out, err = run([TOCSINCTL, "init", directory, *flags], stdin=stdin)
    assert code == 0, err
    return out


def check_strictly(path):
    code, out, err = run([TOCSINCTL, "check", "--strict", f"{path}/"])
    assert code == 0, out + err
    return out


def contents(directory):
    return {
        str(p.relative_to(directory)): p.is_file() and p.read_bytes() for p in directory.rglob("*")
    }


@pytest.mark.extended
def test_examples_and_starter_rules_pass_the_strict_check():
    check_strictly(ROOT + "/config")
    assert "1 rule test file, 1 routing test file" in check_strictly(ROOT + "/deploy/starter")
    tests = ROOT + "/deploy/starter/tests/rules.yml"
    assert re.search(
        r" (\d+) of \1 rules", run([TOCSINCTL, "test", "rules", "--coverage", tests])[1]
    )


@pytest.mark.parametrize(
    "receiver, key, secret",
    [
        ("webhook:http://h/s3cret", "webhook_configs", "http://h/s3cret"),
        ("slack:https://h/s3cret", "slack_configs", "https://h/s3cret"),
        ("msteams:https://h/?sig=s3cret", "msteamsv2_configs", "https://h/?sig=s3cret"),
        ("discord:https://h/s3cret", "discord_configs", "https://h/s3cret"),
        ("pagerduty:-", "pagerduty_configs", "s3cret"),
        ("email:smtp://me@example.org:s3cret%2F@mail/team@example.org", "email_configs", "s3cret/"),
    ],
)
def test_each_receiver_passes_the_check_and_keeps_its_secret_apart(tmp_path, receiver, key, secret):
    init(tmp_path, "--replica=a", "--receiver=" + receiver, stdin="\ufeffs3cret\r\n")
    check_strictly(tmp_path)
    config = yaml.safe_load((tmp_path / "config/tocsin.yml").read_text())
    assert config["receivers"][0][key][0]["send_resolved"]
    assert (tmp_path / "secrets/receiver").read_text() == secret
    assert [name for name, text in contents(tmp_path).items() if text and b"s3cret" in text] == [
        "secrets/receiver"
    ]


def test_ack_name_adds_links_and_a_proxy(tmp_path):
    init(tmp_path / "new", "--replica=10.0.0.1,b", "--ack-name=Ack.example.org", HOOK)
    check_strictly(tmp_path / "new")
    config = yaml.safe_load((tmp_path / "new/config/tocsin.yml").read_text())
    assert config["global"]["ack_link_url"] == "https://ack.example.org"
    assert config["receivers"][0]["ack_link"]
    proxy = (tmp_path / "new/proxy/haproxy.cfg").read_text()
    assert re.findall(r"server (\S+) \1:9090", proxy) == ["10.0.0.1", "b"]
    assert "verifyhost b\n" in proxy and "example.com" not in proxy

    for flags, error in (
        (["--replica=10.0.0.1", "--ack-name=ack"], "--shared-name"),
        (["--replica=a", "--ack-name=a;b"], "not a DNS name"),
    ):
        assert error in run([TOCSINCTL, "init", tmp_path / "other", HOOK, *flags]).stderr
        assert not (tmp_path / "other").exists()


def test_warnings_can_have_their_own_receiver(tmp_path):
    init(tmp_path, "--replica=a", HOOK, "--warning-receiver=email:smtp://me:pw@mail/a@example.org")
    check_strictly(tmp_path)
    routes = [TOCSINCTL, "config", "routes", "test", f"--config.file={tmp_path}/config/tocsin.yml"]
    assert run([*routes, "severity=warning"]).stdout == "warnings\n"
    assert run([*routes, "severity=critical"]).stdout == "team\n"
    config = yaml.safe_load((tmp_path / "config/tocsin.yml").read_text())
    (email,) = config["receivers"][1]["email_configs"]
    assert email["auth_password_file"] == "/etc/tocsin/secrets/warning-receiver"
    assert (tmp_path / "secrets/warning-receiver").read_text() == "pw"


def test_names_reach_the_jobs_the_flags_and_the_certificate(tmp_path):
    """One name is an example value of the starter files, and must not be replaced again."""
    out = init(
        tmp_path / "new",
        "--replica=A.example.org,10.0.0.2",
        "--replica=host.example.com",
        "--host=web,a.example.org",
        "--website=https://Web:8443/A?b=c,d#e",
        "--shared-name=alerts",
        HOOK,
    )
    assert max(map(len, out.replace(str(tmp_path) + "/", "").splitlines())) <= 80
    check_strictly(tmp_path / "new")

    jobs = yaml.safe_load((tmp_path / "new/config/jobs.yml").read_text())["scrape_configs"]
    replicas = ["a.example.org", "10.0.0.2", "host.example.com"]
    assert {job["job_name"]: job["static_configs"][0]["targets"] for job in jobs} == {
        "node": [host + ":9100" for host in [*replicas, "web"]],
        "website": ["https://web:8443/A?b=c,d#e"],
        "certificate": ["https://web:8443/A?b=c,d#e"],
        "tocsin": [host + ":9090" for host in replicas],
    }
    flags = (tmp_path / "new/config/flags").read_text()
    assert "PEER=a.example.org:9094,10.0.0.2:9094,host.example.com:9094\n" in flags
    assert "EXTERNAL_URL=https://alerts:9090\n" in flags

    verify = ["openssl", "verify", "-x509_strict", "-CAfile", "ca.crt"]
    verify += ["-untrusted", "server.crt", "-purpose"]
    for *check, is_valid in (
        ("sslserver", "-verify_hostname", "a.example.org", True),
        ("sslserver", "-verify_ip", "10.0.0.2", True),
        ("sslclient", "-verify_hostname", "alerts", True),
        ("sslserver", "-verify_hostname", "web", False),
    ):
        result = run([*verify, *check, "server.crt"], cwd=tmp_path / "new/secrets")
        assert (result.returncode == 0) == is_valid, result


def test_commas_separate_websites_and_recipients(tmp_path):
    init(
        tmp_path,
        "--replica=1a.example.org",
        "--website=https://a/,https://b./?c=1,2, HTTP://[::1]:81/",
        "--receiver=email:smtp://apikey:p@ss@mail:465/a@example.org,b@example.org",
    )
    check_strictly(tmp_path)
    jobs = yaml.safe_load((tmp_path / "config/jobs.yml").read_text())["scrape_configs"]
    (websites,) = (job["static_configs"][0] for job in jobs if job["job_name"] == "website")
    assert websites["targets"] == ["https://a/", "https://b./?c=1,2", "http://[::1]:81/"]
    config = yaml.safe_load((tmp_path / "config/tocsin.yml").read_text())
    (email,) = config["receivers"][0]["email_configs"]
    assert email["to"] == "a@example.org,b@example.org"
    assert (email["from"], email["smarthost"]) == ("a@example.org", "mail:465")
    assert (tmp_path / "secrets/receiver").read_text() == "p@ss"


def test_secrets_are_new_private_and_ignored_by_git(tmp_path):
    first, second = tmp_path / "first", tmp_path / "second"
    listed = json.loads(init(first, "--replica=a", HOOK, "-o", "json"))["files"]
    init(second, "--replica=a", HOOK)
    private = [name for name in listed if name.startswith(("secrets/", "admin/"))]
    assert sorted(listed) == sorted(name for name, text in contents(first).items() if text)
    assert all((first / name).stat().st_mode & 0o077 == 0 for name in private)
    for name in "gossip.keys server.key scrape-token ../admin/password ../admin/ca.key".split():
        assert (first / "secrets" / name).read_text() != (second / "secrets" / name).read_text()

    if shutil.which("git"):
        subprocess.run(["git", "init", "-q"], cwd=first, check=True)
        seen = run(["git", "ls-files", "--others", "--exclude-standard"], cwd=first).stdout.split()
        assert set(seen) == set(listed) - set(private)


@pytest.mark.parametrize("existing", ["deploy", "config", "admin"])
def test_existing_file_fails_and_changes_nothing(tmp_path, existing):
    (tmp_path / existing).write_text("mine")
    code, _, err = run([TOCSINCTL, "init", tmp_path, "--replica=a", HOOK])
    assert code == 1 and f"{tmp_path}/{existing}" in err and "exists" in err, err
    assert contents(tmp_path) == {existing: b"mine"}


@pytest.mark.parametrize(
    "flag",
    [
        "--replica=a:9090",
        "--replica=-oProxyCommand",
        "--replica=b,,c",
        "--replica=",
        "--host=a b",
        "--host=a;b",
        "--shared-name=https://alerts",
        "--website=www.example.org",
        "--website=https://me:s3cret@example.org/",
        '--website=https://example.org/?"',
        "--receiver=https://example.org/s3cret",
        "--receiver=slack:s3cret",
        "--receiver=pagerduty:",
        "--warning-receiver=slack:s3cret",
        "--receiver=email:smtp://me:s3cret@mail",
        "--receiver=email:smtp://me@example.org:p@s3cret/w@mail:587/team@example.org",
        "--receiver=email:smtp://me:p@s3cret/w@mail/team@example.org",
        "--receiver=email:smtp://me:25/s3cret@mail:587",
        "--receiver=email:smtp://mail/a@example.org,b",
        "--receiver=email:smtp://mail/a@example.org;b@example.org",
        "--replica=127.0.0.256",
        "--host=10.0.1",
        "--shared-name=10.0.0.01",
        "--website=http://10.0.0.256/",
        "--website=https://a/,www.example.org",
    ],
)
def test_bad_flag_is_named_and_creates_nothing(tmp_path, flag):
    name = flag.partition("=")[0]
    others = [other for other in ("--replica=a", HOOK) if not other.startswith(name)]
    code, _, err = run([TOCSINCTL, "init", tmp_path / "new", *others, flag])
    assert code == 1 and name in err and "s3cret" not in err, err
    assert contents(tmp_path) == {}


class LoopbackCluster:
    """The files of `init` with free ports, short timers and a local directory for /etc/tocsin.
    Nothing listens on the ports of the exporters."""

    def __init__(self, directory, replicas):
        self.directory, self.sink = directory, Sink()
        self.ports = {port: str(free_port()) for port in ("9090", "9094", "9100", "9115", "10901")}
        init(
            directory,
            "--replica=" + replicas,
            "--website=http://site.invalid/",
            "--receiver=webhook:" + self.sink.url,
        )
        for path in [
            *directory.glob("config/**/*.yml"),
            directory / "config/flags",
            directory / "admin/defaults.yml",
        ]:
            text = re.sub(r"(for|interval|wait): \d+[sm]\b", r"\1: 1s", path.read_text())
            text = re.sub(r"(?<=:)(9\d{3}|10901)\b", lambda port: self.ports[port[0]], text)
            text = text.replace("/etc/tocsin/secrets", f"{directory}/secrets")
            path.write_text(text.replace("/etc/tocsin", f"{directory}/config"))
        lines = (directory / "config/flags").read_text().splitlines()
        self.variables = dict(line.split("=", 1) for line in lines if line.startswith("TOCSIN_"))

    def command(self, host):
        return [
            TOCSIN,
            f"--config.file={self.directory}/config/tocsin.yml",
            f"--storage.path={self.directory}/data-{host}",
            f"--web.listen-address={host}:{self.ports['9090']}",
            f"--cluster.listen-address={host}:{self.ports['9094']}",
            f"--grpc-address={host}:{self.ports['10901']}",
            "--cluster.settle-timeout=1s",
            "--scrape.discovery-reload-interval=1s",
        ]

    def start(self, host):
        return Process(self.command(host), env=self.variables | {"REPLICA": host})

    def tocsinctl(self, *arguments, host="127.0.0.1"):
        """Uses the defaults that `init` wrote."""
        home = self.directory / "home"
        (home / ".config/tocsinctl").mkdir(parents=True, exist_ok=True)
        shutil.copy(self.directory / "admin/defaults.yml", home / ".config/tocsinctl/config.yml")
        url = f"--url=https://{host}:{self.ports['9090']}"
        code, out, err = run([TOCSINCTL, url, *arguments], env={"HOME": str(home)})
        assert code == 0, err
        return out

    def query(self, expression, host="127.0.0.1"):
        return json.loads(self.tocsinctl("query", "instant", "-o", "json", expression, host=host))

    def status(self, path, token=None, method="GET"):
        context = ssl.create_default_context(cafile=self.directory / "secrets/ca.crt")
        opener = urllib.request.build_opener(
            urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        )
        request = urllib.request.Request(
            f"https://127.0.0.1:{self.ports['9090']}{path}",
            headers={"Authorization": "Bearer " + token} if token else {},
            method=method,
        )
        try:
            return opener.open(request, timeout=20).status
        except urllib.error.HTTPError as error:
            return error.code


def test_one_replica_starts_and_pages(tmp_path):
    cluster = LoopbackCluster(tmp_path, "127.0.0.1")
    cluster.start("127.0.0.1")

    def pages():
        return {body["groupLabels"]["alertname"]: body for body in cluster.sink.bodies()}

    wait_for("the pages", lambda: {"ExporterDown", "WebsitesUnchecked"} <= set(pages()), 60)
    (alert,) = pages()["ExporterDown"]["alerts"]
    assert alert["labels"] == {
        "alertname": "ExporterDown",
        "instance": "127.0.0.1",
        "job": "node",
        "port": cluster.ports["9100"],
        "severity": "critical",
    }
    assert "127.0.0.1 does not" in pages()["WebsitesUnchecked"]["commonAnnotations"]["summary"]

    wait_for("its own scrape", lambda: cluster.query('up{job="tocsin"} == 1'), every=0.3)
    assert cluster.query('up{job="website", instance="site.invalid", url="http://site.invalid/"}')
    token = (tmp_path / "secrets/scrape-token").read_text().strip()
    assert not cluster.query('up{job="certificate"}'), "the only website has no TLS"
    assert cluster.status("/-/healthy") == 200
    assert cluster.status("/api/v2/alerts") == 401
    assert cluster.status("/-/reload", token, "POST") == 403
    cluster.tocsinctl("reload")


def test_two_exporters_on_one_host_stay_two_targets(tmp_path):
    init(tmp_path, "--replica=a", HOOK)
    jobs = tmp_path / "config/jobs.yml"
    jobs.write_text(jobs.read_text().replace("- a:9100", "- a:9100\n    - a:9101"))
    config = tmp_path / "config/tocsin.yml"
    out = run([TOCSINCTL, "check", "service-discovery", "--timeout=1s", config, "node"]).stdout
    labels = [target["labels"] for target in json.loads(out)]
    assert [(x["instance"], x["port"]) for x in labels] == [("a", "9100"), ("a", "9101")]


@pytest.mark.extended
def test_replicas_with_roles_copy_samples_by_their_certificate(tmp_path):
    cluster = LoopbackCluster(tmp_path, "127.0.0.1,127.0.0.2")
    cluster.start("127.0.0.1")
    probe = 'up{instance="site.invalid"}'  # The series of loopback targets are not copied.
    wait_for("samples", lambda: cluster.query(probe), deadline=120, every=0.5)
    before = f"{probe} @ {time.time():.3f}"

    cluster.start("127.0.0.2")
    wait_for("the copy", lambda: cluster.query(before, "127.0.0.2"), deadline=120, every=0.5)


def test_check_fails_if_the_roles_admit_no_replica(tmp_path):
    cluster = LoopbackCluster(tmp_path, "127.0.0.1,127.0.0.2")
    check = [*cluster.command("127.0.0.1"), "--config.check"]
    assert run(check, env=cluster.variables).returncode == 0

    del cluster.variables["TOCSIN_GRPC_CLIENT_SERVER_NAME"]
    code, _, err = run(check, env=cluster.variables)
    assert code == 1 and "access_control.grpc" in err, err
    with (tmp_path / "config/access.yml").open("a") as access:
        access.write("  grpc: {trusted_addresses: [127.0.0.0/8]}\n")
    assert run(check, env=cluster.variables).returncode == 0
