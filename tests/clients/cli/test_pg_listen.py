"""Which commands open the PostgreSQL port, and what happens if it is taken."""

import re
import signal
import socket
from contextlib import contextmanager

import psycopg
import pytest
from harness.processes import Process
from harness.rest import wait_for
from support.programs import run


@contextmanager
def started(binary, folder, *arguments, ready=r"console .*http://(\S+)/console/"):
    process = Process([binary, *arguments, f"--dir={folder}/data"], folder / "log", ready, seconds=300)
    try:
        yield process
    finally:
        process.kill()


def connect(process):
    return psycopg.connect(wait_for("the URL", lambda: re.search(r"postgresql://\S+/stele", process.output()))[0])


def test_up_takes_the_default_port_only_if_it_is_free(binary, tmp_path):
    try:
        taken = socket.create_server(("127.0.0.1", 5432))
    except OSError:
        pytest.skip("needs port 5432 to be free")
    with taken, started(binary, tmp_path, "up") as process:
        assert process.rest.get("/v1/admin/process").get("pg_port") is None
        wait_for("the advice", lambda: "--pg-listen" in process.output())
    with started(binary, tmp_path, "up") as process, connect(process) as connection:
        assert (connection.info.host, connection.info.port) == ("127.0.0.1", 5432)
        assert connection.execute("select 6 * 7").fetchone() == (42,)


def test_off_opens_no_port(binary, tmp_path):
    with started(binary, tmp_path, "up", "--pg-listen=off") as process:
        assert process.rest.get("/v1/admin/process").get("pg_port") is None
        assert "postgresql://" not in process.output()


def test_an_unusable_setting_fails_before_the_cluster_is_created(binary, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        for option, message in [
            (f"--pg-listen=127.0.0.1:{taken.getsockname()[1]}", "error: cannot listen on .* --pg-listen"),
            ("--pg-listen=5432", "STELE_PG_LISTEN: .*IP:PORT"),
            ("--pg-max-connections=0", "pg_max_connections must be"),
        ]:
            with pytest.raises(AssertionError, match=message):
                run(binary, "up", "--listen=127.0.0.1:0", "--dir", tmp_path, option)
    assert not (tmp_path / "master").exists()


def test_an_idle_connection_does_not_hold_up_a_shutdown(binary, tmp_path):
    with started(binary, tmp_path, "up", "--pg-listen=127.0.0.1:0") as process, connect(process):
        process.signal(signal.SIGTERM)
        wait_for("the exit", lambda: not process.is_running())
        assert "error" not in process.output()


@pytest.mark.long
@pytest.mark.parametrize("command", ["demo --count=2000", "cluster local --masters=1 --tabletservers=1 --gateways=2"])
def test_other_commands_print_a_url_that_works(binary, tmp_path, command):
    with started(binary, tmp_path, *command.split(), "--pg-listen=127.0.0.1:0") as process, connect(process) as connection:
        assert connection.execute("select 6 * 7").fetchone() == (42,)
