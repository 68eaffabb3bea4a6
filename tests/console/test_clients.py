"""The console's view of clients: how to connect, and traffic and queries by protocol."""

import shlex
import shutil
import subprocess

import pytest
from harness.processes import Process
from playwright.sync_api import expect
from scenario import link


@pytest.fixture
def server(binary, tmp_path):
    process = Process([binary, "up", f"--dir={tmp_path}/data", "--pg-listen=127.0.0.1:0"], tmp_path / "log")
    yield process
    process.kill()


@pytest.mark.skipif(not shutil.which("psql"), reason="needs psql")
def test_the_shown_command_connects_and_its_queries_are_attributed(server, visit):
    console = visit(server)
    console.open("data?tab=clients", "[aria-label='Connect']")
    psql = shlex.split(console.card("Connect").locator("code", has_text="psql").text_content())
    endless = "select max(n % 7) from generate_series(1, 1000000000000) t(n)"
    with subprocess.Popen([*psql, "-X", "-c", "select nothing", "-c", endless]) as client:
        try:
            client_errors = console.row("Traffic by protocol", "PostgreSQL").locator("td").nth(3)
            expect(client_errors).to_have_text("1")
            link(console.page, "Queries").click()
            expect(console.row("Running queries", "PostgreSQL")).to_contain_text("generate_series")
        finally:
            client.kill()
