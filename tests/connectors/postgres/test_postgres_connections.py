"""libpq's connection options and TLS modes."""

import shutil
import subprocess

import pytest
from harness.server import free_port
from kit import postgres_server
from kit.exports import Exported, PostgresTarget, numbered
from kit.sources import Connector

CREATE = "create table t (id int primary key); insert into t values (1)"
HBA = "hostssl all secure 127.0.0.1/32 scram-sha-256\nhostssl all holder 127.0.0.1/32 cert\nhost all postgres 127.0.0.1/32 trust\n"


def discover(stele, url, *options):
    return stele.cli("source", "discover", url, "--out", "-", *options)


def test_the_options_of_an_application_url_are_accepted(stele, db):
    db.sql(CREATE)
    options = "sslmode=prefer&application_name=etl&connect_timeout=10&keepalives_idle=30&options=-c%20work_mem%3D8MB&gssencmode=disable"
    assert "public.t" in discover(stele, f"{db.url}?{options}&target_session_attrs=read-write")
    assert "public.t" in discover(stele, db.url.replace("@", f"@127.0.0.1:{free_port()},"))
    for option, message in [
        ("sslmode=require", "offers no TLS"),
        ("sslmode=always", "write one of disable"),
        ("sslmode=verify-ca", "needs the authority"),
        ("connect_timeout=soon", "option connect_timeout is 'soon'"),
        ("target_session_attrs=primary&options=-c%20default_transaction_read_only%3Don", "accepts no writes"),
    ]:
        with pytest.raises(AssertionError, match=message):
            discover(stele, f"{db.url}?{option}")


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """Self-signed ones, as PostgreSQL's manual makes them: the host is only in the common name."""
    folder = tmp_path_factory.mktemp("certificates")
    for name, subject in [("server", "localhost"), ("stranger", "localhost")]:
        command = f"openssl req -new -x509 -days 2 -nodes -sha384 -subj /CN={subject} -out {name}.crt -keyout {name}.key"
        subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    command = "openssl req -new -x509 -days 2 -nodes -subj /CN=holder -CA server.crt -CAkey server.key -out holder.crt -keyout holder.key"
    subprocess.run(command.split(), cwd=folder, check=True, capture_output=True)
    return folder


@pytest.fixture(scope="module")
def secure(certificates):
    with postgres_server.started() as server:
        db = server.create_database()
        db.sql(f"{CREATE}; create user secure superuser password 'password'; create user holder superuser")
        server.kill()
        for name in ["server.crt", "server.key"]:
            shutil.chown(shutil.copy(certificates / name, server.folder / "data"), server.folder.owner())
        (server.folder / "data/pg_hba.conf").write_text(HBA)
        server.settings += ["ssl=on", "ssl_ca_file=server.crt"]
        server.start()
        yield db


@pytest.mark.long
@pytest.mark.parametrize(
    ("options", "refusal"),
    [
        ("sslmode=disable", "no pg_hba.conf entry"),
        ("sslmode=allow", None),
        ("sslmode=prefer", None),
        ("sslmode=require&channel_binding=require", None),
        ("sslmode=require&sslrootcert={}/stranger.crt", "invalid peer certificate"),
        ("sslmode=prefer&sslrootcert={}/stranger.crt", "invalid peer certificate"),
        ("sslmode=verify-ca&sslrootcert={}/server.crt", None),
        ("sslmode=verify-full&sslrootcert={}/server.crt", "not valid for name"),
        ("sslrootcert=system", "invalid peer certificate"),
        ("sslmode=disable&sslrootcert={}/server.crt", "remove one"),
    ],
)
def test_tls_modes(stele, secure, certificates, options, refusal):
    url = f"{secure.url_as('secure:password')}?{options.format(certificates)}"
    if refusal:
        with pytest.raises(AssertionError, match=refusal):
            discover(stele, url)
    else:
        assert "public.t" in discover(stele, url)


@pytest.mark.long
@pytest.mark.parametrize(
    ("login", "options"), [("secure:password", "channel_binding=require"), ("holder", "sslcert={0}/holder.crt&sslkey={0}/holder.key")]
)
def test_a_source_streams_with_channel_binding_or_a_client_certificate(stele, secure, certificates, tmp_path, login, options):
    name = login.split(":")[0]
    shutil.copytree(certificates, stele.folder / "secrets", dirs_exist_ok=True)
    (stele.folder / "secrets/password").write_text("password")
    common = f"sslmode=verify-full&sslrootcert={certificates}/server.crt&hostaddr=127.0.0.1&application_name=etl_{name}"
    url = f"{secure.url_as(login).replace('127.0.0.1', 'localhost')}?{common}&{options.format(certificates)}"
    stele.cli("source", "discover", url, "--name", name, "--tables=t", cwd=tmp_path)
    file = tmp_path / f"sources/{name}.yaml"
    file.write_text(file.read_text().replace("{env: STELE_SECRET_SECURE}", "{file: password}"))
    stele.cli("derived", "apply", "--yes", cwd=tmp_path)
    assert Connector(stele, name).rows("t") == [{"id": 1}]
    assert secure.sql(f"select ssl from pg_stat_replication join pg_stat_ssl using (pid) where application_name = 'etl_{name}'") == [
        {"ssl": True}
    ]


@pytest.mark.long
def test_channel_binding_is_not_skipped(stele, secure):
    with pytest.raises(AssertionError, match="channel binding"):
        discover(stele, f"{secure.url}?sslmode=require&channel_binding=require")


@pytest.mark.long
def test_an_export_takes_the_same_options(stele, secure, tmp_path):
    class Encrypted(postgres_server.Database):
        url = f"{secure.url}?sslmode=require&application_name=exporter"

    exported = Exported(stele, tmp_path, PostgresTarget(Encrypted(secure.server, secure.name)), "encrypted")
    exported.put(numbered(range(3)))
    exported.settle()
    assert {"ssl": True} in secure.sql("select ssl from pg_stat_activity join pg_stat_ssl using (pid) where application_name = 'exporter'")
