"""Settings, token and project files, as tools and editors write them."""

import pytest
from harness.processes import Process
from harness.rest import wait_for
from support.programs import run
from support.servers import ADMIN_TOKEN, Stele

METRICS_TOKEN = "the-metrics-token-of-the-client-tests"


@pytest.fixture(scope="module")
def server(binary, tmp_path_factory):
    folder = tmp_path_factory.mktemp("files")
    (folder / "tls.yaml").write_text(run(binary, "certs", "create", "--dir", folder))
    options = [f"--dir={folder}/data", f"--config={folder}/tls.yaml", "--pg-listen=off"]
    for name, token in {"admin": ADMIN_TOKEN, "metrics": METRICS_TOKEN}.items():
        (folder / name).write_text(f"\r\n{token}\r\n", encoding="utf-8-sig")
        options.append(f"--{name}-token-file={folder}/{name}")
    process = Process([binary, "up", *options], folder / "log")
    yield Stele(binary, folder, process, ADMIN_TOKEN, folder / "ca.crt")
    process.kill()


def test_up_takes_the_settings_that_certs_create_prints(server):
    assert wait_for("a scan over mutual TLS", lambda: server.rest.sql("select count(*) >= 0 from system.runs")) == [[True]]


def test_every_token_file_may_have_a_byte_order_mark(server):
    env = server.env | {"STELE_TOKEN": "", "STELE_TOKEN_FILE": str(server.folder / "admin")}
    assert run(server.binary, "sql", "--format=csv", "select 1 as a", env=env) == "a\n1\n"
    assert "stele_build_info" in server.rest_as(METRICS_TOKEN).text("GET", "/metrics")


def test_the_case_of_a_project_files_ending_does_not_matter(server):
    server.apply(
        {
            "sources/visits.YML": "{name: raw.visits, key: [id: string]}",
            "seeds/codes.Csv": "code,label\n1,one\n2,two\n",
            "seeds/codes.yAml": "name: lookup.codes",
            "derived/labels.Yaml": "name: out.labels\nkind: view\nsql: labels.SQL\n",
            "derived/labels.SQL": "select label from lookup.codes",
            "access/roles.Yaml": "roles: {reader: {grants: [{on: raw.visits, rights: [read]}]}}",
        }
    )
    assert wait_for("the view", lambda: server.rest.sql("select label from out.labels order by 1")) == [["one"], ["two"]]
    assert server.rest_as(server.token("rita", "reader")).sql("select count(*) from raw.visits") == [[0]]
