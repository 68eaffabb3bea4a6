"""Google's generated Python clients, bound to one instance on a test server."""

import itertools
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

import grpc
from google.cloud.bigtable_admin_v2.services import bigtable_table_admin
from google.cloud.bigtable_admin_v2.services.bigtable_table_admin.transports import (
    BigtableTableAdminGrpcTransport,
)
from google.cloud.bigtable_v2 import BigtableClient
from google.cloud.bigtable_v2.services.bigtable.transports import BigtableGrpcTransport
from support.servers import Stele

NUMBERS = itertools.count()
DEADLINE_SECONDS = 120


def in_hours(hours: float) -> datetime:
    return datetime.now(UTC) + timedelta(hours=hours)


def _channel(server: Stele, token: str | None) -> Any:
    if not server.ca_file:
        return grpc.insecure_channel(server.address)
    tls = grpc.ssl_channel_credentials(server.ca_file.read_bytes())
    return grpc.secure_channel(
        server.address,
        grpc.composite_channel_credentials(
            tls, grpc.access_token_call_credentials(token)
        ),
    )


class Instance:
    """An instance of the project `admin`. By default it is a new, empty one."""

    def __init__(
        self, server: Stele, name: str | None = None, token: str | None = None
    ) -> None:
        name = name or f"i{next(NUMBERS)}"
        self.name, self.dataset = f"projects/admin/instances/{name}", f"bt_admin_{name}"
        self.cluster = f"{self.name}/clusters/c1"
        self.channel = _channel(server, token or server.admin_token)
        self.admin: Any = bigtable_table_admin.BaseBigtableTableAdminClient(
            transport=BigtableTableAdminGrpcTransport(channel=self.channel)
        )
        self.data: Any = BigtableClient(
            transport=BigtableGrpcTransport(channel=self.channel)
        )

    def path(self, table: str) -> str:
        return f"{self.name}/tables/{table}"

    def create(self, table: str, *families: str, **settings: object) -> Any:
        wanted = {"column_families": {family: {} for family in families}, **settings}
        return self.admin.create_table(parent=self.name, table_id=table, table=wanted)

    def get(self, table: str) -> Any:
        return self.admin.get_table(name=self.path(table))

    def tables(self) -> list[str]:
        return [
            table.name.rpartition("/")[2]
            for table in self.admin.list_tables({"parent": self.name, "page_size": 2})
        ]

    def modify(self, table: str, *modifications: Mapping[str, object]) -> Any:
        return self.admin.modify_column_families(
            {"name": self.path(table), "modifications": modifications}
        )

    def update(self, table: str, **settings: object) -> Any:
        return self.admin.update_table(
            table={"name": self.path(table), **settings},
            update_mask={"paths": list(settings)},
        ).result()

    def write(
        self,
        table: str,
        key: bytes,
        value: bytes,
        family: str = "f",
        qualifier: bytes = b"q",
        at: int = -1,
    ) -> None:
        cell = {
            "family_name": family,
            "column_qualifier": qualifier,
            "timestamp_micros": at,
            "value": value,
        }
        self.data.mutate_row(
            {
                "table_name": self.path(table),
                "row_key": key,
                "mutations": [{"set_cell": cell}],
            }
        )

    def values(self, table: str) -> list[bytes]:
        return [
            chunk.value
            for response in self.data.read_rows(table_name=self.path(table))
            for chunk in response.chunks
        ]

    def begin_backup(self, table: str, backup: str, hours: float = 8) -> Any:
        wanted = {"source_table": self.path(table), "expire_time": in_hours(hours)}
        return self.admin.create_backup(
            parent=self.cluster, backup_id=backup, backup=wanted
        )

    def back_up(self, table: str, backup: str, hours: float = 8) -> Any:
        return self.begin_backup(table, backup, hours).result(DEADLINE_SECONDS)

    def backups(self, **options: str) -> list[str]:
        request = {"parent": f"{self.name}/clusters/-", "page_size": 2, **options}
        return [
            backup.name.rpartition("/")[2]
            for backup in self.admin.list_backups(request)
        ]

    def restore(self, backup: str, table: str) -> Any:
        return self.admin._restore_table(
            {"parent": self.name, "table_id": table, "backup": backup}
        ).result(DEADLINE_SECONDS)
