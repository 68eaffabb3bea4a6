"""Stele servers with all protocols on free loopback ports."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from harness import processes
from harness.processes import FREE_PG_PORT
from harness.rest import Rest
from harness.server import TOKEN

from .postgres import Postgres
from .programs import run

ADMIN_TOKEN = "the-admin-token-of-the-client-tests"


class Stele:
    """A gateway. `address` serves REST and gRPC. `rest`, `pg` and `cli` act as the admin."""

    def __init__(self, binary: str, folder: Path, process: processes.Process, token: str | None = None, ca_file: Path | None = None):
        self.binary, self.folder, self.process, self.admin_token, self.ca_file = binary, folder, process, token, ca_file
        self.address = process.address
        self.url = f"{'https' if ca_file else 'http'}://{self.address}"
        self.rest = self.rest_as(token)

    def rest_as(self, token: str | None) -> Rest:
        return Rest(self.address, token, self.ca_file)

    def pg_as(self, token: str | None, user: str = "stele") -> Postgres:
        return Postgres(self.process.pg_port, user, "stele", token, self.ca_file)

    @property
    def pg(self) -> Postgres:
        return self.pg_as(self.admin_token)

    @property
    def env(self) -> dict[str, str]:
        """The variables that point the `stele` command and Google's clients at this gateway."""
        variables = {
            "PATH": f"{Path(self.binary).parent}{os.pathsep}{os.environ['PATH']}",
            "STELE_URL": self.url,
            "STELE_TOKEN": self.admin_token,
            "STELE_CA_FILE": self.ca_file,
            "STELE_CREDENTIALS": self.folder / "credentials.json",
            "BIGTABLE_EMULATOR_HOST": self.address,
            # Google's clients otherwise look for a cloud metadata server.
            "GCE_METADATA_HOST": self.address,
            "GCE_METADATA_IP": self.address,
        }
        return {name: str(value) for name, value in variables.items() if value}

    def cli(self, *arguments: str | Path, stdin: str = "", cwd: Path | None = None) -> str:
        return run(self.binary, *arguments, env=self.env, stdin=stdin, cwd=cwd or self.folder)

    def token(self, principal: str, *roles: str) -> str:
        return str(self.rest.post("/v1/auth/tokens", {"principal": principal, "roles": roles})["token"])

    def apply(self, files: Mapping[str, str]) -> None:
        """Adds files to the server's project and applies it. The tables of new files in `sources/` are created first."""
        project = self.folder / "project"
        for name, text in files.items():
            path = project / name
            is_new = not path.exists()
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            if is_new and name.startswith("sources/"):
                self.cli("table", "create", path)
        self.cli("derived", "apply", "--yes", cwd=project)


class Cluster(Stele):
    """The gateway of separate processes. `roles` has the masters and the tablet servers."""

    def __init__(self, binary: str, folder: Path, roles: processes.Cluster) -> None:
        super().__init__(binary, folder, roles.gateway)
        self.roles = roles


@contextmanager
def up(binary: str, folder: Path, *options: str, auth: bool = False, tls: bool = False) -> Iterator[Stele]:
    token, ca_file = ADMIN_TOKEN if auth else TOKEN, folder / "ca.crt" if tls else None
    if tls:
        run(binary, "certs", "create", "--dir", folder)
        options += (f"--tls-cert-file={folder}/server.crt", f"--tls-key-file={folder}/server.key")
    with processes.up(binary, folder, *FREE_PG_PORT, *options, token=token, ca_file=ca_file) as process:
        yield Stele(binary, folder, process, token, ca_file)


def load_policy_example(server: Stele) -> None:
    """Creates `crm.users`. The role `analyst` sees only ann's row, and the last four digits of her card."""
    table = "{name: crm.users, key: [id: string], columns: {region: string, card: {type: string, tags: [payment]}}, subject: {column: id}}"
    policy = """
roles:
  analyst: {grants: [{on: crm.users, rights: [read]}], masks: {payment: {partial: {last: 4}}}}
row_policies:
  crm.users: {analyst: "region = 'eu'"}
"""
    server.apply({"sources/crm_users.yaml": table, "access/crm.yaml": policy})
    rows = [{"id": "ann", "region": "eu", "card": "4111111111111111"}, {"id": "bob", "region": "us", "card": "5500000000000004"}]
    server.rest.ingest("crm.users", rows)
