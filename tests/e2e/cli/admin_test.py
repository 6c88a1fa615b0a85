"""Tests `tocsinctl user` and `tocsinctl cert`, and the limits of the CA. OpenSSL judges the
certificates. deploy/starter_deploy_test.py gives the changed files to real servers."""

import json
import shutil

import pytest
import yaml

from harness.base import TOCSINCTL, run


def ctl(*arguments, stdin=None):
    code, out, err = run([TOCSINCTL, *arguments], stdin=stdin)
    assert code == 0, err
    return out


def init(directory, replicas="a.example.org,10.0.0.2"):
    ctl("init", directory, "--replica=" + replicas, "--receiver=webhook:http://hook.invalid/")
    return directory


def contents(directory):
    return {p: (p.read_bytes(), p.stat().st_mode) for p in directory.rglob("*") if p.is_file()}


def refusal(directory, *arguments, stdin=None):
    before = contents(directory)
    code, _, err = run([TOCSINCTL, *arguments], stdin=stdin)
    assert code == 1 and contents(directory) == before, err
    return err


def load(path):
    return yaml.safe_load(path.read_bytes())


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    return init(tmp_path_factory.mktemp("original"))


@pytest.fixture
def files(original, tmp_path):
    return shutil.copytree(original, tmp_path / "monitoring")


LAYOUTS = {
    "as written": lambda text: text,
    "windows": lambda text: text.replace("\n", "\r\n"),
    "no final line break": str.rstrip,
    "block style": lambda text: yaml.safe_dump(yaml.safe_load(text), indent=4),
}


@pytest.mark.parametrize("layout", LAYOUTS)
def test_adding_and_removing_a_user_keeps_the_other_lines(files, layout):
    paths = web, access = files / "secrets/web.yml", files / "config/access.yml"
    for path in paths:
        path.write_bytes(LAYOUTS[layout](path.read_text()).encode())
    before = [(path.read_bytes().rstrip(), path.stat().st_mode) for path in paths]

    out = ctl("user", "add", files, "no", "--role=silence,read", "--scope=team=a#b", "-o", "json")
    assert load(access)["access_control"]["users"] == [
        {"name": "admin", "roles": ["admin"]},
        {"name": "no", "roles": ["read", "silence"], "scope": {"team": "a#b"}},
    ]
    assert list(load(web)["basic_auth_users"]) == ["admin", "no"]
    password = json.loads(out)["password"].encode()
    assert not [path for path, (text, _) in contents(files).items() if password in text]

    ctl("user", "remove", files, "no")
    assert [(path.read_bytes().rstrip(), path.stat().st_mode) for path in paths] == before


def test_password_in_the_access_file_is_changed_and_removed_there(files):
    """That file takes precedence, so a hash that stayed there would keep the old password valid."""
    access = files / "config/access.yml"
    ctl("user", "add", files, "ann", "--role=read")
    old = load(files / "secrets/web.yml")["basic_auth_users"]["ann"]
    access.write_text(access.read_text() + f"basic_auth_users:\n  ann: {old}\n")

    ctl("user", "passwd", files, "ann")
    assert load(access)["basic_auth_users"]["ann"] != old
    ctl("user", "remove", files, "ann")
    assert "ann" not in access.read_text()
    assert list(load(files / "secrets/web.yml")["basic_auth_users"]) == ["admin"]


def test_own_password_is_saved_and_lost_login_is_written_again(files):
    ctl("user", "passwd", files, "admin", "--password-file=-", stdin="\ufeffnew one\r\n")
    assert (files / "admin/password").read_text() == "new one\n"
    ctl("user", "add", files, "bob", "--role=admin")
    assert (files / "admin/password").read_text() == "new one\n"

    shutil.rmtree(files / "admin")
    ctl("user", "passwd", files, "bob", "--save")
    assert load(files / "admin/client.yml")["basic_auth"]["username"] == "bob"
    assert load(files / "admin/defaults.yml") == {
        "url": "https://a.example.org:9090",
        "http.config.file": f"{files}/admin/client.yml",
        "other-urls": ["https://a.example.org:9090", "https://10.0.0.2:9090"],
    }
    assert all(mode & 0o077 == 0 for _, mode in contents(files / "admin").values())


@pytest.mark.parametrize(
    "arguments, message",
    [
        ("add admin --role=read", "exists"),
        ("add a:b --role=read", "colon"),
        ("add ann --role=root", "unknown role"),
        ("add ann --role=admin --scope=team=db", "--scope"),
        ("add ann --role=read --password-file=-", "72 bytes"),
        ("passwd ann", 'no user "ann"'),
        ("remove ann", 'no user "ann"'),
        ("remove admin", "last user"),
    ],
)
def test_bad_user_command_changes_nothing(files, arguments, message):
    command, *rest = arguments.split()
    assert message in refusal(files, "user", command, files, *rest, stdin="x" * 73)


@pytest.mark.parametrize(
    "users", [" [{name: admin, roles: [admin]}]", "\n  -\n    name: admin\n    roles: [admin]"]
)
def test_layout_that_cannot_be_edited_is_named(files, users):
    (files / "config/access.yml").write_text(f"access_control:\n  users:{users}\n")
    assert "config/access.yml:" in refusal(files, "user", "add", files, "ann", "--role=read")


def is_valid(files, name, certificate="server.crt"):
    kind = "-verify_ip" if name[-1].isdigit() else "-verify_hostname"
    verify = ["openssl", "verify", "-purpose", "sslserver", "-CAfile", "ca.crt", kind, name]
    return (
        run([*verify, "-untrusted", "server.crt", certificate], cwd=files / "secrets").returncode
        == 0
    )


@pytest.mark.parametrize(
    "replicas, permitted, foreign",
    [
        ("a.example.org,b", "DNS:d.example.org", ["DNS:bank.example.net", "IP:10.0.0.2", "IP:::2"]),
        ("example.org,example.co.uk", "DNS:a.example.co.uk", ["DNS:bank.org", "DNS:bank.co.uk"]),
        ("10.0.0.2", "IP:10.0.0.2", ["IP:10.0.0.3", "DNS:bank.example.net"]),
    ],
)
def test_key_of_the_ca_signs_only_for_the_cluster(tmp_path, replicas, permitted, foreign):
    """Java and Android ignore the constraints of an anchor, so it is replaced by a copy without."""
    secrets = init(tmp_path, replicas) / "secrets"
    _, issuer = (secrets / "server.crt").read_text().split("-----END CERTIFICATE-----\n", 1)
    (secrets / "issuer.crt").write_text(issuer)
    (secrets / "bare.cnf").write_text("basicConstraints=CA:TRUE\nauthorityKeyIdentifier=none\n")
    for arguments in (
        "x509 -in ca.crt -noout -pubkey -out ca.pub",
        "x509 -in ca.crt -clrext -extfile bare.cnf -key server.key -force_pubkey ca.pub -out bare.crt",
    ):
        assert run(["openssl", *arguments.split()], cwd=secrets).returncode == 0
    (secrets / "bare.crt").replace(secrets / "ca.crt")

    sign = "openssl req -x509 -key server.key -CA issuer.crt -CAkey ../admin/ca.key -out x.crt -subj /O=x"
    for name in [permitted, *foreign]:
        signed = run([*sign.split(), "-addext", "subjectAltName=" + name], cwd=tmp_path / "secrets")
        assert signed.returncode == 0, signed
        assert is_valid(tmp_path, name.partition(":")[2], "x.crt") == (name == permitted), name


def test_renewal_adds_names_of_the_domain_and_others_need_a_new_ca(files):
    ca, key = (files / "secrets/ca.crt").read_text(), (files / "secrets/server.key").read_text()
    ctl("cert", "renew", files, "--add-name=D.example.org")
    assert all(is_valid(files, name) for name in ("a.example.org", "d.example.org", "10.0.0.2"))
    assert (files / "secrets/ca.crt").read_text() == ca
    assert (files / "secrets/server.key").read_text() != key

    for name in ("e.example.net", "10.0.0.3"):
        err = refusal(files, "cert", "renew", files, "--add-name=" + name)
        assert "may not sign for " + name in err and "--new-ca" in err
    assert "--add-name" in refusal(files, "cert", "renew", files, "--add-name=a,IP:10.0.0.3")

    shutil.rmtree(files / "admin")
    assert "--new-ca" in refusal(files, "cert", "renew", files)
    ctl("cert", "renew", files, "--new-ca", "--add-name=e.example.net")
    assert ca not in (files / "secrets/ca.crt").read_text()
    assert run([TOCSINCTL, "cert", "renew", files]).stderr == ""
    assert all(is_valid(files, name) for name in ("d.example.org", "e.example.net", "10.0.0.2"))


@pytest.mark.parametrize("days, code, message", [(3650, 0, "any site"), (700, 1, "would expire")])
def test_renewal_reports_the_key_of_an_anchor_or_a_ca_near_its_end(files, days, code, message):
    """The certificate of another CA precedes the right one in ca.crt."""
    other = (files / "secrets/ca.crt").read_text()
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc "
    for arguments in (
        f"-subj /CN=old -days {days} -keyout ../admin/ca.key -out ca.crt -addext nameConstraints=permitted;DNS:a",
        "-subj /CN=x -CA ca.crt -CAkey ../admin/ca.key -keyout server.key -out server.crt -addext subjectAltName=DNS:a",
    ):
        assert run((request + arguments).split(), cwd=files / "secrets").returncode == 0
    (files / "secrets/ca.crt").write_text(other + (files / "secrets/ca.crt").read_text())

    result = run([TOCSINCTL, "cert", "renew", files])
    assert result.returncode == code and message in result.stderr, result
    assert is_valid(files, "a")


@pytest.mark.parametrize("name", ["server.crt", "ca.crt"])
def test_renewal_does_not_overwrite_the_certificate_of_another_ca(files, tmp_path, name):
    shutil.copy(init(tmp_path / "other") / "secrets" / name, files / "secrets")
    assert "not signed with admin/ca.key" in refusal(files, "cert", "renew", files)
