"""One Cassandra node from Maven's `cassandra-all`, with the keyspace `serving`. It opens no JMX port."""

import json
import socket
from pathlib import Path
from typing import Any

from cassandra import InvalidRequest
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
)
from cassandra.query import dict_factory
from harness.server import free_port

from .daemon import Daemon, install

HOST, KEYSPACE, SUPERUSER, TIMEOUT_SECONDS = "127.0.0.1", "serving", "cassandra", 60
INSTALL = """pom=bench/cassandra/pom.xml list="$tools/cassandra.classpath"
if ! cmp --silent $pom "$list.pom" || [ ! -f "$(cut -d: -f1 "$list")" ]; then
  mvn --batch-mode --quiet --file $pom --activate-profiles server dependency:build-classpath -Dmdep.outputFile="$list" >&2 || exit
  cp $pom "$list.pom"
fi
cat "$list"
"""
OPENED_PACKAGES = """java.io java.lang java.lang.module java.lang.ref java.lang.reflect java.math java.net java.nio java.util
java.util.concurrent java.util.concurrent.atomic jdk.internal.loader jdk.internal.math jdk.internal.misc jdk.internal.module
jdk.internal.ref jdk.internal.reflect jdk.internal.util jdk.internal.util.jar sun.nio.ch"""
LOGGING = """<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %level %msg%n</pattern></encoder></appender>
  <root level="WARN"><appender-ref ref="out"/></root>
</configuration>"""


def settings(port: int) -> dict[str, Any]:
    storage_port = free_port()
    seeds = {"class_name": "org.apache.cassandra.locator.SimpleSeedProvider", "parameters": [{"seeds": f"{HOST}:{storage_port}"}]}
    return {
        "num_tokens": 1,
        "partitioner": "org.apache.cassandra.dht.Murmur3Partitioner",
        "endpoint_snitch": "SimpleSnitch",
        "listen_address": HOST,
        "rpc_address": HOST,
        "storage_port": storage_port,
        "native_transport_port": port,
        "seed_provider": [seeds],
        # The settings of a standard installation, in which a killed node can lose its last writes.
        "commitlog_sync": "periodic",
        "commitlog_sync_period": "10s",
        "auto_snapshot": False,
        **{f"{kind}_request_timeout": "25s" for kind in ("read", "range", "write")},
    }


def security(certificates: Path) -> dict[str, Any]:
    """A login is required. TLS is optional, and requires a client certificate."""
    keystore = certificates / "server.pem"
    keystore.write_text((certificates / "server.key").read_text() + (certificates / "server.crt").read_text())
    factory = {"class_name": "org.apache.cassandra.security.PEMBasedSslContextFactory"}
    files = {"ssl_context_factory": factory, "keystore": str(keystore), "truststore": str(certificates / "ca.crt")}
    tls = {"enabled": True, "optional": True, "require_client_auth": True, **files}
    return {"authenticator": "PasswordAuthenticator", "client_encryption_options": tls}


def command(folder: Path) -> list[str]:
    class_path = install("mvn", INSTALL)
    agent = next(jar for jar in class_path.split(":") if "/jamm-" in jar)
    properties = {
        "java.net.preferIPv4Stack": "true",
        "logback.configurationFile": folder / "logback.xml",
        "cassandra-foreground": "yes",
        "cassandra.config": (folder / "cassandra.yaml").as_uri(),
        "cassandra.storagedir": folder,
        "cassandra.triggers_dir": folder,
        "cassandra.skip_wait_for_gossip_to_settle": 0,
        "cassandra.superuser_setup_delay_ms": 0,
        "cassandra.auth_bcrypt_gensalt_log2_rounds": 4,
    }
    options = ["-Xmx768m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", f"-javaagent:{agent}", "-cp", class_path]
    options += [f"-D{name}={value}" for name, value in properties.items()]
    options += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in OPENED_PACKAGES.split()]
    return [f"{install("micromamba", "java_17")}/java", *options, "org.apache.cassandra.service.CassandraDaemon"]


class CassandraServer(Daemon):
    def __init__(self, folder: Path, certificates: Path | None) -> None:
        self.port = free_port()
        self.url = f"cassandra://{HOST}:{self.port}/{KEYSPACE}"
        self.session: Any = None
        self._login = PlainTextAuthProvider(SUPERUSER, SUPERUSER) if certificates else None
        folder.mkdir(exist_ok=True)
        (folder / "cassandra.yaml").write_text(json.dumps(settings(self.port) | (security(certificates) if certificates else {})))
        (folder / "logback.xml").write_text(LOGGING)
        super().__init__(folder, command(folder))

    def answers(self) -> bool:
        socket.create_connection((HOST, self.port)).close()
        cluster = Cluster(
            [HOST],
            self.port,
            auth_provider=self._login,
            protocol_version=4,
            schema_metadata_enabled=False,
            execution_profiles={EXEC_PROFILE_DEFAULT: ExecutionProfile(row_factory=dict_factory, request_timeout=TIMEOUT_SECONDS)},
            connect_timeout=TIMEOUT_SECONDS,
            control_connection_timeout=TIMEOUT_SECONDS,
        )
        try:
            self.session = cluster.connect()
        except NoHostAvailable:
            return False
        self.cql(f"create keyspace if not exists {KEYSPACE} with replication = {{'class': 'SimpleStrategy', 'replication_factor': 1}}")
        self.session.set_keyspace(KEYSPACE)
        return True

    def kill(self) -> None:
        if self.session:
            self.session.cluster.shutdown()
        super().kill()

    def cql(self, statement: str, *values: object) -> list[dict[str, Any]]:
        return list(self.session.execute(statement, values))

    def rows(self, to: str) -> list[dict[str, Any]]:
        """The rows of a table, or none if it is missing."""
        try:
            return self.cql(f'select * from "{to}"')
        except InvalidRequest:
            return []
        except NoHostAvailable as error:
            # Cassandra lists a new table in its schema before it can read it.
            if "Unknown CF" in str(error):
                return []
            raise


def started(folder: Path, certificates: Path | None = None) -> CassandraServer:
    """A server for a `with` block. With certificates, it has the settings of `security`."""
    return CassandraServer(folder, certificates)
