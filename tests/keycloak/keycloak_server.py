"""Keycloak on loopback, from its distribution in Maven, and the administration of one realm."""

import json
import os
import shutil
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlencode
from urllib.request import ProxyHandler, Request, build_opener

import pytest
from harness.server import Server, free_port
from support import ROOT
from support.programs import run

VERSION = "26.7.3"
INSTALL = f"""source .ci/tools.sh
archive="$tools/keycloak/keycloak-quarkus-dist-{VERSION}.tar.gz"
if [ ! -f "$archive" ]; then
  mvn --batch-mode --quiet dependency:copy -Dartifact=org.keycloak:keycloak-quarkus-dist:{VERSION}:tar.gz \\
    -DoutputDirectory="$tools/keycloak" >&2 || exit
fi
echo "$archive"
"""
REALM, PASSWORD = "company", "hunter2"
START_SECONDS = 900


def post(url: str, body: str, headers: Mapping[str, str]) -> Any:
    with build_opener(ProxyHandler({})).open(Request(url, body.encode(), dict(headers)), timeout=300) as response:
        return json.loads(response.read() or "null")


class Keycloak:
    def __init__(self, url: str) -> None:
        self.url, self.issuer = url, f"{url}/realms/{REALM}"

    def tokens(self, realm: str = REALM, **form: str) -> Any:
        """Calls the token endpoint."""
        return post(f"{self.url}/realms/{realm}/protocol/openid-connect/token", urlencode(form), {})

    def create(self, path: str, representation: Mapping[str, object]) -> None:
        token = self.tokens("master", grant_type="password", client_id="admin-cli", username="admin", password=PASSWORD)["access_token"]
        headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        post(f"{self.url}/admin/realms{path}", json.dumps(representation), headers)


@contextmanager
def keycloak_server(folder: Path) -> Iterator[Keycloak]:
    if not shutil.which("mvn"):
        pytest.skip("needs mvn to install Keycloak")
    run("tar", "--extract", "--strip-components=1", "--file", run("bash", "-c", INSTALL, env=os.environ, cwd=ROOT).strip(), cwd=folder)
    port = free_port()
    command: list[str | Path] = [folder / "bin/kc.sh", "start-dev", "--http-host=127.0.0.1", f"--http-port={port}", "--db=dev-mem"]
    variables = {
        "KC_BOOTSTRAP_ADMIN_USERNAME": "admin",
        "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD,
        "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
    }
    with Server(command, folder / "keycloak.log", "Listening on: ", START_SECONDS, variables, start_new_session=True):
        yield Keycloak(f"http://127.0.0.1:{port}")
